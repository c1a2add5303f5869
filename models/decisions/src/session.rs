//! Session of one decision: a pure state machine that its caller drives.
//!
//! ```text
//! begin ── window_queries ── set_windows ── rules_job ── set_rules ─┐
//!                                                                   │
//!             ┌── model_calls ── set_output ... ── model_calls ─────┘   (again: fallbacks)
//!             └── conclude ── CompletedDecision ── pending_reasons, if any ── seal
//! ```
//!
//! The session reads no clock, window store or model. It returns what it needs, and the caller (a
//! node, a replay, a backtest or a test) supplies it. Every step may fail or be left out, and the
//! flow's policy then determines the result. No step panics or blocks.

mod accuracy;
mod assess;
mod begin;
mod brief;
mod calls;
mod classify;
mod conclude;
mod control_group;
mod enforcement;
mod ensembles;
mod events;
pub(crate) mod evidence;
mod exposures;
mod features;
mod hits;
mod marks;
mod outage;
mod outputs;
mod principal_reasons;
mod reclassification;
mod report;
mod rollout;
mod rule_results;
pub(crate) mod rules;
pub mod sources;
mod template;

use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use verdict_config::flags::FlagSet;
use verdict_config::model::{ModelRow, ModelScores};
use verdict_config::{Code, EvaluationVersion, TimestampMs, Value};
use verdict_rules::list_edits::ListEdits;
use verdict_rules::{Bounds, WindowRead};

use crate::decision::{Decision, WriteJson};
pub use crate::flow::WindowEvent;
use crate::flow::{ColumnSource, CompiledFlow, FlowColumn, FlowModel};
use crate::record::{DecisionRecord, RecordError};
use crate::request::DecideRequest;
use crate::stage::{ModelFailure, ModelRole, RulesFailure};

pub(crate) use assess::{Assessment, StageOutputs, level_outcome};
pub(crate) use begin::{DecisionInputs, FlagValue, ResolvedFlag, Stages};
pub use brief::{BriefDecision, TestScorer};
pub(crate) use calls::{CallState, ModelUse, Planned};
pub(crate) use classify::Candidate;
pub use events::ReservedEvents;
pub use features::Features;
pub(crate) use marks::SUPPLIED_KERNEL;
pub use principal_reasons::{PendingReasons, ReasonCall};
pub use rule_results::RuleResults;
pub use rules::{RulesJob, RulesResult};

/// Cost of one model call in cost units.
pub const MODEL_CALL_COST_UNITS: u64 = 1_000;
/// Maximum number of reasons, of hits and of unknown rules in a response.
pub const REPORTED_MAX: usize = 200;
/// Minimum similarity at which a name on a sanctions list leads to block. A lower similarity leads
/// to at least review, but never to block by itself.
pub const SANCTIONS_SETTLE_AT: f64 = 0.95;
/// Minimum confidence at which a rule's label and a model's can be in conflict, unless the flow's
/// `min_confidence` is higher.
pub const CONFLICT_CONFIDENCE_MIN: f64 = 0.5;

/// Inputs of a decision.
#[derive(Debug)]
pub struct BeginOptions<'a> {
    /// The request.
    pub request: DecideRequest,
    /// The flags of the same revision as the flow.
    pub flags: &'a FlagSet,
    /// People's entries of lists, of the same revision too.
    pub lists: &'a ListEdits,
    /// The region of the node.
    pub region: Option<&'a str>,
    /// ID of the decision.
    pub id: Arc<str>,
    /// Time at which the request arrived.
    pub received_at: TimestampMs,
    /// The catalogue's revision.
    pub revision: u64,
    /// Snoozes in addition to those that the flow was compiled with.
    pub snoozes: &'a [Snooze],
}

/// A rule that has no effect for one unit until a given time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snooze {
    /// Name of the rule in responses.
    pub rule: String,
    /// The unit.
    pub key: String,
    /// Time from which the rule has an effect again.
    pub expires: TimestampMs,
    /// Reason for the snooze.
    pub comment: Option<String>,
}

/// Query of a window that the flow's rules read, for the key of this request.
#[derive(Debug, Clone, PartialEq)]
pub struct WindowQuery {
    /// The window; its canonical text identifies it within the flow.
    pub read: Arc<WindowRead>,
    /// The value of the window's key field.
    pub key: Value,
    pub(crate) position: usize,
}

/// Call of one model with one row.
#[derive(Debug, Clone, PartialEq)]
pub struct ModelCall {
    /// Number of the call in this session, for [`Session::set_output`].
    pub call: u32,
    /// The model's own name.
    pub model: Arc<str>,
    /// Content hash of the model's folder.
    pub content_hash: Arc<str>,
    /// The row.
    pub row: ModelRow,
    /// Use of the output. If several uses share the call, this is the most important one.
    pub role: ModelRole,
    /// `classify`, or `scores.KEY`.
    pub stage: Arc<str>,
}

