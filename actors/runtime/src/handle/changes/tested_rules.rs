//! The findings about the rules and flows that an experiment or a rollout tests.
//!
//! An arm or a challenger often comes from an old file. It then lacks a colleague's later rule, and
//! shipping it would delete that rule for everybody.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use verdict_compiler::ObjectFinding;
use verdict_config::definition::{
    ArmDefinition, ArmRules, ArmVersion, ExperimentDefinition, ExperimentState, FlowDefinition,
    RolloutDefinition, RuleHashes, hash_rules, merge_rules,
};
use verdict_config::flat::flatten;
use verdict_config::kinds::Ownership;
use verdict_config::{FromText, ObjectId, ObjectKind};
use verdict_consensus::experiments::{find_experiment, read_experiment};
use verdict_consensus::rollouts::{read_all, written_state};
use verdict_consensus::{Catalogue, Change, Op};

/// The fields of a rule that decide whom it hits, and with which effect.
const EFFECTIVE_FIELDS: [&str; 4] = ["when", "table", "flag", "then"];

/// The earlier versions of an object with which a tested one is compared.
const VERSIONS_MAX: usize = 100;

/// The rules of a rule set or the fields of a flow, each with a text that changes with its value.
type Parts = BTreeMap<String, String>;

/// A change set over the catalogue before it.
struct Proposed<'a> {
    catalogue: &'a Catalogue,
    changes: &'a [Change],
}

/// Returns the findings `stale_rules`, `arm_changed`, `overridden_arm` and `withdrawn_challenger`.
pub(super) fn find(catalogue: &Catalogue, changes: &[Change]) -> Vec<ObjectFinding> {
    let proposed = Proposed { catalogue, changes };
    let mut findings = proposed.find_early_challengers();

    for change in changes {
        let Some((id, text)) = change.object().ok().zip(change.body.as_deref()) else { continue };
        match id.kind {
            ObjectKind::Experiment => {
                findings.extend(proposed.find_stale_arms(&id, text));
                findings.extend(proposed.find_unshipped_edits(&id, text));
            }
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
            let subject = format!("the arm {}", edit.arm);
            self.describe_stale(id, &subject, ObjectKind::RuleSet, edit.rule_set, &tested)
        };
        experiment.arms.iter().flat_map(ArmDefinition::rule_sets).filter_map(describe).collect()
    }

    /// Finds the edits of an arm that its shipping would drop, because the published rule wins.
    fn find_unshipped_edits(&self, id: &ObjectId, text: &[u8]) -> Option<ObjectFinding> {
        let experiment = ExperimentDefinition::from_text(text).ok()?;
        let stored = find_experiment(self.catalogue, id.name.as_str())?;
        if experiment.state != ExperimentState::Shipped || stored.state == experiment.state {
            return None;
        }

        let arm = experiment.arm(experiment.shipped_arm.as_deref()?)?;
        let mut overridden = Vec::new();
        for edit in arm.rule_sets() {
            let edited = match edit.version {
                ArmVersion::Value(value) => value.clone(),
                // The same change set deletes the copy.
                ArmVersion::Copy(copy) => self.rules_before(copy),
            };
            let published = self.rules_after(edit.rule_set);
            // The copy itself can take the place of a deleted original.
            if !published.is_null() {
                let base = experiment.rule_bases.get(&edit.base_key());
                overridden.extend(merge_rules(base, &edited, &published).overridden);
            }
        }
        if overridden.is_empty() {
            return None;
        }

        let message = format!(
            "nobody would get the edit of {} in the arm {}, because the published rule has changed \
             too and stays: publish the arm's version first, or test it in a new experiment",
            overridden.join(", "),
            arm.name
        );
        Some(ObjectFinding::new(id.clone(), "overridden_arm", "shipped_arm".to_owned(), message))
    }

    /// Finds the puts that give everybody an edit which a rollout has not promoted yet.
    fn find_early_challengers(&self) -> Vec<ObjectFinding> {
        // A flag can be a kill switch, and nothing refuses that.
        let is_judged = |change: &&Change| change.op == Op::Put && change.kind != ObjectKind::Flag;
        let mut findings = Vec::new();
        if written_state(self.changes).is_some() {
            return findings;
        }

        for rollout in read_all(self.catalogue) {
            let Some(state) = rollout.live_state() else { continue };
            let is_target = |put: &&Change| {
                rollout.definition.targets().contains(&(put.kind, put.name.as_str()))
            };
            let puts: Vec<&Change> =
                self.changes.iter().filter(is_judged).filter(is_target).collect();
            if puts.is_empty() || state.phase.is_promoted() {
                continue;
            }

            let challenger = rollout.overlay(self.catalogue.objects_by_id()).unwrap_or_default();
            let early = puts.into_iter().find(|put| self.takes_edit(put, &challenger));
            let Some(object) = early.and_then(|put| put.object().ok()) else { continue };

            let key = &rollout.definition.rollout;
            let message = format!(
                "all units get an edit that the rollout {key} still tests, without guardrails: wait \
                 for its promotion, or run `verdict admin rollout force {key}`"
            );
            findings.push(ObjectFinding::new(
                object,
                "withdrawn_challenger",
                String::new(),
                message,
            ));
        }
        findings
    }

    /// Returns whether a put has one of a challenger's edits. A new object alone reaches nobody.
    fn takes_edit(&self, put: &Change, challenger: &[Change]) -> bool {
        let is_same = |change: &&Change| change.kind == put.kind && change.name == put.name;
        let Some(tested) = challenger.iter().find(is_same) else { return false };
        let Some(stored) = self.catalogue.find(put.kind, &put.name) else { return false };

        let published = effective_parts(put.kind, &parse(Some(&*stored.body)));
        let tested = effective_parts(put.kind, &parse(tested.body.as_deref()));
        let wanted = effective_parts(put.kind, &parse(put.body.as_deref()));

        let mut parts = tested.keys().chain(published.keys());
        parts.any(|part| {
            tested.get(part) != published.get(part) && tested.get(part) == wanted.get(part)
        })
    }

    fn find_stale_challengers(&self, id: &ObjectId, text: &[u8]) -> Vec<ObjectFinding> {
        let Ok(rollout) = RolloutDefinition::from_text(text) else { return Vec::new() };
        let stored = self.catalogue.get(id).and_then(|old| old.parse::<RolloutDefinition>().ok());
        if stored.is_some_and(|stored| stored.changes == rollout.changes) {
            return Vec::new();
        }

        let puts = rollout.changes.iter().filter(|change| !change.body.is_null());
        puts.filter(|put| matches!(put.kind, ObjectKind::RuleSet | ObjectKind::Flow))
            .filter_map(|put| {
                let tested = split_into_parts(put.kind, &put.body);
                self.describe_stale(id, "the challenger", put.kind, &put.name, &tested)
            })
            .collect()
    }

    /// Finds the parts whose tested version is older than the published one.
    fn describe_stale(
        &self,
        id: &ObjectId,
        subject: &str,
        kind: ObjectKind,
        name: &str,
        tested: &Parts,
    ) -> Option<ObjectFinding> {
        let published = split_into_parts(kind, &self.value_after(kind, name));
        let versions = self.earlier_versions(kind, name)?;

        // After a rollback the published version is the older one, and a new try is no mistake.
        let is_stale = |part: &&String| {
            let mut oldest_first = versions.iter().rev().map(|version| version.get(*part));
            let sides = [tested.get(*part), published.get(*part)];
            sides[0] != sides[1] && oldest_first.find(|hash| sides.contains(hash)) == Some(sides[0])
        };
        let stale = tested.keys().chain(published.keys()).filter(is_stale);
        let stale: BTreeSet<&str> = stale.map(String::as_str).collect();
        if stale.is_empty() {
            return None;
        }

        let (noun, command) =
            if kind == ObjectKind::Flow { ("flow", "flow") } else { ("rule set", "rules") };
        let message = format!(
            "{subject} takes back a published change of {} in the {noun} {name}: start again from \
             the output of `verdict admin {command} show {name}`",
            Vec::from_iter(stale).join(", ")
        );
        Some(ObjectFinding::new(id.clone(), "stale_rules", String::new(), message))
    }

    /// Returns the versions of a stored object, the newest first.
    fn earlier_versions(&self, kind: ObjectKind, name: &str) -> Option<Vec<Parts>> {
        let stored = self.catalogue.find(kind, name)?;
        let entries = self.catalogue.history_entries().filter(|entry| entry.object == stored.id);
        let texts = entries.filter_map(|entry| entry.before.as_ref()?.body.as_deref());

        let texts = [&*stored.body].into_iter().chain(texts).take(VERSIONS_MAX);
        Some(texts.map(|text| split_into_parts(kind, &parse(Some(text)))).collect())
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
        self.value_after(ObjectKind::RuleSet, name)
    }

    fn value_after(&self, kind: ObjectKind, name: &str) -> Json {
        let is_own = |change: &&Change| change.kind == kind && change.name == name;
        match self.changes.iter().find(is_own) {
            Some(change) => parse(change.body.as_deref()),
            None => parse(self.catalogue.find(kind, name).map(|object| &*object.body)),
        }
    }
}

