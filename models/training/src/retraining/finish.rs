//! Steps that follow every method: calibration, quantization, metrics and the reference profile.

use verdict_config::model::{ModelManifest, ModelRow, ModelScores};
use verdict_drift::Profile;
use verdict_engines::engine::Spread;
use verdict_engines::model::ensemble::Ensemble;
use verdict_engines::{Dataset, Model, ModelFiles, NeuralError};
use verdict_stats::calibration::{Calibration, CalibrationMethod};

use super::rows::{draw, empty_dataset, replicate, select};
use super::{Challenger, Job, LabelledRows};
use crate::compression::{CompressionOptions, compress};
use crate::trainers::head::advance;
use crate::trainers::set_metrics;
use crate::{ModelCard, Network, Progress, TrainHost};

/// Number of rows that a model scores between two reports of progress.
const SCORED_AT_ONCE: usize = 256;
/// Share of rows whose label should survive quantization.
const AGREEMENT_MIN: f64 = 0.99;
/// Maximum number of rows from each part that quantization reads.
const QUANTIZED_ROWS_MAX: usize = 1_200;
/// Maximum number of rows in a profile.
const PROFILED_ROWS_MAX: usize = 100_000;
/// Maximum number of rows whose embeddings a profile describes.
const EMBEDDED_ROWS_MAX: usize = 256;

/// Turns the result of a method into a complete model.
pub(super) fn finish(
    job: &mut Job<'_>,
    challenger: Challenger,
    host: &mut dyn TrainHost,
) -> Result<Model, NeuralError> {
    let (mut model, mut outputs) = calibrate(job, challenger, host)?;
    let mut agreement = None;
    if should_quantize(job, &model) {
        let (quantized, reached) = quantize(job, &model, host)?;
        (model, outputs) = calibrate(job, quantized.into(), host)?;
        agreement = Some(reached);
    }
    let calibration = job.task.calibration;
    let positions = replicate(&calibration.weights);
    let mut measured = empty_dataset(&job.manifest);
    calibration.append_to(&mut measured, &positions);
    let mut report = model.measure(&measured, &select(&outputs, &positions))?;
    // Copies of a row add no evidence, and monitoring derives standard errors from this number.
    report.n = report.n.min(calibration.rows.len());
    let own = model.manifest();
    let mut manifest = ModelManifest {
        format: own.format,
        network: own.network.clone(),
        temperature: own.temperature,
        ood_threshold: own.ood_threshold,
        verified: own.verified,
        ..job.manifest.clone()
    };
    if model.engine_as::<Ensemble>().is_some() {
        manifest.ood_threshold = fit_threshold(&outputs);
    }
    set_metrics(&mut manifest.metrics, &report);
    manifest.metrics.extend(agreement.map(|share| ("agreement".to_owned(), share)));
    *model.manifest_mut() = manifest;
    host.stage("describing the rows");
    let profile = describe(job, &model, &outputs);
    Ok(model.with_reference_profile(profile.to_json()))
}

/// Scores rows, and ends the training if the host asks for it.
pub(super) fn score(
    model: &Model,
    rows: &[ModelRow],
    host: &mut dyn TrainHost,
) -> Result<Vec<ModelScores>, NeuralError> {
    let mut outputs = Vec::with_capacity(rows.len());
    for chunk in rows.chunks(SCORED_AT_ONCE) {
        let done = outputs.len();
        advance(host, done, rows.len())?;
        outputs.extend(model.predict(chunk).map_err(|error| error.moved_by(done))?);
    }
    Ok(outputs)
}

/// Replaces a model's calibration, and returns the calibrated output for each calibration row.
fn calibrate(
    job: &Job<'_>,
    Challenger { model, progressive }: Challenger,
    host: &mut dyn TrainHost,
) -> Result<(Model, Vec<ModelScores>), NeuralError> {
    use CalibrationMethod::{Identity, Platt, Temperature};
    host.stage("calibrating");
    let (rows, model) = (job.task.calibration, model.with_calibration(Calibration::Identity));
    let positions = replicate(&rows.weights);
    let candidates: &[CalibrationMethod] =
        if model.manifest().network == Network::Scorecard.as_str() {
            // The points of a scorecard alone must determine the odds.
            &[]
        } else if model.has_titles() {
            // The correction has fitted its own temperature, and to more rows.
            &[]
        } else if progressive.is_some() {
            // A shift would correct a change of the label rate that the model has learnt since.
            &[Identity, Temperature]
        } else if positions.windows(2).any(|pair| pair[0] == pair[1]) {
            // Copies of a row in several folds would reward the method that can memorise it.
            &[Identity, Temperature, Platt]
        } else {
            &CalibrationMethod::ALL
        };
    let mut outputs = match progressive {
        Some(outputs) => outputs,
        None => score(&model, &rows.rows, host)?,
    };
    let scores: Vec<f32> = positions.iter().flat_map(|at| &outputs[*at].scores).copied().collect();
    let (labels, truth) = (job.manifest.labels.len(), select(&rows.labels, &positions));
    let method = Calibration::compare(candidates, &scores, labels, &truth).method;
    let calibration = Calibration::fit(method, &scores, labels, &truth);
    outputs.iter_mut().for_each(|output| calibration.apply(&mut output.scores));
    Ok((model.with_calibration(calibration), outputs))
}

