//! The checks that say whether a flow in shadow mode can go live.
//!
//! Live traffic always differs somewhat from a training set. So a check fails only for a difference
//! that a broken integration explains, and warns of the others.

mod inputs;
#[cfg(test)]
mod tests;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use crate::report::{Measures, ModelMonitoring};
pub use inputs::{InputComparison, InputRole, InputState, compare_inputs};

/// The fewest decisions whose inputs can be compared with those of training.
const DECISIONS_MIN: u64 = 100;
/// The share of failed requests or model calls above which a flow is not ready.
const ERRORS_SHARE_MAX: f64 = 0.05;
/// The share of declines and reviews above which a person should look at them.
const STOPPED_SHARE_USUAL: f64 = 0.1;
/// The same share above which a flow is not ready.
const STOPPED_SHARE_MAX: f64 = 0.5;

/// The result of a check.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ReadinessResult {
    /// It speaks against going live.
    Failed,
    /// A person should look at it.
    Warning,
    /// Nothing was found.
    Passed,
}

/// One check.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReadinessCheck {
    /// `traffic`, `requests`, `degraded`, `outcomes`, `queue`, `labels`, `history`, `model`, `inputs`
    /// or `nodes`. A name may repeat.
    pub check: String,
    /// The result.
    pub result: ReadinessResult,
    /// What was found.
    pub found: String,
    /// What to do; `null` if the check passed.
    pub advice: Option<String>,
}

/// What is known of a flow and its decisions. Imported payments and tests do not count.
#[derive(Debug, Default)]
pub struct FlowFacts {
    /// The flow's name.
    pub flow: String,
    /// Whether it names a label.
    pub has_label: bool,
    /// Whether its reviews open cases.
    pub has_queue: bool,
    /// Its decisions.
    pub decisions: u64,
    /// Those with a positive label.
    pub frauds: u64,
    /// The decisions in shadow mode.
    pub shadow_decisions: u64,
    /// Those that it would have declined or blocked.
    pub declines: u64,
    /// Those that it would have sent to review.
    pub reviews: u64,
    /// Its requests as monitoring has counted them.
    pub requests: Measures,
    /// The members whose records or monitoring are missing.
    pub missing_nodes: Vec<u64>,
    /// The models whose windows are young, each with the time at which that ends.
    pub young_models: Vec<(String, TimestampMs)>,
    /// The monitoring of its models.
    pub models: Vec<ModelMonitoring>,
    /// The columns of those models.
    pub inputs: Vec<InputComparison>,
}

#[derive(Default)]
struct Checks(Vec<ReadinessCheck>);

impl Checks {
    fn add(&mut self, check: &str, result: ReadinessResult, found: String, advice: &str) {
        let advice = (result != ReadinessResult::Passed).then(|| advice.to_owned());
        self.0.push(ReadinessCheck { check: check.to_owned(), result, found, advice });
    }
}

fn share(part: u64, whole: u64) -> f64 {
    part as f64 / whole.max(1) as f64
}

const fn grade(fails: bool, warns: bool) -> ReadinessResult {
    match (fails, warns) {
        (true, _) => ReadinessResult::Failed,
        (false, true) => ReadinessResult::Warning,
        (false, false) => ReadinessResult::Passed,
    }
}

fn compared_rows(model: &ModelMonitoring) -> u64 {
    model.drift.as_ref().map_or(0, |drift| drift.rows_current)
}

impl FlowFacts {
    /// Returns the checks, the failed ones first.
    #[must_use]
    pub fn checks(&self) -> Vec<ReadinessCheck> {
        let mut checks = Checks::default();
        self.check_traffic(&mut checks);
        self.check_outcomes(&mut checks);
        self.check_labels(&mut checks);
        self.check_history(&mut checks);
        if self.models.is_empty() {
            checks.add(
                "model",
                ReadinessResult::Warning,
                "only rules decide, so no input is compared with a training set".to_owned(),
                "If the flow should have a model, run `verdict train` with --catalogue and --flow.",
            );
        }
        for model in &self.models {
            self.check_model(model, &mut checks);
        }

        checks.0.sort_by_key(|check| check.result);
        checks.0
    }

