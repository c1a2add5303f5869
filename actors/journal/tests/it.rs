//! Tests of the journal on a real folder.

#![allow(clippy::print_stdout, reason = "a child process reports to its test")]
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "helpers of tests are tests too")]

#[path = "it/compaction.rs"]
mod compaction;
#[path = "it/copy.rs"]
mod copy;
#[path = "it/damage.rs"]
mod damage;
#[path = "it/erasure.rs"]
mod erasure;
#[path = "it/events.rs"]
mod events;
#[path = "it/follow.rs"]
mod follow;
#[path = "it/ids.rs"]
mod ids;
#[path = "it/imported.rs"]
mod imported;
#[path = "it/kill.rs"]
mod kill;
#[path = "it/late_erasures.rs"]
mod late_erasures;
#[path = "it/outcomes.rs"]
mod outcomes;
#[path = "it/records.rs"]
mod records;
#[path = "it/repair.rs"]
mod repair;
#[path = "it/retention.rs"]
mod retention;
#[path = "it/search.rs"]
mod search;
#[path = "it/shared_windows.rs"]
mod shared_windows;
#[path = "it/summaries.rs"]
mod summaries;
#[path = "it/support.rs"]
mod support;
#[path = "it/windows.rs"]
mod windows;
