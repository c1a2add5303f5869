//! The comparison of a model's live inputs with those of its training.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_drift::FeatureDrift;

use super::{Checks, DECISIONS_MIN, ReadinessResult, compared_rows};
use crate::report::ModelMonitoring;

/// The distance from which most values differ. Another unit or spelling gives nearly 1.
const DISTANCE_MAX: f64 = 0.5;
/// The share of requests that may lack a value that training always had.
const ABSENT_SHARE_MAX: f64 = 0.05;
/// The rise of absent values that is worth a warning.
const ABSENT_RISE_USUAL: f64 = 0.2;
/// The part of a field's values that may go missing, if training lacked some too.
const LOST_SHARE_MAX: f64 = 0.5;
/// The most columns that a check names.
const NAMED_MAX: usize = 8;

/// What a column is computed from. It determines which differences are normal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputRole {
    /// Fields of the request.
    Request,
    /// A time. A few live hours never look like months.
    Time,
    /// A long count of a key's events. It may grow, but it is lower only if the past is missing.
    LongCount,
    /// Windows that grow with their age, or that count labels.
    Growing,
    /// Other windows. They follow the traffic of the hour.
    Window,
}

/// How the live values of a column compare with those of training.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum InputState {
    /// Requests lack it far more often.
    Absent,
    /// Most values differ.
    Different,
    /// A window has far fewer events.
    Emptier,
    /// Some values differ.
    Shifted,
    /// It differs as a time or a growing window always does.
    Expected,
    /// The column is sensitive, or the model has no profile of it.
    NotCompared,
    /// It looks alike.
    Alike,
}

/// One column of a model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InputComparison {
    /// The model.
    pub model: String,
    /// The field, window or feature.
    pub column: String,
    /// The judgement.
    pub state: InputState,
    /// The difference of the distributions, 0 to 1.
    pub distance: Option<f64>,
    /// The share of training rows without a value.
    pub absent_in_training: Option<f64>,
    /// The share of live rows without a value.
    pub absent_live: Option<f64>,
}

/// Compares the columns of a model, the worst first. With too few live rows it returns none.
#[must_use]
pub fn compare_inputs(
    model: &ModelMonitoring,
    columns: &[(&str, InputRole)],
) -> Vec<InputComparison> {
    let mut inputs = Vec::new();
    let Some(report) = model.drift.as_ref().filter(|_| compared_rows(model) >= DECISIONS_MIN)
    else {
        return inputs;
    };

    for &(column, role) in columns {
        let drift = report.features.iter().find(|drift| drift.name == column);
        inputs.push(InputComparison {
            model: model.model.clone(),
            column: column.to_owned(),
            state: drift.map_or(InputState::NotCompared, |drift| judge(drift, role)),
            distance: drift.filter(|drift| drift.n_current > 0).map(|drift| drift.distance),
            absent_in_training: drift.map(|drift| drift.missing_reference),
            absent_live: drift.map(|drift| drift.missing_current),
        });
    }
    inputs.sort_by_key(|input| input.state);
    inputs
}

fn judge(drift: &FeatureDrift, role: InputRole) -> InputState {
    let absent_rise = drift.missing_current - drift.missing_reference;
    let is_often_absent = absent_rise > ABSENT_RISE_USUAL;
    let is_lost = match drift.missing_reference {
        0.0 => absent_rise > ABSENT_SHARE_MAX,
        before => is_often_absent && absent_rise > LOST_SHARE_MAX * (1.0 - before),
    };
    let is_far = drift.drifted && drift.distance >= DISTANCE_MAX;

    match role {
        InputRole::Request | InputRole::Time | InputRole::LongCount if is_lost => {
            InputState::Absent
        }
        // A mean has no value in a quiet hour. No value at all means that the key is absent.
        InputRole::Growing | InputRole::Window if is_lost && drift.n_current == 0 => {
            InputState::Absent
        }
        InputRole::Request if is_far => InputState::Different,
        InputRole::LongCount if is_far && is_lower(drift) => InputState::Emptier,
        _ if is_often_absent => InputState::Shifted,
        _ if !drift.drifted => InputState::Alike,
        InputRole::LongCount if is_lower(drift) => InputState::Shifted,
        InputRole::Time | InputRole::LongCount | InputRole::Growing => InputState::Expected,
        InputRole::Request | InputRole::Window => InputState::Shifted,
    }
}

/// Returns whether the live numbers lie in lower bins on average.
fn is_lower(drift: &FeatureDrift) -> bool {
    let bins = drift.bins.iter().enumerate();
    bins.map(|(rank, bin)| rank as f64 * (bin.current - bin.reference)).sum::<f64>() < 0.0
}

impl InputState {
    /// Returns the result, the description and the advice for the columns in this state.
    const fn meaning(self) -> (ReadinessResult, &'static str, &'static str) {
        match self {
            Self::Absent => (
                ReadinessResult::Failed,
                "absent far more often than in training",
                "Send these fields, or the keys and the past of these windows. If a field is known \
                 only after the decision, train without it.",
            ),
            Self::Different => (
                ReadinessResult::Failed,
                "mostly other values than in training",
                "Compare the unit and the spelling with those of your files, such as cents and euros.",
            ),
            Self::Emptier => (
                ReadinessResult::Failed,
                "far fewer events than in training",
                "Run `verdict import history` with payments up to today, and check that requests \
                 spell their keys as your files do.",
            ),
            Self::Shifted => (
                ReadinessResult::Warning,
                "shifted since training",
                "See how with `verdict admin monitor MODEL --out drift.html`.",
            ),
            Self::NotCompared => (
                ReadinessResult::Warning,
                "not compared, because sensitive or without a profile",
                "Compare a few requests with your files yourself.",
            ),
            Self::Expected => (ReadinessResult::Passed, "moved with time, as expected", ""),
            Self::Alike => (ReadinessResult::Passed, "as in training", ""),
        }
    }
}

/// Adds one check for each state that a column of the model has.
pub(super) fn check(model: &str, inputs: &[InputComparison], checks: &mut Checks) {
    let own: Vec<&InputComparison> = inputs.iter().filter(|input| input.model == model).collect();
    for group in own.chunk_by(|left, right| left.state == right.state) {
        let (result, description, advice) = group[0].state.meaning();
        let mut found =
            format!("{} of {} inputs of model {model}: {description}", group.len(), own.len());

        if result != ReadinessResult::Passed {
            let names: Vec<&str> =
                group.iter().take(NAMED_MAX).map(|input| &*input.column).collect();
            let rest = if group.len() > NAMED_MAX { " and more" } else { "" };
            found += &format!(" ({}{rest})", names.join(", "));
        }
        checks.add("inputs", result, found, &advice.replace("MODEL", model));
    }
}
