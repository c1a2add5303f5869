//! The running count of one run. After each sample, the tally is exactly that of the cursor.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_journal::{CheckedEnd, Journal, JournalError, LabelTarget, Place};
use verdict_rollouts::evidence::Tally;

use super::plan::{Cursor, Joined, Measurer, Plan};
use crate::labels::{OutcomeReader, is_mature};

/// The state of a count, as a checkpoint stores it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub cursor: Cursor,
    pub tally: Tally,
    /// Failed reads of samples and outcomes.
    pub unreadable: u64,
    /// Whether retention has dropped samples before they were counted or mature.
    pub has_gap: bool,
    /// The time of the sample at `cursor.mature`, if it is known.
    waiting_ms: Option<i64>,
    /// The end of the frames that a checkpoint covers. Older programs do not store it.
    #[serde(default)]
    checked_end: Option<CheckedEnd>,
}

impl Progress {
    fn end(&self) -> Place {
        self.cursor.counted.max(self.cursor.applying)
    }

    /// Returns the state to store. Blocking.
    pub(super) fn to_checkpoint(&self, journal: &Journal) -> Self {
        Self { checked_end: journal.checked_end(self.end()).ok(), ..self.clone() }
    }

    /// Returns whether the journal still has the frames that this checkpoint has counted.
    fn fits(&self, journal: &Journal) -> bool {
        match self.checked_end {
            Some(end) => journal.is_unchanged_before(end),
            None => self.end() <= journal.places().end,
        }
    }
}

/// A function that returns true when the caller's time is over.
type IsOver<'a> = &'a mut dyn FnMut() -> bool;

pub(super) struct Counter {
    pub measurer: Measurer,
    pub progress: Progress,
    /// The samples that the present correction has not reached, ascending.
    affected: Option<Vec<Place>>,
}

impl Counter {
    /// Continues at a checkpoint, or else begins before the first sample.
    pub(super) fn new(journal: &Journal, plan: Plan, checkpoint: Option<Progress>) -> Self {
        let (start, end) = (plan.start(journal), journal.places().end);
        let checkpoint = checkpoint.filter(|progress| progress.fits(journal));
        let progress = checkpoint.unwrap_or_else(|| Progress {
            cursor: Cursor {
                counted: start,
                mature: start,
                applied: end,
                applying: end,
                ..Cursor::default()
            },
            ..Progress::default()
        });
        Self { measurer: Measurer::new(plan), progress, affected: None }
    }

    /// Follows the journal, and returns whether it reached the end. New samples come first, so that
    /// a backlog of labels never hides errors. Blocking.
    pub(super) fn advance(
        &mut self,
        journal: &Journal,
        now: TimestampMs,
        is_over: IsOver<'_>,
    ) -> Result<bool, JournalError> {
        let (places, Cursor { counted, mature, .. }) = (journal.places(), self.progress.cursor);
        if places.start > if self.measurer.label.is_some() { mature } else { counted } {
            self.progress.has_gap |= self.progress.cursor.samples > 0;
        }
        let mut reader = OutcomeReader::new(journal);
        let is_done = self.count(&mut reader, places.end, is_over)?
            && self.correct(&mut reader, places.end, is_over)?
            && self.mature(&mut reader, now, is_over)?;
        self.progress.unreadable += reader.unreadable;
        Ok(is_done)
    }

    fn count(
        &mut self,
        reader: &mut OutcomeReader<'_>,
        end: Place,
        is_over: IsOver<'_>,
    ) -> Result<bool, JournalError> {
        let (measurer, Progress { cursor, tally, .. }) = (&self.measurer, &mut self.progress);
        while cursor.counted < end {
            let page = reader.journal.samples_in(measurer.plan.run, &(cursor.counted..end))?;
            for (place, ()) in page.rows {
                if let Some(joined) = measurer.read(reader, place, cursor)? {
                    for sample in measurer.measure(&joined, cursor).iter().flatten() {
                        tally.add(&measurer.plan.guardrails, sample);
                    }
                    cursor.samples += 1;
                }
                cursor.counted = place.after();
                if is_over() {
                    return Ok(false);
                }
            }
            cursor.counted = page.next;
            if is_over() {
                break;
            }
        }
        Ok(cursor.counted >= end)
    }

