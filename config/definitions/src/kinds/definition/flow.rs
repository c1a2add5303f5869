//! Flow definitions in their written form.

mod accuracy;
mod currencies;
mod features;
mod money_names;
mod raw_rows;
mod record;
mod regions;
mod screening;
mod sources;
mod training;
mod windows;

use std::collections::BTreeSet;

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{
    CodeLevel, FlowReview, FlowTest, FlowTraining, ModelChoice, ModelSelection, Outcome,
    PrincipalReasonsDefinition, RiskModelDefinition, ScoreDefinition, validate_own_name,
};
use crate::fault::BoundedFaults;
use crate::kinds::{
    CompiledInto, ExpressionNames, FileFormat, FileSpelling, FlowScope, Kind, PartsOf, Properties,
    Reference, deserialize_value, parse_stored,
};
use crate::{Code, Date, Fault, Faults, Field, ObjectKind};

pub use accuracy::AccuracyDefinition;
pub use currencies::{Currencies, Money, currency_code};
pub use features::{FEATURES_MAX, FeatureDefinition};
pub use money_names::find_mixed_currencies;
pub use raw_rows::{ABSENT_TEXTS_MAX, RawRows};
pub use record::{INDEXED_MAX, KEEP_DAYS_MAX, RecordDefinition, RecordMode, RecordOptions};
pub use regions::{REGIONS_MAX, allows_region};
pub use sources::{FlowSource, SourceField, fill_template};
pub use training::CONTROL_GROUP_PERCENT_MAX;
pub use windows::{NAMED_WINDOWS_MAX, WindowAggregate, WindowDefinition, WindowKey};

/// Maximum number of fields in a flow.
pub const FIELDS_MAX: usize = 512;

/// A decision pipeline; the file is `flows/NAME.yaml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlowDefinition {
    /// Name of the flow.
    pub flow: String,
    /// Purpose of the flow, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// Whether the flow enforces its outcomes; `live` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<FlowMode>,
    /// The field whose value is the unit (of flags, experiments, erasure). A request's own `unit`
    /// takes precedence. Without either, the flow's flags have no targeting key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The regions whose nodes serve the flow; all if empty. Its windows, rows, records and training
    /// sets go to no node of another region.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    /// The label object that says what became of the flow's decisions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// The queue in which people review decisions, and the monitoring of units.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review: Option<FlowReview>,
    /// What training sets may take from the flow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub training: Option<FlowTraining>,
    /// Input fields.
    pub fields: IndexMap<String, Field>,
    /// What happens to a request with a field that no revision of the flow has declared; `refuse`
    /// if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown_fields: Option<UnknownFields>,
    /// If present, a request may be a row of your files, with the spellings of its cells.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raw_rows: Option<RawRows>,
    /// Services that the node asks over HTTP. Rules read their answers as `sources.NAME.FIELD`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub sources: IndexMap<String, FlowSource>,
    /// Velocity windows by name. Rules read them as `windows.NAME`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub windows: IndexMap<String, WindowDefinition>,
    /// Where the counts of its windows are; `embedded` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_store: Option<WindowStoreChoice>,
    /// Named expressions over fields, windows and each other. Rules read them as `features.NAME`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub features: IndexMap<String, FeatureDefinition>,
    /// Rule sets of the hard and scoring stages.
    #[serde(default)]
    pub rules: Vec<String>,
    /// Classification stage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classify: Option<ClassifyDefinition>,
    /// Models by key. The calibrated probability of each becomes the fact `scores.KEY` and points
    /// of the score.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub models: IndexMap<String, RiskModelDefinition>,
    /// Conversion of points to a level and an outcome.
    #[serde(default)]
    pub score: ScoreDefinition,
    /// Conditions for abstention.
    #[serde(default)]
    pub abstain: AbstainDefinition,
    /// Limits of the principal reasons of a decision that is not an approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal_reasons: Option<PrincipalReasonsDefinition>,
    /// Policies for failed stages.
    #[serde(default)]
    pub on_failure: FailurePolicies,
    /// Bool flags that switch the flow and its stages; `false` switches off.
    #[serde(default)]
    pub switches: Switches,
    /// Whether the record is synced to the disk before (`durable`) or after the response (`async`). A
    /// map with `mode` and `keep_days` also says how long it stays.
    #[serde(default)]
    pub record: RecordDefinition,
    /// Maximum cost of a decision in cost units. At the limit the flow skips the remaining work and
    /// abstains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost_units_max: Option<u64>,
    /// Tests of the whole flow, at most 200. A failed test blocks the publication of the flow.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tests: Vec<FlowTest>,
}

