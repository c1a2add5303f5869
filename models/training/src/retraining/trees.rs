//! More boosted trees on top of the champion's margins. The features stay as they are.

use verdict_config::model::ModelManifest;
use verdict_engines::engine::Engine;
use verdict_engines::engine::trees::TreeModel;
use verdict_engines::features::category::CATEGORIES_MAX;
use verdict_engines::{Model, NeuralError};
use verdict_trees::boosting::{BoostOptions, Booster};
use verdict_trees::inputs::Encoding;
use verdict_trees::{Column, Forest, Table};

use super::{Job, Retraining};
use crate::trainers::trees::{
    add_rounds, boost_options, default_patience, find_trend, training_error,
};
use crate::{StoredOptions, TrainHost, TrainOptions};

/// Default for the maximum number of rounds that a job adds.
const DEFAULT_ROUNDS: u32 = 100;
/// Default learning rate. It is above that of a full training, so that a job adds few trees.
const DEFAULT_RATE: f64 = 0.1;
/// Maximum number of trees for each margin. It bounds the time that a decision takes.
const ROUNDS_TOTAL_MAX: usize = 3_000;
const STAGE: &str = "adding trees";

/// Returns the champion with more trees, or `None` with a note if it cannot get any.
pub(super) fn extend(
    job: &mut Job<'_>,
    host: &mut dyn TrainHost,
) -> Result<Option<Model>, NeuralError> {
    let Retraining { champion, train, calibration, seed, .. } = job.task;
    let engine = champion.engine_as::<TreeModel>().ok_or_else(|| job.wrong_engine())?;
    let margins = engine.forest.parts().base.len();
    let rounds = job.read_rounds(margins).unwrap_or(DEFAULT_ROUNDS) as usize;
    let learning_rate = Some(job.read_learning_rate().unwrap_or(DEFAULT_RATE));
    let trees = StoredOptions::read(champion.manifest()).trees;
    let options = TrainOptions { seed, learning_rate, trees, ..TrainOptions::default() };
    let options = boost_options(&options, train.rows.len());
    options.check().map_err(training_error)?;
    if let Some(obstacle) = find_obstacle(&engine.forest, rounds, &options) {
        job.notes.push(format!("{obstacle}, so the trees were trained from the start"));
        return Ok(None);
    }
    host.stage(STAGE);
    let table = build_table(job, engine)?;
    let weights: Vec<f64> =
        train.relative_weights().chain(calibration.relative_weights()).collect();
    let positions = Vec::from_iter(0..weights.len());
    let (learnt, validating) = positions.split_at(train.rows.len());
    let mut booster = Booster::new(&table, learnt, validating, options)
        .and_then(|booster| booster.on_top_of(&engine.forest, &weights))
        .map_err(training_error)?;
    let patience = Some(default_patience(options.learning_rate));
    let kept = add_rounds(&mut booster, STAGE, rounds, patience, host)?;
    let forest = booster.forest(kept).map_err(training_error)?;
    let verified = champion.manifest().verified.filter(|is_verified| !is_verified);
    let engine = TreeModel { forest, inputs: engine.inputs.clone(), text: engine.text.clone() };
    Ok(Some(Model::new(ModelManifest { verified, ..job.manifest.clone() }, engine)))
}

/// Returns the reason why a forest cannot get more rounds.
fn find_obstacle(forest: &Forest, rounds: usize, options: &BoostOptions) -> Option<String> {
    let parts = forest.parts();
    let (trees, added) = (parts.trees.len(), rounds * parts.base.len());
    let nodes: usize = parts.trees.iter().map(|tree| tree.nodes.len()).sum();
    let trees_max = ROUNDS_TOTAL_MAX * parts.base.len();
    if !Booster::can_extend(forest) {
        Some("boosting cannot continue from the champion's kind of forest".to_owned())
    } else if trees + added > trees_max {
        Some(format!(
            "{added} more trees on the champion's {trees} exceed the limit of {trees_max}"
        ))
    } else if nodes + added * 2 * options.leaves_max > Forest::NODES_MAX {
        Some(format!("{added} more trees may exceed the limit of {} nodes", Forest::NODES_MAX))
    } else {
        None
    }
}

/// Returns the training rows and then the calibration rows, as the champion's trees see them.
fn build_table(job: &Job<'_>, engine: &TreeModel) -> Result<Table, NeuralError> {
    let Retraining { train, calibration, .. } = job.task;
    let parts = engine.forest.parts();
    let mut columns = vec![Column::numbers(Vec::new()); parts.features];
    for row in train.rows.iter().chain(&calibration.rows) {
        for (column, value) in columns.iter_mut().zip(engine.prepare(&job.manifest, row)?) {
            column.values.push(parts.precision.round(value).clamp(f64::MIN, f64::MAX));
        }
    }
    for (column, encoding) in columns.iter_mut().zip(&engine.inputs.columns) {
        // Larger codes, and hashes of categories, count as numbers. Two splits isolate one of them.
        if let Encoding::Codes(codes) | Encoding::NumberCodes(codes) = encoding {
            let count = codes.values().max().map_or(0, |code| *code as usize + 1);
            column.categories = (count <= CATEGORIES_MAX).then(|| vec![String::new(); count]);
        }
    }

    // A sum of monotone trees is monotone.
    let monotone = StoredOptions::read(job.task.champion.manifest()).trees.monotone;
    for (column, input) in columns.iter_mut().zip(&job.manifest.columns) {
        column.trend = find_trend(&monotone, &input.name, &job.manifest);
    }

    let labels = [&train.labels[..], &calibration.labels].concat();
    Ok(Table { columns, labels, label_weights: vec![1.0; job.manifest.labels.len()] })
}
