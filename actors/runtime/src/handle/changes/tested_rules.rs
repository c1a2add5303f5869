//! The findings about the rules that an experiment or a rollout tests.
//!
//! An arm or a challenger often comes from an old file. It then lacks a colleague's later rule, and
//! shipping it would delete that rule for everybody.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use verdict_compiler::ObjectFinding;
use verdict_config::definition::{
    ArmDefinition, ArmRules, ArmVersion, ExperimentDefinition, RolloutDefinition, RuleHashes,
    hash_rules, merge_rules,
};
use verdict_config::{FromText, ObjectId, ObjectKind};
use verdict_consensus::experiments::{find_experiment, read_experiment};
use verdict_consensus::{Catalogue, Change};

/// The earlier versions of a rule set with which a tested one is compared.
const VERSIONS_MAX: usize = 100;

/// A change set over the catalogue before it.
struct Proposed<'a> {
    catalogue: &'a Catalogue,
    changes: &'a [Change],
}

/// Returns the findings `stale_rules` and `arm_changed`.
pub(super) fn find(catalogue: &Catalogue, changes: &[Change]) -> Vec<ObjectFinding> {
    let proposed = Proposed { catalogue, changes };
    let mut findings = Vec::new();

    for change in changes {
        let Some((id, text)) = change.object().ok().zip(change.body.as_deref()) else { continue };
        match id.kind {
            ObjectKind::Experiment => findings.extend(proposed.find_stale_arms(&id, text)),
            ObjectKind::Rollout => findings.extend(proposed.find_stale_challengers(&id, text)),
            ObjectKind::RuleSet => findings.extend(proposed.find_changed_arms(&id)),
            _ => {}
        }
    }
    findings
}

