//! The durable table of unit rows on one node.
//!
//! All rows are in memory, in one [`Table`](verdict_experiments::table::Table) for each shard. The
//! disk is read only at the start:
//!
//! ```text
//! log-N       the newest records of all shards; one sync for a batch
//! shard-S-G   generation G of shard S: a snapshot, then records that came from the log
//! manifest    the format, the first log, and the generation and length of each shard's file
//! ```
//!
//! A *flush* moves the records of the log to the shards' files, and deletes the log. It writes a new
//! snapshot only for a shard whose file has doubled or has deleted data. So an erasure rewrites one
//! shard, and no step locks more than one. `docs/internals/decisions/048-rows-of-units.md` has the reasons.

mod error;
mod folder;
mod frame;
mod log;
mod record;
mod store;

pub use error::RowsError;
pub use store::{Piece, RowStore, Usage};
pub use verdict_experiments::table::{Admission, Applied, ExportCursor};
