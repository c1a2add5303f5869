//! The ledger of backfills: which parts of the journal each window has not counted. It is pure.
//!
//! It has two halves with different durability. [`Ledger`] is a synced file, because a forgotten
//! gap would make a window too small unnoticed. [`Progress`] is part of the windows' checkpoint, so
//! a crash loses a cursor together with the events that it stands for.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use verdict_config::time::DAY_MS;
use verdict_journal::Place as Offset;
use verdict_rules::window::EVER_MS;
use verdict_windows::Frozen;
use verdict_windows::valkey::Generation;

use super::inventory::Inventory;

/// Hash of a window's definition. It is equal on all nodes.
pub(super) type WindowId = u64;

/// Maximum gaps of one window. Beyond them the oldest two merge, which only costs time.
const GAPS_MAX: usize = 16;
/// Time in milliseconds by which an event may be newer than its record, with a reserve.
const AHEAD_MS: u64 = 600_000;
/// The greatest age of a new loss in a window over `ever`. Its mark then lasts 100 to 200 days.
const EVER_LOSS_AGE_MS_MAX: i64 = 300 * DAY_MS;

/// Returns the time of receipt before which no record has an event in a window at `now_ms`.
pub(super) const fn oldest_needed_ms(window_ms: u64, now_ms: i64) -> i64 {
    now_ms.saturating_sub_unsigned(verdict_rules::window::past_needed_ms(window_ms) + AHEAD_MS)
}

/// Returns the time to record for a loss of events until `until_ms` that is detected now. A window over
/// `ever` counts events of any age, so their own time could give a mark that has already ended.
pub(super) fn date_loss(window_ms: u64, until_ms: i64, now_ms: i64) -> i64 {
    if window_ms == EVER_MS { until_ms.max(now_ms - EVER_LOSS_AGE_MS_MAX) } else { until_ms }
}

/// The reason why a window lacks events that no backfill can bring.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Cause {
    /// The records were older than the window when it was backfilled.
    Age,
    Retention,
    Unreadable,
    /// Only earlier releases count an erasure as a loss.
    Erased,
    /// The flow had no such field, or one of another type.
    Field(String),
    RemovedMember,
    /// Counts from before the window key, for which no record gives the new name.
    NotCarried,
    /// The state folder is from a backup or an old copy, or a start has skipped corrupted frames.
    Restored,
    /// An imported event was corrected, or a duplicate was settled, while the window did not count.
    Corrected,
    /// Valkey has lost events, and the journals cannot send them again.
    Valkey,
    /// An earlier owner of a journal lacked the events, or frozen buckets may lack them.
    Inherited,
    /// Valkey has counts of lost records, and its next generation has not begun.
    Stale,
}

impl Cause {
    /// Returns whether an import can complete the window.
    pub const fn ends_by_import(&self) -> bool {
        !matches!(self, Self::Corrected | Self::Stale)
    }
}

/// Events that a window lacks for good.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Loss {
    /// Time of the newest one.
    pub until_ms: i64,
    pub cause: Cause,
}

impl Loss {
    /// Applies [`date_loss`], unless the events are too old for the window anyway.
    pub fn date(&mut self, window_ms: u64, now_ms: i64) {
        if self.cause != Cause::Age {
            self.until_ms = date_loss(window_ms, self.until_ms, now_ms);
        }
    }

    /// Keeps the loss that lasts longer.
    pub fn raise(self, known: &mut Option<Self>) {
        if known.as_ref().is_none_or(|known| known.until_ms < self.until_ms) {
            *known = Some(self);
        }
    }
}

/// An operator's statement that imports have made the history of a window complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Statement {
    /// Time of the statement. It does not cover later losses.
    pub at_ms: i64,
    pub from_ms: i64,
}

/// The first appearance of a flow on this node. Older records cannot be of that flow.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FlowStart {
    #[serde(rename = "place")]
    pub offset: Offset,
    pub at_ms: i64,
}