/// Returns whether the model needs quantization. A head on an int8 encoder is quantized already.
fn should_quantize(job: &mut Job<'_>, model: &Model) -> bool {
    let is_int8 = model.encoder().map(|encoder| encoder.packed.is_quantized());
    let note = match (job.task.options.quantize, is_int8) {
        (Some(true), Some(false)) => return true,
        (Some(true), None) => {
            "only a pretrained encoder can be quantized, so `quantize` is not used"
        }
        (Some(false), Some(true)) => {
            "the champion has its encoder only in int8, so the challenger is quantized too"
        }
        _ => return false,
    };
    job.notes.push(note.to_owned());
    false
}

/// Returns the model in int8, and the share of rows that keep their label.
fn quantize(
    job: &mut Job<'_>,
    model: &Model,
    host: &mut dyn TrainHost,
) -> Result<(Model, f64), NeuralError> {
    host.stage("quantizing");
    let mut dataset = empty_dataset(&job.manifest);
    for part in [job.task.train, job.task.calibration] {
        part.append_to(&mut dataset, &draw(&part.weights, QUANTIZED_ROWS_MAX));
    }
    let options =
        CompressionOptions { int8: true, half: false, corpus: None, agreement_min: AGREEMENT_MIN };
    let mut progress = |_: &str, done: usize, total: usize| {
        host.progress(Progress {
            step: done as u64,
            steps_max: total as u64,
            ..Progress::default()
        });
    };
    // The files only give the parent and a size in the report. Neither is kept.
    let (model, report) = compress(model, &ModelFiles::new(), &dataset, &options, &mut progress)?;
    if report.agreement < AGREEMENT_MIN {
        job.notes.push(format!(
            "quantization changed the label of {:.1} percent of the compared rows",
            100.0 * (1.0 - report.agreement)
        ));
    }
    Ok((model, report.agreement))
}

/// Returns a distance, at least 1, that about one in a hundred rows exceeds.
fn fit_threshold(outputs: &[ModelScores]) -> Option<f64> {
    let mut distances: Vec<f32> = outputs.iter().filter_map(|output| output.ood_distance).collect();
    (!distances.is_empty()).then(|| f64::from(Spread::from_values(&mut distances).high).max(1.0))
}

/// Describes the recent rows and the outputs for the calibration rows. Replayed rows are left out,
/// because monitoring would report their difference from today's traffic as drift.
fn describe(job: &Job<'_>, model: &Model, outputs: &[ModelScores]) -> Profile {
    let (task, manifest) = (&job.task, model.manifest());
    let mut scored = empty_dataset(manifest);
    let positions = draw(&task.calibration.weights, PROFILED_ROWS_MAX);
    task.calibration.append_to(&mut scored, &positions);
    let outputs = select(outputs, &positions);
    let mut recent = scored.clone();
    let new_rows = draw(&task.train.weights[task.old_rows..], PROFILED_ROWS_MAX);
    task.train
        .append_to(&mut recent, &Vec::from_iter(new_rows.iter().map(|at| at + task.old_rows)));

    build_profile(model, &recent, &scored, &outputs)
}

/// Replaces a model's reference profile by that of recent traffic. `outputs` has one for each row.
#[must_use]
pub fn with_traffic_profile(
    model: Model,
    traffic: &LabelledRows,
    outputs: &[ModelScores],
) -> Model {
    let positions = draw(&traffic.weights, PROFILED_ROWS_MAX);
    let mut rows = empty_dataset(model.manifest());
    traffic.append_to(&mut rows, &positions);

    let profile = build_profile(&model, &rows, &rows, &select(outputs, &positions));
    model.with_reference_profile(profile.to_json())
}

/// Replaces the reference profile of a model that has learnt most of the traffic. Its outputs for
/// such rows are too confident, so the outputs come from the `unlearnt` rows alone.
#[must_use]
pub fn with_unlearnt_profile(
    model: Model,
    traffic: &LabelledRows,
    unlearnt: &LabelledRows,
    outputs: &[ModelScores],
) -> Model {
    let mut recent = empty_dataset(model.manifest());
    traffic.append_to(&mut recent, &draw(&traffic.weights, PROFILED_ROWS_MAX));

    let positions = draw(&unlearnt.weights, PROFILED_ROWS_MAX);
    let mut scored = empty_dataset(model.manifest());
    unlearnt.append_to(&mut scored, &positions);

    let profile = build_profile(&model, &recent, &scored, &select(outputs, &positions));
    model.with_reference_profile(profile.to_json())
}

fn build_profile(
    model: &Model,
    recent: &Dataset,
    scored: &Dataset,
    outputs: &[ModelScores],
) -> Profile {
    let manifest = model.manifest();
    let mut profile = Profile::of_rows(&manifest.columns, &recent.rows);
    let mut counts = vec![0; manifest.labels.len()];
    recent.labels.iter().for_each(|label| counts[*label as usize] += 1);
    profile.labels = manifest.labels.iter().cloned().zip(counts).collect();
    profile.set_outputs(manifest, outputs);
    profile.set_embeddings(&embed(model, recent));
    profile.set_importances(&match &manifest.columns[..] {
        [only] => vec![(only.name.clone(), 1.0)],
        _ => ModelCard::importances(model, scored, outputs),
    });
    profile
}

/// Embeds the first text of some rows with the encoder inside a model, if there is one.
fn embed(model: &Model, dataset: &Dataset) -> Vec<Vec<f32>> {
    let Some(encoder) = model.encoder() else { return Vec::new() };
    let embed_row = |row: &ModelRow| {
        let prepared = model.prepare(row).ok()?;
        encoder.embed(model.tokens(&prepared).get(..1)?).ok()?.pop()
    };
    let stride = dataset.rows.len().div_ceil(EMBEDDED_ROWS_MAX).max(1);
    dataset.rows.iter().step_by(stride).filter_map(embed_row).collect()
}
