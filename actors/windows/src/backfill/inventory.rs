//! The inventory of a node's part: which records of which journals it has counted. It is pure.
//!
//! Batches carry the inventory with the counts that it describes. So the heir of a removed member can
//! continue that member's backfills, or rebuild its counts, and counts no record twice.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_journal::Place as Offset;
use verdict_rules::window::WindowSpan;
use verdict_windows::valkey::Generation;
use verdict_windows::{Frozen, Scope};

use super::ledger::{Adoption, WindowId};

/// The offset of a window that has a whole journal, and counts its later frames as they come.
pub(super) const WHOLE: Offset = Offset(u64::MAX);

/// The events after a share's offset that the window has already. A scan skips them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Skipped {
    #[default]
    Nothing,
    /// Those that their frames counted on arrival.
    Counted,
    /// Those in frozen buckets, if their frames are before an offset.
    Frozen { frozen: Frozen, before: Offset },
}

impl Skipped {
    /// Returns whether it includes an event of the frame at `offset`, unless only that frame can show it.
    pub fn has_frozen(self, offset: Offset, span: WindowSpan, at: TimestampMs) -> bool {
        let Self::Frozen { frozen, before } = self else { return false };
        offset < before && frozen.has_event(span, at)
    }

    /// Returns whether frozen buckets have the events until a time, in a journal that begins at `start`.
    pub fn has_until(self, until_ms: i64, start: Offset) -> bool {
        matches!(self, Self::Frozen { frozen, before } if start <= before && Frozen::Until(until_ms) <= frozen)
    }
}

/// What one window has counted of one journal. The default is nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Share {
    /// The counted flow, if it is known.
    pub flow: Option<Scope>,
    pub in_valkey: bool,
    /// The window has the events of all frames before this offset.
    pub offset: Offset,
    pub skipped: Skipped,
    /// Whether a scan is running, so that the window may have any further events.
    pub is_backfilling: bool,
    /// The time until which the window lacks events for good.
    pub missing_until_ms: Option<i64>,
    /// For a window in Valkey, the last frame of its backfill in the journal that the node writes.
    pub last_step: Option<Offset>,
}

impl Share {
    pub fn emptied(self) -> Self {
        Self { flow: self.flow, in_valkey: self.in_valkey, ..Self::default() }
    }

    /// Returns the share of an embedded window that keeps only its frozen buckets. These have no
    /// event of a frame from `sent` on.
    fn rebuilt(self, frozen: Frozen, sent: Offset) -> Self {
        let Frozen::Until(until_ms) = frozen else { return self.emptied() };

        if self.is_backfilling {
            // Buckets do not show which records they include, so the frozen ones stay marked.
            let skipped = Skipped::Frozen { frozen, before: WHOLE };
            return Self { skipped, missing_until_ms: Some(until_ms), ..self.emptied() };
        }
        if self.offset == Offset::default() {
            // No scan has begun, so the window has at most the frozen buckets of an earlier rebuild.
            return if self.skipped == Skipped::Counted { self.emptied() } else { self };
        }

        let skipped = Skipped::Frozen { frozen, before: self.offset.min(sent) };
        let missing_until_ms = self.missing_until_ms.map(|at_ms| at_ms.min(until_ms));
        Self { skipped, missing_until_ms, ..self.emptied() }
    }
}

/// The facts of an inheritance that decide what the heir has of each journal.
pub(super) struct Handover<'a> {
    pub frozen: Frozen,
    /// Whether the heir has the last page of the part. Only that page has the inventory.
    pub is_whole: bool,
    /// The flows that batches have left out.
    pub withheld: &'a [Scope],
    /// The end of the journal that the removed member wrote, as the heir has it.
    pub written_end: Offset,
}

impl Handover<'_> {
    /// Returns a share as the heir has it. Batches have brought the frames of its journal before `sent`.
    fn pass_on(&self, share: Share, sent: Offset) -> Share {
        if share.in_valkey {
            // The steps of such a backfill are frames, so the heir can follow those that are left.
            let is_cut_off = share.is_backfilling || share.last_step >= Some(self.written_end);
            return if is_cut_off { share.emptied() } else { Share { last_step: None, ..share } };
        }

        if share.flow.is_some_and(|flow| self.withheld.contains(&flow)) {
            share.emptied()
        } else if self.frozen == Frozen::All {
            share
        } else {
            Share { is_backfilling: share.is_backfilling || !self.is_whole, ..share }
                .rebuilt(self.frozen, sent)
        }
    }
}