/// One window in the ledger.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub window_ms: u64,
    /// The parts of the journal that were written while the window did not count, ascending.
    pub gaps: Vec<Range<Offset>>,
    /// Offset and time since which the window does not count.
    pub stopped: Option<(Offset, i64)>,
    /// Whether the window had series under the node's own names.
    pub is_carried: bool,
    /// Time since which these series have every event, if they can be renamed.
    pub renamed_since_ms: Option<i64>,
    /// Time of the last removal of a member whose records the window lacks.
    pub removal_ms: Option<i64>,
    /// Time until which the journal lacks records, because it is from a backup or an old copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_ms: Option<i64>,
    pub statement: Option<Statement>,
    /// The counted flow. Ledgers of earlier releases lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow: Option<String>,
    /// Time of the last correction that the window has missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub corrected_ms: Option<i64>,
    /// Whether the window is in Valkey.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_valkey: bool,
    /// Time until which Valkey has lost events for good.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valkey_lost_ms: Option<i64>,
    /// The last frame of its backfill into Valkey.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_step: Option<Offset>,
    /// The mark of an earlier release for an inherited journal, which a migration turns into a scan.
    #[serde(default, skip_serializing)]
    pub inherited_ms: Option<i64>,
}

impl Entry {
    /// Lets the window count from `end` on, and records the gap before it.
    pub fn start(&mut self, end: Offset) {
        let Some((from, _)) = self.stopped.take() else { return };
        self.gaps.push(from..end);
        if self.gaps.len() > GAPS_MAX {
            self.gaps[1].start = self.gaps[0].start;
            self.gaps.remove(0);
        }
    }

    /// Returns the first part of the journal that is not backfilled.
    pub fn next_gap(&self, filled: Offset) -> Option<Range<Offset>> {
        let mut rest = self.gaps.iter().map(|gap| gap.start.max(filled)..gap.end);
        rest.find(|gap| !gap.is_empty())
    }

    /// Returns the loss that lasts longest. `of_fill` is the one that the backfill met, and `left_ms` the
    /// newest event of the series that may be this window's and still have an old name. `further` has
    /// the losses of other journals and of the state folder.
    pub fn loss(
        &self,
        of_fill: Option<&Loss>,
        left_ms: Option<i64>,
        further: Vec<Loss>,
    ) -> Option<Loss> {
        // A series of this window is left only if the backfill lacked its records. Others are of
        // another window of the same length.
        let left_ms = left_ms.zip(of_fill).map(|(left_ms, loss)| left_ms.min(loss.until_ms));
        // Renamed series say nothing about a later gap.
        let renamed_ms = self.renamed_since_ms.filter(|_| self.gaps.len() <= 1).unwrap_or(i64::MAX);
        let of_fill =
            of_fill.cloned().map(|loss| Loss { until_ms: loss.until_ms.min(renamed_ms), ..loss });
        let others = [
            (self.valkey_lost_ms, Cause::Valkey),
            (self.corrected_ms, Cause::Corrected),
            (left_ms.filter(|_| self.is_carried), Cause::NotCarried),
        ];
        let others =
            others.into_iter().filter_map(|(at, cause)| Some(Loss { until_ms: at?, cause }));
        let stated = |loss: Loss| match self.statement.filter(|it| loss.until_ms <= it.at_ms) {
            _ if !loss.cause.ends_by_import() => loss,
            Some(it) => Loss { until_ms: loss.until_ms.min(it.from_ms.saturating_sub(1)), ..loss },
            None => loss,
        };
        of_fill
            .into_iter()
            .chain(further)
            .chain(others)
            .map(stated)
            .max_by_key(|loss| loss.until_ms)
    }
}

/// The inheritance of a removed member's counts to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Adoption {
    pub frozen: Frozen,
    /// Whether all its records have an owner, or are an accepted loss. Its marks then end on all nodes.
    pub is_settled: bool,
}

/// The gaps of all windows under one window key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ledger {
    /// Hash of the window key.
    pub key: u64,
    /// Whether series under the node's own names are carried over. After a change from one window
    /// key to another they are not, because most have been renamed and dropped.
    pub carries: bool,
    pub flows: BTreeMap<String, FlowStart>,
    /// The segments in which recovery has skipped records. No index has them, so no scan meets them.
    pub corrupted: Vec<Range<Offset>>,
    pub windows: BTreeMap<WindowId, Entry>,
    /// The time from which the windows have the events of each flow.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub first_events_ms: BTreeMap<String, i64>,
    /// Whether the members may lack request ids from the time in which the node was alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub owes_requests: bool,
    /// Whether the node has announced its stop.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_stopped: bool,
    /// The time until which an operator has accepted what the state folder has lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_ms: Option<i64>,
    /// The journal that each other node wrote last.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub writers: BTreeMap<u64, u64>,
    /// The journals that a member has lost together with their counts, each with the time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub abandoned: BTreeMap<u64, i64>,
    /// The origins whose parts this node has claimed. A crash repeats their adoption.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub adoptions: BTreeMap<u64, Adoption>,
    /// The time until which no rebuild drops a bucket, because some member may lack its records. It only rises.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frozen_ms: Option<i64>,
    /// The newest generation in Valkey that this node has heard of.
    #[serde(default)]
    pub generation: Generation,
    /// The time at which this node detected that Valkey has counts of lost records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_ms: Option<i64>,
}

