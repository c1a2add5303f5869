//! The replacement of an imported event by its correction.
//!
//! The earlier record becomes a double of the new one. So it leaves windows, backtests and training sets,
//! and its outcomes move on, as for a request that was decided twice.

use verdict_config::schema::read_value;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_decisions::{CompiledFlow, WindowEvent};
use verdict_journal::{DecisionId, JournalRole, LabelTarget, Sensitive, StoredRecord};
use verdict_window_counts::backfill::imported::imported_label_events;

use super::{ANY_TIME, EventMark, ImportedRow, append, events_of, name_events};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;

/// Maximum corrections of one event. A journal finds at most 16 records of an id.
const CORRECTIONS_MAX: i64 = 12;

/// Returns whether a row says something that an earlier one did not. What it leaves out is no change.
fn corrects(flow: &CompiledFlow, earlier: &ImportedRow, row: &ImportedRow) -> bool {
    let has_other_value = flow.schema().fields().any(|(name, field)| {
        let value = |of: &ImportedRow| read_value(field, of.input.get(name)?).ok();
        value(row).is_some_and(|new| Some(new) != value(earlier))
    });
    has_other_value
        || row.at != earlier.at
        || (row.outcome.is_some() && row.outcome != earlier.outcome)
        || (row.label.is_some() && row.label != earlier.label)
}

/// Stores a row in place of the events that it corrects. Returns `None` if there are none. Blocking.
pub(super) fn replace(
    core: &RuntimeCore,
    flow: &CompiledFlow,
    row: &ImportedRow,
    mut mark: EventMark,
) -> Result<Option<Result<(), Fault>>, RuntimeError> {
    let refuse = |message| Ok(Some(Err(Fault::new(Code::InvalidValue, "id", message))));
    let unit = row.unit(flow).map(|(unit, _)| unit);
    let (mut outdated, mut equal) = (Vec::new(), None);
    for journal in core.journals.owned() {
        for id in journal.records_of_request(mark.request)? {
            let Some(stored) = journal.get(id)?.filter(|it| it.is_import()) else { continue };
            let Some(earlier) = ImportedRow::decode(&stored) else { continue };
            let is_erased = stored.sensitive == Sensitive::Erased
                || unit.as_ref().is_some_and(|unit| journal.is_name_erased(unit, stored.at));
            let is_same =
                mark.at_ms == ANY_TIME || earlier.at == row.at || earlier.input == row.input;
            if is_erased || !is_same || journal.is_taken_out(id)? {
                continue;
            }
            if corrects(flow, &earlier, row) {
                if journal.role() != JournalRole::Own {
                    return refuse(
                        "the event with this id is of a node that is gone, and cannot be corrected"
                            .to_owned(),
                    );
                }
                outdated.push((stored, earlier));
            } else {
                equal = Some(id);
            }
        }
    }
    let Some((first, earlier)) = outdated.first() else { return Ok(None) };
    let journal = &core.recording.journal;
    mark.at_ms = row.at.0;
    let id_of = |mark: EventMark| journal.import_id(mark.request, TimestampMs(mark.at_ms));
    // After a crash the correction may be there already.
    if equal.is_none() {
        while journal.contains(id_of(mark))? && mark.at_ms < row.at.0 + CORRECTIONS_MAX {
            mark.at_ms += 1;
        }
        if journal.contains(id_of(mark))? {
            return refuse(format!("an event can be corrected {CORRECTIONS_MAX} times"));
        }
    }
    let corrected = core.windows.imports().correct(flow.name(), first.at, || {
        if equal.is_none() {
            let (outcome, label) = (row.outcome.or(earlier.outcome), row.label.or(earlier.label));
            append(core, flow, ImportedRow { outcome, label, ..row.clone() }, mark)?;
        }
        for (stored, earlier) in &outdated {
            take_out(core, flow.name(), stored, earlier, equal.unwrap_or(id_of(mark)))?;
        }
        Ok(Some(Ok(())))
    })?;
    let is_backfilling = "a new window is being filled; import this correction again afterwards";
    corrected.unwrap_or_else(|| refuse(is_backfilling.to_owned()))
}

/// Makes an imported event a double of the record that replaces it.
pub(super) fn take_out(
    core: &RuntimeCore,
    flow: &str,
    stored: &StoredRecord,
    row: &ImportedRow,
    replacement: DecisionId,
) -> Result<(), RuntimeError> {
    let mut events = events_of(core, flow, row);
    events.extend(filled_label_events(core, flow, stored.id, row)?);

    let events = name_events(core, flow, &events);
    Ok(core.recording.journal.replace_import(stored, &events, replacement)?)
}

/// Returns the events that a fill has counted for the outcomes of a row. No frame has them, so they
/// do not leave when the outcomes move.
fn filled_label_events(
    core: &RuntimeCore,
    flow: &str,
    id: DecisionId,
    row: &ImportedRow,
) -> Result<Vec<WindowEvent>, RuntimeError> {
    let journal = &core.recording.journal;
    let (outcomes, _) = journal.label_outcomes(LabelTarget::Decision(id))?;
    let timed: Vec<_> = outcomes.iter().map(|it| (TimestampMs(it.at_ms), it.event)).collect();
    let readers = core.windows.backfill.plan().readers_of(flow);
    let mut filled = Vec::new();
    let labels = imported_label_events(&readers, id, flow, row, &timed);
    for label in labels.into_iter().filter(|label| label.withdrawn_by.is_none()) {
        let Some(framed) = journal.window_events_once(label.once)? else { continue };
        let is_filled =
            |it: &WindowEvent| !framed.contains(&journal.series(flow, &it.read, &it.key));
        filled.extend(label.events.into_iter().filter(is_filled));
    }
    Ok(filled)
}