    fn check_traffic(&self, checks: &mut Checks) {
        let Self { flow, decisions, .. } = self;
        checks.add(
            "traffic",
            grade(*decisions == 0, *decisions < DECISIONS_MIN),
            format!("{decisions} decisions, without tests and imported payments"),
            &format!(
                "Let your application send {DECISIONS_MIN} or more to POST /v1/decisions/{flow}."
            ),
        );

        let Measures { requests, errors, degraded, .. } = self.requests;
        if requests > 0 {
            checks.add(
                "requests",
                grade(share(errors, requests) > ERRORS_SHARE_MAX, errors > 0),
                format!("{errors} of {requests} requests got no decision"),
                "Read the errors that your application received: they name the field or the cause.",
            );
        }
        if share(degraded, requests) > ERRORS_SHARE_MAX {
            checks.add(
                "degraded",
                ReadinessResult::Warning,
                format!("{degraded} of {requests} decisions were degraded"),
                "Read `degraded` in a response, and run `verdict status`.",
            );
        }

        if !self.missing_nodes.is_empty() {
            checks.add(
                "nodes",
                ReadinessResult::Warning,
                format!("records or monitoring of the nodes {:?} are missing", self.missing_nodes),
                "Run `verdict status` there. Monitoring needs the setting monitoring.enabled.",
            );
        }
    }

    fn check_outcomes(&self, checks: &mut Checks) {
        let Self { shadow_decisions, declines, reviews, .. } = *self;
        if shadow_decisions == 0 {
            return;
        }

        if shadow_decisions < DECISIONS_MIN.min(self.decisions) {
            checks.add(
                "traffic",
                ReadinessResult::Warning,
                format!("only {shadow_decisions} decisions were made in shadow mode"),
                &format!("Wait for {DECISIONS_MIN}."),
            );
        }

        let stopped = share(declines + reviews, shadow_decisions);
        checks.add(
            "outcomes",
            grade(stopped > STOPPED_SHARE_MAX, stopped > STOPPED_SHARE_USUAL),
            format!(
                "of {shadow_decisions} decisions, {declines} would have been declined and {reviews} reviewed"
            ),
            "Check that you can afford that. `verdict backtest` shows which rule or level causes it.",
        );

        if reviews > 0 && !self.has_queue {
            checks.add(
                "queue",
                ReadinessResult::Warning,
                "the flow says `queue: none`, so a review will open no case".to_owned(),
                "Remove that, unless your application handles reviews.",
            );
        }
    }

    /// Chargebacks take weeks, so their lack does not hold a flow back.
    fn check_labels(&self, checks: &mut Checks) {
        if self.has_label {
            checks.add(
                "labels",
                grade(false, self.frauds == 0),
                format!("{} of these decisions are known as fraud so far", self.frauds),
                "Report chargebacks to POST /v1/outcomes, or with `verdict import outcomes`.",
            );
        } else {
            checks.add(
                "labels",
                ReadinessResult::Warning,
                "the flow has no label, so no report can show what it catches".to_owned(),
                "Write labels/NAME.yaml, and name it as the flow's `label`.",
            );
        }
    }

    fn check_history(&self, checks: &mut Checks) {
        for (model, until) in &self.young_models {
            checks.add(
                "history",
                ReadinessResult::Failed,
                format!("the windows are far younger than those that model {model} learnt from"),
                &format!(
                    "Run `verdict import history --flow {}`, or wait until {until}.",
                    self.flow
                ),
            );
        }
    }

    fn check_model(&self, model: &ModelMonitoring, checks: &mut Checks) {
        let name = &model.model;
        let Measures { requests, errors, .. } = model.total;
        if errors > 0 {
            checks.add(
                "model",
                grade(share(errors, requests) > ERRORS_SHARE_MAX, true),
                format!("model {name} gave no score in {errors} of {requests} calls"),
                &format!("Run `verdict admin monitor {name}` and `verdict status`."),
            );
        }

        let rows = compared_rows(model);
        if rows < DECISIONS_MIN {
            // A flag may offer a model that nobody gets.
            let has_other = self.models.iter().any(|other| compared_rows(other) >= DECISIONS_MIN);
            return checks.add(
                "inputs",
                grade(!has_other, true),
                format!("monitoring has {rows} rows of this version of model {name}"),
                &format!(
                    "Wait for {DECISIONS_MIN}. If traffic is low, raise the setting monitoring.windows."
                ),
            );
        }

        inputs::check(name, &self.inputs, checks);
    }
}
