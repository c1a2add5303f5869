//! The query and the manifest of a training set.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use super::{DataPlan, FlowTraining, Quarantine};
use crate::TimestampMs;
use crate::kinds::definition::LabelDefinition;
use crate::model::ModelColumn;

/// Everything beside the journals that determines a set.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetQuery {
    /// The flow.
    pub flow: String,
    /// Nothing that arrived later counts.
    pub as_of: TimestampMs,
    /// The inputs of the model, then further columns for slices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<ModelColumn>,
    /// The choice of rows.
    pub data: DataPlan,
    /// What the flow allowed.
    pub training: FlowTraining,
    /// The labels that are left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quarantines: Vec<Quarantine>,
    /// The meaning of outcomes. No set can be built without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<SetLabel>,
    /// The SHA-256 of each table of `data.files`, by name.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub tables: IndexMap<String, String>,
    /// The SHA-256 of the flow's fields, windows and features, if the set has such a column or imported
    /// events. A query without it computes windows as before cluster version 11.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub computed: Option<String>,
    /// The stage of the flow's `models` in which the model is a risk score with two classes. With it
    /// the set covers the whole traffic, also young and declined rows. It needs cluster version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<String>,
    /// The limits of the flow's `classify`, if the model classifies there and is no risk score. With
    /// them the set also has new classes, and a sample of the decisions without a label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classifier: Option<AnswerLimits>,
}

/// The limits within which a flow accepts its model's class without a review.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AnswerLimits {
    /// The flow's `classify.min_confidence`.
    pub min_confidence: f64,
    /// The flow's `classify.delta`.
    pub delta: f64,
    /// The flow's `abstain.out_of_distribution`.
    pub out_of_distribution: bool,
}

impl SetQuery {
    /// Returns the age from which a decision is mature.
    #[must_use]
    pub fn mature_after_ms(&self) -> i64 {
        self.label.as_ref().map_or(0, |label| label.definition.mature_after.0)
    }

    /// Returns the earliest time in `data.window`.
    #[must_use]
    pub fn window_start(&self) -> TimestampMs {
        let reach_ms = self.mature_after_ms().saturating_add(self.data.window.0);
        TimestampMs(self.as_of.0.saturating_sub(reach_ms))
    }

    /// Returns whether the payments of an imported history count also before the window.
    #[must_use]
    pub fn has_whole_history(&self) -> bool {
        self.stage.is_some()
            && self.data.window == DataPlan::default().window
            && self.data.imported != Some(false)
    }
}

/// The conversion of outcomes to the labels of a model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetLabel {
    /// The flow's label object.
    pub definition: LabelDefinition,
    /// The labels of the model.
    pub classes: Vec<String>,
    /// The class of a positive label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub positive: Option<String>,
    /// Whether the model gives a score. Then the sign of a label outranks the text of its outcome.
    #[serde(default)]
    pub is_risk: bool,
    /// Whether a reviewer's code gives a row at once, whatever the label says; from cluster version 13 on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub codes_are_final: bool,
}

impl SetLabel {
    /// Returns the class of a positive or a negative label, if the sign determines it.
    #[must_use]
    pub fn class_by_sign(&self, is_positive: bool) -> Option<&String> {
        let positive = self.positive.as_ref()?;
        let other = self.classes.iter().find(|class| *class != positive);
        if is_positive { Some(positive) } else { other.filter(|_| self.classes.len() == 2) }
    }
}

/// The description of a set, from which it can be built again.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetManifest {
    /// The query.
    pub query: SetQuery,
    /// SHA-256 of the rows in their order.
    pub content_hash: String,
    /// The number of rows.
    pub rows: u64,
    /// Rows by label.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub labels: IndexMap<String, u64>,
    /// Decisions without a row, by reason, such as `erased` and `immature`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub left_out: IndexMap<String, u64>,
    /// The journals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<SetSource>,
    /// The members that were away. The set lacks their decisions and outcomes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<u16>,
    /// The rows with a cell that was computed afterwards.
    #[serde(default)]
    pub backfilled: u64,
    /// The definition of each window and feature among the columns.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub definitions: IndexMap<String, String>,
    /// What makes the rows misleading. Sets have it from version 13 of the cluster on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// One node's share in a set.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSource {
    /// The node.
    pub node: u16,
    /// Its rows.
    pub rows: u64,
}
