//! The steps of a job, from a set to a tested challenger.

mod classifier;

use verdict_config::definition::{GateResult, LearningDefinition, LearningMethod, LearningReport};
use verdict_config::model::{ModelManifest, ModelTask, TEST_PREFIX};
use verdict_engines::{Model, NeuralError};
use verdict_training::{
    Retrained, ScopedHost, StoredOptions, TrainHost, keeps_titles, resolve_method, upgrade_titles,
    with_traffic_profile,
};

use crate::bad_data::{self, Screened};
use crate::coverage::Coverage;
use crate::declines::Declines;
use crate::error::LearningError;
use crate::fitting::{Fitted, Fitter};
use crate::gates::{self, Backtest, ClassTrial, Rivals, Scored, Trial};
use crate::hidden_frauds::HiddenFrauds;
use crate::rows::{Table, has_text, label_by_risk};
use crate::set::{SetRow, TrainingSet};
use crate::split::Split;
use crate::summary::{describe_full_reviews, record_positives};
use crate::task::Task;
use crate::traffic::Traffic;
use crate::{answers, checks, report, suspicion};

/// The default of `data.replay`.
pub const REPLAY_SHARE: f64 = 0.3;

const UNFAIR_TEST: &str = "The loop waits for more labels: a fair test needs ten positives that the \
                           champion has not learnt, and this one favours the champion. ";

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
    let resolved = validate(&task.definition, champion.manifest())?;
    let (method, fallback) = classifier::choose_methods(&task.definition, champion, set, resolved);
    let first = attempt(task, champion, set, method, host)?;

    let has_trained = !first.learned.report.gates.is_empty();
    let could_be_better = first.learned.model.is_none() || first.lacks_classes;
    let Some(fallback) = fallback.filter(|_| has_trained && could_be_better) else {
        return Ok(first.learned);
    };
    let scoped = &mut ScopedHost::new(host, fallback.as_str());
    let second = attempt(task, champion, set, fallback, scoped)?.learned;
    Ok(if second.model.is_some() { second } else { first.learned })
}

/// The result of one method.
struct Attempt {
    learned: Learned,
    /// Whether a class had no row to learn from.
    lacks_classes: bool,
}

