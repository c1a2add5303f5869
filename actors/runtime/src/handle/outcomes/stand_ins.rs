//! The start of a stand-in: a double that counts in place of its lost first decision.

use verdict_decisions::DecisionRecord;
use verdict_journal::{DecisionId, SeriesId, StoredRecord};

use super::doubles::read_forwarded;
use super::own_ids::IdQuery;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Outcomes;
use crate::windows::filling::{BackfillClaims, LostFrame, StandIn, window_id};
use crate::windows::labels::stored_outcomes;

impl Outcomes<'_> {
    /// Returns the searches for the other records of doubles, each with the position of its double.
    /// Stand-ins need none, and a record that is gone or corrupted cannot become one.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn queries_of_doubles(
        self,
        doubles: Vec<DecisionId>,
    ) -> Result<Vec<IdQuery>, RuntimeError> {
        let read = move |core: &RuntimeCore| {
            let mut queries = Vec::new();
            for (position, double) in doubles.into_iter().enumerate() {
                let (stored, record) = match core.recording.read(&double.to_string()) {
                    Err(error) if !error.is_retryable() => continue,
                    found => found?,
                };
                let Some(request) = record.open.request else { continue };

                if core.recording.journal.stands_in_for(double)?.is_none() {
                    queries.push(IdQuery::of_request(position, stored.flow, &request.request_id));
                }
            }
            Ok(queries)
        };
        self.handle.blocking("outcomes", read).await
    }

    /// Makes a double stand in for its lost first decision, and counts what the windows lack of it.
    ///
    /// # Errors
    /// An error of the journal, or `WindowsUnavailable` if Valkey does not respond or a window begins.
    pub async fn make_stand_in(self, double: DecisionId) -> Result<(), RuntimeError> {
        self.handle.blocking("outcomes", move |core| make_stand_in(core, double)).await
    }
}

fn make_stand_in(core: &RuntimeCore, double: DecisionId) -> Result<(), RuntimeError> {
    let journal = &core.recording.journal;
    let erasures = core.journals.own.delay_erasures();

    let Some(lost) = journal.first_of_double(double)? else { return Ok(()) };
    let (stored, record) = core.recording.read(&double.to_string())?;
    if record.is_erased() {
        core.journals.own.renew_erasure_marks(journal, stored.written_at())?;
    }

    let outcomes = stored_outcomes(journal, double)?;
    let stand_in = StandIn {
        flow: &stored.flow,
        lost,
        recorded_ms: stored.written_at().0,
        labelled_ms: outcomes.first().map(|(_, outcome)| outcome.received_ms),
    };

    core.filling.mark_stopped_without(&stand_in)?;
    write_frames(core, &stored, &record, LostFrame::of_decision(lost))?;
    drop(erasures);
    read_forwarded(core, double)?;

    // A window may have stopped meanwhile.
    Ok(core.filling.mark_stopped_without(&stand_in)?)
}

/// Counts the events that the windows lack, and stores the others for a refill.
fn write_frames(
    core: &RuntimeCore,
    stored: &StoredRecord,
    record: &DecisionRecord,
    lost: LostFrame,
) -> Result<(), RuntimeError> {
    let own = &core.journals.own;

    // This locks the ledger, which must not happen under the plan's lock.
    let version = core.filling.plan_version();
    let mut lacking_series = find_lacking_in_valkey(core, stored, record, lost)?;

    // A crash may have come between the two frames.
    lacking_series.extend(own.series_of_stand_in(stored.id)?);

    // A window that starts later must find the mark, so the plan stays until that is written.
    let plan = core.filling.plan();
    if core.filling.plan_version() != version {
        return Err(RuntimeError::WindowsUnavailable);
    }
    let lacking = core.filling.windows_without(&plan, &stored.flow, lost.node);

    let mut missing = Vec::new();
    let mut kept = Vec::new();
    for reader in plan.readers_of(&stored.flow) {
        for event in reader.window_events(record) {
            let window = window_id(&reader, &event.read);
            let series = own.series(&stored.flow, &event.read, &event.key);

            if lacking.contains_key(&window) || lacking_series.contains(&series) {
                missing.push(event);
            } else {
                kept.push(event);
            }
        }
    }

    own.count_stand_in(stored, &missing)?;
    Ok(core.recording.journal.mark_stand_in(stored, &kept)?)
}

/// Returns the series in Valkey that lack a lost decision, although its node had their windows.
fn find_lacking_in_valkey(
    core: &RuntimeCore,
    stored: &StoredRecord,
    record: &DecisionRecord,
    lost: LostFrame,
) -> Result<Vec<SeriesId>, RuntimeError> {
    let Some(valkey) = &core.valkey else { return Ok(Vec::new()) };
    let flow = &stored.flow;

    let plan = core.filling.plan();
    let readers = plan.readers_of(flow);
    let later_windows = core.filling.windows_without(&plan, flow, lost.node);
    drop(plan);

    let mut lacking = Vec::new();
    for reader in readers {
        for event in reader.window_events(record) {
            let window = window_id(&reader, &event.read);
            if !event.read.storage.in_valkey || later_windows.contains_key(&window) {
                continue;
            }

            let series = core.journals.own.series(flow, &event.read, &event.key);
            let evidence =
                valkey.find_lost(series, lost).ok_or(RuntimeError::WindowsUnavailable)?;
            if core.filling.lacks_in_valkey(flow, window, lost, &evidence) {
                lacking.push(series);
            }
        }
    }
    Ok(lacking)
}
