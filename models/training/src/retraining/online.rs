//! A linear model that learns each row once, in time order, and keeps its state in its folder.
//!
//! The model also learns the calibration rows, because after a drift the newest rows are worth the
//! most. It scores each of them first, so calibration and metrics stay honest (progressive validation:
//! Blum, Kalai and Langford 1999).

mod ftrl;
pub(super) mod growth;

use verdict_config::model::{ModelManifest, ModelRow, ModelScores};
use verdict_engines::engine::{Classifier, Distance, LINEAR, ONLINE_STATE, energy};
use verdict_engines::folder::tensors::{TensorReader, TensorWriter};
use verdict_engines::{Model, ModelFiles, NeuralError};
use verdict_stats::calibration::softmax;

use super::{Challenger, Job, LabelledRows, Retraining};
use crate::trainers::head::advance;
use crate::{Store, TrainHost, row_hash};
use ftrl::Ftrl;

/// Default learning rate for one column. More columns share it, by the root of their number.
const DEFAULT_RATE: f64 = 0.3;
/// Number of last rows by which the next job recognises where this one ended.
const MARKED_ROWS: usize = 32;
/// Number of rows between two chances for a checkpoint.
const CHECKPOINT_ROWS: usize = 512;
const STAGE: &str = "learning online";

/// Continues from the champion's state, or starts without one.
pub(super) fn resume(
    job: &mut Job<'_>,
    host: &mut dyn TrainHost,
) -> Result<Challenger, NeuralError> {
    let Retraining { champion, train, calibration, old_rows, .. } = job.task;
    let classifier = champion.engine_as::<Classifier>().filter(|it| !it.online_state.is_empty());
    let read = classifier.map(|classifier| {
        let tensors = TensorReader::open_file(&classifier.online_state, ONLINE_STATE).ok()?;
        let state = Ftrl::read(classifier.space.clone(), job.manifest.labels.len(), &tensors)?;
        Some((state, *tensors.words("last_rows", 1).ok()?.first()?))
    });
    let Some(Some((state, mark))) = read else {
        let reason = if read.is_some() { "a corrupted" } else { "no" };
        job.notes.push(format!(
            "the champion has {reason} online checkpoint, so a linear model starts from zero"
        ));
        return start(job, host);
    };
    let hashes = hash_rows(train, calibration);
    let found = hashes.windows(MARKED_ROWS).position(|rows| fold_hashes(rows) == mark);
    let learnt = found.map_or(0, |first| first + MARKED_ROWS);
    let first = learnt.max(old_rows).min(train.rows.len());
    if first > 0 {
        job.notes.push(format!(
            "the first {first} training rows are not used, because the champion's checkpoint \
             replaces old rows"
        ));
    }
    if learnt > train.rows.len() {
        job.notes.push(format!(
            "the champion has learnt {} of the calibration rows, so the metrics are optimistic",
            learnt - train.rows.len()
        ));
    }
    learn(job, state, first, host)
}

/// Learns all rows, beginning with weights of zero.
pub(super) fn start(
    job: &mut Job<'_>,
    host: &mut dyn TrainHost,
) -> Result<Challenger, NeuralError> {
    let space = growth::empty_space(&job.manifest.columns);
    learn(job, Ftrl::new(space, job.manifest.labels.len()), 0, host)
}

