//! The rules of an arm, as a difference from the rule set that the flow serves.
//!
//! An arm has an edited version of a rule set, and the hashes of the rules from which that was made.
//! A three-way merge applies only the edits, so a rule that somebody publishes later reaches all arms.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use sha2::{Digest, Sha256};

use super::{ArmDefinition, ExperimentDefinition};

/// The bytes of a rule's hash. It is only compared with other versions of the same rule.
const HASH_BYTES: usize = 8;

/// The hash of each rule of a set, by the rule's id.
pub type RuleHashes = BTreeMap<String, String>;

/// An arm's version of one rule set.
#[derive(Debug, Clone, Copy)]
pub struct ArmRules<'a> {
    /// The name of the arm.
    pub arm: &'a str,
    /// The name of the flow's rule set.
    pub rule_set: &'a str,
    /// The edited rule set.
    pub version: ArmVersion<'a>,
}

/// The place of an edited rule set.
#[derive(Debug, Clone, Copy)]
pub enum ArmVersion<'a> {
    /// The arm has the value.
    Value(&'a Json),
    /// The rule set of this name.
    Copy(&'a str),
}

impl ArmRules<'_> {
    /// Returns the key in [`ExperimentDefinition::rule_bases`].
    #[must_use]
    pub fn base_key(&self) -> String {
        format!("{}/{}", self.arm, self.rule_set)
    }
}

impl ArmDefinition {
    /// Returns the rule sets that the arm edits: those of `rules`, then those of `changes`.
    pub fn rule_sets(&self) -> impl Iterator<Item = ArmRules<'_>> {
        let arm = self.name.as_str();
        let copies = self.rules.iter().map(move |(rule_set, copy)| ArmRules {
            arm,
            rule_set,
            version: ArmVersion::Copy(copy),
        });
        let values = self.changes.iter().map(move |change| ArmRules {
            arm,
            rule_set: &change.name,
            version: ArmVersion::Value(&change.body),
        });
        copies.chain(values)
    }
}

impl ExperimentDefinition {
    /// Returns the names of the rule sets that arms use as edited copies.
    pub fn copied_rule_sets(&self) -> impl Iterator<Item = &String> {
        let pairs = self.arms.iter().flat_map(|arm| &arm.rules);
        pairs.filter(|(original, copy)| original != copy).map(|(_, copy)| copy)
    }
}

/// A published rule set with the edits of an arm.
#[derive(Debug, Clone, PartialEq)]
pub struct MergedRules {
    /// The rule set, under the published name.
    pub value: Json,
    /// The ids of the rules whose edit has no effect, because the published rule has changed too.
    pub overridden: Vec<String>,
}

fn rules_of(rule_set: &Json) -> impl Iterator<Item = (&str, &Json)> {
    let rules = rule_set["rules"].as_array().into_iter().flatten();
    rules.filter_map(|rule| Some((rule["id"].as_str()?, rule)))
}

/// Hashes the JSON and not the typed rule, so that a new field of rules changes no stored hash.
fn hash_rule(rule: &Json) -> String {
    let mut sorted = rule.clone();
    sorted.sort_all_objects();
    hex::encode(&Sha256::digest(sorted.to_string())[..HASH_BYTES])
}

/// Returns the hashes of the rules of a set.
#[must_use]
pub fn hash_rules(rule_set: &Json) -> RuleHashes {
    rules_of(rule_set).map(|(id, rule)| (id.to_owned(), hash_rule(rule))).collect()
}

/// Applies to `published` the rules that `edited` has added, changed or removed since `base`. If
/// both have changed a rule, the published one wins. Without a base, `published` is the base.
#[must_use]
pub fn merge_rules(base: Option<&RuleHashes>, edited: &Json, published: &Json) -> MergedRules {
    let edited_hashes = hash_rules(edited);
    let published_hashes = hash_rules(published);
    let base = base.unwrap_or(&published_hashes);

    let edited_rules: BTreeMap<&str, &Json> = rules_of(edited).collect();
    let published_rules: BTreeMap<&str, &Json> = rules_of(published).collect();
    let mut seen = BTreeSet::new();
    let ids = rules_of(edited).chain(rules_of(published)).map(|(id, _)| id);

    let mut rules = Vec::new();
    let mut overridden = Vec::new();
    for id in ids.filter(|id| seen.insert(*id)) {
        let is_edited = edited_hashes.get(id) != base.get(id);
        let is_republished = published_hashes.get(id) != base.get(id);
        if is_edited && is_republished && edited_hashes.get(id) != published_hashes.get(id) {
            overridden.push(id.to_owned());
        }

        let side = if is_republished { &published_rules } else { &edited_rules };
        rules.extend(side.get(id).copied().cloned());
    }

    let mut fields = published.as_object().cloned().unwrap_or_default();
    fields.insert("rules".to_owned(), rules.into());
    let limit = "cost_units_max";
    if edited[limit].as_u64() > published[limit].as_u64() {
        fields.insert(limit.to_owned(), edited[limit].clone());
    }
    MergedRules { value: fields.into(), overridden }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rule_set(rules: &[(&str, u32)]) -> Json {
        let rules: Vec<Json> = rules
            .iter()
            .map(|(id, points)| json!({ "id": id, "then": { "points": points } }))
            .collect();
        json!({ "rule_set": "risk", "rules": rules })
    }

    #[test]
    fn an_arm_keeps_its_edits_and_gets_later_ones() {
        let base =
            hash_rules(&rule_set(&[("tuned", 1), ("dropped", 1), ("fixed", 1), ("gone", 1)]));
        let edited = rule_set(&[("tuned", 2), ("fixed", 1), ("gone", 1), ("tried", 1)]);
        let published = rule_set(&[("tuned", 1), ("dropped", 1), ("fixed", 3), ("urgent", 1)]);

        let merged = merge_rules(Some(&base), &edited, &published);
        assert_eq!(
            merged.value,
            rule_set(&[("tuned", 2), ("fixed", 3), ("tried", 1), ("urgent", 1)])
        );
        assert!(merged.overridden.is_empty());
        assert_eq!(merge_rules(None, &edited, &published).value, edited);
    }

    #[test]
    fn a_published_edit_of_a_tested_rule_wins() {
        let base = hash_rules(&rule_set(&[("tuned", 1), ("dropped", 1), ("same", 1)]));
        let edited = rule_set(&[("tuned", 2), ("same", 2)]);
        let published = rule_set(&[("tuned", 3), ("same", 2), ("dropped", 3)]);

        let merged = merge_rules(Some(&base), &edited, &published);
        assert_eq!(merged.value, published);
        assert_eq!(merged.overridden, ["tuned", "dropped"]);
    }
}
