//! Compiled flow, with every reference of its definition resolved.
//!
//! A compiled flow is immutable and shared. Compilation resolves everything that a request would
//! otherwise look up (slots, flag positions, text of the response).

mod arms;
mod called_models;
mod classes;
pub(crate) mod columns;
mod compatibility;
mod compile;
mod counting;
mod crosswalk;
mod ensembles;
mod hierarchy;
pub mod links;
mod lists;
mod models;
mod raw_rows;
mod reads;
mod recorded;
pub mod screening;
mod screening_reasons;
mod selection;
mod sets;
mod shadow_mode;
mod snoozes;
mod unchecked_rules;
mod unknown_fields;
mod windows;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, RwLock};

use serde::Serialize;
use verdict_config::definition::{FlowDefinition, LevelThresholds, RecordMode};
use verdict_config::{ChangeRejection, Code, EvaluationVersion, Faults, ObjectKind, Schema};
use verdict_rules::list_edits::{ListEdits, ListHistory};
use verdict_rules::{CompiledRuleSet, FeatureSet, WindowCounter, WindowRead};

use crate::decision::{CodePairs, shown_probability};
use crate::stage::Stage;

pub(crate) use arms::{FlowArm, FlowExperiment, Replacements};
pub use columns::{ColumnSource, FlowColumn};
pub use compatibility::IncompatibleModel;
pub(crate) use compatibility::{Incompatibility, class_incompatibility, risk_incompatibility};
pub use counting::Counting;
pub(crate) use hierarchy::Hierarchy;
pub use models::FlowModel;
pub use models::cell;
pub(crate) use selection::{Choice, Selection};
pub(crate) use sets::{FlowRule, FlowSet};
pub(crate) use snoozes::{SnoozedRule, Snoozes, in_all_arms};
pub use windows::{CountedDecision, WindowEvent};

/// Codes of labels in other schemes, by label.
pub(crate) type Codes = BTreeMap<String, CodePairs>;

/// A flow compiled against its parts.
#[derive(Debug)]
pub struct CompiledFlow {
    pub(crate) name: Arc<str>,
    pub(crate) definition: FlowDefinition,
    pub(crate) schema: Schema,
    pub(crate) content_hash: [u8; 32],
    pub(crate) evaluation: EvaluationVersion,
    pub(crate) field_names: Vec<Arc<str>>,
    /// Each table of rates by which a decision converts its amounts.
    pub(crate) conversions: Vec<Arc<verdict_rules::FlowMoney>>,
    /// Slots of fields with the need `expected`.
    pub(crate) expected: Vec<u32>,
    /// The fields whose names or values a request may write as a file does.
    pub(crate) raw_fields: Vec<raw_rows::RawField>,
    pub(crate) unit_slot: Option<u32>,
    /// Name of the unit's field; `unit`, the member of requests, if the flow has none.
    pub(crate) unit_name: Arc<str>,
    /// The flow's own sets, then those of arms.
    pub(crate) sets: Vec<FlowSet>,
    /// The conditions of `score.segments`, compiled as a separate rule set.
    pub(crate) segments: Option<FlowSet>,
    /// The thresholds of the score, also where the definition has probabilities.
    pub(crate) levels: LevelThresholds,
    pub(crate) segment_levels: Vec<LevelThresholds>,
    /// The named windows, then the calls of all features and rule sets without duplicates.
    pub(crate) windows: Vec<Arc<WindowRead>>,
    /// The named windows, in the order of `windows`.
    pub(crate) counters: Vec<WindowCounter>,
    /// In the order of `windows`.
    counting: Vec<Counting>,
    pub(crate) counted_flows: Vec<Arc<str>>,
    pub(crate) features: FeatureSet,
    /// The `when` of the sources, by their names.
    pub(crate) source_conditions: FeatureSet,
    pub(crate) list_names: Vec<String>,
    /// The only part that changes. The node replaces it with each revision.
    present_lists: RwLock<ListEdits>,
    /// Their past, once a window has counted an older decision.
    list_history: Mutex<Option<ListHistory>>,
    /// The lists without a date, each with the age from which it is stale.
    pub(crate) undated_lists: Vec<(String, verdict_config::time::DurationMs)>,
    /// The lists with a date, each with the time from which it is stale.
    pub(crate) stale_lists: Vec<(String, verdict_config::TimestampMs)>,
    pub(crate) columns: Vec<FlowColumn>,
    pub(crate) models: BTreeMap<String, Arc<FlowModel>>,
    /// Models whose columns do not fit the flow's fields, by own name and by alias.
    pub(crate) incompatibilities: BTreeMap<String, Incompatibility>,
    pub(crate) classify: Option<ClassifyStage>,
    pub(crate) risks: Vec<RiskStage>,
    pub(crate) fallback: Option<Fallback>,
    pub(crate) experiments: Vec<FlowExperiment>,
    /// The models that arms set.
    pub(crate) arm_models: Vec<(Stage, Choice)>,
    /// Keys of every flag that the flow reads, sorted.
    pub(crate) flags: Vec<Arc<str>>,
    pub(crate) switches: SwitchFlags,
    pub(crate) snoozes: Snoozes,
    pub(crate) findings: Vec<FlowFinding>,
}

