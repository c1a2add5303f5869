//! The finding `class_missing`, about a classifier that lacks a class of the one that it replaces.
//!
//! Such a model gives the lost class's rows other classes, often with confidence and without any error.

use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_config::flags::FlagSet;
use verdict_decisions::{CompiledFlow, ModelInterface};

use crate::serving::ServingState;

/// The most classes that a message names.
const NAMED_MAX: usize = 5;

/// Describes each classifier of a flow that loses classes between two states.
pub(super) fn find_missing_classes(
    name: &str,
    state: &ServingState,
    before: &ServingState,
) -> Vec<String> {
    let (Some(new), Some(old)) = (state.flows.get(name), before.flows.get(name)) else {
        return Vec::new();
    };

    // A rule that would stop hitting is the more precise message.
    let read_by_rules = new.flow.find_missing_classes(&state.flags, &old.flow, &before.flags);
    if !read_by_rules.is_empty() {
        return read_by_rules;
    }

    let serving = list_classifiers(&old.flow, &before.flags);
    let mut messages = Vec::new();
    for model in list_classifiers(&new.flow, &state.flags) {
        // Models for different requests can have different classes. So a version is compared with
        // the model whose name or alias it takes, and only a model under a new name with all.
        let names = list_names(&new.flow, model);
        let mut replaced = serving.clone();
        replaced.retain(|other| !list_names(&old.flow, other).is_disjoint(&names));
        let replaced = if replaced.is_empty() { &serving } else { &replaced };

        let lost = find_lost(&new.flow, model, replaced);
        if !lost.is_empty() {
            messages.push(describe_lost(&model.name, &lost));
        }
    }
    messages
}

/// Returns the models that a flow can choose, without those of its score.
fn list_classifiers<'a>(flow: &'a CompiledFlow, flags: &FlagSet) -> Vec<&'a ModelInterface> {
    let keys = flow.definition().models.keys();
    let scoring: Vec<Arc<str>> =
        keys.filter_map(|key| flow.score_models(key, flags)).flatten().collect();

    let deciding = flow.deciding_models(flags).into_iter().map(|model| &*model.interface);
    deciding.filter(|model| !scoring.contains(&model.content_hash)).collect()
}

/// Returns the name and the aliases of a model in a flow.
fn list_names<'a>(flow: &'a CompiledFlow, model: &ModelInterface) -> BTreeSet<&'a str> {
    let same = flow.models().filter(|(_, other)| other.interface.name == model.name);
    same.map(|(name, _)| name).collect()
}

/// Returns the classes that all replaced models have, and that a model lacks. A finer or coarser
/// code of the flow's hierarchy keeps a class.
fn find_lost<'a>(
    flow: &CompiledFlow,
    model: &'a ModelInterface,
    replaced: &[&'a ModelInterface],
) -> Vec<&'a str> {
    let classes = replaced.iter().copied().map(list_classes);
    let common = classes.reduce(|common, next| &common & &next).unwrap_or_default();
    let own = list_classes(model);

    let mut lost: Vec<&str> = common.difference(&own).copied().collect();
    lost.retain(|class| !own.iter().any(|label| flow.classes_agree(class, label)));
    lost
}

fn list_classes(model: &ModelInterface) -> BTreeSet<&str> {
    model.labels.iter().map(|label| &**label).collect()
}

fn describe_lost(model: &str, lost: &[&str]) -> String {
    let mut named: Vec<String> =
        lost.iter().take(NAMED_MAX).map(|class| format!("{class:?}")).collect();
    if lost.len() > NAMED_MAX {
        named.push(format!("and {} more", lost.len() - NAMED_MAX));
    }

    format!(
        "the new version of the classifier, {model}, lacks classes of the version that serves: {}. \
         Their requests would get wrong classes: train it with rows of these classes too",
        named.join(", ")
    )
}