/// What all windows have counted of one journal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shares {
    pub windows: BTreeMap<WindowId, Share>,
    /// The share of any other window.
    pub others: Share,
    /// The number of heirs that the journal has had. The newest description has the highest.
    pub heirs: u32,
    /// The time since which the node has counts of the journal, but not the journal itself.
    pub absent_since_ms: Option<i64>,
}

impl Shares {
    pub fn of(&self, window: WindowId) -> Share {
        self.windows.get(&window).copied().unwrap_or(self.others)
    }

    pub fn pass_on(&mut self, handover: &Handover<'_>, sent: Offset) {
        for share in self.windows.values_mut().chain([&mut self.others]) {
            *share = handover.pass_on(*share, sent);
        }
    }
}

/// What a node announces beside its coverage.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Inventory {
    /// The journal that the node writes.
    pub written: Option<u64>,
    pub journals: BTreeMap<u64, Shares>,
    /// The removed members whose parts are within this one.
    pub adoptions: BTreeMap<u64, Adoption>,
    /// The values of [`super::ledger::Ledger`] with these names.
    pub frozen_ms: Option<i64>,
    pub generation: Generation,
    pub stale_ms: Option<i64>,
    /// Whether it comes from the coverage of an earlier release.
    #[serde(skip)]
    pub is_migrated: bool,
}

impl Inventory {
    /// Returns the journals that the node has.
    pub fn owned(&self) -> impl Iterator<Item = u64> {
        let owned = self.journals.iter().filter(|(_, shares)| shares.absent_since_ms.is_none());
        owned.map(|(id, _)| *id)
    }

    /// Returns whether it shows which records the buckets of the part include.
    pub fn describes_part(&self) -> bool {
        self.is_migrated || !self.journals.is_empty()
    }

    pub fn is_backfilling(&self) -> bool {
        let mut shares = self.journals.values().flat_map(|shares| shares.windows.values());
        shares.any(|share| share.is_backfilling)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: WindowSpan = WindowSpan::new(3_600_000).unwrap();
    const SENT: Offset = Offset(50);

    fn pass_on(share: Share, frozen: Frozen, is_whole: bool) -> Share {
        let withheld = &[Scope::of_flow("abroad")];
        Handover { frozen, is_whole, withheld, written_end: Offset(80) }.pass_on(share, SENT)
    }

    fn complete() -> Share {
        Share { offset: WHOLE, skipped: Skipped::Counted, ..Share::default() }
    }

    #[test]
    fn a_planned_handover_keeps_a_share_unless_batches_left_out_its_flow() {
        assert_eq!(pass_on(complete(), Frozen::All, true), complete());

        let abroad = Share { flow: Some(Scope::of_flow("abroad")), ..complete() };
        assert_eq!(pass_on(abroad, Frozen::All, true), abroad.emptied());
    }

    #[test]
    fn a_rebuild_skips_only_the_sent_events_of_frozen_buckets() {
        let share = pass_on(complete(), Frozen::Until(60_000), true);
        let skips =
            |offset, at_ms| share.skipped.has_frozen(Offset(offset), HOUR, TimestampMs(at_ms));

        assert_eq!((share.offset, share.missing_until_ms), (Offset(0), None));
        assert!(skips(49, 119_999));
        assert!(!skips(49, 120_000));
        assert!(!skips(50, 0));
        assert!(share.skipped.has_until(60_000, SENT) && !share.skipped.has_until(60_001, SENT));

        assert_eq!(pass_on(complete(), Frozen::Nothing, true), Share::default());
        assert_eq!(pass_on(share, Frozen::Until(90_000), true), share, "no scan has begun");
    }

    #[test]
    fn frozen_buckets_with_an_unknown_content_stay_marked() {
        let backfill = Share { is_backfilling: true, ..complete() };
        for (share, is_whole) in [(backfill, true), (complete(), false), (Share::default(), false)]
        {
            let share = pass_on(share, Frozen::Until(7), is_whole);

            assert_eq!(share.missing_until_ms, Some(7));
            assert!(share.skipped.has_frozen(Offset(99), HOUR, TimestampMs(7)));
        }
    }

    #[test]
    fn a_backfill_into_valkey_starts_again_only_if_its_last_step_is_lost() {
        let offset_after = |last_step| {
            let share = Share { in_valkey: true, last_step: Some(Offset(last_step)), ..complete() };
            pass_on(share, Frozen::Nothing, true).offset
        };
        assert_eq!([79, 80].map(offset_after), [WHOLE, Offset(0)]);
    }
}