/// Whether a flow enforces its outcomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FlowMode {
    /// The response has the flow's outcome.
    Live,
    /// The flow approves everything and opens no case. It records and returns what it would have done.
    Shadow,
}

/// Policy for fields of a request that no revision of the flow has declared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UnknownFields {
    /// Reject the request, so that a misspelt name is noticed.
    Refuse,
    /// Decide without the field, do not store it, and name it in the response.
    Ignore,
}

/// The classification stage.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClassifyDefinition {
    /// Classification scheme of the labels (`naics2022`), for people and clients.
    pub scheme: String,
    /// Rule sets whose `label` effects classify.
    #[serde(default)]
    pub rules: Vec<String>,
    /// The model, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<ModelChoice>,
    /// Minimum confidence at which a rule's label is accepted without the model.
    #[serde(default = "ClassifyDefinition::accept_from_default")]
    pub accept_from: f64,
    /// Minimum difference between the two best labels. Below it the flow abstains.
    #[serde(default)]
    pub delta: f64,
    /// Minimum confidence of the best label. Below it the flow abstains.
    #[serde(default)]
    pub min_confidence: f64,
    /// Number of alternatives in the response.
    #[serde(default = "ClassifyDefinition::alternatives_default")]
    pub alternatives: u8,
    /// The crosswalk from the label to other codes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub codes: Option<Crosswalk>,
    /// Levels of a hierarchy of codes, coarsest first. The last one is that of the labels. The flow
    /// responds at the finest level that has enough confidence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub levels: Vec<CodeLevel>,
    /// The accuracy that the model's answers must keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuracy: Option<AccuracyDefinition>,
}

impl ClassifyDefinition {
    const fn accept_from_default() -> f64 {
        0.90
    }

    const fn alternatives_default() -> u8 {
        3
    }
}

/// Table and columns that map a label to other codes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Crosswalk {
    /// The table.
    pub table: String,
    /// The column with the labels.
    pub key: String,
    /// The columns to read, by their names in the response.
    pub columns: IndexMap<String, String>,
    /// Keys of `models` whose best label is a further code, each with the least confidence. The label
    /// `none` gives no code.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub models: IndexMap<String, f64>,
}

/// Conditions for abstention. An abstention makes the outcome at least `outcome`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AbstainDefinition {
    /// The outcome of an abstention.
    #[serde(default = "AbstainDefinition::outcome_default")]
    pub outcome: Outcome,
    /// Whether to abstain if a model's out-of-distribution distance is above its own threshold.
    #[serde(default = "AbstainDefinition::yes")]
    pub out_of_distribution: bool,
    /// Whether to abstain if rules and model give different labels, each with enough confidence.
    #[serde(default = "AbstainDefinition::yes")]
    pub rule_model_conflict: bool,
}

impl AbstainDefinition {
    const fn outcome_default() -> Outcome {
        Outcome::Review
    }

    const fn yes() -> bool {
        true
    }
}

impl Default for AbstainDefinition {
    fn default() -> Self {
        Self { outcome: Outcome::Review, out_of_distribution: true, rule_model_conflict: true }
    }
}

