//! The evaluation of a history's rows by the rules and models of the served flow.
//!
//! It calls no source, and no rollout, experiment or monitor counts it.

use std::time::{Duration, Instant};

use verdict_config::schema::read_value;
use verdict_config::{Code, Fault, Faults, Field, Value};
use verdict_decisions::{BeginOptions, CompletedDecision, DecideRequest, Session, WindowQuery};
use verdict_rules::Scratch;
use verdict_supervision::clock;
use verdict_window_counts::{ReadSeries, series_of_session};

use super::super::ID_CHARS_MAX;
use super::earlier::Earlier;
use super::{Batch, PastRequest, RowKey, RowResult};
use crate::core::RuntimeCore;
use crate::decide::ModelCaller;
use crate::error::RuntimeError;
use crate::observation::CallTimes;

/// The time for the models of a row and for their explanations.
const MODELS_TIMEOUT: Duration = Duration::from_secs(5);

/// A row on its way to the journal.
pub(super) struct PendingRow<Stage> {
    pub key: RowKey,
    pub earlier: Earlier,
    /// The series of its windows, which cost one hash for each key.
    pub series: ReadSeries,
    /// Its session or its decision, or the reason why it gets no record.
    pub stage: Result<Box<Stage>, RowResult>,
}

/// Runs the rules for the new ones among the rows from the position `first` on. Blocking.
pub(super) fn begin_all(
    core: &RuntimeCore,
    batch: &Batch,
    first: usize,
    rows: Vec<PastRequest>,
) -> Result<Vec<PendingRow<Session>>, RuntimeError> {
    let mut scratch = Scratch::new();
    let mut pending = Vec::with_capacity(rows.len());

    for (position, row) in (first..).zip(rows) {
        let key = RowKey::of(&batch.import.flow, &row);
        let mut earlier = Earlier::find(core, batch, position, key)?;

        let mut stage = match earlier.result.take() {
            Some(result) => Err(result),
            None => begin(core, batch, key, row).map_err(RowResult::Rejected),
        };
        let mut series = ReadSeries::new();
        if let Ok(session) = &mut stage {
            series = series_of_session(&core.recording.journal, session);
            session.run_rules(&mut scratch);
        }

        pending.push(PendingRow { key, earlier, series, stage });
    }

    Ok(pending)
}

fn begin(
    core: &RuntimeCore,
    batch: &Batch,
    key: RowKey,
    row: PastRequest,
) -> Result<Box<Session>, Faults> {
    check(core, batch, &row)?;

    let PastRequest { request_id, at, input, outcome, windows, .. } = row;
    let id = core.recording.journal.imported_decision_id(key.request, at);
    let begun = batch.served.flow.begin(BeginOptions {
        request: DecideRequest { input, request_id: Some(request_id), ..DecideRequest::default() },
        flags: &batch.state.flags,
        // People added their entries after this history.
        lists: &Default::default(),
        region: core.region_in(&batch.state),
        id: id.to_string().into(),
        received_at: at,
        revision: batch.state.revision,
        snoozes: &[],
    });
    let mut session = Box::new(begun.map_err(|rejected| rejected.faults)?);
    session.set_imported(outcome);

    let value_of = |query: &WindowQuery| -> Result<Option<Value>, Faults> {
        let mut given = batch.import.windows.iter().zip(&windows);
        let given = given.find(|(text, value)| **text == query.read.text && !value.is_null());
        let read = given.map(|(_, value)| read_value(&Field::plain(query.read.result), value));
        read.transpose()
            .map_err(|(code, message)| vec![Fault::new(code, &query.read.text, message)])
    };
    if !session.window_queries().is_empty() {
        let values = session.window_queries().iter().map(value_of).collect::<Result<_, _>>()?;
        session.set_windows(values, 0);

        // The values know only one file. Backtests and training sets compute them from all records.
        session.mark_record_partial();
    }

    Ok(session)
}

fn check(core: &RuntimeCore, batch: &Batch, row: &PastRequest) -> Result<(), Faults> {
    let invalid = |path, message: &str| Err(vec![Fault::new(Code::InvalidValue, path, message)]);

    if !(1..=ID_CHARS_MAX).contains(&row.request_id.chars().count()) {
        return invalid("request_id", &format!("an id has 1 to {ID_CHARS_MAX} characters"));
    }
    if row.at.0 < 0 {
        return invalid("at", "the time is before 1970");
    }
    if !core.recording.journal.counts_event(row.at, clock::now()) {
        return invalid("at", "the time is in the future: check its time zone");
    }
    if row.windows.len() != batch.import.windows.len() {
        return invalid("windows", "write one value for each of the request's windows");
    }

    Ok(())
}

/// Runs the models of a row.
pub(super) async fn conclude(
    core: &RuntimeCore,
    row: PendingRow<Session>,
) -> PendingRow<CompletedDecision> {
    let PendingRow { key, earlier, series, stage } = row;
    let mut session = match stage {
        Ok(session) => session,
        Err(result) => return PendingRow { key, earlier, series, stage: Err(result) },
    };

    let deadline = Instant::now() + MODELS_TIMEOUT;
    let calls = session.model_calls();
    let times = &mut CallTimes::default();
    let session = core.ask_models(session, calls, deadline, ModelCaller::Import, times).await;

    let mut decided = Box::new(session.conclude(&mut Scratch::new()));
    core.complete_reasons(&mut decided, deadline).await;
    PendingRow { key, earlier, series, stage: Ok(decided) }
}