impl Proposed<'_> {
    /// Judges an experiment at its start, when the bases of its arms are fixed.
    fn find_stale_arms(&self, id: &ObjectId, text: &[u8]) -> Vec<ObjectFinding> {
        let Ok(experiment) = ExperimentDefinition::from_text(text) else { return Vec::new() };
        let stored = find_experiment(self.catalogue, id.name.as_str());
        let has_started = stored.is_some_and(|stored| stored.started_at.is_some());
        if has_started || !experiment.state.is_active() {
            return Vec::new();
        }

        let describe = |edit: ArmRules<'_>| {
            let edited = match edit.version {
                ArmVersion::Value(value) => value.clone(),
                ArmVersion::Copy(copy) => self.rules_after(copy),
            };
            let tested = self.merge(&experiment, edit, &edited);
            self.describe_stale(id, &format!("the arm {}", edit.arm), edit.rule_set, &tested)
        };
        experiment.arms.iter().flat_map(ArmDefinition::rule_sets).filter_map(describe).collect()
    }

    fn find_stale_challengers(&self, id: &ObjectId, text: &[u8]) -> Vec<ObjectFinding> {
        let Ok(rollout) = RolloutDefinition::from_text(text) else { return Vec::new() };
        let stored = self.catalogue.get(id).and_then(|old| old.parse::<RolloutDefinition>().ok());
        if stored.is_some_and(|stored| stored.changes == rollout.changes) {
            return Vec::new();
        }

        let sets = rollout.changes.iter().filter(|change| change.kind == ObjectKind::RuleSet);
        sets.filter(|set| !set.body.is_null())
            .filter_map(|set| {
                self.describe_stale(id, "the challenger", &set.name, &hash_rules(&set.body))
            })
            .collect()
    }

    /// Finds the rules whose tested version is older than the published one.
    fn describe_stale(
        &self,
        id: &ObjectId,
        subject: &str,
        rule_set: &str,
        tested: &RuleHashes,
    ) -> Option<ObjectFinding> {
        let published = hash_rules(&self.rules_after(rule_set));
        let versions = self.earlier_versions(rule_set)?;

        // After a rollback the published version is the older one, and a new try is no mistake.
        let is_stale = |rule: &&String| {
            let mut oldest_first = versions.iter().rev().map(|version| version.get(*rule));
            let sides = [tested.get(*rule), published.get(*rule)];
            sides[0] != sides[1] && oldest_first.find(|hash| sides.contains(hash)) == Some(sides[0])
        };
        let stale = tested.keys().chain(published.keys()).filter(is_stale);
        let stale: BTreeSet<&str> = stale.map(String::as_str).collect();
        if stale.is_empty() {
            return None;
        }

        let message = format!(
            "{subject} takes back a published change of {} in the rule set {rule_set}: start again \
             from the output of `verdict admin rules show {rule_set}`",
            Vec::from_iter(stale).join(", ")
        );
        Some(ObjectFinding::new(id.clone(), "stale_rules", String::new(), message))
    }

    /// Returns the versions of a stored rule set, the newest first.
    fn earlier_versions(&self, rule_set: &str) -> Option<Vec<RuleHashes>> {
        let stored = self.catalogue.find(ObjectKind::RuleSet, rule_set)?;
        let entries = self.catalogue.history_entries().filter(|entry| entry.object == stored.id);
        let texts = entries.filter_map(|entry| entry.before.as_ref()?.body.as_deref());

        let texts = [&*stored.body].into_iter().chain(texts).take(VERSIONS_MAX);
        Some(texts.map(|text| hash_rules(&parse(Some(text)))).collect())
    }

    /// An edit that the original gets too leaves the arm's difference as it is.
    fn find_changed_arms(&self, copy: &ObjectId) -> Vec<ObjectFinding> {
        let name = copy.name.as_str();
        let mut findings = Vec::new();

        for object in self.catalogue.of_kind(ObjectKind::Experiment) {
            let experiment = read_experiment(object);
            if !experiment.state.is_active() || self.ends(&experiment.experiment) {
                continue;
            }

            let is_altered = |edit: &ArmRules<'_>| {
                matches!(edit.version, ArmVersion::Copy(used) if used == name)
                    && edit.rule_set != name
                    && self.merge(&experiment, *edit, &self.rules_before(name))
                        != self.merge(&experiment, *edit, &self.rules_after(name))
            };
            let mut edits = experiment.arms.iter().flat_map(ArmDefinition::rule_sets);
            let Some(edit) = edits.find(is_altered) else { continue };

            let message = format!(
                "the result of {} would mix two versions of the arm {}: stop it, and test this \
                 version in a new experiment",
                object.id, edit.arm
            );
            findings.push(ObjectFinding::new(copy.clone(), "arm_changed", String::new(), message));
        }
        findings
    }

    fn ends(&self, experiment: &str) -> bool {
        let puts = self.changes.iter().filter(|change| change.kind == ObjectKind::Experiment);
        let mut own = puts.filter(|change| change.name == experiment);
        own.any(|change| {
            let value = parse(change.body.as_deref());
            !matches!(value["state"].as_str(), Some("running" | "paused"))
        })
    }

    /// Returns the rules that an arm would run with this version of its rule set.
    fn merge(
        &self,
        experiment: &ExperimentDefinition,
        edit: ArmRules<'_>,
        edited: &Json,
    ) -> RuleHashes {
        let base = experiment.rule_bases.get(&edit.base_key());
        hash_rules(&merge_rules(base, edited, &self.rules_after(edit.rule_set)).value)
    }

    fn rules_before(&self, name: &str) -> Json {
        parse(self.catalogue.find(ObjectKind::RuleSet, name).map(|object| &*object.body))
    }

    fn rules_after(&self, name: &str) -> Json {
        let is_own = |change: &&Change| change.kind == ObjectKind::RuleSet && change.name == name;
        match self.changes.iter().find(is_own) {
            Some(change) => parse(change.body.as_deref()),
            None => self.rules_before(name),
        }
    }
}

fn parse(text: Option<&[u8]>) -> Json {
    text.and_then(|text| serde_json::from_slice(text).ok()).unwrap_or_default()
}
