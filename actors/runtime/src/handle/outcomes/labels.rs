//! The events that new outcomes add to windows.
//!
//! The journal gets them before their outcomes. After a crash between the two, the sender repeats
//! the outcome, and the id of the events prevents a second count. So a stored outcome never lacks
//! its events, and a repeated outcome needs no work. Only the node's own journal has live windows, so
//! it also gets the events of decisions in inherited journals.

use std::collections::BTreeMap;

use verdict_config::{Code, TimestampMs};
use verdict_experiments::event::TextHash;
use verdict_journal::{DecisionId, JournalRole, Sensitive};
use verdict_window_counts::backfill::Plan;
use verdict_window_counts::backfill::imported::{ImportedRow, counted_flow, imported_label_events};
use verdict_window_counts::labels::{LabelEvents, TimedOutcome, label_events, stored_outcomes};

use crate::core::RuntimeCore;
use crate::error::RuntimeError;

/// New outcomes that may change a label, by decision and in the order of their request.
pub(super) type NewOutcomes = BTreeMap<DecisionId, Vec<TimedOutcome>>;

/// Selects the outcomes that name a decision, and whose label a window counts.
pub(super) fn select_counted(
    plan: &Plan,
    outcomes: impl Iterator<Item = TimedOutcome>,
) -> NewOutcomes {
    let names: Vec<TextHash> = plan.label_outcomes().map(TextHash::new).collect();
    let mut selected = NewOutcomes::new();
    for (at, outcome) in outcomes.filter(|(_, outcome)| names.contains(&outcome.name)) {
        if let Some(id) = outcome.decision {
            selected.entry(DecisionId(id)).or_default().push((at, outcome));
        }
    }
    selected
}

/// Writes the window events of the labels that new outcomes bring. They become durable together
/// with the outcomes. Blocking.
pub(super) fn count_labels(core: &RuntimeCore, outcomes: NewOutcomes) -> Result<(), RuntimeError> {
    for (id, new) in outcomes {
        skip_corrupted(count_label(core, id, Cause::NewOutcomes(new)))?;
    }
    Ok(())
}

/// Writes the window events of a double's label, in place of its lost first decision. Blocking.
pub(super) fn count_for_lost(
    core: &RuntimeCore,
    double: DecisionId,
    first: DecisionId,
) -> Result<(), RuntimeError> {
    skip_corrupted(count_label(core, double, Cause::FirstIsLost(first)))
}

/// No retry would repair the record, and an error would block the sender's outbox.
fn skip_corrupted(result: Result<(), RuntimeError>) -> Result<(), RuntimeError> {
    match result {
        Err(error) if error.code() == Code::StateDamaged => {
            count_uncounted("corrupted");
            Ok(())
        }
        result => result,
    }
}

/// The reason to count a decision's label.
enum Cause {
    NewOutcomes(Vec<TimedOutcome>),
    /// The decision is a double, and no journal has this first decision.
    FirstIsLost(DecisionId),
}

fn count_label(core: &RuntimeCore, id: DecisionId, cause: Cause) -> Result<(), RuntimeError> {
    let _erasures = core.journals.own.delay_erasures();

    let journal = &core.recording.journal;
    let Some(stored) = journal.get(id)? else {
        count_uncounted("record_absent");
        return Ok(());
    };
    let flow = counted_flow(&stored);
    let readers = core.windows.backfill.plan().readers_of(flow);
    let counts_labels = readers.iter().any(|it| it.counted_label(flow).is_some());
    if !counts_labels || stored.test || stored.is_exposure() {
        return Ok(());
    }
    // The first decision of the request gets the same outcomes, and counts them, unless it is lost.
    let lost = match cause {
        Cause::NewOutcomes(_) => None,
        Cause::FirstIsLost(first) => Some(first),
    };
    if super::doubles::first_decision(core, id)? != lost {
        return Ok(());
    }

    // The label still counts for the fields that the erasure has left, as in a backfill.
    let is_erased = stored.sensitive == Sensitive::Erased;
    if is_erased {
        core.journals.own.renew_erasure_marks(journal, stored.written_at())?;
    }

    let mut outcomes = stored_outcomes(journal, id)?;
    let mut first_new = 0;
    if let Cause::NewOutcomes(new) = cause {
        first_new = outcomes.len();
        outcomes.extend(new);
    }

    // Each new outcome of a double takes out the events that are stored under the double's id.
    let id = lost.unwrap_or(id);
    let labels = if stored.is_import() {
        let Some(row) = ImportedRow::read(&stored, journal, &core.serving.state()) else {
            count_uncounted("corrupted");
            return Ok(());
        };
        imported_label_events(&readers, id, flow, &row, &outcomes)
    } else {
        label_events(&readers, id, &core.recording.decode(&stored)?, &outcomes)
    };
    if is_erased && labels.is_empty() {
        count_uncounted("erased");
    }

    let is_new = |position: usize| position >= first_new;
    for label in labels.iter().filter(|label| label.withdrawn_by.is_some_and(is_new)) {
        take_out(core, label, flow, stored.written_at())?;
    }

    let standing = labels.iter().filter(|label| label.withdrawn_by.is_none());
    for label in standing.filter(|label| is_new(label.outcome)) {
        // The node that is gone may have counted the label, and lost only the outcome.
        if journal.role() != JournalRole::Own && journal.window_events_once(label.once)?.is_some() {
            continue;
        }

        // The window key must not change between the naming of the series and their frame.
        let _plan = core.windows.backfill.plan();
        label.append(&core.journals.own, flow, stored.written_at())?;
    }
    Ok(())
}

/// Takes the label of a reopened case out of the windows.
fn take_out(
    core: &RuntimeCore,
    label: &LabelEvents,
    flow: &str,
    recorded: TimestampMs,
) -> Result<(), RuntimeError> {
    let own = &core.journals.own;
    let complete =
        core.windows.imports().correct(flow, recorded, || label.take_out(own, flow, recorded))?;

    // A running backfill may not have counted the label yet, so only the frame is certain.
    Ok(complete.unwrap_or_else(|| own.take_out_window_events(label.once))?)
}

fn count_uncounted(reason: &'static str) {
    metrics::counter!("verdict_windows_labels_uncounted_total", "reason" => reason).increment(1);
}