impl Ledger {
    /// Stops the windows that no longer count, and forgets those whose events have all expired.
    pub fn stop_others(&mut self, counts: impl Fn(WindowId) -> bool, end: Offset, now_ms: i64) {
        self.windows.retain(|id, entry| {
            counts(*id) || {
                let (_, since_ms) = *entry.stopped.get_or_insert((end, now_ms));
                since_ms >= oldest_needed_ms(entry.window_ms, now_ms)
            }
        });
    }

    /// Marks the stopped windows that may have an event which was imported at `imported_ms`.
    pub fn miss_correction(&mut self, flow: &str, imported_ms: i64, now_ms: i64) {
        for entry in self.windows.values_mut() {
            let had_it = entry.stopped.is_some_and(|(_, since_ms)| since_ms >= imported_ms);
            if had_it && entry.flow.as_ref().is_none_or(|counted| counted == flow) {
                entry.corrected_ms = Some(now_ms);
            }
        }
    }

    /// Takes the values that all members share from another inventory.
    pub fn follow(&mut self, inventory: &Inventory) {
        self.frozen_ms = self.frozen_ms.max(inventory.frozen_ms);
        if inventory.generation > self.generation {
            self.generation = inventory.generation.clone();
        }
    }

    /// Freezes the buckets of expired records, and an eighth of the time since, because retention goes on
    /// during a rebuild. The time rises in steps, so that the inventory seldom changes.
    pub fn freeze_expired(&mut self, expired_ms: i64, now_ms: i64) {
        let reserve_ms = now_ms.saturating_sub(expired_ms).max(0) / 8;
        if self.frozen_ms < Some(expired_ms + reserve_ms / 2) {
            self.frozen_ms = Some(expired_ms + reserve_ms);
        }
    }

    /// Returns the buckets that a rebuild keeps.
    pub fn frozen(&self) -> Frozen {
        self.frozen_ms.map_or(Frozen::Nothing, Frozen::Until)
    }

    /// Notes that Valkey may have counts of lost records.
    pub fn mark_stale(&mut self, now_ms: i64) {
        if self.windows.values().any(|entry| entry.in_valkey) {
            self.stale_ms = self.stale_ms.max(Some(now_ms));
        }
    }

    /// Moves all offsets into a journal that a power loss may have cut.
    pub fn cut_to(&mut self, end: Offset) {
        self.flows.values_mut().for_each(|flow| flow.offset = flow.offset.min(end));
        for entry in self.windows.values_mut() {
            entry.gaps.iter_mut().for_each(|gap| *gap = gap.start.min(end)..gap.end.min(end));
            entry.stopped.iter_mut().for_each(|(offset, _)| *offset = end.min(*offset));
        }
    }
}

/// How far one window is backfilled.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cursor {
    /// The gaps before this offset are backfilled.
    pub filled: Offset,
    pub loss: Option<Loss>,
}

