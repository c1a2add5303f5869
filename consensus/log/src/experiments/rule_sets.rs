//! The rule sets of arms in the catalogue: the bases of their edits, and the end of their copies.

use serde_json::Value as Json;
use verdict_config::definition::{
    ArmDefinition, ArmRules, ArmVersion, ExperimentDefinition, ExperimentState, RuleHashes,
    SourceValue, hash_rules, merge_rules,
};
use verdict_config::{ObjectId, ObjectKind};

use super::{find, read_experiment};
use crate::catalogue::Catalogue;

/// The catalogue before a change.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    pub base: &'a Catalogue,
    /// The catalogue with the history, which `base` lacks in a retry.
    pub latest: &'a Catalogue,
}

/// Adds the missing bases of an experiment, and removes those that no arm needs. `next` has the objects
/// after the change.
pub(crate) fn write_bases(
    stored: Stored<'_>,
    next: &Catalogue,
    experiment: &mut ExperimentDefinition,
) {
    let mut known = std::mem::take(&mut experiment.rule_bases);
    for edit in experiment.arms.iter().flat_map(ArmDefinition::rule_sets) {
        // A draft can still name another copy.
        let is_copy = matches!(edit.version, ArmVersion::Copy(_));
        if is_copy && experiment.state == ExperimentState::Draft {
            continue;
        }

        let key = edit.base_key();
        if let Some(base) = known.swap_remove(&key).or_else(|| find_base(stored, next, edit)) {
            experiment.rule_bases.insert(key, base);
        }
    }
}

/// Returns the rules from which an arm's version was made.
fn find_base(stored: Stored<'_>, next: &Catalogue, edit: ArmRules<'_>) -> Option<RuleHashes> {
    let published = value_of(next, edit.rule_set)?;
    let present = hash_rules(&published);
    let ArmVersion::Copy(copy) = edit.version else { return Some(present) };
    let Some(original) = original_of(stored, edit.rule_set, copy) else {
        return Some(present);
    };

    // If both sides have changed a rule by now, the copy's version is the one to test.
    let mut base = hash_rules(&original);
    let edited = value_of(next, copy).unwrap_or(original);
    for id in merge_rules(Some(&base), &edited, &published).overridden {
        match present.get(&id) {
            Some(hash) => base.insert(id, hash.clone()),
            None => base.remove(&id),
        };
    }
    Some(base)
}

/// Returns a rule set as it was at the creation of its copy, or as far back as the history has it.
fn original_of(stored: Stored<'_>, rule_set: &str, copy: &str) -> Option<Json> {
    let Stored { base, latest } = stored;
    let original = find(base, ObjectKind::RuleSet, rule_set)?;
    let copy = find(base, ObjectKind::RuleSet, copy)?;

    let entries = latest.history.of_object_after(&copy.id, 0);
    let entries = entries.take_while(|entry| entry.head.revision <= base.revision());
    let creation = entries.filter(|entry| entry.before.is_none()).last();
    let copied_at = creation.map_or(0, |entry| entry.head.revision);

    let mut later = latest.history.of_object_after(&original.id, copied_at);
    let then = later.find_map(|entry| entry.before.as_ref()?.body.as_deref());
    serde_json::from_slice(then.unwrap_or(&original.body)).ok()
}

pub(super) fn value_of(catalogue: &Catalogue, rule_set: &str) -> Option<Json> {
    find(catalogue, ObjectKind::RuleSet, rule_set)?.json().ok()
}

/// Returns an arm's version of a rule set.
pub(super) fn edited_value(catalogue: &Catalogue, edit: ArmRules<'_>) -> Option<Json> {
    match edit.version {
        ArmVersion::Value(value) => Some(value.clone()),
        ArmVersion::Copy(copy) => value_of(catalogue, copy),
    }
}

/// Returns the copies that nothing needs once an experiment is shipped or archived, with their texts.
pub(super) fn spent_copies(catalogue: &Catalogue, ended: &ExperimentDefinition) -> Vec<ObjectId> {
    let all = catalogue.of_kind(ObjectKind::Experiment).map(|object| read_experiment(object));
    let others: Vec<ExperimentDefinition> = all
        .filter(|other| other.experiment != ended.experiment)
        .filter(|other| {
            !matches!(other.state, ExperimentState::Shipped | ExperimentState::Archived)
        })
        .collect();

    let mut spent = Vec::new();
    for name in ended.copied_rule_sets() {
        let Some(copy) = find(catalogue, ObjectKind::RuleSet, name) else { continue };
        let is_served =
            catalogue.referrers_of(&copy.id).any(|id| id.kind != ObjectKind::Experiment);
        let mut tested = others.iter().flat_map(ExperimentDefinition::copied_rule_sets);
        if !is_served && !tested.any(|other| other == name) {
            spent.push(copy.id.clone());
            spent.extend(SourceValue::id_for(&copy.id));
        }
    }
    spent
}
