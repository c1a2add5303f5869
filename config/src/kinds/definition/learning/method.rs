//! Methods of retraining, and their options.

use serde::{Deserialize, Serialize};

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

/// The options of a method.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MethodOptions {
    /// The seed of the training.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// For `full`: the network; the champion's if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
    /// Passes over the rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epochs: Option<u32>,
    /// The step size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub learning_rate: Option<f64>,
    /// The most trees that a job adds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trees: Option<u32>,
    /// The strength of elastic weight consolidation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ewc: Option<f64>,
    /// Whether the challenger is quantized; as the champion if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quantize: Option<bool>,
}
