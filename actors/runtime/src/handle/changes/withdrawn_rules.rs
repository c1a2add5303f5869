//! The finding about a single rule that a rollout has withdrawn, and that a change brings back.
//!
//! The hash of a withdrawn challenger covers the whole rule set, so an edit of any other rule in the
//! same file would hide its return. So would a move to another rule set of the flow.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use verdict_compiler::{CatalogueObjects, ObjectFinding};
use verdict_config::definition::RolloutPhase;
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::rollouts::{Rollout, read_all, written_state};
use verdict_consensus::{Catalogue, Change};

/// The fields of a rule that decide whom it hits, and with which effect.
pub(super) const EFFECTIVE_FIELDS: [&str; 4] = ["when", "table", "flag", "then"];

pub(super) fn find_withdrawn_rules(
    catalogue: &Catalogue,
    changes: &[Change],
) -> Vec<ObjectFinding> {
    let adds_rules =
        |change: &Change| matches!(change.kind, ObjectKind::RuleSet | ObjectKind::Flow);
    // A later rollout may promote the same rule, with its guardrails.
    if !changes.iter().any(adds_rules) || written_state(changes).is_some() {
        return Vec::new();
    }

    let present = CatalogueObjects::from(catalogue);
    let next = present.changed(changes);
    let is_withdrawn = |rollout: &Rollout| {
        rollout.state.as_ref().is_some_and(|state| state.phase == RolloutPhase::RolledBack)
    };
    let mut findings = Vec::new();
    for rollout in read_all(catalogue).filter(is_withdrawn) {
        let challengers = rollout.definition.changes.iter();
        for challenger in challengers.filter(|change| change.kind == ObjectKind::RuleSet) {
            let tested = TestedSet { name: &challenger.name, body: &challenger.body };
            findings.extend(find_rule(catalogue, &rollout, &tested, &present, &next));
        }
    }
    findings
}

/// A rule set of a withdrawn challenger.
struct TestedSet<'a> {
    name: &'a str,
    body: &'a Json,
}

impl TestedSet<'_> {
    /// Returns the values that this rule set and the others of its flow have among some objects.
    fn read_with_flow(&self, objects: &CatalogueObjects) -> BTreeMap<ObjectId, Json> {
        let find = |kind: ObjectKind, name: &str| {
            objects.objects.get(&ObjectId { kind, name: ObjectName::new(kind, name).ok()? })
        };

        let mut names = BTreeSet::from([self.name.to_owned()]);
        if let Some(flow) = self.body["flow"].as_str().and_then(|name| find(ObjectKind::Flow, name))
        {
            names.extend(list_rule_sets(&flow.body));
        }

        let sets = names.iter().filter_map(|name| find(ObjectKind::RuleSet, name));
        sets.filter_map(|set| Some((set.id.clone(), set.json().ok()?))).collect()
    }
}

fn find_rule(
    catalogue: &Catalogue,
    rollout: &Rollout,
    tested: &TestedSet<'_>,
    present: &CatalogueObjects,
    next: &CatalogueObjects,
) -> Option<ObjectFinding> {
    let present = tested.read_with_flow(present);
    let wanted = tested.read_with_flow(next);

    let mut returning = Vec::new();
    for (id, set) in &wanted {
        let rules = set["rules"].as_array().into_iter().flatten();
        returning.extend(rules.filter(|rule| has_rule(tested.body, rule)).map(|rule| (id, rule)));
    }
    returning.retain(|(_, rule)| !present.values().any(|set| has_rule(set, rule)));
    if returning.is_empty() {
        return None;
    }

    // The rules that the challenger shared with its champion did no harm.
    let withdrawal = catalogue.at_revision(rollout.state_revision).ok()?;
    let champion = tested.read_with_flow(&CatalogueObjects::from(&withdrawal));
    returning.retain(|(_, rule)| !champion.values().any(|set| has_rule(set, rule)));
    let (id, rule) = *returning.first()?;

    let message = format!(
        "all units get the rule {} that the rollout {} withdrew, without guardrails: correct the \
         rule, or try it in a new rollout",
        rule["id"].as_str()?,
        rollout.definition.rollout
    );
    Some(ObjectFinding::new(id.clone(), "withdrawn_challenger", String::new(), message))
}

/// Returns the names of the rule sets that a flow runs.
#[must_use]
pub fn list_rule_sets(flow: &[u8]) -> Vec<String> {
    let references =
        ObjectKind::Flow.object_type().references_in_text(flow, &|_, _| BTreeSet::new());
    let sets = references.into_iter().filter(|found| found.kinds.contains(&ObjectKind::RuleSet));
    sets.map(|found| found.name).collect()
}

/// Returns whether a rule set has a rule with the same condition and effect, under any id.
#[must_use]
pub fn has_rule(set: &Json, rule: &Json) -> bool {
    let mut rules = set["rules"].as_array().into_iter().flatten();
    rules.any(|other| EFFECTIVE_FIELDS.iter().all(|field| other[field] == rule[field]))
}
