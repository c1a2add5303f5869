//! Limits for suspect labels, and their quarantine.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, OwnershipPlace, Properties};
use crate::settings::Role;
use crate::time::DurationMs;
use crate::{Code, Fault, Faults, TimestampMs};

/// The limits beyond which labels stop a job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LabelLimits {
    /// The lowest share of positive labels among the recent rows, 0 to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_min: Option<f64>,
    /// The highest share of positive labels among the recent rows, 0 to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_max: Option<f64>,
    /// How many times the earlier peak of all senders makes a burst; at least 2.
    pub burst_factor: f64,
    /// The fewest labels of a burst, and of the history before it; at least 20.
    pub burst_labels_min: u64,
    /// The shortest time in which labels are counted; at least a second.
    pub burst_window: DurationMs,
}

impl Default for LabelLimits {
    fn default() -> Self {
        Self {
            rate_min: None,
            rate_max: None,
            burst_factor: 10.0,
            burst_labels_min: 200,
            burst_window: DurationMs(60_000),
        }
    }
}

impl LabelLimits {
    /// Returns the values that are out of range.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let is_share = |rate: Option<f64>| rate.is_none_or(|rate| (0.0..=1.0).contains(&rate));
        let is_ordered = self.rate_min.zip(self.rate_max).is_none_or(|(low, high)| low < high);
        let rules = [
            ("rate_min", is_share(self.rate_min), "write a share from 0 to 1"),
            ("rate_max", is_share(self.rate_max), "write a share from 0 to 1"),
            ("rate_max", is_ordered, "write a share above rate_min"),
            ("burst_factor", (2.0..=1e9).contains(&self.burst_factor), "write 2 to 1000000000"),
            ("burst_labels_min", self.burst_labels_min >= 20, "write 20 or more"),
            ("burst_window", self.burst_window.0 >= 1_000, "write 1s or more"),
        ];
        let broken = rules.into_iter().filter(|(_, holds, _)| !holds);
        broken.map(|(path, _, message)| Fault::new(Code::LearningInvalid, path, message)).collect()
    }
}

/// Labels that no set may use.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Quarantine {
    /// The key that sent them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The source that they name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The earliest time of their arrival.
    pub since: TimestampMs,
    /// The end of that time; none if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<TimestampMs>,
}

impl Kind for Quarantine {
    const PROPERTIES: Properties = Properties {
        title: "Quarantines",
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        // A rollback to the time before an attack must not bring its labels back.
        restoration: crate::kinds::Restoration::ByName,
        example: ("leak", r#"{"key":"shop","since":"2026-01-01T00:00:00Z"}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, _: &str) -> crate::Faults {
        let names = [&self.key, &self.source];
        let are_named = names.iter().any(|name| name.is_some())
            && names.into_iter().flatten().all(|name| (1..=256).contains(&name.len()));
        let requirements = [
            ("key", are_named, "name a `key` or a `source` of 1 to 256 bytes"),
            ("until", self.until.is_none_or(|it| it > self.since), "write a time after `since`"),
        ];
        let unmet = requirements.into_iter().filter(|(_, holds, _)| !holds);
        let code = crate::Code::LearningInvalid;
        unmet.map(|(path, _, advice)| crate::Fault::new(code, path, advice)).collect()
    }
}
