//! Rule sets in their written form.

use std::collections::BTreeSet;

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{Category, HitPolicy, Outcome, Severity, validate_own_name};
use crate::fault::BoundedFaults;
use crate::kinds::{
    CompiledInto, ExpressionNames, FileFormat, FileSpelling, FlowScope, Kind, PartsOf, Properties,
    Reference, deserialize_value,
};
use crate::name::is_plain_name;
use crate::{Code, Date, Fault, Faults, ObjectKind};

/// Maximum number of rules in a rule set.
pub const RULES_MAX: usize = 20_000;

/// A set of rules for one flow; the file is `rules/NAME.yaml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleSetDefinition {
    /// Name of the rule set.
    pub rule_set: String,
    /// The flow whose schema defines the fields.
    pub flow: String,
    /// Purpose of the rule set, for people.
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
    /// Maximum cost in the worst case, in cost units; the node's limit if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost_units_max: Option<u64>,
    /// Rules. Their order never changes an outcome.
    pub rules: Vec<RuleDefinition>,
}

/// One rule: a condition (`when`) or a decision table, and its effect.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleDefinition {
    /// Stable id, unique in the set: `[a-z0-9][a-z0-9._-]{0,63}`.
    pub id: String,
    /// Meaning of the rule, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Risk category.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub category: Option<Category>,
    /// Severity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// The condition, an expression of type bool. With `table`, it guards the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<String>,
    /// A decision table. It replaces the condition or is read after it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<TableUse>,
    /// Treatment of an unknown condition. If absent, it is `review` for a sanctions rule, for a rule
    /// with `name_match` and for a stopping rule whose source failed, and else `no_match`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown: Option<UnknownPolicy>,
    /// Effect of a hit.
    #[serde(default)]
    pub then: Effect,
    /// A bool flag that switches the rule. If it is `false`, disabled or missing, the rule is not
    /// evaluated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flag: Option<String>,
    /// Tests of the rule. A failed test blocks its publication.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tests: Vec<RuleTest>,
}

/// Use of a decision table by a rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TableUse {
    /// The table's name.
    pub name: String,
    /// Its hit policy.
    #[serde(default)]
    pub hit_policy: HitPolicy,
}

/// Treatment of an unknown condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UnknownPolicy {
    /// Treat it as false. The decision lists the rule as unknown.
    NoMatch,
    /// Treat it as true.
    Match,
    /// The outcome is at least review, with the rule's reason.
    Review,
    /// The outcome is at least decline, with the rule's reason.
    Decline,
}

/// Effect of a hit. Every member is optional. A rule without any only appears in the trace.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Effect {
    /// Points added to the score, -1000 to 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub points: Option<i32>,
    /// Minimum score, 0 to 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub floor: Option<i32>,
    /// Maximum score, 0 to 1000 (floors win over caps).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cap: Option<i32>,
    /// Minimum outcome. `block` settles the decision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<Outcome>,
    /// The class label, in a rule set named under `classify.rules`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Confidence of the label, 0 to 1; 1 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confidence: Option<f64>,
    /// Audited allow: a hit suppresses the decline outcomes of rules in every category except
    /// sanctions. It never suppresses a block.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow: bool,
    /// Reason code in the decision, `[A-Z][A-Z0-9_]{0,63}`; the rule ID in capitals if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A test of one rule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleTest {
    /// Purpose of the test, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Field values. Absent fields are unknown, even required ones.
    #[serde(default)]
    pub given: IndexMap<String, serde_json::Value>,
    /// Window values by the text of the call, for example `window_count("24h", card_id): 7`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub windows: IndexMap<String, serde_json::Value>,
    /// Derived facts by name, for example `scores.risk: 0.9` or `classification.label: "72"`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub facts: IndexMap<String, serde_json::Value>,
    /// The time of the decision; 2026-01-01 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of: Option<crate::TimestampMs>,
    /// The expected result.
    pub expect: Expectation,
}

/// Expected result of a rule test. Absent members are not compared.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Expectation {
    /// Whether the rule hits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hit: Option<bool>,
    /// Whether its condition is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown: Option<bool>,
    /// Points that the rule gives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub points: Option<i32>,
    /// Outcome that the rule requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<Outcome>,
    /// Label that the rule gives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Reason codes that the rule gives, in any order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reasons: Option<Vec<String>>,
}

