//! The migration of objects to the one form that version 14 has for each.
//!
//! Working copies become drafts, inline experiments become objects, and experiments and rollouts of
//! free JSON become typed drafts whose description has the old text.

mod restored;
#[cfg(test)]
mod tests;

use serde_json::{Value as Json, json};
use verdict_config::definition::{
    ChangeDraft, DraftedChange, ExperimentDefinition, ExperimentState, RolloutDefinition,
};
use verdict_config::flags::{ExperimentRule, validate_flag};
use verdict_config::kinds::Kind;
use verdict_config::{ObjectId, ObjectKind, ObjectName};

pub(crate) use restored::migrate_restored;

use crate::catalogue::{Catalogue, Object};
use crate::command::Change;
use crate::experiments::inline::{assigns_like, check_key, collect_rules, convert};
use crate::experiments::{find_experiment, flags_of};
use crate::guards::content_of;
use crate::rollouts;

/// The beginning of the settings in which earlier releases kept unpublished rule sets.
const WORKING_COPY_PREFIX: &str = "draft.";
/// The beginning of the reason of a working copy that was saved without one.
const DEFAULT_REASON_PREFIX: &str = "draft of rule set ";
/// The characters of a rule set's name that leave room for a number in the name of a draft.
const SET_CHARS_MAX: usize = 48;

/// Returns the changes that migrate the objects of any earlier release.
pub(super) fn changes(catalogue: &Catalogue) -> Vec<Change> {
    let mut changes = Vec::new();
    add_drafts(catalogue, &mut changes);
    add_inline_experiments(catalogue, &mut changes);
    add_typed_values(catalogue, &mut changes);
    changes
}

fn position(changes: &[Change], kind: ObjectKind, name: &str) -> Option<usize> {
    changes.iter().position(|change| change.kind == kind && change.name == name)
}

/// Returns the rule set of a working copy. Any other value under such a name stays a setting.
fn rule_set_of(setting: &str, value: &Json) -> Option<ObjectName> {
    let name =
        setting.strip_prefix(WORKING_COPY_PREFIX).filter(|_| value["rule_set"].is_string())?;
    ObjectName::new(ObjectKind::RuleSet, name).ok()
}

fn add_drafts(catalogue: &Catalogue, changes: &mut Vec<Change>) {
    let settings = catalogue.of_kind(ObjectKind::Setting);
    for copy in settings.filter(|setting| setting.id.name.as_str().starts_with(WORKING_COPY_PREFIX))
    {
        let Ok(value) = copy.json() else { continue };
        let Some(rule_set) = rule_set_of(copy.id.name.as_str(), &value) else { continue };

        let kind = ObjectKind::ChangeDraft;
        let mut names =
            (1u32..).map(|number| format!("rules.{:.SET_CHARS_MAX$}.{number}", rule_set.as_str()));
        let is_free = |name: &String| {
            catalogue.find(kind, name).is_none() && position(changes, kind, name).is_none()
        };
        let Some(name) = names.find(is_free) else { continue };
        let Ok(body) = serde_json::to_vec(&to_draft(catalogue, copy, &rule_set, value)) else {
            continue;
        };

        changes.push(Change::put(kind, name, body));
        changes.push(Change::delete(ObjectKind::Setting, copy.id.name.as_str()));
    }
}

fn to_draft(
    catalogue: &Catalogue,
    copy: &Object,
    rule_set: &ObjectName,
    body: Json,
) -> ChangeDraft {
    // If the rule set has changed since, the draft is outdated, and this revision has its base.
    let kind = ObjectKind::RuleSet;
    let published = catalogue.find(kind, rule_set.as_str());
    let expected_revision = published.map_or(0, |published| published.revision.min(copy.revision));

    let name = rule_set.to_string();
    let mut draft = ChangeDraft {
        why: find_reason(catalogue, &copy.id)
            .unwrap_or_else(|| format!("change of rule set {name}")),
        authors: list_authors(catalogue, &copy.id),
        changes: vec![DraftedChange { kind, name, expected_revision, body, patch: false }],
        ..ChangeDraft::default()
    };
    draft.content = content_of(&draft);
    draft
}

/// Returns the reason that somebody gave for the last save of a working copy.
fn find_reason(catalogue: &Catalogue, copy: &ObjectId) -> Option<String> {
    let last_save = catalogue.history.of_object_after(copy, 0).last()?;
    let why = &last_save.head.why;
    (!why.starts_with(DEFAULT_REASON_PREFIX)).then(|| why.clone())
}

