//! The fields whose values a person could learn by backtesting changes. Pure.
//!
//! A served rule shows its result in every explanation, so it reveals nothing new. That ends when the
//! person chooses anything that the rule compares: its text, a list, a table, a field or a feature.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use verdict_compiler::ServingState;
use verdict_config::definition::RuleSetDefinition;
use verdict_config::{ObjectKind, ObjectType};
use verdict_consensus::Change;
use verdict_decisions::CompiledFlow;

/// The keys of a flow from which it derives facts, and the words by which rules read these.
const DERIVING_KEYS: [&str; 8] =
    ["unit", "fields", "sources", "windows", "features", "classify", "models", "switches"];
const DERIVED_WORDS: [&str; 4] = ["windows", "features", "scores", "classification"];

/// All that decides whether the rules of a flow hit.
#[derive(Default)]
pub(super) struct Conditions {
    /// The condition, table and flag of each rule, by set and id.
    rules: BTreeMap<(String, String), String>,
    flow: Json,
}

impl Conditions {
    pub fn of(state: &ServingState, name: &str) -> Self {
        let Some(served) = state.flows.get(name) else { return Self::default() };
        let table = |name: &str| {
            state.objects_of(ObjectKind::Table).find(|it| it.id.name.as_str() == name)?.json().ok()
        };
        let sets = state
            .objects_of(ObjectKind::RuleSet)
            .filter_map(|it| it.parse::<RuleSetDefinition>().ok());
        let mut rules = BTreeMap::new();
        for set in sets.filter(|set| set.flow == name) {
            for rule in set.rules {
                let cells = rule.table.as_ref().and_then(|used| table(&used.name));
                let text = json!([rule.when, rule.table, cells, rule.flag]).to_string();
                rules.insert((set.rule_set.clone(), rule.id), text);
            }
        }
        Self { rules, flow: json!(served.flow.definition()) }
    }

    /// The segments of the score are rules, too.
    fn text(&self, set: &str, rule: &str) -> String {
        let segments = self.flow["score"]["segments"].as_array().into_iter().flatten();
        let of_segments = || segments.map(|segment| segment["when"].to_string()).collect();
        self.rules.get(&(set.to_owned(), rule.to_owned())).cloned().unwrap_or_else(of_segments)
    }

    /// Returns the fields that the changes from the served conditions to these can reveal.
    pub fn revealed(
        &self,
        served: &Self,
        flow: &CompiledFlow,
        changes: &[Change],
    ) -> BTreeSet<String> {
        use ObjectKind::{Alias, Experiment, Flag, Flow, Label, List, Model, Segment, Table};
        let fields = flow.definition().fields.keys().map(String::as_str);
        let mut names: BTreeSet<&str> = fields
            .filter(|name| self.flow["fields"][name] != served.flow["fields"][name])
            .collect();
        let data = changes.iter().filter(|it| matches!(it.kind, List | Table));
        let mut words: Vec<&str> =
            data.map(|it| it.name.as_str()).chain(names.iter().copied()).collect();
        let is_changed = |key: &&str| {
            let text = self.flow[key].to_string();
            self.flow[key] != served.flow[key]
                || (*key != "fields" && words.iter().any(|word| text.contains(word)))
        };
        let alters_facts = |it: &Change| {
            matches!(it.kind, Alias | Experiment | Flag | Label | Model | Segment)
                || (it.kind == Flow && *it.name != **flow.name())
        };
        let with_derived = DERIVING_KEYS.iter().any(is_changed) || changes.iter().any(alters_facts);
        if with_derived {
            words.extend(DERIVED_WORDS);
        }
        let is_chosen = |set: &str, rule: &str| {
            let text = self.text(set, rule);
            text != served.text(set, rule) || words.iter().any(|word| text.contains(word))
        };
        names.extend(flow.fields_revealed_by(is_chosen, with_derived));
        let singles_out = |it: &Change| {
            matches!(it.kind, Flag | Segment | Experiment)
                || matches!(it.object_type(), ObjectType::Snooze | ObjectType::SnoozeList)
        };
        let has_other_unit = self.flow["unit"] != served.flow["unit"];
        if has_other_unit || changes.iter().any(singles_out) {
            names.extend(flow.definition().unit.as_deref());
        }
        names.into_iter().map(str::to_owned).collect()
    }
}
