//! The store outside the nodes: a folder or an S3-compatible bucket, and the archive in it.
//!
//! ```text
//! journals/JOURNAL/NAME    the files of a journal that never change
//! pins/JOURNAL/ANY         names of such files that a backup needs, one a line
//! parquet/TABLE/...        decisions, outcomes and exposures, by flow and day
//! tables/JOURNAL/...       which of these files each segment has
//! clusters/CLUSTER/...     parquet/ and tables/ of a restored cluster, until it adopts the archive
//! region                   the region of the cluster in which the store lies
//! ```
//!
//! Every call blocks, and has a timeout unless a folder's file system hangs.

mod archiver;
mod bucket;
mod credentials;
mod failure;
mod flow_columns;
mod folder;
mod journals;
mod object;
mod parquet_file;
mod prefixed;
mod region;
mod store;
mod sweep;
mod table_files;
mod tables;

pub use archiver::{ArchiveProgress, Archiver};
pub use flow_columns::FlowFinder;
pub use journals::journal_object;
pub use object::{Object, StoreError};
pub use store::Store;
