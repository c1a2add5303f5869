//! Methods of retraining, and their options.

use serde::{Deserialize, Serialize};

use crate::{Code, Fault, Faults};

/// A way to derive a challenger from the champion.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum LearningMethod {
    /// The incremental method that fits the champion's network, else `full`.
    #[default]
    Auto,
    /// Further training of the champion's weights.
    WarmStart,
    /// A new head on the champion's frozen encoder.
    Head,
    /// A linear model that continues from its checkpoint (FTRL).
    Online,
    /// More trees on top of the champion's.
    IncrementalTrees,
    /// New weights for the members of an ensemble.
    Reweight,
    /// A new combiner on the members of an ensemble.
    Restack,
    /// Training from the start.
    Full,
}

impl LearningMethod {
    /// Returns the name in files and reports.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::WarmStart => "warm_start",
            Self::Head => "head",
            Self::Online => "online",
            Self::IncrementalTrees => "incremental_trees",
            Self::Reweight => "reweight",
            Self::Restack => "restack",
            Self::Full => "full",
        }
    }
}

/// The options of a method. Their defaults depend on the method and on the champion.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MethodOptions {
    /// The seed of the training.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// For `full`: the network; the champion's if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
    /// The most passes over the rows, 1 to 1,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epochs: Option<u32>,
    /// The step size, above 0 and at most 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub learning_rate: Option<f64>,
    /// The most trees that a job adds, 1 to 2,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trees: Option<u32>,
    /// The strength of elastic weight consolidation, above 0 and at most 1,000,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ewc: Option<f64>,
    /// Whether the challenger is quantized; as the champion if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quantize: Option<bool>,
}

impl MethodOptions {
    /// Returns a fault for each option that is out of its range.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let is_count = |value: Option<u32>, max| value.is_none_or(|it| (1..=max).contains(&it));
        let is_size = |value: Option<f64>, max| value.is_none_or(|it| it > 0.0 && it <= max);
        let is_name = |name: &String| (1..=64).contains(&name.len());
        let checks = [
            ("network", self.network.iter().all(is_name), "the name of a network, such as `trees`"),
            ("epochs", is_count(self.epochs, 1_000), "a number from 1 to 1000"),
            ("learning_rate", is_size(self.learning_rate, 1.0), "a number above 0 and at most 1"),
            ("trees", is_count(self.trees, 2_000), "a number from 1 to 2000"),
            ("ewc", is_size(self.ewc, 1e6), "a number above 0 and at most 1000000"),
        ];
        let fault = |(path, _, expected): (&str, bool, &str)| {
            Fault::new(Code::LearningInvalid, path, format!("write {expected}, or remove the key"))
        };
        checks.into_iter().filter(|(_, fits, _)| !fits).map(fault).collect()
    }
}