/// Error of a flow whose policy rejects requests if the rules did not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the flow decides only with its rules, and they did not run")]
pub struct RulesError {
    /// Reason why the rules did not run.
    pub failure: RulesFailure,
}

impl RulesError {
    /// Returns the stable code: internal (500) or overloaded (429).
    #[must_use]
    pub const fn code(&self) -> Code {
        match self.failure {
            RulesFailure::Failed => Code::Internal,
            RulesFailure::Overloaded => Code::Overloaded,
        }
    }

    /// Returns whether a retry can succeed.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self.failure, RulesFailure::Overloaded)
    }
}

/// State of one decision.
#[derive(Debug, Clone)]
pub struct Session {
    pub(crate) inputs: Arc<DecisionInputs>,
    pub(crate) queries: Vec<WindowQuery>,
    pub(crate) windows: Arc<Windows>,
    pub(crate) rules: Option<Result<RulesResult, RulesFailure>>,
    pub(crate) planned: Planned,
    pub(crate) uses: Vec<ModelUse>,
    pub(crate) calls: Vec<CallState>,
    pub(crate) budget_spent: bool,
    /// Whether the unit was drawn for the control group. It matters only if the score declines.
    pub(crate) is_drawn: bool,
    pub(crate) accuracy: Option<Arc<accuracy::AccuracyInput>>,
    /// The flow's models whose windows are far younger than in training.
    pub(crate) young_models: Vec<Arc<FlowModel>>,
    pub(crate) origin: enforcement::Origin,
    /// Whether the record is of a program before cluster version 6, in which any fallback model
    /// replaced a failed anomaly model.
    pub(crate) replays_older_program: bool,
}

/// Window values, in the order of the flow's windows.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Windows {
    pub values: Vec<Option<Value>>,
    pub lag_ms: Option<u64>,
    pub read: bool,
    /// Whether a window was read that has counted for less than its full length.
    pub partial: bool,
    /// Whether that holds for any recorded window, also one that the decision does not read.
    pub is_record_partial: bool,
    /// Whether their store was away or may have evicted one, so that `on_failure.windows` applies.
    pub has_failed: bool,
    /// What the node itself has counted while their store is away. All values are then unknown.
    pub bounds: Option<Box<Bounds>>,
    /// Computed at their first use, when the windows are final.
    pub features: OnceLock<Vec<Option<Value>>>,
}

impl Windows {
    /// Returns the values of the flow's features.
    pub fn features(&self, inputs: &DecisionInputs) -> &[Option<Value>] {
        let set = &inputs.flow.features;
        if set.features.is_empty() {
            return &[];
        }
        self.features
            .get_or_init(|| set.evaluate(&inputs.facts, &self.values, inputs.as_of, |_| None))
    }

    /// Returns the value of a column.
    pub fn value<'v>(
        &'v self,
        inputs: &'v DecisionInputs,
        column: &FlowColumn,
    ) -> Option<&'v Value> {
        match column.source {
            ColumnSource::Field(slot) => inputs.facts.get(slot),
            ColumnSource::Window(at) => self.values.get(at)?.as_ref(),
            ColumnSource::Feature(at) => self.features(inputs).get(at)?.as_ref(),
        }
    }
}

/// A complete decision, before the node adds its duration.
#[derive(Debug, Clone, PartialEq)]
pub struct CompletedDecision {
    /// The decision. The caller sets `stale` and `took_us`.
    pub decision: Decision,
    /// The record. [`CompletedDecision::seal`] adds the bytes of the response.
    pub record: DecisionRecord,
    /// Events for the windows; empty for a test.
    pub window_events: Vec<WindowEvent>,
    /// The unit, whose key encrypts the sensitive part.
    pub unit: Option<Arc<str>>,
    /// Principal reasons that still need explanations of models. The caller takes and completes them.
    /// Otherwise the sealed response ranks only rules.
    pub pending_reasons: Option<PendingReasons>,
    /// The results of all rules.
    pub rules: RuleResults,
}

/// A decision in the form that is sent and stored.
#[derive(Debug, Clone, PartialEq)]
pub struct SerializedDecision {
    /// The decision.
    pub decision: Decision,
    /// JSON of the response.
    pub answer: Vec<u8>,
    /// The record with the response.
    pub record: DecisionRecord,
    /// The results of all rules.
    pub rules: RuleResults,
}

