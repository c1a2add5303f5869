//! The schedule of jobs, and the checks of a job that determine when the next one runs.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::{GateResult, JobPhase, LearningJob};
use crate::time::DurationMs;

/// The check that fails while an input is broken.
pub const INPUTS_CHECK: &str = "inputs";
/// The check that fails while positive labels are missing.
pub const LABEL_FEED_CHECK: &str = "label_feed";
/// The check whose value is the interval of `schedule: auto`, in days.
pub const LABEL_PACE_CHECK: &str = "label_pace";

/// The interval between the jobs of a model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Schedule {
    /// The interval follows from the delay and the number of the labels.
    Auto,
    /// A fixed interval.
    Every(DurationMs),
}

impl TryFrom<String> for Schedule {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text == "auto" {
            return Ok(Self::Auto);
        }

        let interval = DurationMs::try_from(text).ok().filter(|interval| interval.0 >= 1_000);
        interval.map(Self::Every).ok_or("write `auto`, or an interval of at least 1s, such as 7d")
    }
}

impl From<Schedule> for String {
    fn from(schedule: Schedule) -> Self {
        match schedule {
            Schedule::Auto => "auto".to_owned(),
            Schedule::Every(interval) => interval.to_string(),
        }
    }
}

impl schemars::JsonSchema for Schedule {
    fn schema_name() -> Cow<'static, str> {
        "LearningSchedule".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "string", "pattern": "^(auto|([0-9]+(w|d|h|m|s|ms))+)$" })
    }
}

impl LearningJob {
    /// Returns a check of the job's result.
    #[must_use]
    pub fn check(&self, name: &str) -> Option<&GateResult> {
        self.result.as_ref()?.report.checks.iter().find(|check| check.name == name)
    }

    /// Returns the check for bad data that holds the job, also while a node repeats that check.
    #[must_use]
    pub fn bad_data(&self) -> Option<&GateResult> {
        if !matches!(self.phase, JobPhase::Held | JobPhase::Queued | JobPhase::Running) {
            return None;
        }

        let failed = |name| self.check(name).filter(|check| !check.passed);
        failed(INPUTS_CHECK).or_else(|| failed(LABEL_FEED_CHECK))
    }
}