/// Learns the training rows from the position `first` on, and then the calibration rows.
fn learn(
    job: &mut Job<'_>,
    mut state: Ftrl,
    first: usize,
    host: &mut dyn TrainHost,
) -> Result<Challenger, NeuralError> {
    let Retraining { train, calibration, .. } = job.task;
    host.stage(STAGE);
    let default = DEFAULT_RATE / (job.manifest.columns.len().max(1) as f64).sqrt();
    state.set_rate(job.read_learning_rate().unwrap_or(default) as f32);
    state.grow(&train.rows[first..])?;
    // The threshold must allow for values that are new, as these rows' values still are.
    let unseen_share = |row: &ModelRow| state.space.encode(row, true).unseen;
    let unseen: Vec<f32> = calibration.rows.iter().map(unseen_share).collect();
    state.grow(&calibration.rows)?;
    state.centre(train.rows[first..].iter().chain(&calibration.rows));
    for name in growth::full_columns(&state.space, &job.manifest) {
        job.notes.push(format!(
            "the column `{name}` has no room for new values; the method `full` renews its features"
        ));
    }
    learn_training_rows(&mut state, train, first, host)?;
    let mut logits = Vec::with_capacity(calibration.rows.len());
    for (at, weight) in calibration.relative_weights().enumerate() {
        if at.is_multiple_of(CHECKPOINT_ROWS) {
            advance(host, train.rows.len() + at, train.rows.len() + calibration.rows.len())?;
        }
        logits.push(state.learn(&calibration.rows[at], calibration.labels[at], weight as f32));
    }
    let energies: Vec<f32> = logits.iter().map(|logits| energy(logits)).collect();
    let distance = Distance::fit(&mut unseen.clone(), &mut energies.clone());
    let outputs = logits.into_iter().enumerate().map(|(at, mut scores)| {
        softmax(&mut scores, 1.0);
        let ood_distance = Some(distance.row_distance(unseen[at], energies[at]));
        ModelScores { scores, ood_distance, kernel: String::new() }
    });
    let manifest = ModelManifest {
        network: LINEAR.to_owned(),
        ood_threshold: Some(f64::from(distance.threshold(&unseen, &energies))),
        ..job.manifest.clone()
    };
    let hashes = hash_rows(train, calibration);
    let mark = fold_hashes(&hashes[hashes.len().saturating_sub(MARKED_ROWS)..]);
    let mut classifier = Classifier::new(state.space.clone(), state.network(), distance);
    classifier.online_state.insert(ONLINE_STATE.to_owned(), to_bytes(&state, "last_rows", mark));
    Ok(Challenger { model: Model::new(manifest, classifier), progressive: Some(outputs.collect()) })
}

fn learn_training_rows(
    state: &mut Ftrl,
    train: &LabelledRows,
    mut first: usize,
    host: &mut dyn TrainHost,
) -> Result<(), NeuralError> {
    if let Some(bytes) = host.load(Store::Checkpoint, STAGE) {
        match restore(state, bytes) {
            Some(restored) => (*state, first) = restored,
            None => host.note("the checkpoint is corrupted, so its work is repeated".to_owned()),
        }
    }
    for (at, weight) in train.relative_weights().enumerate().skip(first) {
        state.learn(&train.rows[at], train.labels[at], weight as f32);
        if (at + 1).is_multiple_of(CHECKPOINT_ROWS) {
            let advanced = advance(host, at + 1, train.rows.len());
            if advanced.is_err() || host.is_checkpoint_due() {
                host.save(Store::Checkpoint, STAGE, &to_bytes(state, "next_row", at as u64 + 1));
            }
            advanced?;
        }
    }
    Ok(())
}

/// Returns a state with one further number as a safetensors file.
fn to_bytes(state: &Ftrl, name: &str, number: u64) -> Vec<u8> {
    let mut tensors = TensorWriter::default();
    state.write(&mut tensors);
    tensors.words(name, &[number]);
    tensors.write()
}

/// Returns the state and the next row of an interrupted job.
fn restore(like: &Ftrl, bytes: Vec<u8>) -> Option<(Ftrl, usize)> {
    let files = ModelFiles::from([(ONLINE_STATE.to_owned(), bytes)]);
    let tensors = TensorReader::open_file(&files, ONLINE_STATE).ok()?;
    let next = usize::try_from(*tensors.words("next_row", 1).ok()?.first()?).ok()?;
    Some((Ftrl::read(like.space.clone(), like.labels, &tensors)?, next))
}

fn hash_rows(train: &LabelledRows, calibration: &LabelledRows) -> Vec<u64> {
    let rows = [train, calibration].into_iter().flat_map(|part| part.rows.iter().zip(&part.labels));
    rows.map(|(row, label)| row_hash(row, u64::from(*label))).collect()
}

/// Joins hashes to one that depends on their order.
fn fold_hashes(hashes: &[u64]) -> u64 {
    hashes.iter().fold(0, |joined, hash| (joined ^ hash).wrapping_mul(0x0100_0000_01b3))
}