fn attempt(
    task: &Task,
    champion: &Model,
    set: &TrainingSet,
    method: LearningMethod,
    host: &mut dyn TrainHost,
) -> Result<Attempt, LearningError> {
    let definition = &task.definition;
    let is_refitted = chooses_rows(definition, champion.manifest(), method, set);

    let upgraded = if set.has_final_codes() { upgrade_titles(champion)? } else { None };
    let start = upgraded.as_ref().unwrap_or(champion);
    let extended = classifier::add_classes(start, set, method);
    let start = extended.as_ref().unwrap_or(start);
    let manifest = extended.as_ref().unwrap_or(champion).manifest();

    host.stage("checking the set");
    let screened = if task.finds_bad_data {
        bad_data::screen(set, champion.manifest(), task.released)
    } else {
        Screened::unchecked(set)
    };
    let data = &definition.data;
    let table = &Table::new(&screened.set, manifest, data.recent_rows, is_refitted)?;
    let mut split = choose_split(task, table, start, method, is_refitted);

    let limits = &definition.gates;
    let slices = gates::slice_columns(table, &limits.slices)?;
    let amounts = gates::amounts(table, &split.test, limits)?;
    let (mut report, suspicions) = check(task, &screened, table, &split);
    if !suspicions.is_empty() || !have_passed(&report.checks) {
        let learned = Learned { method, report: report::bound(report), suspicions, model: None };
        return Ok(Attempt { learned, lacks_classes: false });
    }

    // The champion comes first, so that its failure wastes no training.
    let scored = Scored::new(champion, table, &split).map_err(LearningError::Champion)?;
    let declines = &Declines::new(table, champion).map_err(LearningError::Champion)?;
    let answer_limits = set.manifest.query.classifier;
    let answers = answer_limits.map(|limits| answers::collect(table, champion, limits));
    let mut answers = answers.transpose().map_err(LearningError::Champion)?.unwrap_or_default();
    if host.should_stop() {
        return Err(NeuralError::Interrupted.into());
    }

    let declined = &declines.draw_labels(table);
    let hidden = HiddenFrauds::new(table, champion).map_err(LearningError::Champion)?;
    let known_classes = champion.manifest().labels.len();
    let fitter = Fitter { task, champion: start, known_classes, method, table, declined, hidden };
    let Fitted { challenger: mut retrained, tested } = if is_refitted {
        fitter.fit_all(&split, host)?
    } else if split.corrects_titles {
        fitter.fit_titles(&split, host)?
    } else if split.learns_answers {
        fitter.fit_classes(&mut split, &mut answers, &scored.test, host)?
    } else {
        split.add_declined(declined);
        fitter.fit_once(&split, host)?
    };
    report.notes.extend(retrained.notes.iter().map(|note| format!("Training: {note}.")));

    let traffic = &Traffic::new(table, declined, definition);
    if set.manifest.query.stage.is_some() {
        retrained.model = describe_traffic(retrained.model, table, traffic)?;
    } else if split.learns_answers {
        retrained.model = classifier::describe_traffic(retrained.model, table, traffic)?;
    }
    if let Some(tested) = tested.as_ref().filter(|_| is_refitted) {
        let manifest = retrained.model.manifest_mut();
        report.notes.extend(record_positives(table, manifest));
        record_test(manifest, tested, table, &split)?;
    }

    let challenger = stamp(&retrained, task, table, &split)?;
    report.notes.extend(note_lost_constraints(table.champion, challenger.manifest()));

    host.stage("running the gates");
    // A job after an erasure accepts a loss, and cannot wait for labels. Both models then know the test.
    let accepts_loss = limits.gain_min.is_some_and(|margin| margin < 0.0);
    let cannot_wait = split.favours_champion && accepts_loss;
    let tested = tested.as_ref().filter(|_| !cannot_wait).unwrap_or(&challenger);
    let split = &split;
    let is_refitted = is_refitted || split.corrects_titles;
    let trial = Trial { table, split, limits, slices, amounts, champion: scored, is_refitted };
    report.gates = trial.run(tested);
    let rivals = Rivals { champion, tested, challenger: &challenger };
    let has_outputs = report.gates.first().is_some_and(|finite| finite.passed);
    if let Some(answer_limits) = answer_limits.filter(|_| has_outputs) {
        let starts_anew = matches!(retrained.method, LearningMethod::Head | LearningMethod::Full);
        let trial =
            ClassTrial { table, split, answers: &answers, limits, answer_limits, starts_anew };
        report.gates.extend(trial.run(&rivals)?);
    }
    if let Some(policy) = task.policy {
        let let_in_max = limits.declines_let_in_max;
        let backtest = Backtest {
            table,
            test: &split.test,
            traffic,
            declines,
            policy,
            let_in_max,
            accepts_loss,
        };
        let comparison = backtest.run(&rivals, &mut report.gates)?;
        report.notes.extend(describe_full_reviews(&comparison));
        report.comparison = Some(comparison);
    }

    let failed = report.gates.iter_mut().find(|gate| !gate.passed);
    if let Some(gate) = failed.filter(|_| split.favours_champion && !cannot_wait) {
        gate.detail.insert_str(0, UNFAIR_TEST);
    }

    let model = have_passed(&report.gates).then_some(challenger);
    let learned =
        Learned { method: retrained.method, report: report::bound(report), suspicions, model };
    Ok(Attempt { learned, lacks_classes: table.counts(&split.train).contains(&0) })
}

fn choose_split<'a>(
    task: &Task,
    table: &Table<'a>,
    start: &Model,
    method: LearningMethod,
    is_refitted: bool,
) -> Split<'a> {
    let LearningDefinition { data, options, .. } = &task.definition;
    if is_refitted {
        Split::by_arrival(table)
    } else if keeps_titles(start, method, options) {
        Split::for_titles(table)
    } else if table.set.is_for_classifier() && method != LearningMethod::Online {
        Split::for_classifier(table, task.seed)
    } else {
        Split::new(table, method, data.replay.unwrap_or(REPLAY_SHARE), task.seed)
    }
}

/// Writes the measures on the test rows into a challenger that has learnt these rows.
fn record_test(
    manifest: &mut ModelManifest,
    tested: &Model,
    table: &Table<'_>,
    split: &Split<'_>,
) -> Result<(), NeuralError> {
    for (name, value) in gates::measure(tested, table, &split.test)? {
        let key = format!("{TEST_PREFIX}{name}");
        manifest.metrics.extend(value.and_then(report::round).map(|value| (key, value)));
    }
    Ok(())
}

/// Returns whether a job chooses its look-back, takes young rows, and fits on all rows after the test.
/// Otherwise it trains once on recent and replayed rows. Several fits of a text model would take too long.
fn chooses_rows(
    definition: &LearningDefinition,
    champion: &ModelManifest,
    method: LearningMethod,
    set: &TrainingSet,
) -> bool {
    use LearningMethod::{Full, IncrementalTrees, WarmStart};

    let LearningDefinition { data, options, .. } = definition;
    let is_prescribed = data.recent_rows.is_some() || data.replay.or(options.ewc).is_some();
    let is_risk = set.manifest.query.stage.is_some() && champion.labels.len() == 2;
    let network = options.network.as_ref().unwrap_or(&champion.network);
    let is_cheap = network == "trees" || !has_text(champion);
    // A linear model must learn each row once, in time order.
    let can_repeat = matches!(method, Full | IncrementalTrees | WarmStart) && network != "linear";

    is_risk && is_cheap && can_repeat && !is_prescribed
}

