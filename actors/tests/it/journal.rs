//! Tests of the journal on a real folder.

#[path = "journal/damage.rs"]
mod damage;
#[path = "journal/erasure.rs"]
mod erasure;
#[path = "journal/events.rs"]
mod events;
#[path = "journal/kill.rs"]
mod kill;
#[path = "journal/outcomes.rs"]
mod outcomes;
#[path = "journal/records.rs"]
mod records;
#[path = "journal/retention.rs"]
mod retention;
#[path = "journal/search.rs"]
mod search;
#[path = "journal/shared_windows.rs"]
mod shared_windows;
#[path = "journal/support.rs"]
mod support;
#[path = "journal/windows.rs"]
mod windows;
