//! The temporary part of a member that is away, with events from the replicas of its journals.
//!
//! The member backfills the same events when it returns. So its next batch drops this part, and no
//! batch or restore passes the part on.

use verdict_config::TimestampMs;
use verdict_rules::window::WindowSeries;

use super::WindowStore;
use super::own::part_of;
use crate::series::{Cell, Kind, Slot, Stamp};
use crate::{Cursor, Event, EventValue, NodeId, Scope};

/// The first origin of temporary parts. It is above all node ids, and below the origins of a restore.
const FIRST_ORIGIN: NodeId = 1 << 62;

pub(super) const fn temporary_origin(member: NodeId) -> NodeId {
    FIRST_ORIGIN | member
}

/// Returns the member whose temporary part an origin is.
pub(super) fn away_member(origin: NodeId) -> Option<NodeId> {
    origin.checked_sub(FIRST_ORIGIN).filter(|member| *member < FIRST_ORIGIN)
}

/// The state of one scan of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaScan {
    member: NodeId,
    key: Scope,
    cursor: Cursor,
    /// The offset before which the temporary part has the replica's events.
    pub offset: Option<u64>,
}

impl WindowStore {
    /// Returns the state of a scan. `id` is a hash of its journal and window.
    #[must_use]
    pub fn replica_scan(&self, member: NodeId, id: u64) -> ReplicaScan {
        self.state.lock().progress.replica_scan(member, Scope::reserved(id))
    }

    /// Adds the events of a scan up to the offset `next`. Returns `false` and adds nothing if the
    /// member has sent changes meanwhile, or the scan has another state.
    pub fn add_from_replica(
        &self,
        scan: &ReplicaScan,
        scope: Scope,
        events: &[Event],
        next: u64,
        now: TimestampMs,
    ) -> bool {
        let state = &mut *self.state.lock();
        if state.progress.replica_scan(scan.member, scan.key) != *scan {
            return false;
        }

        let origin = temporary_origin(scan.member);
        let Ok(mut peer) = state.progress.take_peer(origin) else { return false };
        let stamp = Stamp::new(peer.part, 1);
        peer.newest_ms.insert(scan.key, next.cast_signed());
        state.progress.peers.insert(origin, peer);

        for event in events {
            let kind = Kind { scope, span: event.span, measure: event.measure };
            let value = event.value.as_ref().and_then(EventValue::value);

            self.change_series(state, event.series, kind, now, |_, series| {
                let place = series.span.bucket_of(event.at);
                let known = series.cell(stamp.part(), place).unwrap_or(&Cell::EMPTY);
                let mut bucket = known.to_bucket(series.measure);

                series.last_ms = series.last_ms.max(event.at.0);
                if bucket.add(event.at, value.as_ref()) {
                    series.put(Slot { place, stamp, cell: Cell::of(bucket) });
                }
            });
        }
        true
    }

    /// Returns the temporary parts of a series, each with its member.
    #[must_use]
    pub fn replica_parts(&self, name: u128) -> Vec<(NodeId, WindowSeries)> {
        let state = self.state.lock();
        let shard = self.shard(name);
        let Some(series) = shard.get(name) else { return Vec::new() };

        let peers = state.progress.peers.iter();
        peers
            .filter(|(_, peer)| !series.part(peer.part).is_empty())
            .filter_map(|(origin, peer)| Some((away_member(*origin)?, part_of(&series, peer.part))))
            .collect()
    }

    /// Drops the temporary part of a member.
    pub fn forget_replicas(&self, member: NodeId) {
        self.forget(temporary_origin(member));
    }
}

impl super::Progress {
    fn replica_scan(&self, member: NodeId, key: Scope) -> ReplicaScan {
        let cursor = self.peers.get(&member).map(|peer| peer.cursor.clone()).unwrap_or_default();
        let offset = self.peers.get(&temporary_origin(member)).and_then(|peer| peer.offset(key));
        ReplicaScan { member, key, cursor, offset }
    }
}
