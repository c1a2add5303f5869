//! The search for what the cluster already has of a history's row.

use verdict_config::definition::Outcome;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_journal::{DecisionId, JournalRole, StoredRecord};
use verdict_window_counts::backfill::imported::ImportedRow;

use super::{Batch, RowKey, RowResult};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;

/// A spreadsheet may save times without their seconds.
const TIME_TOLERANCE_MS: u64 = 60_000;

/// Returns the requests that this node has decided live, and has not declined. Blocking.
pub(super) fn find_passed(
    core: &RuntimeCore,
    requests: &[u128],
) -> Result<Vec<u128>, RuntimeError> {
    let has_passed = |stored: StoredRecord| stored.is_live() && stored.outcome < Outcome::Decline;
    let mut passed = Vec::new();

    for journal in core.journals.owned() {
        for &request in requests {
            for id in journal.records_of_request(request)? {
                passed.extend(journal.get(id)?.is_some_and(has_passed).then_some(request));
            }
        }
    }

    Ok(passed)
}

/// What the cluster has of a row.
#[derive(Default)]
pub(super) struct Earlier {
    /// The row's result, if it needs no new record.
    pub result: Option<RowResult>,
    /// Its record from an earlier import of the history.
    pub record: Option<DecisionId>,
    /// The imported events that its record replaces. After a crash, that record may exist already.
    pub events: Vec<(StoredRecord, ImportedRow)>,
}

impl Earlier {
    fn ending_with(result: RowResult) -> Self {
        Self { result: Some(result), ..Self::default() }
    }

    /// Two files may number their rows alike, and the outcomes of one must not label the other.
    fn at_other_time(at: TimestampMs) -> Self {
        let message = format!(
            "this id was imported with the time {at}: give each row its own id, and check the time zone"
        );
        let fault = Fault::new(Code::InvalidValue, "request_id", message);
        Self::ending_with(RowResult::Rejected(vec![fault]))
    }

    /// Searches for the row at a position of its request. Blocking.
    pub(super) fn find(
        core: &RuntimeCore,
        batch: &Batch,
        position: usize,
        key: RowKey,
    ) -> Result<Self, RuntimeError> {
        if batch.passed.contains(&key.request) {
            return Ok(Self::ending_with(RowResult::FailedLater));
        }

        let members = batch.elsewhere.known.iter();
        let mut marks = members.flat_map(|known| known.has.iter().skip(2 * position).take(2));
        if marks.any(|is_known| *is_known) {
            return Ok(Self::ending_with(RowResult::Elsewhere));
        }

        let mut earlier = Self::default();

        // After a restore, or the loss of a member, the row is in an inherited journal.
        for journal in core.journals.owned() {
            let mut ids = journal.records_of_request(key.request)?;
            if let Some(event) = key.event {
                ids.extend(journal.records_of_request(event)?);
            }

            for id in ids.into_iter().chain(key.decision) {
                let Some(stored) = journal.get(id)?.filter(|stored| !stored.test) else { continue };

                if stored.imported_at.is_some() {
                    if stored.at.0.abs_diff(key.at.0) >= TIME_TOLERANCE_MS {
                        return Ok(Self::at_other_time(stored.at));
                    }
                    earlier.record = Some(id);
                }

                // The alias of an event has no row.
                let Some(event) =
                    stored.is_import().then(|| ImportedRow::decode(&stored)).flatten()
                else {
                    earlier.result = Some(RowResult::Repeated);
                    continue;
                };

                if journal.is_taken_out(id)? {
                    continue;
                }
                if event.at != key.at {
                    return Ok(Self::at_other_time(event.at));
                }

                let would_lose_label = event.label.is_some() && !batch.import.has_outcomes;
                if would_lose_label || journal.role() != JournalRole::Own {
                    return Ok(Self::ending_with(RowResult::KeptEvent));
                }
                earlier.events.push((stored, event));
            }
        }

        if earlier.events.is_empty() && Some(key.at) < batch.expired_before {
            earlier.result.get_or_insert(RowResult::Expired);
        }

        Ok(earlier)
    }
}
