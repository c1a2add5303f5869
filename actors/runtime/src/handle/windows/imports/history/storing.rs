//! The writing of a history's evaluated rows.

use verdict_decisions::CompletedDecision;
use verdict_window_counts::{ReadSeries, Reservations};

use super::super::{EventMark, append_alias, corrections};
use super::evaluation::PendingRow;
use super::{Batch, RowKey, RowResult};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::recording::RecordOptions;

/// Writes the records of rows, and takes out the imported events that they replace. Blocking.
pub(super) fn store_all(
    core: &RuntimeCore,
    batch: &Batch,
    rows: Vec<PendingRow<CompletedDecision>>,
) -> Result<Vec<RowResult>, RuntimeError> {
    let flow = &batch.import.flow;

    // A client that repeats a request may overtake its first one.
    let mut turn = core.windows.imports().lock();
    let own_first_ms = turn.find(&core.recording.journal, flow)?;
    let others_first_ms = batch.elsewhere.known.iter().filter_map(|known| known.first_decision_ms);
    let live_since_ms = others_first_ms.chain(own_first_ms).min();

    let recorded = rows.iter().filter(|row| row.stage.is_ok() || row.earlier.record.is_some());
    let oldest_row = recorded.map(|row| row.key.at).min();

    let events = rows.iter().flat_map(|row| &row.earlier.events);
    let oldest_event = events.map(|(stored, _)| stored.at).min();

    let store = || -> Result<Vec<RowResult>, RuntimeError> {
        rows.into_iter().map(|row| store_row(core, batch, row, live_since_ms)).collect()
    };
    let results = match oldest_event {
        None => store()?,
        Some(imported) => {
            let stored = core.windows.imports().correct(flow, imported, store)?;
            stored.ok_or(RuntimeError::Overloaded("the backfill of a new window"))??
        }
    };

    if let Some(oldest) = oldest_row {
        core.windows.imports().note_import(flow, oldest);
    }
    Ok(results)
}

fn store_row(
    core: &RuntimeCore,
    batch: &Batch,
    row: PendingRow<CompletedDecision>,
    live_since_ms: Option<i64>,
) -> Result<RowResult, RuntimeError> {
    let PendingRow { key, mut earlier, series, stage } = row;
    let mut result = match stage {
        Ok(decided) => append(core, batch, key, series, *decided)?,
        Err(result) => result,
    };

    if let RowResult::Imported { id, replaces_event, is_overlapping, .. } = &mut result {
        *replaces_event = !earlier.events.is_empty();
        *is_overlapping = live_since_ms.is_some_and(|since_ms| key.at.0 >= since_ms);
        earlier.record = Some(*id);

        // A replaced event keeps its id known.
        if let Some(request) = key.event.filter(|_| batch.import.remember_event_ids)
            && earlier.events.is_empty()
        {
            append_alias(core, EventMark { request, at_ms: key.at.0 })?;
        }
    }

    if let Some(record) = earlier.record {
        for (stored, event) in &earlier.events {
            if !core.recording.journal.is_taken_out(stored.id)? {
                corrections::take_out(core, &batch.import.flow, stored, event, record)?;
            }
        }
    }

    Ok(result)
}

fn append(
    core: &RuntimeCore,
    batch: &Batch,
    key: RowKey,
    series: ReadSeries,
    mut decided: CompletedDecision,
) -> Result<RowResult, RuntimeError> {
    let journal = &core.recording.journal;
    if decided.unit.as_ref().is_some_and(|unit| journal.is_name_erased(unit, key.at)) {
        return Ok(RowResult::Erased);
    }

    let Some(guard) = journal.reserve_imported(key.request)? else {
        return Ok(RowResult::Repeated);
    };

    let id = journal.imported_decision_id(key.request, key.at);
    let outcome = decided.decision.outcome;
    let mut reservations = Reservations::new(Some(guard));
    reservations.series = series;

    let options =
        RecordOptions { took_us: 0, stale: false, served: &batch.served, unit_events: &[] };
    batch.state.add_windows_of_readers(&mut decided);

    // No window may start between the choice of the events and their record.
    let plan = core.windows.backfill.plan();
    plan.complete_events(&decided.record, &mut decided.window_events);
    if plan.has_renamed_since(batch.received) {
        reservations.series.clear();
    }
    core.recording.append(id, &mut decided, reservations, options)?;

    Ok(RowResult::Imported { id, outcome, replaces_event: false, is_overlapping: false })
}