impl CompletedDecision {
    /// Serialises the response once, for the client and for the record.
    ///
    /// # Errors
    /// [`RecordError::CorruptedPayload`] if the response cannot be serialised.
    pub fn seal(mut self, took_us: u64, stale: bool) -> Result<SerializedDecision, RecordError> {
        self.seal_record(took_us, stale)?;
        Ok(SerializedDecision {
            decision: self.decision,
            answer: self.record.open.answer.clone(),
            record: self.record,
            rules: self.rules,
        })
    }

    /// Does what [`Self::seal`] does, without any copy. Only the record gets the response.
    ///
    /// # Errors
    /// Those of [`Self::seal`].
    pub fn seal_record(&mut self, took_us: u64, stale: bool) -> Result<(), RecordError> {
        if let Some(pending) = self.pending_reasons.take() {
            pending.complete(None, &mut self.decision);
        }
        self.decision.took_us = took_us;
        self.decision.stale = stale;

        self.record.open.answer = Vec::with_capacity(2_048);
        self.decision
            .write_json(&mut self.record.open.answer)
            .map_err(|error| RecordError::CorruptedPayload(error.to_string()))?;
        self.record.seal_by_form();
        Ok(())
    }
}

impl Session {
    /// Returns the flow of the decision.
    #[must_use]
    pub fn flow(&self) -> &Arc<CompiledFlow> {
        &self.inputs.flow
    }

    /// Returns the time as of which windows are read: that of the request, but not after its arrival.
    #[must_use]
    pub fn as_of(&self) -> TimestampMs {
        self.inputs.counted_at()
    }

    /// Returns whether the request is a test, which counts in no window.
    #[must_use]
    pub fn is_test(&self) -> bool {
        self.inputs.test
    }

    /// Returns the unit, if the request has one.
    #[must_use]
    pub fn unit(&self) -> Option<&Arc<str>> {
        self.inputs.unit.as_ref()
    }

    /// Returns the value of a column of the flow; `None` is unknown. Set the windows first.
    #[must_use]
    pub fn value(&self, column: &FlowColumn) -> Option<&Value> {
        self.windows.value(&self.inputs, column)
    }

    /// Returns the values of all windows, in the order of the flow. Set the windows first.
    #[must_use]
    pub fn window_values(&self) -> &[Option<Value>] {
        &self.windows.values
    }

    /// Returns the windows whose values are needed. A window whose key is absent is unknown and not
    /// queried.
    #[must_use]
    pub fn window_queries(&self) -> &[WindowQuery] {
        &self.queries
    }

    /// Sets the values of the windows, in the order of [`Session::window_queries`], and the maximum
    /// age of the data from other nodes (0 for a single node). Missing values are unknown. Values
    /// are converted to the type that the rules read.
    pub fn set_windows(&mut self, values: Vec<Option<Value>>, lag_ms: u64) {
        let windows = Arc::make_mut(&mut self.windows);
        let mut by_window = std::mem::take(&mut windows.values);
        by_window.clear();
        by_window.resize_with(self.inputs.flow.windows.len(), || None);

        for (query, value) in self.queries.iter().zip(values) {
            by_window[query.position] =
                value.and_then(|value| rules::convert_window_value(value, &query.read));
        }
        *windows =
            Windows { values: by_window, lag_ms: Some(lag_ms), read: true, ..Windows::default() };
    }

    /// Returns the positions of the queried windows that the rules or the models of this decision
    /// read, also through features.
    pub fn window_positions(&self) -> impl Iterator<Item = usize> {
        let of_models = self.inputs.windows_of_models();
        let positions = self.queries.iter().map(|query| query.position);
        positions.filter(move |at| self.inputs.reads_window(*at) || of_models.contains(at))
    }

    /// Marks that a window was read that does not count all its requests: a change added it to a flow
    /// that was already in use, or the node no longer keeps some of them. Call it after
    /// [`Session::set_windows`]. It has no effect in the first evaluation version.
    pub fn mark_windows_partial(&mut self) {
        let known = self.inputs.flow.evaluation >= EvaluationVersion::V2;
        Arc::make_mut(&mut self.windows).partial = known;
    }

    /// Marks only the record, so that no backtest or training set trusts a partial window that the
    /// decision did not read. It has no effect before evaluation version 4.
    pub fn mark_record_partial(&mut self) {
        let known = self.inputs.flow.evaluation >= EvaluationVersion::V4;
        Arc::make_mut(&mut self.windows).is_record_partial = known;
    }

    /// Sets the output of a model call. A second output for a call is ignored, and so is one for an
    /// unknown call.
    pub fn set_output(&mut self, call: u32, output: Result<ModelScores, ModelFailure>) {
        if let Some(state) = self.calls.get_mut(call as usize)
            && state.result.is_none()
        {
            state.result =
                Some(output.and_then(|output| outputs::check_output(&state.model, output)));
        }
    }
}
