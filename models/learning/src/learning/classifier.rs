//! The steps of a job that only the classifier of a flow has: its methods, new classes and its profile.

use verdict_config::definition::{LearningDefinition, LearningMethod};
use verdict_config::model::{ModelManifest, ModelRow};
use verdict_drift::{Reference, SHORT_ROWS};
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

    // If nearly all texts of the span are like that, they are the usual ones.
    let healthy = without_broken_texts(table.champion, &stored, |row| table.cells(row));
    let reserved = healthy.iter().filter(|row| table.is_reserved(row)).count();
    let stored = if reserved >= PROFILED_ROWS_MIN { healthy } else { stored };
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

/// Leaves out the periods in which many texts were absent, empty or truncated. In a profile they
/// would hide that problem, and the healthy texts would drift after its fix.
fn without_broken_texts<T: Copy>(
    champion: &ModelManifest,
    rows_by_time: &[T],
    cells: impl Fn(T) -> ModelRow,
) -> Vec<T> {
    let reference = Reference::of_model(champion, None);

    let mut healthy = Vec::new();
    for block in rows_by_time.rchunks(SHORT_ROWS as usize).rev() {
        let rows: Vec<ModelRow> = block.iter().copied().map(&cells).collect();
        if !reference.finds_broken_texts(&rows) {
            healthy.extend_from_slice(block);
        }
    }
    healthy
}

#[cfg(test)]
mod tests {
    use verdict_config::model::{ColumnKind, ModelColumn, ModelTask, ModelValue};
    use verdict_drift::Profile;

    use super::*;

    #[test]
    fn a_profile_leaves_out_the_period_of_a_truncation() {
        let text = |length: usize| vec![ModelValue::Text("a".repeat(length))];
        let usual = |number: usize| text(20 + number % 25);
        let columns = vec![ModelColumn { name: "note".into(), kind: ColumnKind::Text }];
        let profile = Profile::of_rows(&columns, &Vec::from_iter((0..500).map(usual)));
        let mut champion = ModelManifest::new(ModelTask::Classification, "ngram_mlp", columns);
        champion.reference_profile = Some(profile.to_json());

        let numbers = Vec::from_iter(0..500);
        let cells =
            |number: usize| if (200..400).contains(&number) { text(12) } else { usual(number) };
        let healthy = without_broken_texts(&champion, &numbers, cells);

        assert_eq!(healthy, Vec::from_iter((0..200).chain(400..500)));
    }
}
