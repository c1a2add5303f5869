//! Training sets: labelled rows from the journals of all nodes.
//!
//! ```text
//! catalogue ── plan_query ──> query ──> pages of each journal, newest first ──> selection
//!                                                                                   │
//!   encrypted file <── store_set <── set <── tables of `data.files` <── backfill of windows and features
//! ```
//!
//! A set is a function of its query and the journals. Nothing that arrived after the query's time
//! counts, so the same query gives the same content hash until an erasure or retention removes rows.
//! A node that serves pages keeps no state between them, so every request can be repeated.

mod backfill;
mod cells;
mod columns;
mod erased_rows;
mod erasure;
mod error;
mod extraction;
mod file;
mod gathering;
mod pages;
mod response;
mod sets;
mod tables;

pub use erased_rows::remove_erased_rows;
pub use error::SetError;
pub use gathering::Journals;
pub use pages::{Page, PageRequest};
pub use sets::{TrainingSets, is_set_of, plan_query};
