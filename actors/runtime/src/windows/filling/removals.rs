//! The search for duplicates and corrected imports that a lost node took out after its last batch.
//!
//! Their events are in that node's part, which no heir can change. So the heir marks the window.

use std::collections::BTreeSet;

use verdict_journal::{Cursor, DecisionId, Journal, JournalError, Place};
use verdict_windows::SentOffsets;

use super::imported::{counted_flow, import_flow};

/// A search in the journal of a lost node, for windows of one flow and one length.
pub(super) struct Removals<'a> {
    pub journal: &'a Journal,
    pub sent: SentOffsets,
    pub flow: &'a str,
    pub counts_labels: bool,
    /// Records that were received before this time have no event in the windows.
    pub oldest_ms: i64,
}

impl Removals<'_> {
    /// Returns whether batches may have brought an event without its removal. Blocking.
    pub fn has_unsent(&self) -> Result<bool, JournalError> {
        let start = Place(self.sent.all_before);
        let mut cursor = Cursor::at(start);
        let mut has_more = start < self.journal.places().end;

        while has_more {
            let (removed, progress) = self.journal.doubles_after(cursor)?;
            if self.has_sent_event(removed.into_iter().map(|(id, _)| id).collect())? {
                return Ok(true);
            }
            cursor = progress.next;
            has_more = progress.more;
        }
        Ok(false)
    }

    fn has_sent_event(&self, mut removed: BTreeSet<DecisionId>) -> Result<bool, JournalError> {
        let imports = import_flow(self.flow);
        let mut unsent = Place(self.sent.none_from)..self.journal.places().end;
        while !unsent.is_empty() && !removed.is_empty() {
            let page = self.journal.records_in(&[self.flow, &imports], &unsent)?;
            unsent.start = page.next;
            for (_, row) in page.rows {
                removed.remove(&DecisionId(row.id));
            }
        }

        for id in removed {
            if self.may_be_counted(id)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether the windows may have an event of a record, or of a label's frame.
    fn may_be_counted(&self, id: DecisionId) -> Result<bool, JournalError> {
        if let Some(frame) = self.journal.place_of_window_events(id.0)? {
            return Ok(self.counts_labels && frame.0 < self.sent.none_from);
        }

        // Counts outlast their records.
        let Some(stored) = self.journal.get(id)? else { return Ok(true) };
        let has_event =
            if self.counts_labels { stored.is_import() } else { stored.at.0 >= self.oldest_ms };
        Ok(has_event && counted_flow(&stored) == self.flow)
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::{FieldType, Value};
    use verdict_journal::NewWindowEvent;
    use verdict_rules::{WindowFunction, WindowRead};
    use verdict_supervision::clock;

    use super::*;
    use crate::windows::filling::restored::tests::open;

    #[test]
    fn only_the_unsent_removal_of_a_sent_event_is_in_doubt() {
        let folder = tempfile::tempdir().unwrap();
        let journal = open(&folder, "lost", 1);
        let read = WindowRead {
            function: WindowFunction::Count,
            window_ms: 3_600_000,
            key_field: 0,
            value_field: None,
            result: FieldType::Int,
            text: "windows.frauds".to_owned(),
            exact: false,
            named: None,
            money: None,
            storage: Default::default(),
        };
        let series = journal.series("pay", &read, &Value::Text("card".into()));
        let event =
            NewWindowEvent { read: &read, series, value: None, at: clock::now(), settled: None };

        let before_event = journal.places().end;
        journal.append_window_events(7, "pay", event.at, &[event]).unwrap();
        let before_removal = journal.places().end;
        journal.take_out_window_events(7).unwrap();

        let has_unsent = |end: Place| {
            let sent = SentOffsets { all_before: end.0, none_from: end.0 };
            let removals = Removals {
                journal: &journal,
                sent,
                flow: "pay",
                counts_labels: true,
                oldest_ms: 0,
            };
            removals.has_unsent().unwrap()
        };
        assert!(!has_unsent(before_event));
        assert!(has_unsent(before_removal));
        assert!(!has_unsent(journal.places().end));
    }
}
