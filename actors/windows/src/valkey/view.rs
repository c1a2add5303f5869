//! The cursors of a lane as this node last saw them, and the most that it has ever seen. It is pure.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_journal::JournalId;
use verdict_rules::window::WindowSpan;

use super::cursor::Cursor;

/// The newest entry of a journal that a lane has had.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SeenEntry {
    /// The offset after it.
    end: u64,
    /// The time at which this node first saw it.
    at_ms: i64,
    /// The value of `end` when the cursor last had no gap.
    whole_end: Option<u64>,
}

/// The high-water marks of a lane. Only they show a loss of a member that is away.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Seen {
    /// The highest `complete_ms` of each node.
    heartbeats: BTreeMap<u64, i64>,
    pub journals: BTreeMap<u64, SeenEntry>,
}

/// The gap of one journal.
pub(super) struct SeenGap {
    pub node: u64,
    /// The time of the newest missing event.
    pub events_ms: i64,
    /// Whether the lane has had such entries. Otherwise a member is only catching up.
    pub is_loss: bool,
}

impl SeenGap {
    /// Returns whether a window lacks its events. One over `ever` waits for all that can still arrive.
    pub fn affects(&self, span: WindowSpan, as_of: TimestampMs, has_sender: bool) -> bool {
        (span.is_ever() && has_sender) || as_of < span.leaves_at(TimestampMs(self.events_ms))
    }
}

/// The times of one response.
#[derive(Debug, Clone, Copy)]
pub(super) struct Times {
    pub server_ms: i64,
    pub node_ms: i64,
    /// This node's monotonic time of the request.
    pub asked: Duration,
}

#[derive(Debug, Clone, Default)]
pub(super) struct View {
    cursors: BTreeMap<JournalId, Cursor>,
    /// The newest `complete_ms` of each node.
    heartbeats: BTreeMap<u64, i64>,
    pub seen: Seen,
    server_ms: i64,
    pub asked: Duration,
    pub started_ms: Option<i64>,
}

impl View {
    pub fn after_restart(seen: Seen) -> Self {
        Self { seen, ..Self::default() }
    }

    /// Returns the view after a response.
    pub fn next(&self, cursors: BTreeMap<JournalId, Cursor>, times: Times) -> Self {
        let Times { server_ms, node_ms, asked } = times;

        let mut heartbeats: BTreeMap<u64, i64> = BTreeMap::new();
        for (id, cursor) in &cursors {
            let newest_ms = heartbeats.entry(id.node().into()).or_default();
            *newest_ms = cursor.complete_ms.max(*newest_ms);
        }

        let mut seen = self.seen.clone();
        for (&node, &complete_ms) in &heartbeats {
            let highest_ms = seen.heartbeats.entry(node).or_default();
            // The clock of a new primary may be behind. A later heartbeat must still end the loss.
            if complete_ms < server_ms {
                *highest_ms = server_ms.min(*highest_ms);
            }
            *highest_ms = complete_ms.max(*highest_ms);
        }

        for (id, cursor) in &cursors {
            let node = u64::from(id.node());
            let is_current = heartbeats.get(&node) == seen.heartbeats.get(&node);
            let end = cursor.entries_end.unwrap_or(cursor.offset);

            let entry = seen.journals.entry(id.0).or_default();
            if end > entry.end {
                entry.end = end;
                entry.at_ms = node_ms;
            } else if is_current {
                // The owner has sent all that it has, which is less after a start from an old disk.
                entry.end = end;
            }
            if cursor.gap.is_none() {
                entry.whole_end = Some(entry.end);
            }
        }

        let starts = cursors.values().map(|cursor| cursor.started_ms);
        let started_ms = starts.chain(self.started_ms).min();
        Self { cursors, heartbeats, seen, server_ms, asked, started_ms }
    }

    pub fn cursor(&self, journal: JournalId) -> Cursor {
        self.cursors.get(&journal).copied().unwrap_or_default()
    }

    /// Returns the nodes that have a cursor.
    pub fn nodes(&self) -> impl Iterator<Item = u64> {
        self.heartbeats.keys().copied()
    }

    /// Returns whether any cursor has the form that came with the compact layout.
    pub fn has_extended_cursor(&self) -> bool {
        self.cursors.values().any(|cursor| cursor.entries_end.is_some())
    }

