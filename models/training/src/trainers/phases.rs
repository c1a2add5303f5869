//! Two-phase training of a network. The first phase keeps validation rows apart and calibrates on
//! them. The second phase trains on every row for the number of epochs that was best in the first.

use verdict_config::model::ModelScores;
use verdict_engines::engine::{Classifier, Distance, Spread};
use verdict_engines::features::FeatureSpace;
use verdict_engines::network::NetworkWeights;
use verdict_engines::{Dataset, EvaluationReport, Model, NeuralError};
use verdict_stats::calibration::{fit_temperature, fit_weights, softmax};

use super::distillation::TrainingSet;
use super::linear::{LinearOptions, LinearPath};
use super::options::{CurvePoint, HeldOut, Network, Progress, TrainOptions, TrainReport, Trained};
use super::{Recipe, Split, TrainHost, label_weights, manifest};
use crate::trainers::bag_loop;
use crate::trainers::bag_loop::{EncodedRows, RunOptions, RunResult, steps_per_epoch};

fn energies(logits: &[f32], labels: usize) -> Vec<f32> {
    logits.chunks_exact(labels).map(verdict_engines::engine::energy).collect()
}

/// Returns the spread of the energies of rows under a network.
fn trained_energies(weights: &NetworkWeights, space: &FeatureSpace, rows: &EncodedRows) -> Spread {
    let logits = bag_loop::logits(weights, space, &rows.rows);
    Spread::from_values(&mut energies(&logits, weights.shape.labels))
}

/// Results from the validation part.
struct Calibrated {
    temperature: f64,
    /// Weights of the members' logits and of the linear path's margins.
    weights: (f64, f64),
    distance: Distance,
    /// Energies of the rows that the first phase trained on.
    trained_energies: Spread,
    ood_threshold: f64,
    report: EvaluationReport,
    scores: Vec<Vec<f32>>,
    curve: Vec<CurvePoint>,
    epoch: u32,
    train_rows: usize,
    validation_rows: usize,
}

/// Trains a bag network.
pub(super) fn train(
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    let network = super::chosen_network(dataset, options);
    let recipe = super::recipe(dataset, options, network);
    let split = Split::new(dataset, options)?;
    let set = &TrainingSet::new(dataset, &split.train, options, host)?;
    Phases { dataset, set, network, options, host, recipe }.train(split)
}

struct Phases<'a> {
    dataset: &'a Dataset,
    /// The data with the copies and targets of a teacher. Row numbers refer to it.
    set: &'a TrainingSet<'a>,
    network: Network,
    options: &'a TrainOptions,
    host: &'a mut dyn TrainHost,
    recipe: Recipe,
}