/// Policies for stages that fail or are overloaded.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FailurePolicies {
    /// Policy for a model that fails, is absent or is overloaded. Unless it is `rules_only`, a request
    /// without an input that the model always had gets at least review.
    #[serde(default)]
    pub model: ModelFailurePolicy,
    /// The model for `fallback_model`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback_model: Option<String>,
    /// Policy for a panic of a rule worker or an overloaded pool.
    #[serde(default)]
    pub rules: RulesFailurePolicy,
    /// Policy for windows that are unavailable or may have been evicted; `continue` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub windows: Option<WindowsFailurePolicy>,
    /// Policy for a stopping rule without `unknown` that a failed source leaves unknown; `review` if
    /// absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sources: Option<SourcesFailurePolicy>,
    /// Policy for a model whose windows are far younger than in its training; `rules_only` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub young_windows: Option<YoungWindowsPolicy>,
}

/// Policy for failed sources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SourcesFailurePolicy {
    /// The rule does not hit.
    Continue,
    /// The outcome is at least review, with the rule's reason.
    Review,
}

/// Policy for a model with young windows. The decision has the mark `windows_young` with both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum YoungWindowsPolicy {
    /// Ignore the model's output: it gives no points, no score for rules and no label.
    RulesOnly,
    /// Use the output, although regular customers look new to the model.
    Continue,
}

/// Policy for failed windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WindowsFailurePolicy {
    /// Decide with the counts that are left, and mark the decision as degraded.
    Continue,
    /// The outcome is at least review.
    Review,
}

/// The store of a flow's windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WindowStoreChoice {
    /// The memory of every node.
    Embedded,
    /// The servers of the setting `windows.valkey`.
    Valkey,
}

/// Policy for a failed model.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ModelFailurePolicy {
    /// Continue with rules, and mark the decision as degraded.
    RulesOnly,
    /// Call the fallback model. If that fails too, the outcome is at least review.
    FallbackModel,
    /// The outcome is at least review.
    #[default]
    Review,
}

/// Policy for failed rules.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum RulesFailurePolicy {
    /// Reject the request with a coded 500 or 429.
    #[default]
    Refuse,
    /// Return review, and mark the decision as degraded.
    Review,
}

/// Bool flags for the flow and its stages. An absent flag, or a flag without a value, switches
/// nothing off.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Switches {
    /// The whole flow. If it is off, the response has the outcome of an abstention and
    /// `degraded: ["flow_off"]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow: Option<String>,
    /// Hard and scoring rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<String>,
    /// Classification by rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classify_rules: Option<String>,
    /// The classification's model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classify_model: Option<String>,
    /// The score's models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub models: Option<String>,
    /// Points, levels and their outcomes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub score: Option<String>,
    /// Abstention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abstain: Option<String>,
    /// Shadow models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shadow: Option<String>,
}