fn split_into_parts(kind: ObjectKind, value: &Json) -> Parts {
    if kind == ObjectKind::RuleSet {
        return hash_rules(value);
    }

    // The typed flow has one spelling, so a default that a file writes out is no change.
    let typed = serde_json::from_value::<FlowDefinition>(value.clone());
    let normal = typed.and_then(serde_json::to_value);
    let fields = flatten(normal.as_ref().unwrap_or(value));
    fields.into_iter().map(|(path, field)| (path.join("."), field.to_string())).collect()
}

/// Like [`split_into_parts`], without notes for people and tests.
fn effective_parts(kind: ObjectKind, value: &Json) -> Parts {
    // A model is one edit. Two different models can share fields, such as their network.
    if kind == ObjectKind::Model {
        return Parts::from([("content_hash".to_owned(), value["content_hash"].to_string())]);
    }

    if kind == ObjectKind::RuleSet {
        let to_part = |rule: &Json| {
            let mut effect: Json =
                EFFECTIVE_FIELDS.iter().map(|field| rule[*field].clone()).collect();
            effect.sort_all_objects();
            (rule["id"].to_string(), effect.to_string())
        };
        return value["rules"].as_array().into_iter().flatten().map(to_part).collect();
    }

    let is_note =
        |field: &str| matches!(field, "description" | "tests") || Ownership::KEYS.contains(&field);
    let mut parts = split_into_parts(kind, value);
    parts.retain(|path, _| !path.split('.').next().is_some_and(is_note));
    parts
}

fn parse(text: Option<&[u8]>) -> Json {
    text.and_then(|text| serde_json::from_slice(text).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn two_models_with_one_network_share_no_edit() {
        let describe = |hash: &str| {
            let model = json!({ "content_hash": hash, "manifest": { "network": "ngram_mlp" } });
            effective_parts(ObjectKind::Model, &model)
        };

        let (original, challenger) = (describe("a"), describe("b"));
        assert!(!challenger.is_empty());
        assert!(challenger.iter().all(|(part, value)| original.get(part) != Some(value)));
    }
}
