//! The finding about a single rule that a rollout or a rollback has withdrawn, and that a change
//! brings back.
//!
//! The search compares the rules that a flow runs. So neither a new id, nor another rule set, nor an
//! edit of another rule in the same file hides the return.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use verdict_compiler::{CatalogueObjects, ObjectFinding, starts_rollout};
use verdict_config::definition::{RolloutPhase, RuleDefinition, RuleSetDefinition};
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::rollouts::{Rollout, read_all, written_state};
use verdict_consensus::{Catalogue, Change};
use verdict_rules::syntax::{Node, NodeKind, Operator, parse_expression};

/// The earlier versions of a flow's rules in which the search looks for a rollback.
const VERSIONS_MAX: usize = 100;

/// The place of a rule.
struct RulePlace {
    rule_set: ObjectId,
    id: String,
}

/// Rules by their condition and effect.
type Rules = BTreeMap<String, RulePlace>;

/// Returns a finding for each flow that gets a withdrawn rule back. `promoted` has the objects after
/// the changes, and after the promotion of each rollout that they start.
pub(super) fn find_withdrawn_rules(
    catalogue: &Catalogue,
    changes: &[Change],
    promoted: &CatalogueObjects,
) -> Vec<ObjectFinding> {
    // A rollout is judged at its start, and not again at its promotion.
    if written_state(changes).is_some() && !changes.iter().any(starts_rollout) {
        return Vec::new();
    }

    let present = CatalogueObjects::from(catalogue);
    let published = present.changed(changes);
    let mut findings = Vec::new();

    for object in catalogue.of_kind(ObjectKind::Flow) {
        let flow = &object.id;
        let old_sets = read_rule_sets(flow, |id| read_text(&present, id));
        let new_sets = read_rule_sets(flow, |id| read_text(promoted, id));
        if old_sets == new_sets {
            continue;
        }

        let running = list_rules(old_sets);
        let mut added = list_rules(new_sets);
        added.retain(|effect, _| !running.contains_key(effect));
        if added.is_empty() {
            continue;
        }

        // A later rollout may try the rule of an earlier one again, because it has guardrails.
        let mut unguarded = list_rules(read_rule_sets(flow, |id| read_text(&published, id)));
        unguarded.retain(|effect, _| added.contains_key(effect));

        let of_rollout = read_all(catalogue)
            .find_map(|rollout| find_in_rollout(catalogue, &rollout, flow, &unguarded));
        findings.extend(of_rollout.or_else(|| find_in_rollbacks(catalogue, flow, added)));
    }
    findings
}

/// Finds an added rule that was part of a withdrawn challenger.
fn find_in_rollout(
    catalogue: &Catalogue,
    rollout: &Rollout,
    flow: &ObjectId,
    added: &Rules,
) -> Option<ObjectFinding> {
    if rollout.state.as_ref()?.phase != RolloutPhase::RolledBack {
        return None;
    }

    let changes = rollout.definition.changes.iter();
    let tested: BTreeSet<String> = changes
        .filter(|change| change.kind == ObjectKind::RuleSet)
        .filter_map(|change| serde_json::from_value::<RuleSetDefinition>(change.body.clone()).ok())
        .filter(|set| set.flow == flow.name.as_str())
        .flat_map(|set| set.rules)
        .map(|rule| describe_effect(&rule))
        .collect();
    if !added.keys().any(|effect| tested.contains(effect)) {
        return None;
    }

    // The rules that the challenger shared with its champion did no harm.
    let withdrawal = CatalogueObjects::from(&catalogue.at_revision(rollout.state_revision).ok()?);
    let champion = list_rules(read_rule_sets(flow, |id| read_text(&withdrawal, id)));
    let (_, rule) = added
        .iter()
        .find(|(effect, _)| tested.contains(*effect) && !champion.contains_key(*effect))?;

    let message = format!(
        "all units get the rule {} that the rollout {} withdrew, without guardrails: correct the \
         rule, or try it in a new rollout",
        rule.id, rollout.definition.rollout
    );
    Some(ObjectFinding::new(rule.rule_set.clone(), "withdrawn_challenger", String::new(), message))
}

