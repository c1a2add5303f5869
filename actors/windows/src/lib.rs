//! The velocity windows of a node. `docs/internals/regions/design.md` explains how the parts fit.
//!
//! ```text
//! decision ──> WindowCounts::read ──> rules ──> Reservations::count ──> journal
//!                   │                                                     │
//!                   └── memory, homes of exact windows, Valkey <── backfill, batches, refill
//! ```
//!
//! | task | begin at |
//! |---|---|
//! | read and count | [`WindowCounts::read`], [`Reservations::count`] |
//! | backfill | [`backfill::Backfill::observe`], [`backfill::Backfill::run`] |
//! | erase | [`WindowCounts::erase`] |
//! | report | [`WindowCounts::inspect`], [`WindowCounts::report`], [`Valkey::trouble`] |
//!
//! Rarer work has its own calls: [`WindowCounts::imports`], [`WindowCounts::members`] and
//! [`WindowCounts::recovery`].
//!
//! The journals are the source of every count, so a count that may be wrong gets a mark and is rebuilt.
//! The cluster carries the messages of [`peers`] and [`exact`], and `verdict_windows` has the pure parts.

pub mod backfill;
mod causes;
mod counts;
pub mod exact;
pub mod labels;
mod migrations;
pub mod peers;
pub mod readings;
mod reservations;
mod running;
mod series;
mod valkey;

pub use causes::{Cause, Causes, Marks};
pub use counts::{ReadRequest, ReadResult, WindowCounts, WindowParts};
pub use reservations::Reservations;
pub use series::{ReadSeries, series_of_session};
pub use valkey::{Replica, Replicas, Valkey};