    /// Applies new outcomes, one page at a time. It goes from the newest sample to the oldest, so
    /// samples that are counted in between already have the page's outcomes.
    fn correct(
        &mut self,
        reader: &mut OutcomeReader<'_>,
        end: Place,
        is_over: IsOver<'_>,
    ) -> Result<bool, JournalError> {
        if self.measurer.label.is_none()
            && self.measurer.sums.is_empty()
            && !self.measurer.plan.classifies
        {
            return Ok(true);
        }
        while self.progress.cursor.applied < end {
            let mut affected =
                self.affected.take().map_or_else(|| self.find_affected(reader.journal, end), Ok)?;
            while let Some(place) = affected.pop() {
                let next = Cursor { corrected: place, ..self.progress.cursor };
                self.move_to(next, self.measurer.read(reader, place, &next)?);
                if is_over() {
                    self.affected = Some(affected);
                    return Ok(false);
                }
            }
            let cursor = &mut self.progress.cursor;
            (cursor.applied, cursor.corrected) = (cursor.applying, Place::default());
            if is_over() {
                break;
            }
        }
        Ok(self.progress.cursor.applied >= end)
    }

    /// Begins the next correction, or resumes that of a checkpoint.
    fn find_affected(&mut self, journal: &Journal, end: Place) -> Result<Vec<Place>, JournalError> {
        let cursor = &mut self.progress.cursor;
        let is_new = cursor.applied == cursor.applying;
        let page =
            journal.targets_in(&(cursor.applied..if is_new { end } else { cursor.applying }))?;
        if is_new {
            (cursor.applying, cursor.corrected) = (page.next, cursor.counted);
        }
        let (mut places, start) = (Vec::new(), self.measurer.plan.start(journal));
        for target in page.rows.into_iter().map(|row| row.1).collect::<BTreeSet<_>>() {
            match target {
                LabelTarget::Decision(id) => places.extend(journal.sample_place(id)?),
                LabelTarget::Unit(unit) => places.extend(journal.samples_of_unit(unit, start)?),
            }
        }
        let counted = start..cursor.corrected;
        places.retain(|place| {
            counted.contains(place)
                && (self.measurer.plan.classifies || self.measurer.reads_outcomes(*place, cursor))
        });
        places.sort_unstable();
        places.dedup();
        Ok(places)
    }

    fn mature(
        &mut self,
        reader: &mut OutcomeReader<'_>,
        now: TimestampMs,
        is_over: IsOver<'_>,
    ) -> Result<bool, JournalError> {
        let Some(label) = self.measurer.label.clone() else { return Ok(true) };
        let is_waiting = |at_ms: Option<i64>| at_ms.is_some_and(|at| !is_mature(&label, at, now));
        loop {
            let range = self.progress.cursor.mature..self.progress.cursor.counted;
            if range.is_empty() || is_waiting(self.progress.waiting_ms) {
                return Ok(true);
            }
            let page = reader.journal.samples_in(self.measurer.plan.run, &range)?;
            for (place, ()) in page.rows {
                let next = Cursor { mature: place.after(), ..self.progress.cursor };
                let joined = self.measurer.read(reader, place, &next)?;
                self.progress.waiting_ms = joined.as_ref().map(|joined| joined.stored.at_ms);
                if is_waiting(self.progress.waiting_ms) {
                    self.progress.cursor.mature = place;
                    return Ok(true);
                }
                self.move_to(next, joined);
                if is_over() {
                    return Ok(false);
                }
            }
            self.progress.cursor.mature = page.next;
            if is_over() {
                return Ok(page.next >= range.end);
            }
        }
    }

    /// Moves to a cursor at which only one sample may differ.
    fn move_to(&mut self, next: Cursor, joined: Option<Joined>) {
        let previous = std::mem::replace(&mut self.progress.cursor, next);
        let Some(joined) = joined else { return };
        let [before, after] =
            [previous, next].map(|cursor| self.measurer.measure(&joined, &cursor));
        if before != after {
            let (tally, guardrails) = (&mut self.progress.tally, &self.measurer.plan.guardrails);
            after.iter().flatten().for_each(|sample| tally.add(guardrails, sample));
            before.iter().flatten().for_each(|sample| tally.remove(guardrails, sample));
        }
    }
}