/// Finds an added rule whose last removal from the flow was a rollback. It undoes the history in
/// memory, from the newest change set to the oldest rollback.
fn find_in_rollbacks(
    catalogue: &Catalogue,
    flow: &ObjectId,
    mut added: Rules,
) -> Option<ObjectFinding> {
    let mut entries: Vec<_> = catalogue
        .history_entries()
        .filter(|entry| entry.object.kind == ObjectKind::RuleSet || entry.object == *flow)
        .collect();
    let oldest = entries.iter().rposition(|entry| entry.head.restores.is_some())?;
    entries.truncate(oldest + 1);

    let mut older: BTreeMap<ObjectId, Option<&[u8]>> = BTreeMap::new();
    let mut versions = 0;
    for change_set in entries.chunk_by(|left, right| left.head.revision == right.head.revision) {
        for entry in change_set {
            let text = entry.before.as_ref().and_then(|version| version.body.as_deref());
            older.insert(entry.object.clone(), text);
        }
        let sets = read_rule_sets(flow, |id| match older.get(id) {
            Some(text) => *text,
            None => catalogue.get(id).map(|object| &*object.body),
        });
        let is_concerned = change_set
            .iter()
            .any(|entry| entry.object == *flow || sets.contains_key(&entry.object));
        if !is_concerned {
            continue;
        }

        let running = list_rules(sets);
        let head = &change_set.first()?.head;
        let removed = added.iter().find(|(effect, _)| running.contains_key(*effect));
        if let Some((_, rule)) = removed.filter(|_| head.restores.is_some()) {
            let message = format!(
                "the rule {} returns, which {} rolled back in revision {} ({:?}): remove or \
                 correct the rule",
                rule.id, head.author.name, head.revision, head.why
            );
            let object = rule.rule_set.clone();
            return Some(ObjectFinding::new(
                object,
                "withdrawn_challenger",
                String::new(),
                message,
            ));
        }

        added.retain(|effect, _| !running.contains_key(effect));
        versions += 1;
        if added.is_empty() || versions == VERSIONS_MAX {
            break;
        }
    }
    None
}

fn read_text<'a>(objects: &'a CatalogueObjects, id: &ObjectId) -> Option<&'a [u8]> {
    objects.objects.get(id).map(|object| &*object.body)
}

/// Returns the texts of the rule sets that a flow runs.
fn read_rule_sets<'a>(
    flow: &ObjectId,
    read: impl Fn(&ObjectId) -> Option<&'a [u8]>,
) -> BTreeMap<ObjectId, &'a [u8]> {
    let Some(text) = read(flow) else { return BTreeMap::new() };
    let references =
        ObjectKind::Flow.object_type().references_in_text(text, &|_, _| BTreeSet::new());

    let kind = ObjectKind::RuleSet;
    let mut sets = BTreeMap::new();
    for reference in references.into_iter().filter(|found| found.kinds.contains(&kind)) {
        let Ok(name) = ObjectName::new(kind, reference.name.as_str()) else { continue };
        let id = ObjectId { kind, name };
        if let Some(text) = read(&id) {
            sets.insert(id, text);
        }
    }
    sets
}

fn list_rules(sets: BTreeMap<ObjectId, &[u8]>) -> Rules {
    let mut rules = Rules::new();
    for (rule_set, text) in sets {
        let Ok(set) = serde_json::from_slice::<RuleSetDefinition>(text) else { continue };
        for rule in set.rules {
            let effect = describe_effect(&rule);
            rules.insert(effect, RulePlace { rule_set: rule_set.clone(), id: rule.id });
        }
    }
    rules
}

/// Returns the fields that decide whom a rule hits, and with which effect. The typed rule has one
/// spelling, so a default that a file writes out is no change.
fn describe_effect(rule: &RuleDefinition) -> String {
    let condition = rule.when.as_deref().map(normalise_condition);
    let mut effect = json!([condition, rule.table, rule.flag, rule.then]);
    effect.sort_all_objects();
    effect.to_string()
}

/// Returns one spelling for conditions that differ only in spaces, brackets, or `50.0` for `50`.
fn normalise_condition(text: &str) -> String {
    let Ok(mut tree) = parse_expression(text) else { return text.to_owned() };
    trim_compared_numbers(&mut tree);
    tree.to_string()
}

/// Removes the zeros that end a compared number's fraction. In arithmetic, they can decide its type.
fn trim_compared_numbers(node: &mut Node) {
    use Operator::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, NotEqual};

    match &mut node.kind {
        NodeKind::Number(text) if text.contains('.') && !text.contains(['e', 'E']) => {
            let trimmed = text.trim_end_matches('0').trim_end_matches('.').to_owned();
            *text = trimmed.into();
        }
        NodeKind::Not(inner) | NodeKind::Negate(inner) => trim_compared_numbers(inner),
        NodeKind::And(parts) | NodeKind::Or(parts) => {
            parts.iter_mut().for_each(trim_compared_numbers)
        }
        NodeKind::Binary(
            Equal | NotEqual | Less | LessOrEqual | Greater | GreaterOrEqual,
            left,
            right,
        ) => {
            trim_compared_numbers(left);
            trim_compared_numbers(right);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_spelling_of_a_condition_is_the_same_rule() {
        let describe = |when: &str| {
            let rule = json!({ "id": "r", "when": when, "then": { "outcome": "decline" } });
            describe_effect(&serde_json::from_value(rule).unwrap())
        };

        for spelling in ["(amount > 50)", "amount>50", "amount > 50.0"] {
            assert_eq!(describe(spelling), describe("amount > 50"));
        }
        assert_ne!(describe("amount > 500"), describe("amount > 50"));
        assert_ne!(describe("count / 2.0 > 1"), describe("count / 2 > 1"));
    }
}