impl Phases<'_> {
    fn train(&mut self, split: Split) -> Result<Trained, NeuralError> {
        let Split { train, validation } = split;
        let (calibrated, mut space, mut weights) =
            self.first_phase(&self.set.train, &validation)?;
        let mut distance = calibrated.distance;
        if self.options.refit {
            let all: Vec<usize> = (0..self.set.dataset.rows.len()).collect();
            (space, weights) = self.second_phase(&all, &calibrated)?;
            let energies =
                trained_energies(&weights, &space, &self.encode(&space, &self.set.train));
            distance = distance.adapt_to_refit(calibrated.trained_energies, energies);
        }
        let classifier = Classifier::new(space, weights, distance);
        let weights = classifier.trained_weights().shape;
        let report = TrainReport {
            network: self.network.as_str().to_owned(),
            train_rows: train.len(),
            validation_rows: calibrated.validation_rows,
            features: weights.features,
            weights: weights.weights(),
            best_epoch: calibrated.epoch,
            curve: calibrated.curve,
            ..TrainReport::default()
        };
        let mut manifest = manifest(self.dataset, self.options, self.network);
        manifest.temperature = calibrated.temperature;
        manifest.ood_threshold = Some(calibrated.ood_threshold);
        let held_out = HeldOut { rows: validation, scores: calibrated.scores };
        Ok(Trained::new(Model::new(manifest, classifier), report, held_out))
    }

    fn first_phase(
        &mut self,
        train: &[usize],
        validation: &[usize],
    ) -> Result<(Calibrated, FeatureSpace, NetworkWeights), NeuralError> {
        let space = self.space(train);
        let (train_rows, validation_rows) =
            (self.encode(&space, train), self.encode(&space, validation));
        let options = self.run_options(&space, train, None);
        let RunResult { weights: members, epoch, curve } =
            bag_loop::run(&options, &train_rows, &validation_rows, self.host)?;
        let labels = self.dataset.label_names.len();
        let (weights, pool) = match self.linear_path(&options, &train_rows) {
            None => (members, (1.0, 0.0)),
            Some(path) => {
                let first = bag_loop::logits(&members, &space, &validation_rows.rows);
                let second = path.predict(&validation_rows.rows);
                let pool = fit_weights(&first, &second, labels, &validation_rows.labels);
                (path.join(&members, pool), pool)
            }
        };
        let weights = rounded(weights);
        let mut logits = bag_loop::logits(&weights, &space, &validation_rows.rows);
        let temperature = fit_temperature(&logits, labels, &validation_rows.labels);
        let energies = energies(&logits, labels);
        let unseen: Vec<f32> = validation_rows.rows.iter().map(|row| row.unseen).collect();
        let distance = Distance::fit(&mut unseen.clone(), &mut energies.clone());
        let threshold = distance.threshold(&unseen, &energies);
        let outputs: Vec<ModelScores> = logits
            .chunks_exact_mut(labels)
            .map(|row| {
                softmax(row, temperature);
                ModelScores { scores: row.to_vec(), ood_distance: None, kernel: String::new() }
            })
            .collect();
        let part = self.dataset.subset(validation);
        let manifest = manifest(self.dataset, self.options, self.network);
        let calibrated = Calibrated {
            temperature,
            weights: pool,
            distance,
            trained_energies: trained_energies(&weights, &space, &train_rows),
            ood_threshold: f64::from(threshold),
            report: verdict_engines::model::classification(&manifest, &outputs, &part),
            curve,
            epoch,
            train_rows: train.len(),
            validation_rows: validation.len(),
            scores: outputs.into_iter().map(|output| output.scores).collect(),
        };
        Ok((calibrated, space, weights))
    }

    fn second_phase(
        &mut self,
        all: &[usize],
        calibrated: &Calibrated,
    ) -> Result<(FeatureSpace, NetworkWeights), NeuralError> {
        let space = self.space(all);
        let rows = self.encode(&space, all);
        let none = EncodedRows::default();
        let options = self.run_options(&space, all, Some(calibrated));
        let members = bag_loop::run(&options, &rows, &none, self.host)?.weights;
        let weights = match self.linear_path(&options, &rows) {
            None => members,
            Some(path) => path.join(&members, calibrated.weights),
        };
        Ok((space, rounded(weights)))
    }

    fn space(&self, rows: &[usize]) -> FeatureSpace {
        // Copies add no features: their new pairs of words are accidental.
        let rows: Vec<_> = rows.iter().filter_map(|row| self.dataset.rows.get(*row)).collect();
        FeatureSpace::fit(&self.dataset.columns, &rows, self.recipe.features())
    }

    fn encode(&self, space: &FeatureSpace, rows: &[usize]) -> EncodedRows {
        let TrainingSet { dataset, targets, .. } = self.set;
        let labels = dataset.label_names.len();
        let target = |row: &usize| targets.as_ref()?.chunks_exact(labels).nth(*row);
        EncodedRows {
            rows: rows.iter().map(|row| space.encode(&dataset.rows[*row], true)).collect(),
            labels: rows.iter().map(|row| dataset.labels[*row]).collect(),
            targets: rows.iter().filter_map(target).flatten().copied().collect(),
            weights: Vec::new(),
        }
    }

    /// Trains the linear path over the text features, if the recipe has one.
    fn linear_path(&self, run: &RunOptions<'_>, rows: &EncodedRows) -> Option<LinearPath> {
        let ranges = run.space.text_ranges();
        let options = LinearOptions {
            features: run.space.len(),
            labels: self.dataset.label_names.len(),
            ranges: &ranges,
            cost: self.recipe.cost,
            label_weights: &run.label_weights,
            seed: self.options.seed,
        };
        let wanted = self.recipe.linear && !ranges.is_empty();
        wanted.then(|| LinearPath::fit(&options, &rows.rows, &rows.labels))
    }

    /// Returns the options of the first phase on `rows`, or of the second if the first has a result.
    fn run_options<'a>(
        &self,
        space: &'a FeatureSpace,
        rows: &[usize],
        first: Option<&Calibrated>,
    ) -> RunOptions<'a> {
        let steps =
            |rows, epochs| steps_per_epoch(rows, self.recipe.batch_size) * u64::from(epochs);
        let epochs_max = first.map_or(self.recipe.epochs_max, |first| first.epoch);
        let first_steps =
            steps(first.map_or(rows.len(), |first| first.train_rows), self.recipe.epochs_max);
        let second_steps =
            if self.options.refit { steps(self.set.dataset.rows.len(), epochs_max) } else { 0 };
        RunOptions {
            recipe: self.recipe,
            seed: self.options.seed,
            space,
            label_weights: label_weights(&self.set.dataset, rows, self.options),
            epochs: first.map(|first| first.epoch),
            schedule: self.options.schedule,
            initial: None,
            consolidation: None,
            start: Progress {
                step: if first.is_some() { first_steps } else { 0 },
                steps_max: first_steps + second_steps,
                epochs_max,
                validation_accuracy: first.map(|first| first.report.accuracy),
                refit: first.is_some(),
                ..Progress::default()
            },
        }
    }
}

/// Rounds the table to the precision of a folder.
fn rounded(mut weights: NetworkWeights) -> NetworkWeights {
    verdict_engines::folder::tensors::round_to_half(&mut weights.table);
    weights
}
