//! New trees for a rare label, from all its rows and a sample of the others.
//!
//! The trees learn the odds of the sample, and a shift of their margins restores the true ones. A
//! weight on each sampled row would make them too sure where the sample has no negative.

use verdict_engines::NeuralError;
use verdict_stats::calibration::{Calibration, CalibrationMethod};

use super::rows::{draw_many, empty_dataset, replicate, select};
use super::{Job, Retrained, Retraining, full};
use crate::trainers::set_metrics;
use crate::{Network, TrainHost, Trained, train_with};

/// The defaults of a job's trees. They are smaller than those of `verdict train` and take larger
/// steps, because a job fits several times.
const LEAVES: usize = 8;
const L2: f64 = 5.0;
const LEARNING_RATE: f64 = 0.1;
/// The share of the rows that chooses the number of rounds, and gives the metrics.
const VALIDATION_SHARE: f64 = 0.2;
/// The most rows, with their copies, behind the metrics.
const MEASURED_ROWS_MAX: f64 = 50_000.0;

/// The sampling behind some rows with two labels.
#[derive(Debug, Clone, Copy)]
pub struct Sampling {
    /// The number of rows that a row of each label stands for.
    pub factors: [f64; 2],
    /// Whether the trees finally learn the validation rows too.
    pub refit: bool,
}

/// Trains trees from the start on `task.train`. It reads no calibration rows.
///
/// # Errors
/// Those of [`super::retrain`].
pub fn retrain_on_sample(
    task: &Retraining<'_>,
    sampling: Sampling,
    host: &mut dyn TrainHost,
) -> Result<Retrained, NeuralError> {
    let champion = task.champion.manifest();
    task.train.check("training", champion)?;
    let mut dataset = empty_dataset(champion);
    task.train.append_to(&mut dataset, &replicate(&task.train.weights));

    let mut job = Job::new(*task, champion);
    job.unread.network = None;
    let mut options = full::options_for(&mut job, Network::Trees);
    options.trees.leaves.get_or_insert(LEAVES);
    options.trees.l2.get_or_insert(L2);
    options.learning_rate.get_or_insert(LEARNING_RATE);
    options.calibration = Some(CalibrationMethod::Identity);
    options.validation_share = VALIDATION_SHARE;
    options.refit = sampling.refit;
    options.licence.clone_from(&champion.licence);
    let Trained { model, mut held_out, .. } = train_with(&dataset, &options, host)?;

    let [first, second] = sampling.factors;
    let shift = Calibration::Platt { slope: 1.0, intercept: (second / first).ln() };
    held_out.scores.iter_mut().for_each(|scores| shift.apply(scores));
    let mut model = model.with_calibration(shift);

    let factor = |row: &usize| if dataset.labels[*row] == 0 { first } else { second };
    let weights: Vec<f64> = held_out.rows.iter().map(factor).collect();
    let positions = draw_many(&weights, MEASURED_ROWS_MAX);
    let measured = dataset.subset(&select(&held_out.rows, &positions));
    let report = model.measure(&measured, &select(&held_out.outputs(), &positions))?;
    set_metrics(&mut model.manifest_mut().metrics, &report);

    job.note_unread(task.method);
    Ok(Retrained { model, method: task.method, notes: job.notes })
}
