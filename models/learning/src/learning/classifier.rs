//! The steps of a job that only the classifier of a flow has: its methods, new classes and its profile.

use verdict_config::definition::{LearningDefinition, LearningMethod};
use verdict_engines::engine::Classifier;
use verdict_engines::model::highest;
use verdict_engines::{Model, NeuralError};
use verdict_training::{can_add_label, with_labels, with_unlearnt_profile};

use crate::rows::{Row, Table, has_text, is_from_file};
use crate::set::{SetRow, TrainingSet};
use crate::traffic::Traffic;

/// The fewest unlearnt decisions whose outputs give a profile.
const PROFILED_ROWS_MIN: usize = 30;

/// Returns the method, and another one for the case that its challenger fails.
///
/// A new network learns new words and classes best, but knows only the rows of the set. A warm start
/// also keeps what these rows do not show.
pub(super) fn choose_methods(
    definition: &LearningDefinition,
    champion: &Model,
    set: &TrainingSet,
    resolved: LearningMethod,
) -> (LearningMethod, Option<LearningMethod>) {
    let is_free = set.is_for_classifier()
        && definition.method == LearningMethod::Auto
        && definition.options.ewc.is_none()
        && resolved != LearningMethod::Head;
    let must_grow = has_text(champion.manifest()) || new_classes(champion, set).next().is_some();
    if !is_free || !must_grow {
        return (resolved, None);
    }

    let is_bag = champion.engine_as::<Classifier>().is_some();
    let can_continue = is_bag || resolved == LearningMethod::WarmStart;
    (LearningMethod::Full, can_continue.then_some(LearningMethod::WarmStart))
}

fn new_classes<'a>(champion: &'a Model, set: &'a TrainingSet) -> impl Iterator<Item = &'a String> {
    let known = &champion.manifest().labels;
    let classes = set.manifest.labels.keys();
    classes.filter(move |class| set.is_for_classifier() && !known.contains(class))
}

/// Returns the start of a training with the new classes of a set, if the method can add any.
pub(super) fn add_classes(
    champion: &Model,
    set: &TrainingSet,
    method: LearningMethod,
) -> Option<Model> {
    let classes = new_classes(champion, set).filter(|class| can_add_label(champion, method, class));
    let added: Vec<String> = classes.cloned().collect();
    (!added.is_empty()).then(|| with_labels(champion, &added))
}

/// Gives a model the reference profile of recent traffic, which the labelled rows do not resemble.
pub(super) fn describe_traffic(
    model: Model,
    table: &Table<'_>,
    traffic: &Traffic<'_>,
) -> Result<Model, NeuralError> {
    let fits = |row: &&SetRow| !is_from_file(row) && model.prepare(&table.cells(row)).is_ok();
    let stored: Vec<&SetRow> = traffic.rows.iter().copied().filter(fits).collect();
    let outputs = table.predict(&model, &stored)?;

    let mut rows = Vec::new();
    let mut unlearnt = Vec::new();
    let mut unlearnt_outputs = Vec::new();
    for (stored, output) in stored.into_iter().zip(outputs) {
        let row = Row { stored, class: highest(&output.scores), weight: stored.weight };
        rows.push(row);
        if table.is_reserved(stored) {
            unlearnt.push(row);
            unlearnt_outputs.push(output);
        }
    }
    if unlearnt.len() < PROFILED_ROWS_MIN {
        return Ok(model);
    }

    let unlearnt = table.labelled(&unlearnt);
    Ok(with_unlearnt_profile(model, &table.labelled(&rows), &unlearnt, &unlearnt_outputs))
}