impl Kind for FlowDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Flows and features",
        tab: Some(2),
        first_text: Some(concat!(
            "flow: $NAME\n",
            "fields:\n",
            "  amount: { type: decimal, need: required }\n",
            "score:\n",
            "  levels: { medium: 300, high: 600, critical: 850 }\n"
        )),
        flow: FlowScope::Name,
        compiled_into: CompiledInto::Flows,
        refers_to: &[
            ObjectKind::RuleSet,
            ObjectKind::List,
            ObjectKind::Table,
            ObjectKind::Model,
            ObjectKind::Alias,
            ObjectKind::Flag,
            ObjectKind::Label,
            ObjectKind::Queue,
            ObjectKind::Flow,
        ],
        part_name: "field",
        creation_order: 4,
        file: Some(FileSpelling { folder: "flows", format: FileFormat::Yaml }),
        has_compared_texts: true,
        has_exact_numbers: true,
        example: ("payment", r#"{"flow":"payment","fields":{"amount":{"type":"int"}}}"#),
        ..Properties::PLAIN
    };

    /// Parses the fields one by one, so that a fault in one does not hide the faults of others.
    fn parse(name: &str, json: &Json) -> Result<Self, Faults> {
        let mut faults = BoundedFaults::default();
        let mut shell = json.clone();
        let written = shell.get_mut("fields").and_then(Json::as_object_mut).map(std::mem::take);
        let mut fields = IndexMap::new();
        for (field_name, field) in written.unwrap_or_default() {
            let path = format!("fields.{field_name}");
            match deserialize_value::<Field>(&field, &path) {
                Ok(field) => {
                    add_field_faults(&field_name, &field, &mut faults);
                    fields.insert(field_name, field);
                }
                Err(found) => faults.extend(found),
            }
        }
        let mut flow: Self = match deserialize_value(&shell, "") {
            Ok(flow) => flow,
            Err(found) => {
                faults.extend(selection_faults(&shell).unwrap_or(found));
                return Err(faults.finish());
            }
        };
        flow.fields = fields;
        flow.add_shared_faults(name, &mut faults);
        if faults.is_empty() { Ok(flow) } else { Err(faults.finish()) }
    }

    fn validate(&self, name: &str) -> Faults {
        let mut faults = BoundedFaults::default();
        for (field_name, field) in &self.fields {
            add_field_faults(field_name, field, &mut faults);
        }
        self.add_shared_faults(name, &mut faults);
        faults.finish()
    }

    fn references(&self, _: &PartsOf<'_>) -> Vec<Reference> {
        let mut references = Vec::new();
        let rule_set = |name: &String, path| Reference::new(&[ObjectKind::RuleSet], name, path);
        for (position, name) in self.rules.iter().enumerate() {
            references.push(rule_set(name, format!("rules[{position}]")));
        }
        if let Some(classify) = &self.classify {
            for (position, name) in classify.rules.iter().enumerate() {
                references.push(rule_set(name, format!("classify.rules[{position}]")));
            }
            if let Some(codes) = &classify.codes {
                let path = "classify.codes.table";
                let mut table = Reference::new(&[ObjectKind::Table], &codes.table, path);
                table.parts = vec![codes.key.clone()];
                table.parts.extend(codes.columns.values().cloned());
                references.push(table);
            }
            for (position, level) in classify.levels.iter().enumerate() {
                let Some(name) = &level.table else { continue };
                let path = format!("classify.levels[{position}].table");
                let mut table = Reference::new(&[ObjectKind::Table], name, path);
                table.parts = level.key.iter().chain(&level.column).cloned().collect();
                references.push(table);
            }
            if let Some(choice) = &classify.model {
                choice.add_references("classify.model", &mut references);
            }
        }
        for (key, model) in &self.models {
            model.model.add_references(&format!("models.{key}.model"), &mut references);
        }
        if let Some(model) = &self.on_failure.fallback_model {
            references.push(Reference::to_model(model, "on_failure.fallback_model"));
        }
        if let Some(label) = &self.label {
            references.push(Reference::new(&[ObjectKind::Label], label, "label"));
        }
        if let Some(queue) = self.named_queue() {
            references.push(Reference::new(&[ObjectKind::Queue], queue, "review.queue"));
        }
        for (position, segment) in self.score.segments.iter().enumerate() {
            let path = format!("score.segments[{position}].when");
            references.extend(ExpressionNames::parse(&segment.when).references(&path));
        }
        for (name, source) in &self.sources {
            let names = ExpressionNames::parse(source.when.as_deref().unwrap_or_default());
            references.extend(names.references(&format!("sources.{name}.when")));
        }
        references.extend(self.window_references());
        references.extend(self.feature_references());
        references
    }

    /// The fields.
    fn parts_in_text(text: &[u8]) -> BTreeSet<String> {
        let flow: Option<Self> = parse_stored(text);
        flow.map(|flow| flow.fields.into_keys().collect()).unwrap_or_default()
    }

    /// The fields and their types.
    fn interface_in_text(text: &[u8]) -> Option<Vec<Vec<u8>>> {
        let flow: Self = parse_stored(text)?;
        let fields = flow.all_fields().into_iter();
        let parts =
            fields.flat_map(|(name, field)| [name.into_bytes(), field.field_type.as_str().into()]);
        Some(parts.collect())
    }
}

