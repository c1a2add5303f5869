//! The hits on file: which are still new, and what reviewers have made of the others. Pure.

use std::collections::BTreeSet;

use verdict_api::{CarriedHit, Case, FileHit, HitState, Signature, UnitHit, UnitNotes};
use verdict_config::TimestampMs;
use verdict_config::definition::ReviewLabel;

use super::notes::Watch;
use super::{Book, Index};

/// The most carried hits of a unit, unless more are current.
const CARRIED_MAX: usize = 1_000;
/// The most cases of a unit that its file looks at.
const CASES_MAX: usize = 100;

pub(crate) fn is_dismissed(notes: &UnitNotes, key: &str) -> bool {
    let mut dismissals = notes.dismissals.iter();
    dismissals.any(|dismissal| dismissal.hit.id == key && dismissal.taken_back.is_none())
}

/// Returns the time from which a case counts for a hit: after its dismissal was last taken back.
pub(crate) fn counts_from(notes: &UnitNotes, key: &str) -> TimestampMs {
    let own = notes.dismissals.iter().filter(|dismissal| dismissal.hit.id == key);
    let ends = own.filter_map(|dismissal| dismissal.taken_back.as_ref());
    TimestampMs(ends.map(|end| end.at.0.saturating_add(1)).max().unwrap_or(0))
}

/// Returns whether a hit needs a case. A refusal counts only while it is the newest `request`.
pub(crate) fn is_new(notes: &UnitNotes, key: &str, request: &str) -> bool {
    let holds = |carried: &CarriedHit| {
        carried.hit.id == key
            && carried.at >= counts_from(notes, key)
            && (!carried.refused || carried.carrier == request)
    };
    !is_dismissed(notes, key) && !notes.carried.iter().any(holds)
}

/// Returns whether a case is resolved with a positive label.
pub(crate) fn is_positive(case: &Case) -> bool {
    let label = case.reviews.last().map(|review| review.label);
    case.sequence.is_some() && case.reopened.is_none() && label == Some(ReviewLabel::Positive)
}

/// Returns whether a case shows a carried hit.
pub(crate) fn shows(case: &Case, carried: &CarriedHit) -> bool {
    carried.case.map_or_else(|| case.decisions.contains(&carried.carrier), |id| id == case.id)
}

impl Book {
    /// Returns the newest cases of a unit in a flow, newest first.
    pub fn cases_of_unit(&self, unit_hash: &str, flow: &str) -> Vec<Case> {
        let all = self.descending((Index::Unit, unit_hash), i64::MAX);
        let cases = all.filter_map(|(_, id)| self.case(id));
        cases.filter(|case| case.flow == flow).take(CASES_MAX).collect()
    }

    /// Returns whether a unit's termination holds, and came after a request at some time.
    pub fn is_terminated_after(&self, unit_hash: &str, flow: &str, asked_at: TimestampMs) -> bool {
        let termination = self.termination(unit_hash, flow);
        termination.is_some_and(|last| last.reinstated.is_none() && asked_at <= last.at)
    }

    /// Returns the case of a carried hit, while the book has it.
    pub fn case_of_hit(&self, carried: &CarriedHit) -> Option<Case> {
        match carried.case {
            Some(id) => self.case(id),
            None => self.case_of(carried.carrier.parse().ok()?),
        }
    }

    /// Adds carried hits to some notes. Hits that are no longer `current` stay while there is room,
    /// so that an entry which returns opens no case.
    pub fn carry(&self, notes: &mut UnitNotes, hits: Vec<CarriedHit>, current: &[UnitHit]) {
        for mut carried in hits {
            if let Some(case) = self.case_of_hit(&carried) {
                carried.case = Some(case.id);
                carried.confirmed = is_positive(&case) && !is_dismissed(notes, &carried.hit.id);
            }
            notes.carried.retain(|known| known.hit.id != carried.hit.id);
            notes.carried.push(carried);
        }

        let mut excess = notes.carried.len().saturating_sub(CARRIED_MAX);
        notes.carried.retain(|carried| {
            let goes = excess > 0 && current.iter().all(|hit| hit.id != carried.hit.id);
            excess -= usize::from(goes);
            !goes
        });
    }

    /// Notes a resolution at the hits of its case, and at those with the keys `shown`. The notes
    /// outlive the case.
    pub fn note_resolution(&mut self, case: &Case, shown: &[String]) {
        let Some(unit) = &case.unit_hash else { return };
        let before = self.notes(unit, &case.flow);

        let mut notes = before.clone();
        for carried in &mut notes.carried {
            if shows(case, carried) || shown.contains(&carried.hit.id) {
                carried.case = Some(case.id);
                carried.refused = false;
                carried.confirmed = is_positive(case) && !is_dismissed(&before, &carried.hit.id);
            }
        }
        self.set_notes(unit, &case.flow, &notes);
    }

    /// Takes back the dismissals that a later positive case contradicts, so that their hits are new.
    /// Returns whether there was one.
    pub fn contest_dismissals(&mut self, case: &Case, shown: &[String]) -> bool {
        let Some((unit, review)) = case.unit_hash.as_ref().zip(case.reviews.last()) else {
            return false;
        };

        let mut notes = self.notes(unit, &case.flow);
        let mut has_changed = false;
        for dismissal in &mut notes.dismissals {
            let is_earlier = dismissal.dismissed.at <= case.opened_at;
            if is_earlier && dismissal.taken_back.is_none() && shown.contains(&dismissal.hit.id) {
                let by = review.lease.reviewer.clone();
                dismissal.taken_back = Some(Signature { by, at: review.at });
                has_changed = true;
            }
        }

        if has_changed {
            let watch = self.watch(&case.flow);
            self.set_watch(&case.flow, &Watch { changes: watch.changes + 1, ..watch });
            self.set_notes(unit, &case.flow, &notes);
        }
        has_changed
    }