/// The cursors of all windows.
pub(super) type Progress = BTreeMap<WindowId, Cursor>;

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;
    use verdict_rules::window::{WINDOW_MS_MAX, WindowSpan};

    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn new_entry() -> Entry {
        let stopped = Some((Offset(0), 0));
        Entry { window_ms: HOUR_MS.cast_unsigned(), stopped, ..Entry::default() }
    }

    #[test]
    fn a_window_that_returns_lacks_only_the_time_of_its_absence() {
        let mut ledger = Ledger::default();
        ledger.windows.entry(1).or_insert_with(new_entry).start(Offset(10));
        ledger.stop_others(|_| false, Offset(20), 0);
        ledger.stop_others(|_| false, Offset(25), HOUR_MS);
        let entry = ledger.windows.get_mut(&1).unwrap();
        entry.start(Offset(30));
        entry.start(Offset(40));
        assert_eq!(entry.next_gap(Offset(4)), Some(Offset(4)..Offset(10)));
        assert_eq!(entry.next_gap(Offset(10)), Some(Offset(20)..Offset(30)));
        assert_eq!(entry.next_gap(Offset(30)), None);

        ledger.cut_to(Offset(22));
        assert_eq!(ledger.windows[&1].next_gap(Offset(10)), Some(Offset(20)..Offset(22)));
        ledger.stop_others(|_| false, Offset(50), HOUR_MS);
        ledger.stop_others(|_| false, Offset(60), 3 * HOUR_MS);
        assert!(ledger.windows.is_empty());
    }

    #[test]
    fn a_loss_of_any_age_marks_a_window_over_ever_for_a_limited_time() {
        let span = WindowSpan::new(EVER_MS).unwrap();
        for today in 20_000..20_100 {
            for age in [0, 90, 450, 3_000] {
                let until_ms = (today - age) * DAY_MS;
                let dated = TimestampMs(date_loss(EVER_MS, until_ms, today * DAY_MS));

                let marked_days = span.leaves_at(dated).0 / DAY_MS - today;
                assert!((100..=500).contains(&marked_days), "{age}: {marked_days}");
                assert_eq!(date_loss(WINDOW_MS_MAX, until_ms, today * DAY_MS), until_ms);
            }
        }
    }

    #[test]
    fn every_old_loss_of_needed_events_marks_a_window_over_ever() {
        let span = WindowSpan::new(EVER_MS).unwrap();
        let now_ms = 20_000 * DAY_MS;
        let is_marked = |cause| {
            let mut loss = Loss { until_ms: now_ms - 600 * DAY_MS, cause };
            loss.date(EVER_MS, now_ms);
            span.leaves_at(TimestampMs(loss.until_ms)).0 > now_ms
        };

        assert!(is_marked(Cause::Retention));
        assert!(is_marked(Cause::Unreadable));
        assert!(is_marked(Cause::Field("fee".to_owned())));
        assert!(!is_marked(Cause::Age));
    }

    #[test]
    fn the_frozen_time_stays_ahead_of_retention_and_rises_in_steps() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.frozen(), Frozen::Nothing);

        let mut times = Vec::new();
        for day in 0..90 {
            ledger.freeze_expired(day * DAY_MS, (day + 80) * DAY_MS);
            assert!(ledger.frozen() >= Frozen::Until((day + 5) * DAY_MS));
            times.push(ledger.frozen());
        }
        times.dedup();
        assert_eq!(times.len(), 15);
    }

    #[test]
    fn gaps_are_bounded_and_none_is_lost() {
        let mut entry = new_entry();
        for round in 0..100 {
            entry.stopped = Some((Offset(round * 10), 0));
            entry.start(Offset(round * 10 + 5));
        }
        assert_eq!(entry.gaps.len(), GAPS_MAX);
        assert!(
            (0..100).all(|round| entry.gaps.iter().any(|gap| gap.contains(&Offset(round * 10))))
        );
    }

    #[test]
    fn a_statement_covers_earlier_losses_back_to_its_time() {
        let until = |entry: &Entry, until_ms| {
            entry
                .loss(Some(&Loss { until_ms, cause: Cause::Retention }), None, vec![])
                .unwrap()
                .until_ms
        };
        let statement = Some(Statement { at_ms: 100, from_ms: 40 });
        let entry = Entry { statement, ..new_entry() };
        assert_eq!([10, 90, 101].map(|at| until(&entry, at)), [10, 39, 101]);
    }

    #[test]
    fn renamed_series_need_no_records_but_left_ones_are_a_loss() {
        let mut entry = Entry { is_carried: true, renamed_since_ms: Some(5), ..new_entry() };
        entry.start(Offset(10));
        let expired = Loss { until_ms: 70, cause: Cause::Retention };
        assert_eq!(entry.loss(Some(&expired), None, vec![]).unwrap().until_ms, 5);
        let left = Loss { until_ms: 60, cause: Cause::NotCarried };
        assert_eq!(entry.loss(Some(&expired), Some(60), vec![]), Some(left));
        assert_eq!(entry.loss(None, Some(60), vec![]), None, "the series is of another window");
    }
}
