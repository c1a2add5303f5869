//! The removal of a duplicate from the windows whose backfill counted it before it was known as one.
//!
//! Its frames list only the series that counted it on arrival. The ledger shows the others.

use std::ops::Range;

use verdict_decisions::{DecisionRecord, WindowEvent};
use verdict_journal::{
    Counted, DecisionId, Journal, LabelTarget, Place as Offset, RecordReadError, StoredRecord,
};
use verdict_supervision::clock;

use super::ledger::{Cursor, WindowId};
use super::plan::Counter;
use super::tracker::Tracker;
use super::{Backfill, coverage, is_decided_again};
use crate::labels::{label_events, stored_outcomes};

/// A window, with the parts of the journal that its backfill has read.
struct BackfilledWindow {
    counter: Counter,
    read: Vec<Range<Offset>>,
}

impl BackfilledWindow {
    /// Returns the event that the backfill has taken from a frame.
    fn find_event(
        &self,
        journal: &Journal,
        offset: Offset,
        counted: &Counted,
        events: &[WindowEvent],
    ) -> Option<WindowEvent> {
        let Counter { reader, read, .. } = &self.counter;
        let event = events.iter().find(|event| event.read == *read)?;
        let series = journal.series(reader.name(), read, &event.key);

        let has_read = self.read.iter().any(|range| range.contains(&offset));
        (has_read && !counted.contains(reader.name(), read, series)).then(|| event.clone())
    }
}

impl Backfill {
    /// Takes duplicates out of the backfilled windows, and then out of the other windows. No backfill
    /// advances meanwhile. Returns how many had counted on arrival. Blocking.
    pub(crate) fn remove_duplicates(&self) -> Result<u64, RecordReadError> {
        let duplicates = self.journal.counted_doubles();
        let _turn = self.turn.lock();
        let erasures = self.journal.delay_erasures();

        let mut backfilled = Vec::new();
        for &duplicate in &duplicates {
            match self.find_backfilled(duplicate) {
                // An unreadable record would otherwise block all later duplicates.
                Err(error) if !error.is_retryable() => {
                    tracing::warn!(%error, %duplicate, "a backfill may count a request twice: check the disk");
                }
                found => backfilled.extend(found?),
            }
        }

        if !backfilled.is_empty() {
            // A crash must not keep a removal and lose the backfill that it undoes.
            self.journal.checkpoint_windows()?;
        }
        for (stored, events) in backfilled {
            self.journal.take_out_backfilled(&stored, &events)?;
        }

        drop(erasures);
        let events_of = |stored: &StoredRecord| self.compute_events(stored);
        Ok(self.journal.take_out_doubles(&duplicates, &events_of)?)
    }

    /// Returns the events of a decision, which its compacted record lacks.
    fn compute_events(&self, stored: &StoredRecord) -> Vec<WindowEvent> {
        if stored.is_exposure() {
            return Vec::new();
        }

        let Ok(record) = self.journal.decode_decision(stored) else { return Vec::new() };
        let readers = self.plan.read().readers_of(&stored.flow);
        readers.iter().flat_map(|reader| reader.window_events(&record)).collect()
    }

    /// Returns a duplicate with the events that backfills have added of it and of its labels, if any.
    fn find_backfilled(
        &self,
        duplicate: DecisionId,
    ) -> Result<Option<(StoredRecord, Vec<WindowEvent>)>, RecordReadError> {
        let Some(offset) = self.journal.place_of(duplicate)? else { return Ok(None) };
        let Some(stored) = self.journal.record_at(offset)? else { return Ok(None) };
        let record = self.journal.decode_decision(&stored)?;
        if is_decided_again(&record.open) || self.journal.is_taken_out(duplicate)? {
            return Ok(None);
        }

        let backfills = self.backfills_after(&stored.flow, offset)?;
        let counted = self.journal.counted_at(offset)?;
        let mut found = self.find_labels(&backfills, &stored, &record)?;

        if let Some(counted) = counted
            && self.journal.counts_event(record.open.counted_at(), stored.at)
        {
            for backfill in &backfills {
                let events = backfill.counter.reader.window_events(&record);
                found.extend(backfill.find_event(&self.journal, offset, &counted, &events));
            }
        }
        Ok((!found.is_empty()).then_some((stored, found)))
    }

    fn find_labels(
        &self,
        backfills: &[BackfilledWindow],
        stored: &StoredRecord,
        record: &DecisionRecord,
    ) -> Result<Vec<WindowEvent>, RecordReadError> {
        if !backfills.iter().any(|backfill| backfill.counter.read.counts_labels()) {
            return Ok(Vec::new());
        }

        let readers = self.plan.read().readers_of(&stored.flow);
        let outcomes = stored_outcomes(&self.journal, stored.id)?;
        let (placed, _) = self.journal.label_outcomes(LabelTarget::Decision(stored.id))?;

        let mut found = Vec::new();
        for label in label_events(&readers, stored.id, record, &outcomes) {
            let Some(outcome) = placed.get(label.outcome) else { continue };
            if label.withdrawn_by.is_some() {
                continue;
            }

            let counted = self.journal.window_events_once(label.once)?.unwrap_or_default().into();
            found.extend(backfills.iter().filter_map(|backfill| {
                backfill.find_event(&self.journal, outcome.place, &counted, &label.events)
            }));
        }
        Ok(found)
    }

    /// Returns the backfills over a flow that have passed an offset. Those of stopped windows get a mark
    /// instead, because no flow can compute their events.
    fn backfills_after(
        &self,
        flow: &str,
        offset: Offset,
    ) -> Result<Vec<BackfilledWindow>, RecordReadError> {
        let Some(tracker) = &mut self.known.lock().tracker else { return Ok(Vec::new()) };
        let windows = tracker.ledger.windows.iter();
        let of_flow = windows.filter(|(_, entry)| entry.flow.as_deref() == Some(flow));
        let ids: Vec<WindowId> = of_flow.map(|(id, _)| *id).collect();

        let mut backfills = Vec::new();
        for id in ids {
            let read = self.read_ranges(tracker, id, offset)?;
            let counter = self.plan.read().counters.get(&id).cloned();

            match (counter, tracker.ledger.windows.get_mut(&id)) {
                _ if read.is_empty() => {}
                (Some(counter), _) => backfills.push(BackfilledWindow { counter, read }),
                (None, Some(entry)) if read.iter().any(|range| range.contains(&offset)) => {
                    entry.corrected_ms = Some(clock::now().0);
                }
                (None, _) => {}
            }
        }

        tracker.try_store(&self.journal)?;
        Ok(backfills)
    }

    /// Returns the parts of the journal that end after `from`, and that a window's backfill has read.
    fn read_ranges(
        &self,
        tracker: &Tracker,
        window: WindowId,
        from: Offset,
    ) -> Result<Vec<Range<Offset>>, RecordReadError> {
        let Some(entry) = tracker.ledger.windows.get(&window) else { return Ok(Vec::new()) };
        if entry.gaps.iter().all(|gap| gap.end <= from) {
            return Ok(Vec::new());
        }

        // The cursor of a window in Valkey follows its frames later.
        let mut filled =
            tracker.progress.get(&window).map(|cursor| cursor.filled).unwrap_or_default();
        while entry.in_valkey
            && let Some((_, bytes)) = self.journal.find_fill(window, filled)?
            && let next = coverage::decode::<Cursor>(&bytes).filled
            && next > filled
        {
            filled = next;
        }

        let read = entry.gaps.iter().map(|gap| gap.start..gap.end.min(filled));
        Ok(read.filter(|range| !range.is_empty() && range.end > from).collect())
    }
}