    /// Moves the current hits that are open, and in no unresolved case, to an unresolved case.
    pub fn adopt_open_hits(&mut self, id: u64, current: &[UnitHit]) {
        let Some(case) = self.case(id).filter(|case| case.sequence.is_none()) else { return };
        let Some(unit) = &case.unit_hash else { return };
        let before = self.notes(unit, &case.flow);

        let mut notes = before.clone();
        for carried in &mut notes.carried {
            let Some(hit) = current.iter().find(|hit| hit.id == carried.hit.id) else { continue };
            let is_settled = carried.confirmed || is_dismissed(&before, &hit.id);
            let is_waiting = self.case_of_hit(carried).is_some_and(|own| own.sequence.is_none());
            if !is_settled && !is_waiting {
                carried.hit.clone_from(hit);
                carried.case = Some(id);
                carried.refused = false;
            }
        }
        self.set_notes(unit, &case.flow, &notes);
    }

    /// Returns a hit with its state, and without names.
    fn file_hit(&self, notes: &UnitNotes, hit: &UnitHit, current: bool) -> FileHit {
        let mut shown = FileHit { hit: hit.clone(), current, ..FileHit::default() };
        let dismissal = notes.dismissals.iter().rfind(|dismissal| dismissal.hit.id == hit.id);
        let carried = notes.carried.iter().find(|carried| carried.hit.id == hit.id);

        if is_dismissed(notes, &hit.id) {
            shown.state = HitState::Dismissed;
            shown.case = dismissal.map(|dismissal| dismissal.case);
        } else if let Some(carried) = carried.filter(|own| own.at >= counts_from(notes, &hit.id)) {
            shown.state = if carried.confirmed { HitState::Confirmed } else { HitState::Open };
            shown.case = carried.case.or_else(|| Some(self.case_of_hit(carried)?.id));
            shown.refused = carried.refused;
        }
        shown
    }

    /// Returns the hits on file that a case shows.
    pub fn hits_of_case(&self, case: &Case) -> Vec<FileHit> {
        let Some(unit) = &case.unit_hash else { return Vec::new() };
        let notes = self.notes(unit, &case.flow);
        let own = notes.carried.iter().filter(|carried| shows(case, carried));
        own.map(|carried| self.file_hit(&notes, &carried.hit, true)).collect()
    }

    /// Returns whether a case has a sanctions hit, from a decision or from monitoring.
    pub fn has_hit(&self, case: &Case) -> bool {
        case.sanctions_hit || !self.hits_of_case(case).is_empty()
    }

    /// Returns an unresolved case of a unit that has a sanctions hit, in any flow.
    pub fn find_unresolved_hit(&self, unit_hash: &str) -> Option<Case> {
        let all = self.ascending((Index::Unit, unit_hash), i64::MIN);
        let mut cases = all.filter_map(|(_, id, _)| self.case(id));
        cases.find(|case| case.sequence.is_none() && self.has_hit(case))
    }

    /// Returns the current hits of a unit, and then the earlier ones of its notes.
    pub fn file_hits(&self, notes: &UnitNotes, current: &[UnitHit]) -> Vec<FileHit> {
        let mut keys: BTreeSet<&str> = current.iter().map(|hit| hit.id.as_str()).collect();
        let carried = notes.carried.iter().map(|carried| &carried.hit);
        let dismissed = notes.dismissals.iter().map(|dismissal| &dismissal.hit);
        let found = notes.found.iter().map(|found| &found.hit);

        let mut hits: Vec<_> = current.iter().map(|hit| self.file_hit(notes, hit, true)).collect();
        for hit in carried.chain(dismissed).chain(found) {
            if keys.insert(&hit.id) {
                hits.push(self.file_hit(notes, hit, false));
            }
        }
        hits
    }
}

#[cfg(test)]
mod tests {
    use verdict_api::Dismissal;

    use super::*;

    fn carried(key: &str) -> CarriedHit {
        let hit = UnitHit { id: key.to_owned(), ..UnitHit::default() };
        CarriedHit { hit, carrier: "first".to_owned(), ..CarriedHit::default() }
    }

    #[test]
    fn a_hit_is_new_again_after_its_refusal_or_its_dismissal_ends() {
        let refused = CarriedHit { refused: true, ..carried("refused") };
        let mut notes =
            UnitNotes { carried: vec![carried("seen"), refused], ..UnitNotes::default() };
        assert!(is_new(&notes, "other", "first"));
        assert!(!is_new(&notes, "seen", "second"));
        assert!(!is_new(&notes, "refused", "first"));
        assert!(is_new(&notes, "refused", "second"));

        let taken_back = Some(Signature { at: TimestampMs(5), ..Signature::default() });
        let hit = carried("seen").hit;
        notes.dismissals.push(Dismissal { hit, taken_back, ..Dismissal::default() });
        assert!(is_new(&notes, "seen", "first"));
    }

    #[test]
    fn a_full_file_forgets_no_current_hit() {
        let hits = (0..=CARRIED_MAX).map(|number| carried(&number.to_string())).collect();
        let mut notes = UnitNotes::default();
        Book::default().carry(&mut notes, hits, &[carried("0").hit]);

        assert_eq!(notes.carried.len(), CARRIED_MAX);
        assert!(!is_new(&notes, "0", "first"));
    }
}