/// Returns the report before the training, and the reasons to hold the job.
fn check(
    task: &Task,
    screened: &Screened<'_>,
    table: &Table<'_>,
    split: &Split<'_>,
) -> (LearningReport, Vec<String>) {
    let definition = &task.definition;
    let needs_few = split.corrects_titles || split.learns_answers;
    let limits = checks::choose_limits(&definition.gates, needs_few);
    let mut report = LearningReport {
        checks: checks::run(table, split, &limits),
        notes: report::bias_notes(table.set),
        ..LearningReport::default()
    };
    report.checks.extend_from_slice(&screened.checks);
    report.notes.extend_from_slice(&screened.notes);
    report.notes.extend(suspicion::ignored_limits(table, &definition.labels));
    report.notes.extend(note_policy(task, table).map(str::to_owned));

    // A rate of few labels is noise, and no release could make such a job train.
    let has_labels = table.recent().len() as u64 >= limits.labels_min;
    let mut suspicions =
        if has_labels { suspicion::find(table, &definition.labels) } else { Vec::new() };
    if task.released {
        let accepted = suspicions.drain(..);
        report.notes.extend(accepted.map(|it| format!("An operator has accepted this: {it}")));
    }
    suspicions.extend_from_slice(&screened.holds);
    suspicions.extend(screened.wait_for_labels(&mut report.checks));

    report.notes.extend_from_slice(&split.notes);
    (report, suspicions)
}

/// Returns a note if the job cannot judge decisions, or cannot move thresholds as it should.
fn note_policy(task: &Task, table: &Table<'_>) -> Option<&'static str> {
    let plan = task.definition.thresholds;
    match task.policy {
        None if plan.is_some() || table.set.manifest.query.stage.is_some() => Some(
            "The gates compare only scores, and thresholds stay. A backtest of decisions needs a \
             new version of the only model that gives points in the flow.",
        ),
        Some(policy) if !policy.can_move() && plan.is_some_and(|plan| plan.moves) => Some(
            "thresholds.move is ignored: write the flow's score.levels as probabilities, and \
             remove points_per_logit from its stage.",
        ),
        _ => None,
    }
}

/// Returns a note if the champion may have a monotone constraint that the challenger lacks.
fn note_lost_constraints(champion: &ModelManifest, challenger: &ModelManifest) -> Option<String> {
    let can_have = |model: &ModelManifest| ["trees", "scorecard"].contains(&model.network.as_str());
    let is_stored = !StoredOptions::read(champion).trees.monotone.is_empty();

    let note = if is_stored && !can_have(challenger) {
        "The challenger's network cannot keep the constraints of --monotone."
    } else if !is_stored && can_have(champion) && champion.parent.is_none() {
        "The champion records no constraint of --monotone, so the challenger has none. Imported \
         models and those of earlier releases never record one."
    } else {
        return None;
    };
    Some(note.to_owned())
}

/// Gives a model the reference profile of recent traffic, and its levels if thresholds move.
fn describe_traffic(
    mut model: Model,
    table: &Table<'_>,
    traffic: &Traffic<'_>,
) -> Result<Model, NeuralError> {
    let outputs = table.predict(&model, &traffic.rows)?;
    let risks = table.risks(&outputs);
    model.manifest_mut().levels = traffic.plan.moves.then(|| traffic.choose_thresholds(&risks));

    // Most of these rows have no label yet, so the profile gets the expected ones.
    let rows = label_by_risk(&traffic.rows, &risks, table.risk_class());
    Ok(with_traffic_profile(model, &table.labelled(&rows), &outputs))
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
    for (key, faults) in [
        ("gates", definition.gates.faults()),
        ("labels", definition.labels.faults()),
        ("thresholds", definition.thresholds.unwrap_or_default().faults()),
    ] {
        if let Some(fault) = faults.first() {
            return refuse(format!("{key}.{}: {}", fault.path, fault.message));
        }
    }
    if definition.data.replay.is_some_and(|share| !(0.2..=0.5).contains(&share)) {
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
    // A job that leaves young rows out has not seen them.
    let newest = table.rows.last().filter(|_| table.set.manifest.query.stage.is_some());
    let is_seen = |row: &&SetRow| newest.is_none_or(|newest| row.at <= newest.stored.at);
    let rows = || table.set.rows.iter().filter(is_seen);
    let coverage = Coverage {
        learnt_before: first_test.map(|row| row.stored.at).unwrap_or_default(),
        decisions_until: rows().map(|row| row.at).max().unwrap_or_default(),
        labels_until: rows().map(|row| row.labelled_at).max().unwrap_or_default(),
    };
    coverage.write(&mut manifest);
    StoredOptions::read_for(table.champion, &manifest.network).write(&mut manifest);
    let mut files = model.to_files();
    files.insert("model.json".to_owned(), serde_json::to_vec(&manifest).unwrap_or_default());
    Model::from_files(&files)
}