    pub fn gaps(&self) -> impl Iterator<Item = SeenGap> {
        self.cursors.iter().filter_map(|(id, cursor)| {
            let gap = cursor.gap?;
            let whole_end = self.seen.journals.get(&id.0).and_then(|entry| entry.whole_end);
            let is_loss = whole_end.is_none_or(|end| gap.start < end);
            Some(SeenGap { node: id.node().into(), events_ms: gap.events_ms, is_loss })
        })
    }

    /// Returns how far the lane was behind a member at the request.
    pub fn age_of(&self, node: u64) -> Option<Duration> {
        let complete_ms = self.heartbeats.get(&node).filter(|at_ms| **at_ms > 0)?;
        Some(self.age(*complete_ms))
    }

    /// Returns the age of a server's time at the request.
    pub fn age(&self, at_ms: i64) -> Duration {
        Duration::from_millis(self.server_ms.abs_diff(at_ms))
    }

    /// Returns whether the lane has a node's entries until a wall time.
    pub fn has_until(&self, node: u64, at_ms: i64) -> bool {
        self.started_ms > Some(at_ms) || self.heartbeats.get(&node) >= Some(&at_ms)
    }

    /// Returns whether the lane has lost writes of a member, if only heartbeats.
    pub fn is_set_back(&self, node: u64) -> bool {
        self.heartbeats.get(&node).unwrap_or(&0) < self.seen.heartbeats.get(&node).unwrap_or(&0)
    }

    /// Returns the time of the newest entry that the lane has had and lacks, for the journals of some nodes.
    pub fn lost_entry_ms(&self, includes: impl Fn(u64) -> bool) -> Option<i64> {
        let lost = self.seen.journals.iter().filter(|(id, entry)| {
            let id = JournalId(**id);
            includes(id.node().into()) && self.cursor(id).offset < entry.end
        });
        lost.map(|(_, entry)| entry.at_ms).max()
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::time::DAY_MS;
    use verdict_rules::window::{EVER_MS, WINDOW_MS_MAX};

    use super::*;

    const NODE: u64 = 3;

    fn observe(
        view: &View,
        [offset, entries_end]: [u64; 2],
        complete_ms: i64,
        now_ms: i64,
    ) -> View {
        let cursor =
            Cursor { offset, entries_end: Some(entries_end), complete_ms, ..Cursor::default() };
        let times = Times { server_ms: now_ms, node_ms: now_ms, asked: Duration::ZERO };
        view.next(BTreeMap::from([(JournalId(NODE), cursor)]), times)
    }

    /// The member has sent an entry at 1,000 ms, and only heartbeats since.
    fn before_loss() -> View {
        let first = observe(&View::default(), [60, 51], 1_000, 1_000);
        observe(&first, [90, 51], 5_000, 5_000)
    }

    #[test]
    fn a_window_over_ever_waits_for_the_last_stage() {
        let gap = SeenGap { node: NODE, events_ms: 0, is_loss: true };
        let affects = |window_ms, has_sender| {
            gap.affects(WindowSpan::new(window_ms).unwrap(), TimestampMs(600 * DAY_MS), has_sender)
        };

        assert!(affects(EVER_MS, true));
        assert!(!affects(EVER_MS, false));
        assert!(!affects(WINDOW_MS_MAX, true));
    }

    #[test]
    fn lost_heartbeats_are_no_lost_entries() {
        let view = observe(&before_loss(), [70, 51], 4_000, 6_000);

        assert!(view.is_set_back(NODE));
        assert_eq!(view.lost_entry_ms(|_| true), None);
    }

    #[test]
    fn a_loss_outlasts_a_restart_and_ends_when_a_replica_has_sent_it() {
        let stored = serde_json::to_vec(&before_loss().seen).unwrap();
        let restarted = View::after_restart(serde_json::from_slice(&stored).unwrap());

        // The new primary's clock is behind at first.
        let lost = observe(&restarted, [40, 0], 900, 800);
        let lost = observe(&lost, [40, 0], 900, 6_000);
        assert!(lost.is_set_back(NODE));
        assert_eq!(lost.lost_entry_ms(|_| true), Some(1_000));

        assert_eq!(observe(&lost, [60, 51], 900, 7_000).lost_entry_ms(|_| true), None);
    }

    #[test]
    fn an_owner_with_a_shorter_journal_ends_the_loss() {
        let view = observe(&before_loss(), [40, 0], 7_000, 7_000);

        assert!(!view.is_set_back(NODE));
        assert_eq!(view.lost_entry_ms(|_| true), None);
    }
}
