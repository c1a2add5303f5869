//! Velocity windows across nodes, without IO, clock or randomness.
//!
//! Each event belongs to the node that recorded it, its *origin*. A [`WindowStore`] holds one *part*
//! of a series for each origin, and a read merges the parts. A [`Batch`] carries the absolute values
//! of an origin's changed buckets, and the receiver replaces its copies (delta-state replication:
//! Almeida, Shoker and Baquero 2018). So no event counts twice, whatever the network repeats.
//!
//! ```
//! use verdict_config::{FieldType, TimestampMs, Value};
//! use verdict_rules::window::{WindowFunction, WindowMeasure, WindowSpan};
//! use verdict_windows::{Change, Event, Query, Scope, StoreOptions, WindowStore};
//!
//! let [one, two] = [1, 2].map(|epoch| WindowStore::new(StoreOptions::default(), epoch));
//! let (series, span, now) = (7, WindowSpan::new(60_000).unwrap(), TimestampMs(1_000));
//! let measure = WindowMeasure::Events;
//! let (value, settled, in_valkey) = (None, None, false);
//! let events = &[Event { series, span, measure, at: now, value, settled, in_valkey }];
//! one.record(&Change { scope: Scope::of_flow("payment"), events, request: None }, now);
//!
//! let batch = one.batch(&two.cursor(1), &|_| true, 64 << 10);
//! assert!(two.apply(1, &batch, now).unwrap().is_end);
//! let (function, result) = (WindowFunction::Count, FieldType::Int);
//! let reading = two.read(Query { series, span, function, result, as_of: now });
//! assert_eq!(reading.value, Ok(Value::Int(1)));
//! ```
//!
//! The sender keeps no queue and no state for a receiver. Resuming, catching up and joining are one
//! request: everything after a [`Cursor`], in pages. The price is that a changed bucket travels whole.

mod batch;
mod bounds;
mod changed;
mod event;
mod evicted;
pub mod exact;
pub mod lag;
mod late;
pub mod link;
mod marks;
mod recent;
mod requests;
mod series;
mod settled;
mod shard;
mod store;
pub mod valkey;

pub use batch::{Applied, Batch, BatchError, Cursor, REQUEST_BYTES};
pub use bounds::{COVERAGE_BYTES_MAX, StoreOptions};
pub use event::{
    Change, Event, EventValue, NodeId, Origin, Query, Request, Scope, ValueBytes, canonical_bytes,
};
pub use requests::FirstDecision;
pub use settled::{Settled, Ticket};
pub use store::{Frozen, OwnSeries, SettledOf, Snapshot, SnapshotError, WindowStore};
pub use store::{RESTORED_ORIGINS, ReplicaScan, RestoredParts, UnitTag, Usage};
