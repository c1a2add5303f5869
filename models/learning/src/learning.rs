//! The steps of a job, from a set to a tested challenger.

use serde::{Deserialize, Serialize};
use verdict_config::definition::{GateResult, LearningDefinition, LearningMethod, LearningReport};
use verdict_config::model::{ModelManifest, ModelTask};
use verdict_engines::{Model, NeuralError};
use verdict_training::{Retrained, Retraining, TrainHost, resolve_method, retrain};

use crate::coverage::Coverage;
use crate::error::LearningError;
use crate::gates::{self, Scored, Trial};
use crate::rows::Table;
use crate::set::TrainingSet;
use crate::split::Split;
use crate::{checks, report, suspicion};

/// The order for one challenger. Its form is JSON, because absent values are left out.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Task {
    /// The name of the challenger.
    pub name: String,
    /// The version of the challenger.
    pub version: String,
    /// The content hash of the champion.
    pub parent: String,
    /// The seed of the replay and the training.
    pub seed: u64,
    /// The learning object.
    pub definition: LearningDefinition,
    /// Whether an operator has accepted suspect labels.
    pub released: bool,
}

/// The result of [`learn`].
#[derive(Debug, Clone)]
pub struct Learned {
    /// The method that was used, or would have been; never `auto`.
    pub method: LearningMethod,
    /// The checks, gates and notes; at most [`crate::REPORT_BYTES_MAX`] as JSON.
    pub report: LearningReport,
    /// Why the labels are suspect, in at most 10 sentences. With any, nothing was trained.
    pub suspicions: Vec<String>,
    /// The challenger, if every check and gate has passed.
    pub model: Option<Model>,
}

/// Checks a set, trains a challenger on it, and tests the challenger against the champion.
///
/// # Errors
/// [`LearningError`] if task, champion and set do not fit each other, if the training fails, or if
/// the host stops it. Suspect labels and failed gates are results.
pub fn learn(
    task: &Task,
    champion: &Model,
    set: &TrainingSet,
    host: &mut dyn TrainHost,
) -> Result<Learned, LearningError> {
    let definition = &task.definition;
    let method = validate(definition, champion.manifest())?;
    let table = Table::new(set, champion.manifest(), definition.data.recent_rows)?;
    let slices = gates::slice_columns(&table, &definition.gates.slices)?;

    host.stage("checking the set");
    let split = Split::new(&table, method, definition.data.replay, task.seed);
    let amounts = gates::amounts(&table, &split.test, &definition.gates)?;
    let mut report = LearningReport {
        checks: checks::run(&table, &split, &definition.gates),
        gates: Vec::new(),
        notes: report::bias_notes(set),
    };
    report.notes.extend(suspicion::ignored_limits(&table, &definition.labels));
    // A rate of few labels is noise, and no release could make such a job train.
    let has_labels = table.recent().len() as u64 >= definition.gates.labels_min;
    let mut suspicions =
        if has_labels { suspicion::find(&table, &definition.labels) } else { Vec::new() };
    if task.released {
        let accepted = suspicions.drain(..);
        report.notes.extend(accepted.map(|it| format!("An operator has accepted this: {it}")));
    }
    report.notes.extend(split.notes.iter().cloned());
    if !suspicions.is_empty() || !have_passed(&report.checks) {
        return Ok(Learned { method, report: report::bound(report), suspicions, model: None });
    }

    // The champion comes first, so that its failure wastes no training.
    let scored = Scored::new(champion, &table, &split).map_err(LearningError::Champion)?;
    if host.should_stop() {
        return Err(NeuralError::Interrupted.into());
    }
    let retraining = Retraining {
        champion,
        method,
        options: &definition.options,
        seed: task.seed,
        train: &table.labelled(&split.train),
        old_rows: split.replayed,
        calibration: &table.labelled(&split.calibration),
    };
    let retrained = retrain(&retraining, host)?;
    report.notes.extend(retrained.notes.iter().map(|note| format!("Training: {note}.")));
    if ["trees", "scorecard"].contains(&champion.manifest().network.as_str()) {
        let note = "The challenger has no constraint of --monotone, even if its champion has one: \
                    test directions in the model's suite.";
        report.notes.push(note.to_owned());
    }
    let challenger = stamp(&retrained, task, &table, &split)?;

    host.stage("running the gates");
    let limits = &definition.gates;
    let trial = Trial { table: &table, split: &split, limits, slices, amounts, champion: scored };
    report.gates = trial.run(&challenger);
    let model = have_passed(&report.gates).then_some(challenger);
    Ok(Learned { method: retrained.method, report: report::bound(report), suspicions, model })
}

fn have_passed(results: &[GateResult]) -> bool {
    results.iter().all(|result| result.passed)
}

/// Checks what this crate reads of a learning object, and returns the method.
fn validate(
    definition: &LearningDefinition,
    champion: &ModelManifest,
) -> Result<LearningMethod, LearningError> {
    let refuse = |detail: String| Err(LearningError::Definition(detail));
    for (key, faults) in
        [("gates", definition.gates.faults()), ("labels", definition.labels.faults())]
    {
        if let Some(fault) = faults.first() {
            return refuse(format!("{key}.{}: {}", fault.path, fault.message));
        }
    }
    if !(0.2..=0.5).contains(&definition.data.replay) {
        return refuse("data.replay: write a share from 0.2 to 0.5".to_owned());
    }
    if champion.task != ModelTask::Classification || champion.labels.len() < 2 {
        return refuse(format!("`{}` has no labels to learn; name a classifier", champion.name));
    }
    resolve_method(champion, definition.method, &definition.options).or_else(refuse)
}

/// Writes the origin into the challenger's folder and reads the folder, as a node will. So the gates
/// judge the bytes that serve.
fn stamp(
    Retrained { model, method, .. }: &Retrained,
    task: &Task,
    table: &Table<'_>,
    split: &Split<'_>,
) -> Result<Model, NeuralError> {
    let mut manifest = ModelManifest {
        name: task.name.clone(),
        version: task.version.clone(),
        parent: Some(task.parent.clone()),
        training_data_sha256: Some(table.set.manifest.content_hash.clone()),
        ..model.manifest().clone()
    };
    manifest.definitions.clone_from(&table.set.manifest.definitions);
    manifest.definitions.retain(|name, _| table.champion.columns.iter().any(|it| it.name == *name));
    // From any other model the online method starts at zero, and needs every row.
    let has_state = manifest.network == "linear" && *method != LearningMethod::WarmStart;
    let first_test = split.test.first().filter(|_| has_state);
    let rows = || table.set.rows.iter();
    let coverage = Coverage {
        learnt_before: first_test.map(|row| row.stored.at).unwrap_or_default(),
        decisions_until: rows().map(|row| row.at).max().unwrap_or_default(),
        labels_until: rows().map(|row| row.labelled_at).max().unwrap_or_default(),
    };
    coverage.write(&mut manifest);
    let mut files = model.to_files();
    files.insert("model.json".to_owned(), serde_json::to_vec(&manifest).unwrap_or_default());
    Model::from_files(&files)
}