impl FlowDefinition {
    /// Returns whether the flow is in shadow mode.
    #[must_use]
    pub fn is_shadow(&self) -> bool {
        self.mode == Some(FlowMode::Shadow)
    }

    /// Returns whether its windows are in Valkey.
    #[must_use]
    pub fn uses_valkey(&self) -> bool {
        self.window_store == Some(WindowStoreChoice::Valkey)
    }

    /// Returns the fields of requests, then those that the node supplies.
    #[must_use]
    pub fn all_fields(&self) -> IndexMap<String, Field> {
        let mut fields = self.fields.clone();
        fields.extend(self.source_fields());
        fields.extend(self.screening_fields());
        fields
    }

    /// Returns the rule sets that are members of the flow's own ensembles. A name may repeat.
    pub fn member_rule_sets(&self) -> impl Iterator<Item = &String> {
        let classify = self.classify.iter().filter_map(|classify| classify.model.as_ref());
        let choices = classify.chain(self.models.values().map(|risk| &risk.model));
        choices.flat_map(ModelChoice::member_rule_sets)
    }

    /// Adds faults of the flow's name, of the number of fields and of its other parts.
    fn add_shared_faults(&self, name: &str, faults: &mut BoundedFaults) {
        self.add_record_faults(faults);
        if self.fields.len() > FIELDS_MAX {
            let message = format!("a flow has at most {FIELDS_MAX} fields");
            faults.push(Fault::new(Code::LimitExceeded, "fields", message));
        }
        faults.extend(validate_own_name(name, &self.flow, "flow"));
        faults.extend(self.training_faults());
        for codes in self.classify.iter().flat_map(|classify| &classify.codes) {
            if codes
                .models
                .keys()
                .any(|key| !self.models.contains_key(key) || codes.columns.contains_key(key))
            {
                let message = "name keys of `models` that `columns` lacks";
                faults.push(Fault::new(Code::UnknownReference, "classify.codes.models", message));
            }
        }
        faults.extend(self.accuracy_faults());
        faults.extend(self.raw_row_faults());
        faults.extend(self.region_faults());
        faults.extend(self.source_faults());
        faults.extend(self.screening_faults());
        faults.extend(self.window_faults());
        faults.extend(self.feature_faults());
    }
}

/// Returns the fault of the first invalid ensemble with its exact path. serde reports only that a
/// choice of models has none of its forms.
fn selection_faults(flow: &Json) -> Option<Faults> {
    let risks = flow["models"].as_object().into_iter().flatten();
    let risks = risks.map(|(key, risk)| (format!("models.{key}.model"), &risk["model"]));
    std::iter::once(("classify.model".to_owned(), &flow["classify"]["model"]))
        .chain(risks)
        .filter(|(_, choice)| choice.get("ensemble").is_some())
        .find_map(|(path, choice)| deserialize_value::<ModelSelection>(choice, &path).err())
}

/// Returns whether rules can read a name.
#[must_use]
pub fn is_field_name(name: &str) -> bool {
    let mut characters = name.bytes();
    let starts = characters.next().is_some_and(|b| b.is_ascii_alphabetic() || b == b'_');
    starts && name.len() <= 64 && characters.all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

fn add_field_faults(name: &str, field: &Field, faults: &mut BoundedFaults) {
    let path = format!("fields.{name}");
    if !is_field_name(name) {
        let message = format!("{name:?} is no field name: [A-Za-z_][A-Za-z0-9_]{{0,63}}");
        faults.push(Fault::new(Code::InvalidName, path.as_str(), message));
    }
    if field.unit.is_some() && !field.field_type.is_number() {
        let message = "only a number has a unit: remove it, or change the type";
        faults.push(Fault::new(Code::InvalidValue, format!("{path}.unit"), message));
    }
    if let (Some(min), Some(max)) = (field.min, field.max)
        && min > max
    {
        faults.push(Fault::new(Code::InvalidValue, path, format!("min {min} is above max {max}")));
    }
}
