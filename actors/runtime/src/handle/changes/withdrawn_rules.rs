//! The finding about a single rule that a rollout has withdrawn, and that a change brings back.
//!
//! The hash of a withdrawn challenger covers the whole rule set, so an edit of any other rule in the
//! same file would hide its return.

use serde_json::Value as Json;
use verdict_compiler::ObjectFinding;
use verdict_config::ObjectKind;
use verdict_config::definition::RolloutPhase;
use verdict_consensus::rollouts::{Rollout, read_all, written_state};
use verdict_consensus::{Catalogue, Change};

/// The fields of a rule that decide whom it hits, and with which effect.
pub(super) const EFFECTIVE_FIELDS: [&str; 4] = ["when", "table", "flag", "then"];

pub(super) fn find_withdrawn_rules(
    catalogue: &Catalogue,
    changes: &[Change],
) -> Vec<ObjectFinding> {
    let sets: Vec<&Change> =
        changes.iter().filter(|change| change.kind == ObjectKind::RuleSet).collect();
    // A later rollout may promote the same rule, with its guardrails.
    if sets.is_empty() || written_state(changes).is_some() {
        return Vec::new();
    }

    let is_withdrawn = |rollout: &Rollout| {
        rollout.state.as_ref().is_some_and(|state| state.phase == RolloutPhase::RolledBack)
    };
    let mut findings = Vec::new();
    for rollout in read_all(catalogue).filter(is_withdrawn) {
        findings.extend(sets.iter().filter_map(|change| find_rule(catalogue, &rollout, change)));
    }
    findings
}

fn find_rule(catalogue: &Catalogue, rollout: &Rollout, change: &Change) -> Option<ObjectFinding> {
    let mut challengers = rollout.definition.changes.iter();
    let challenger = challengers.find(|set| set.kind == change.kind && set.name == change.name)?;
    let wanted: Json = serde_json::from_slice(change.body.as_deref()?).ok()?;
    let stored_in = |catalogue: &Catalogue| {
        let object = catalogue.find(change.kind, &change.name);
        object.and_then(|object| object.json().ok()).unwrap_or_default()
    };

    let present = stored_in(catalogue);
    let mut returning: Vec<&Json> = wanted["rules"].as_array()?.iter().collect();
    returning.retain(|rule| has_rule(&challenger.body, rule) && !has_rule(&present, rule));
    if returning.is_empty() {
        return None;
    }

    // The rules that the challenger shared with its champion did no harm.
    let champion = stored_in(&catalogue.at_revision(rollout.state_revision).ok()?);
    let rule = returning.into_iter().find(|rule| !has_rule(&champion, rule))?;

    let message = format!(
        "all units get the rule {} that the rollout {} withdrew, without guardrails: correct the \
         rule, or try it in a new rollout",
        rule["id"].as_str()?,
        rollout.definition.rollout
    );
    Some(ObjectFinding::new(change.object().ok()?, "withdrawn_challenger", String::new(), message))
}

fn has_rule(set: &Json, rule: &Json) -> bool {
    let mut rules = set["rules"].as_array().into_iter().flatten();
    rules.any(|other| EFFECTIVE_FIELDS.iter().all(|field| other[field] == rule[field]))
}