impl Kind for RuleSetDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Rule sets",
        tab: Some(1),
        first_text: Some("rule_set: $NAME\nflow: $FLOW\nrules: []\n"),
        flow: FlowScope::Key,
        compiled_into: CompiledInto::Flows,
        refers_to: &[ObjectKind::Flow, ObjectKind::List, ObjectKind::Table],
        creation_order: 4,
        file: Some(FileSpelling { folder: "rules", format: FileFormat::Yaml }),
        has_compared_texts: true,
        has_exact_numbers: true,
        example: (
            "fraud",
            r#"{"rule_set":"fraud","flow":"payment","rules":[{"id":"large","when":"amount > 5"}]}"#,
        ),
        ..Properties::PLAIN
    };

    /// Parses the rules one by one, so that a fault in one does not hide the faults of others.
    fn parse(name: &str, json: &Json) -> Result<Self, Faults> {
        let mut faults = BoundedFaults::default();
        let mut shell = json.clone();
        let rules = shell.get_mut("rules").and_then(Json::as_array_mut).map(std::mem::take);
        let rules = rules.unwrap_or_default();
        if rules.len() > RULES_MAX {
            return Err(vec![too_many_rules()]);
        }
        let mut parsed = Vec::with_capacity(rules.len());
        for (position, rule) in rules.iter().enumerate() {
            let path = format!("rules[{position}]");
            match deserialize_value::<RuleDefinition>(rule, &path) {
                Ok(rule) => {
                    rule.add_faults(&path, &mut faults);
                    parsed.push(rule);
                }
                Err(found) => faults.extend(found),
            }
        }
        let mut set: Self = match deserialize_value(&shell, "") {
            Ok(set) => set,
            Err(found) => {
                faults.extend(found);
                return Err(faults.finish());
            }
        };
        set.rules = parsed;
        set.add_name_faults(name, &mut faults);
        if faults.is_empty() { Ok(set) } else { Err(faults.finish()) }
    }

    fn validate(&self, name: &str) -> Faults {
        if self.rules.len() > RULES_MAX {
            return vec![too_many_rules()];
        }
        let mut faults = BoundedFaults::default();
        for (position, rule) in self.rules.iter().enumerate() {
            rule.add_faults(&format!("rules[{position}]"), &mut faults);
        }
        self.add_name_faults(name, &mut faults);
        faults.finish()
    }

    /// The flow with the fields that the rules read, and the lists and tables of the rules.
    fn references(&self, parts_of: &PartsOf<'_>) -> Vec<Reference> {
        let mut references = Vec::new();
        let mut names = BTreeSet::new();
        for (position, rule) in self.rules.iter().enumerate() {
            if let Some(when) = &rule.when {
                let found = ExpressionNames::parse(when);
                references.extend(found.references(&format!("rules[{position}].when")));
                names.extend(found.names);
            }
            if let Some(table) = &rule.table {
                let path = format!("rules[{position}].table.name");
                references.push(Reference::new(&[ObjectKind::Table], &table.name, path));
                // The other columns of a decision table are conditions on fields.
                let columns = parts_of(ObjectKind::Table, &table.name).into_iter();
                names.extend(columns.filter(|column| !column.starts_with("then.")));
            }
        }
        let mut flow = Reference::new(&[ObjectKind::Flow], &self.flow, "flow");
        // The compiler checks names that are not (yet) fields.
        let fields = parts_of(ObjectKind::Flow, &self.flow).into_iter();
        flow.parts = fields.filter(|field| names.contains(field)).collect();
        references.insert(0, flow);
        references
    }
}

fn too_many_rules() -> Fault {
    let message = format!("a rule set has at most {RULES_MAX} rules");
    Fault::new(Code::LimitExceeded, "rules", message)
}

impl RuleSetDefinition {
    /// Adds faults of the set's name and of rule ids that are used twice.
    fn add_name_faults(&self, name: &str, faults: &mut BoundedFaults) {
        faults.extend(validate_own_name(name, &self.rule_set, "rule_set"));
        let mut ids = BTreeSet::new();
        for (position, rule) in self.rules.iter().enumerate() {
            if !ids.insert(rule.id.as_str()) {
                let path = format!("rules[{position}].id");
                let message = format!("rule id {:?} is used twice", rule.id);
                faults.push(Fault::new(Code::DuplicateName, path, message));
            }
        }
    }
}

impl RuleDefinition {
    /// Adds the faults of the rule, which is at `path`.
    fn add_faults(&self, path: &str, faults: &mut BoundedFaults) {
        let mut fault = |code, key: &str, message: String| {
            faults.push(Fault::new(code, format!("{path}.{key}"), message));
        };
        if !is_plain_name(&self.id) {
            let message = format!("{:?} is no rule id. {}", self.id, Code::InvalidName.advice());
            fault(Code::InvalidName, "id", message);
        }
        if self.when.is_none() && self.table.is_none() {
            let message = "a rule needs `when`, or `table`, or both".to_owned();
            fault(Code::MissingKey, "when", message);
        }
        let then = &self.then;
        let bounds =
            [("points", then.points, -1_000), ("floor", then.floor, 0), ("cap", then.cap, 0)];
        for (key, value, least) in bounds {
            if value.is_some_and(|value| !(least..=1_000).contains(&value)) {
                let message = format!("{key} runs from {least} to 1000");
                fault(Code::InvalidValue, &format!("then.{key}"), message);
            }
        }
        if then.confidence.is_some_and(|confidence| !(0.0..=1.0).contains(&confidence)) {
            let message = "a confidence runs from 0 to 1".to_owned();
            fault(Code::InvalidValue, "then.confidence", message);
        }
        if then.reason.as_deref().is_some_and(|reason| !is_reason(reason)) {
            let message = "a reason code is [A-Z][A-Z0-9_]{0,63}".to_owned();
            fault(Code::InvalidName, "then.reason", message);
        }
    }
}

/// Returns whether a text matches `[A-Z][A-Z0-9_]{0,63}`.
fn is_reason(text: &str) -> bool {
    let bytes = text.as_bytes();
    (1..=64).contains(&bytes.len())
        && bytes[0].is_ascii_uppercase()
        && bytes.iter().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || *b == b'_')
}
