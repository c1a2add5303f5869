//! The conditions under which a model needs retraining.

use serde::{Deserialize, Serialize};

use crate::kinds::{FileFormat, FileSpelling, Kind, OwnershipPlace, Properties};
use crate::settings::Role;
use crate::time::{DAY_MS, DurationMs};
use crate::{Code, Fault, Faults};

/// The retraining triggers of the model or alias of the same name; the file is
/// `triggers/NAME.yaml`. A model without this object has the defaults.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TriggerDefinition {
    /// The loss of accuracy, AUC or average precision on labels that fires `performance`; default 0.05.
    pub loss: f64,
    /// The realised or estimated loss that fires `drift_with_loss` during drift; default 0.02.
    pub loss_with_drift: f64,
    /// The number of new labels that fires `data_volume`; default 5,000.
    pub new_labels: u64,
    /// The interval of `schedule`. Intervals count from a Monday, 00:00 UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<DurationMs>,
    /// The time in service that fires `age`; default 90 days.
    pub age: DurationMs,
    /// The experiments whose significant result fires `statistics`.
    pub experiments: Vec<String>,
    /// The triggers that never fire.
    pub off: Vec<TriggerKind>,
    /// The minimum time between two records; default 1 day.
    pub cool_down: DurationMs,
    /// The maximum number of records in 7 days, 1 to 16; default 3.
    pub budget_per_week: u32,
}

impl Default for TriggerDefinition {
    fn default() -> Self {
        Self {
            loss: 0.05,
            loss_with_drift: 0.02,
            new_labels: 5_000,
            every: None,
            age: DurationMs(90 * DAY_MS),
            experiments: Vec::new(),
            off: Vec::new(),
            cool_down: DurationMs(DAY_MS),
            budget_per_week: 3,
        }
    }
}

/// A reason to retrain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TriggerKind {
    /// Labels show a loss against the baseline.
    Performance,
    /// The inputs have drifted, and there is a realised or estimated loss.
    DriftWithLoss,
    /// Enough new labels have arrived.
    DataVolume,
    /// An interval of the schedule has begun.
    Schedule,
    /// The version has been in service for too long.
    Age,
    /// An experiment has a significant result.
    Statistics,
}

impl TriggerKind {
    /// Returns the name in files and responses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Performance => "performance",
            Self::DriftWithLoss => "drift_with_loss",
            Self::DataVolume => "data_volume",
            Self::Schedule => "schedule",
            Self::Age => "age",
            Self::Statistics => "statistics",
        }
    }
}

impl Kind for TriggerDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Triggers",
        first_text: Some("loss: 0.03\nevery: 7d\n"),
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        file: Some(FileSpelling { folder: "triggers", format: FileFormat::Yaml }),
        example: ("risk", r#"{"loss":0.03,"every":"7d"}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, _: &str) -> Faults {
        let share = |path, it: f64| (path, it > 0.0 && it < 1.0, "write a number between 0 and 1");
        let duration = |path, it: DurationMs| (path, it.0 >= 1_000, "write at least \"1s\"");
        let requirements = [
            share("loss", self.loss),
            share("loss_with_drift", self.loss_with_drift),
            ("new_labels", self.new_labels > 0, "write 1 or more, or list `data_volume` in `off`"),
            duration("every", self.every.unwrap_or(DurationMs(DAY_MS))),
            duration("age", self.age),
            duration("cool_down", self.cool_down),
            ("experiments", self.experiments.len() <= 8, "list at most 8 experiments"),
            ("budget_per_week", (1..=16).contains(&self.budget_per_week), "write 1 to 16"),
        ];
        let unmet = requirements.into_iter().filter(|(_, holds, _)| !holds);
        unmet.map(|(path, _, advice)| Fault::new(Code::InvalidValue, path, advice)).collect()
    }
}