/// The classification stage.
#[derive(Debug)]
pub(crate) struct ClassifyStage {
    pub scheme: Arc<str>,
    pub choice: Option<Choice>,
    pub accept_from: f64,
    pub delta: f64,
    pub min_confidence: f64,
    pub alternatives: usize,
    pub codes: Option<Codes>,
    pub hierarchy: Hierarchy,
}

/// One model of the score.
#[derive(Debug)]
pub(crate) struct RiskStage {
    /// `scores.KEY`.
    pub fact: Arc<str>,
    pub choice: Choice,
    pub label: Option<String>,
    pub points_per_logit: f64,
    pub offset: f64,
    pub points_max: i32,
    pub reason: Arc<str>,
}

/// The model that replaces failed ones.
#[derive(Debug)]
pub(crate) struct Fallback {
    /// Name of the model in the flow.
    pub name: Arc<str>,
    /// The model, or `None` if its columns do not fit.
    pub model: Option<Arc<FlowModel>>,
}

/// Positions of the switch flags among the flow's flags.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SwitchFlags {
    pub flow: Option<usize>,
    pub rules: Option<usize>,
    pub classify_rules: Option<usize>,
    pub classify_model: Option<usize>,
    pub models: Option<usize>,
    pub score: Option<usize>,
    pub abstain: Option<usize>,
    pub shadow: Option<usize>,
}

/// A suspicious part of a flow that still compiles.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FlowFinding {
    /// `flow`, or the name by which a change accepts a finding that announces harm.
    #[serde(skip)]
    pub kind: &'static str,
    /// Path in the flow.
    pub path: String,
    /// Description of the problem, in a sentence.
    pub message: String,
    /// Present if the next change of the objects concerned is rejected because of this finding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<ChangeRejection>,
}

impl FlowFinding {
    /// Creates a finding that rejects no change.
    #[must_use]
    pub fn new(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { kind: "flow", path: path.into(), message: message.into(), refusal: None }
    }
}

/// Error of a flow that does not compile, with the faults of the flow and of its rule sets.
#[derive(Debug, Clone, PartialEq, Eq, Default, thiserror::Error)]
#[error("the flow does not compile: {} faults", self.count())]
pub struct FlowError {
    /// Faults by object: the flow, its rule sets, its snooze list.
    pub objects: Vec<ObjectFaults>,
}

/// The faults of one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectFaults {
    /// The object's kind.
    pub kind: ObjectKind,
    /// Its name.
    pub name: String,
    /// Its faults, with paths into it.
    pub faults: Faults,
}

impl FlowError {
    /// Returns the number of faults.
    #[must_use]
    pub fn count(&self) -> usize {
        self.objects.iter().map(|object| object.faults.len()).sum()
    }

    /// Returns the code of the whole error.
    #[must_use]
    pub const fn code(&self) -> Code {
        Code::ChangeInvalid
    }
}

impl CompiledFlow {
    /// Returns the name.
    #[must_use]
    pub const fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Returns the definition of the flow.
    #[must_use]
    pub const fn definition(&self) -> &FlowDefinition {
        &self.definition
    }

    /// Returns the score at which each level starts.
    #[must_use]
    pub const fn levels(&self) -> LevelThresholds {
        self.levels
    }

    /// Returns the input fields.
    #[must_use]
    pub const fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Returns whether records are synced to the disk before or after the response.
    #[must_use]
    pub const fn record_mode(&self) -> RecordMode {
        self.definition.record.0.mode
    }