/// Returns who has saved a working copy since its creation, last one last. None of them may approve it.
fn list_authors(catalogue: &Catalogue, copy: &ObjectId) -> Vec<String> {
    let mut authors = Vec::new();
    for entry in catalogue.history.of_object_after(copy, 0) {
        authors.retain(|author| entry.after.is_some() && *author != entry.head.author.name);
        if entry.after.is_some() {
            authors.push(entry.head.author.name.clone());
        }
    }
    authors
}

/// Converts each inline experiment whose object would change no flag's result. The others stay inline.
fn add_inline_experiments(catalogue: &Catalogue, changes: &mut Vec<Change>) {
    let rules = collect_rules(catalogue);
    for (key, flags) in &rules {
        let Some((_, rule)) = flags.first() else { continue };
        let puts: Option<Vec<Change>> =
            flags.iter().map(|(flag, _)| name_experiment(catalogue, flag, key)).collect();
        let Some(puts) = puts.filter(|_| check_key(rule, &rules).is_ok()) else { continue };

        match find_experiment(catalogue, key) {
            Some(run) if run.state == ExperimentState::Running && assigns_like(&run, rule) => {}
            Some(other) if !is_unused(catalogue, &other) => continue,
            unused => changes.push(start(rule, unused, catalogue)),
        }
        changes.extend(puts);
    }
}

/// Returns the put that makes a flag name its experiment, if the flag may change.
fn name_experiment(catalogue: &Catalogue, name: &ObjectName, key: &str) -> Option<Change> {
    let stored = catalogue.find(ObjectKind::Flag, name.as_str())?;
    let mut flag = stored.json().ok()?;
    if !validate_flag(name.as_str(), &flag).is_empty() || is_in_rollout(catalogue, &stored.id) {
        return None;
    }

    flag["experiment"] = key.into();
    Some(Change::put(ObjectKind::Flag, name.as_str(), flag.to_string()))
}

/// Returns whether a change of an object would end a rollout.
fn is_in_rollout(catalogue: &Catalogue, id: &ObjectId) -> bool {
    let base = id.to_string();
    rollouts::read_all(catalogue)
        .any(|rollout| rollout.live_state().is_some_and(|state| state.bases.contains_key(&base)))
}

/// Returns whether an experiment has nothing but notes, which a run of its key keeps.
fn is_unused(catalogue: &Catalogue, experiment: &ExperimentDefinition) -> bool {
    let without_notes = ExperimentDefinition {
        description: None,
        owner: None,
        purpose: None,
        review_by: None,
        ..experiment.clone()
    };
    let key = &experiment.experiment;
    without_notes == ExperimentDefinition::draft(key) && flags_of(catalogue, key).next().is_none()
}

fn start(
    rule: &ExperimentRule,
    unused: Option<ExperimentDefinition>,
    catalogue: &Catalogue,
) -> Change {
    put_experiment(&convert(rule, unused, catalogue.at()))
}

fn put_experiment(experiment: &ExperimentDefinition) -> Change {
    Change::put(ObjectKind::Experiment, &experiment.experiment, experiment.to_json().to_string())
}

fn add_typed_values(catalogue: &Catalogue, changes: &mut Vec<Change>) {
    for object in catalogue.of_kind(ObjectKind::Experiment) {
        let key = object.id.name.as_str();
        let Ok(value) = object.json() else { continue };

        let (typed, fault) = ExperimentDefinition::from_stored(key, &value);
        if fault.is_some() && position(changes, ObjectKind::Experiment, key).is_none() {
            changes.push(put_experiment(&typed));
        }
    }

    for object in catalogue.of_kind(ObjectKind::Rollout) {
        let key = object.id.name.as_str();
        let has_run = catalogue.find(ObjectKind::RolloutState, key).is_some();
        if let Some(typed) = typed_rollout(key, &object.body).filter(|_| !has_run) {
            changes.push(Change::put(ObjectKind::Rollout, key, typed));
        }
    }
}

/// Returns the draft for a rollout of free JSON, or `None` if the value is a valid rollout.
fn typed_rollout(key: &str, text: &[u8]) -> Option<Vec<u8>> {
    let value: Json = serde_json::from_slice(text).ok()?;
    if RolloutDefinition::parse(key, &value).is_ok() {
        return None;
    }

    let description = format!("Stored by an older program: {value}");
    let draft = json!({ "rollout": key, "description": description, "draft": true });
    Some(draft.to_string().into_bytes())
}
