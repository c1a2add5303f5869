//! Velocity windows of the journal: the store in memory, and its connection to frames and keys.
//!
//! The thread that holds the writer lock adds own events, in file order. So a checkpoint holds the
//! events of exactly the frames before its position, and recovery adds those of the later frames.
//! Until the node has the cluster's window key, its series have names that only it can compute.

pub mod checkpoint;

use std::collections::BTreeSet;
use std::ops::Range;

use parking_lot::{Mutex, RwLock};
use verdict_config::TimestampMs;
use verdict_time::CalendarInstant;
use verdict_windows::{Change, Request, Scope, UnitTag, WindowStore};

pub use checkpoint::Loaded;

use super::epochs::Epochs;
use super::events::{self, SeriesEvent};
use super::head::{RecordHead, WindowEventsHead};
use super::keys::Keys;

/// A position in the journal: segment and offset.
pub type Position = (u64, u64);

/// The frames that this start has skipped, and the progress of their repair.
#[derive(Debug, Default)]
pub struct Recount {
    /// The positions that windows have not counted. Each range is within one segment.
    pub skipped: Vec<Range<Position>>,
    /// The time until which events are lost for other reasons; `None` if no recount can end the mark.
    pub otherwise_lost_ms: Option<i64>,
    /// The segments that this run has repaired.
    pub repaired: BTreeSet<u64>,
}

/// The position of a frame that is being written, which follows every change of the window key.
const LIVE: Position = (u64::MAX, 0);

/// The flow of a frame that erases long series. Its id has the unit's tag and the time of the order.
pub const ERASURE_FLOW: &str = "erasure:";
/// The flow of a frame that marks a unit's windows in Valkey as incomplete.
pub const MARK_FLOW: &str = "mark:";

/// The window events of one frame.
#[derive(Debug, Clone, Copy)]
pub struct Recorded<'a> {
    /// The flow that the windows count.
    pub flow: &'a str,
    pub events: &'a [SeriesEvent],
    /// The plain hash of flow and request id, and the decision.
    pub request: Option<(u128, u128)>,
    /// The request's [`shared_request_hash`], if the caller has it already.
    pub shared: Option<u128>,
}

#[derive(Debug)]
pub struct Windows {
    pub store: WindowStore,
    pub epochs: Epochs,
    /// The segment of the last checkpoint's position. No start reads the events of earlier ones.
    pub checkpointed: std::sync::atomic::AtomicU64,
    /// The time until which new segments cause no checkpoint, if the last one was large.
    pub rests_until: Mutex<Option<CalendarInstant>>,
    /// Frames before this segment count as not counted, because their checkpoint was lost.
    pub counted_from: u64,
    /// The checkpoint that has begun.
    pub pending: Mutex<Option<checkpoint::Header>>,
    /// Time and received batches of the last checkpoint. Locked while one is written.
    pub written: Mutex<(CalendarInstant, u64)>,
    /// Time of the last search for ended series.
    pub searched: Mutex<CalendarInstant>,
    /// Lock for frames of events without a decision, so that each id is stored once.
    pub frame_turn: Mutex<()>,
    /// An erasure holds it alone until its tombstone applies. Labels, backfills and removals share it.
    pub erasure_turn: RwLock<()>,
    pub recount: Mutex<Recount>,
}

pub fn shared_request_hash(keys: &Keys, request: u128) -> u128 {
    keys.window_hash(b"window request", &[&request.to_le_bytes()])
}

impl Windows {
    /// Counts the events of a frame that is being written. The caller holds the writer lock.
    pub fn record(&self, keys: &Keys, recorded: Recorded<'_>, now: TimestampMs) {
        self.record_at(keys, recorded, LIVE, now);
    }

    fn record_at(&self, keys: &Keys, recorded: Recorded<'_>, at: Position, now: TimestampMs) {
        let Recorded { flow, events, request, shared } = recorded;
        if events.is_empty() && request.is_none() {
            return;
        }
        let change = match keys.window_key() {
            Some(key) if at >= key.since => {
                let request = request.filter(|_| key.is_shared).map(|(request, decision)| {
                    let hash = shared.unwrap_or_else(|| shared_request_hash(keys, request));
                    Request { hash, decision }
                });
                // An imported event counts for the flow that it was imported into.
                let flow = flow.strip_prefix(super::IMPORT_PREFIX).unwrap_or(flow);
                Change { scope: Scope::of_flow(flow), events, request }
            }
            Some(key) if key.replaces_key => return,
            _ => Change { scope: Scope::LOCAL, events, request: None },
        };
        self.store.record(&change, now);
    }

    /// Counts the events of a stored record. Returns `None` if they cannot be decoded.
    pub fn replay_record(
        &self,
        keys: &Keys,
        head: &RecordHead<'_>,
        at: Position,
        now: TimestampMs,
    ) -> Option<()> {
        let events = &events::decode(keys, head.id, &head.windows)?;
        let request = head.live_request().map(|request| (request, head.id));
        let recorded = Recorded { flow: &head.flow, events, request, shared: None };
        self.record_at(keys, recorded, at, now);
        Some(())
    }

    /// Adds or takes out stored events without a decision. Returns `None` if they cannot be decoded.
    pub fn replay_events(
        &self,
        keys: &Keys,
        head: &WindowEventsHead,
        at: Position,
        now: TimestampMs,
    ) -> Option<()> {
        let events = &events::decode(keys, head.id, &head.windows)?;
        if head.flow == ERASURE_FLOW {
            let names = self.store.series_of_unit(UnitTag::of(head.id));
            self.store.erase(&names, TimestampMs(head.id as i64));
        } else if head.takes_out {
            self.store.take_out(head.id, events);
        } else if head.flow != MARK_FLOW {
            let recorded = Recorded { flow: &head.flow, events, request: None, shared: None };
            self.record_at(keys, recorded, at, now);
        }
        Some(())
    }
}