    /// Returns the SHA-256 over the definition and everything that it was compiled against, except
    /// flags.
    #[must_use]
    pub const fn content_hash(&self) -> &[u8; 32] {
        &self.content_hash
    }

    /// Returns the evaluation version of the rules.
    #[must_use]
    pub const fn evaluation(&self) -> EvaluationVersion {
        self.evaluation
    }

    /// Returns the compiled rule sets, in the order of the definition, then those of arms.
    pub fn rule_sets(&self) -> impl Iterator<Item = &Arc<CompiledRuleSet>> {
        self.sets.iter().map(|set| &set.compiled)
    }

    /// Returns the names that responses give the rules of the flow's own sets.
    pub fn rule_names(&self) -> impl Iterator<Item = &str> {
        self.sets
            .iter()
            .filter(|set| set.is_own())
            .flat_map(|set| &set.rules)
            .map(|rule| &*rule.name)
    }

    /// Returns a compiled rule set by name.
    #[must_use]
    pub fn rule_set(&self, name: &str) -> Option<&CompiledRuleSet> {
        self.rule_sets().find(|set| set.name().as_ref() == name).map(|set| &**set)
    }

    /// Returns the windows that the flow names or its rules call. The node must count them.
    #[must_use]
    pub fn windows(&self) -> &[Arc<WindowRead>] {
        &self.windows
    }

    /// Returns the models that a request may use, by own name and by alias.
    pub fn models(&self) -> impl Iterator<Item = (&str, &Arc<FlowModel>)> {
        self.models.iter().map(|(name, model)| (name.as_str(), model))
    }

    /// Returns the keys of the flags that the flow reads, sorted.
    #[must_use]
    pub fn flag_keys(&self) -> &[Arc<str>] {
        &self.flags
    }

    /// Returns the findings of the flow, without those of its rule sets.
    #[must_use]
    pub fn findings(&self) -> &[FlowFinding] {
        &self.findings
    }

    /// Returns the text of a window call in the normalised form of the flow's windows.
    pub(crate) fn canonical_window(&self, text: &str) -> String {
        let named = format!("{}{text}", verdict_rules::WINDOW_PREFIX);
        if self.windows.iter().any(|read| read.text == named) {
            return named;
        }
        verdict_rules::canonical_window(text, &verdict_rules::RuleLimits::default())
    }

    /// Returns a probability, or the difference of two, as thresholds and rules compare it: with the six
    /// decimals that responses show. Models compute in 32 bits, and 0.95 - 0.85 is less than 0.1 in
    /// binary.
    pub(crate) fn round_for_comparison(&self, probability: f64) -> f64 {
        if self.evaluation >= EvaluationVersion::V2 {
            shown_probability(probability)
        } else {
            probability
        }
    }

    /// Returns the stages that can ask models, in the order in which they run.
    pub(crate) fn stages(&self) -> impl Iterator<Item = Stage> + use<> {
        std::iter::once(Stage::Classify).chain(self.risk_stages())
    }

    /// Returns the stages of the score.
    pub(crate) fn risk_stages(&self) -> impl Iterator<Item = Stage> + use<> {
        (0..self.risks.len()).map(Stage::Risk)
    }

    /// Returns `classify` or `scores.KEY`.
    pub(crate) fn stage_name(&self, stage: Stage) -> Arc<str> {
        match stage {
            Stage::Classify => "classify".into(),
            Stage::Risk(risk) => {
                self.risks.get(risk).map(|risk| Arc::clone(&risk.fact)).unwrap_or_default()
            }
        }
    }

    /// Returns the label whose probability is the risk in a stage of the score, if the flow names one.
    pub(crate) fn risk_label(&self, risk: usize) -> Option<&str> {
        self.risks.get(risk)?.label.as_deref()
    }

    /// Returns the number of features, and of the facts that the stages derive.
    pub(crate) fn derived_len(&self) -> usize {
        self.features.features.len()
            + self.risks.len()
            + if self.classify.is_some() { 2 } else { 0 }
    }

    /// Returns whether the field in a slot is sensitive.
    #[must_use]
    pub fn is_sensitive(&self, slot: u32) -> bool {
        self.schema.field(slot).is_some_and(|(_, field)| field.is_sensitive())
    }

    /// Returns whether any field is sensitive.
    #[must_use]
    pub fn has_sensitive(&self) -> bool {
        self.schema.fields().any(|(_, field)| field.is_sensitive())
    }
}
