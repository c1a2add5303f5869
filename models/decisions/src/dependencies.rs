//! Other objects of the catalogue that a flow names and is compiled against.

use std::collections::BTreeMap;
use std::sync::Arc;

use indexmap::IndexMap;
use verdict_config::definition::{
    ExperimentDefinition, FlowDefinition, LabelDefinition, ListDefinition, RuleSetDefinition,
    SnoozeDefinition, TableDefinition,
};
use verdict_config::flags::FlagSet;
use verdict_config::model::{ModelColumn, ModelManifest, ModelTask};
use verdict_rules::{CompiledRuleSet, RuleLimits};

/// The objects that a flow may refer to, all of one revision.
#[derive(Debug, Clone, Copy)]
pub struct FlowDependencies<'a> {
    /// Rule sets by name.
    pub rule_sets: &'a BTreeMap<String, RuleSetDependency>,
    /// Lists by name. The list `snooze.FLOW`, if there is one, snoozes rules of the flow.
    pub lists: &'a BTreeMap<String, Arc<ListDefinition>>,
    /// The snoozes of the flow, by object name.
    pub snoozes: &'a BTreeMap<String, Arc<SnoozeDefinition>>,
    /// Tables by name.
    pub tables: &'a BTreeMap<String, Arc<TableDefinition>>,
    /// The other flows that windows count, by name.
    pub flows: &'a BTreeMap<String, Arc<FlowDefinition>>,
    /// The labels of the flows that windows count, by name.
    pub labels: &'a BTreeMap<String, Arc<LabelDefinition>>,
    /// Models by their own names and by their aliases.
    pub models: &'a BTreeMap<String, Arc<ModelInterface>>,
    /// The flags. The compiler only checks whether the flags that the flow names exist, and does
    /// not store them.
    pub flags: &'a FlagSet,
    /// The running and paused experiments that name the flow, sorted by key.
    pub experiments: &'a [Arc<ExperimentDefinition>],
    /// Limits of rule sets.
    pub limits: RuleLimits,
}

/// A rule set with the revision that last changed it.
#[derive(Debug, Clone)]
pub struct RuleSetDependency {
    /// Definition of the set.
    pub definition: Arc<RuleSetDefinition>,
    /// The revision. Responses name the set as `NAME@REVISION`.
    pub revision: u64,
    /// The set from an earlier compilation, if none of its inputs has changed: the definition, the
    /// flow's fields and derived facts, the lists and tables that it names, and the limits.
    pub compiled: Option<Arc<CompiledRuleSet>>,
}

/// The properties of a model that a flow needs, without its weights.
#[derive(Debug, Clone, PartialEq)]
pub struct ModelInterface {
    /// Name in the catalogue. It distinguishes models with the same manifest name.
    pub name: String,
    /// Version, for people.
    pub version: String,
    /// Content hash of the folder, which identifies the model.
    pub content_hash: Arc<str>,
    /// Kind of output.
    pub task: ModelTask,
    /// Labels in the order of scores; empty for anomaly models.
    pub labels: Vec<Arc<str>>,
    /// The label whose probability is the risk score.
    pub positive_label: Option<String>,
    /// Input columns in the order of a row.
    pub columns: Vec<ModelColumn>,
    /// Distance above which a row is out of distribution.
    pub ood_threshold: Option<f64>,
    /// The definition of each window and feature that it learnt from, by column.
    pub definitions: IndexMap<String, String>,
    /// The times of the first and the last row of the history from which it learnt.
    pub training_period: Option<[verdict_config::TimestampMs; 2]>,
    /// The metrics of its manifest, with those on the rows that its training held out.
    pub metrics: IndexMap<String, f64>,
    /// The lowest and the highest number that it has learnt, by the position of the column.
    pub ranges: Vec<(usize, [f64; 2])>,
    /// The positions of the columns that had a value in every row of its training.
    pub complete_columns: Vec<usize>,
}

impl ModelInterface {
    /// Creates the interface of a model under its catalogue name.
    #[must_use]
    pub fn from_manifest(name: &str, manifest: &ModelManifest, content_hash: &str) -> Self {
        let range = |(position, column): (usize, &ModelColumn)| {
            let profile = &manifest.reference_profile.as_ref()?["columns"][&column.name];
            let ends = &profile["distribution"]["range"];
            let [low, high] = [ends[0].as_f64()?, ends[1].as_f64()?];
            (low < high).then_some((position, [low, high]))
        };
        let is_complete = |position: &usize| {
            let Some(profile) = &manifest.reference_profile else { return false };
            let column = &profile["columns"][&manifest.columns[*position].name];
            let mut counts = [column, &column["number"], &column["text_characters"]].into_iter();
            counts.find_map(|counts| counts["missing"].as_u64()) == Some(0)
        };
        Self {
            name: name.to_owned(),
            version: manifest.version.clone(),
            content_hash: content_hash.into(),
            task: manifest.task,
            labels: manifest.labels.iter().map(|label| label.as_str().into()).collect(),
            positive_label: manifest.positive_label.clone(),
            columns: manifest.columns.clone(),
            ood_threshold: manifest.ood_threshold,
            definitions: manifest.definitions.clone(),
            training_period: manifest.training_period,
            metrics: manifest.metrics.clone(),
            ranges: manifest.columns.iter().enumerate().filter_map(range).collect(),
            complete_columns: (0..manifest.columns.len()).filter(is_complete).collect(),
        }
    }

    /// Returns the number of scores per row.
    #[must_use]
    pub fn scores_len(&self) -> usize {
        match self.task {
            ModelTask::Classification => self.labels.len(),
            ModelTask::Anomaly | ModelTask::Regression => 1,
            ModelTask::Embedding => 0,
        }
    }
}
