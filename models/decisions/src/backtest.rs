//! Backtests: recorded decisions computed again by another version of their flow.
//!
//! The new version gets the recorded input, flags and `as_of`, the values of the windows that both
//! versions read, and the recorded scores of the models that both use. Any other window or model is
//! unknown or absent. The report counts such decisions, because they say little about the new
//! version.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use verdict_config::definition::Outcome;
use verdict_rules::Scratch;

use crate::flow::CompiledFlow;
use crate::record::DecisionRecord;
use crate::replay::{ReplayError, apply_recorded_outputs};
use crate::session::{DecisionInputs, Session, Windows};

/// Maximum number of example IDs for a change of outcome.
pub const EXAMPLES_MAX: usize = 20;

/// Result of a backtest.
#[derive(Debug, Clone, PartialEq, Default, Serialize)]
pub struct BacktestReport {
    /// Number of compared records.
    pub compared: u64,
    /// Number of compared records with the same outcome.
    pub unchanged: u64,
    /// Changes of outcome, by old and new outcome.
    pub changes: Vec<OutcomeChange>,
    /// Number of records whose input the new version would reject.
    pub refused: u64,
    /// Number of records whose unit was erased.
    pub erased: u64,
    /// Number of records that cannot be read.
    pub damaged: u64,
    /// Number of compared records for which the new version reads a window that was not recorded.
    pub windows_unknown: u64,
    /// Number of compared records for which the new version calls a model whose output was not
    /// recorded.
    pub models_unknown: u64,
}

/// A change of outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct OutcomeChange {
    /// Recorded outcome.
    pub from: Outcome,
    /// Outcome of the new version.
    pub to: Outcome,
    /// Number of records with this change.
    pub count: u64,
    /// IDs of the first decisions with this change.
    pub examples: Vec<Arc<str>>,
}

/// Compares recorded decisions with those of a new version of the flow. `old` is the version that
/// made the records. Records of other versions count as damaged.
pub fn compare<'r>(
    records: impl IntoIterator<Item = &'r DecisionRecord>,
    old: &CompiledFlow,
    new: &Arc<CompiledFlow>,
    scratch: &mut Scratch,
) -> BacktestReport {
    let mut report = BacktestReport::default();
    let mut changes: BTreeMap<(Outcome, Outcome), OutcomeChange> = BTreeMap::new();
    for record in records {
        let from = record.open.outcome;
        let Some(to) = decide(record, old, new, &mut report, scratch) else { continue };
        report.compared += 1;
        if from == to {
            report.unchanged += 1;
            continue;
        }
        let change = changes.entry((from, to)).or_insert_with(|| OutcomeChange {
            from,
            to,
            count: 0,
            examples: Vec::new(),
        });
        change.count += 1;
        if change.examples.len() < EXAMPLES_MAX {
            change.examples.push(Arc::clone(&record.open.decision_id));
        }
    }
    report.changes = changes.into_values().collect();
    report
}

fn decide(
    record: &DecisionRecord,
    old: &CompiledFlow,
    new: &Arc<CompiledFlow>,
    report: &mut BacktestReport,
    scratch: &mut Scratch,
) -> Option<Outcome> {
    if record.open.flow_hash != *old.content_hash() {
        report.damaged += 1;
        return None;
    }
    let inputs = match DecisionInputs::for_other_version(record, new) {
        Ok(inputs) => inputs,
        Err(error) => {
            match error {
                ReplayError::UnitErased => report.erased += 1,
                ReplayError::Input(_) => report.refused += 1,
                ReplayError::Corrupted(_) | ReplayError::WrongFlow => report.damaged += 1,
            }
            return None;
        }
    };
    let mut session = Session::new(inputs);
    let (windows, unknown) = windows(record, old, &session);
    session.windows = Arc::new(windows);
    report.windows_unknown += u64::from(unknown);
    let known = |call: &crate::session::ModelCall, _: usize| {
        record.open.calls.iter().find(|stored| stored.content_hash == call.content_hash)
    };
    let calls = apply_recorded_outputs(&mut session, record, scratch, known);
    report.models_unknown += u64::from(calls.iter().any(|call| known(call, 0).is_none()));
    Some(session.decide(scratch).outcome)
}

/// Returns the recorded values of the windows that both versions read, and whether the new version
/// reads others.
fn windows(record: &DecisionRecord, old: &CompiledFlow, session: &Session) -> (Windows, bool) {
    let new = &session.inputs.flow;
    let value_at = |position: usize| {
        let mut hidden = record.sensitive.iter().flat_map(|part| &part.windows);
        let hidden = hidden.find(|(at, _)| *at as usize == position).map(|(_, value)| value);
        hidden.or(record.open.windows.get(position)?.as_ref()).map(Into::into)
    };
    let values = new.windows.iter().map(|read| value_at(old.position_of(new, read)?)).collect();
    let unknown = session.queries.iter().any(|query| old.position_of(new, &query.read).is_none());
    let open = &record.open;
    let (lag_ms, read, partial) = (open.window_lag_ms, open.windows_read, open.windows_partial);
    (Windows { values, lag_ms, read, partial }, unknown)
}
