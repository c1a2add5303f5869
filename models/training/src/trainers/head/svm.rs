//! One-against-rest support vector machines for thousands of outputs.
//!
//! The method is that of the bag network's linear path: dual coordinate descent on the squared hinge
//! loss (Hsieh and others 2008). Here the outputs are trained in small blocks, which skip the rows
//! that are far from their margins. Only the largest weights are kept (Babbar and Schölkopf 2017).

use rayon::prelude::*;
use verdict_engines::NeuralError;
use verdict_engines::engine::head::SparseLayer;
use verdict_stats::random::SeededRandom;

use super::{Examples, advance, keep_largest};
use crate::trainers::TrainHost;

/// Number of outputs in a block. The weights of one feature fill a cache line.
const LANES: usize = 16;
/// Number of passes over the rows.
const PASSES: usize = 9;
/// A row that is beyond all its margins is looked at again after this many passes.
const RECHECK_INTERVAL: usize = 3;
/// Cost of a violated margin.
const COST: f32 = 1.5;
/// Steps and weights below this size are dropped.
const NEGLIGIBLE: f32 = 2e-3;
/// Number of sparse weights that all outputs together keep, unless each would get too few.
const WEIGHTS_MAX: usize = 4_000_000;
/// Number of sparse weights that an output may always keep.
const WEIGHTS_PER_OUTPUT_MIN: usize = 2_048;
/// Square of the constant feature. A small one lets the rows disturb each other less.
const BIAS_SQUARE: f32 = 0.1;
/// Purpose number of the random sequence for the order of rows.
const PURPOSE_ORDER: u64 = 410;

type Block = [f32; LANES];

/// Weights of one output.
struct Machine {
    sparse: Vec<(u32, f32)>,
    dense: Vec<f32>,
    bias: f32,
}

/// Trains on the sparse features and the first `width` values of the embeddings. Returns the sparse
/// layer with the bias, and the weights of the embedding, `[outputs, width]`.
pub fn fit(
    examples: &Examples<'_>,
    width: usize,
    host: &mut dyn TrainHost,
) -> Result<(SparseLayer, Vec<f32>), NeuralError> {
    let squares = examples.samples.iter().map(|sample| {
        let values = sample.sparse.weights.iter().chain(&sample.embedding[..width]);
        BIAS_SQUARE + values.map(|value| value * value).sum::<f32>()
    });
    let squares: Vec<f32> = squares.collect();
    let outputs = examples.outputs.count();
    let blocks: Vec<usize> = (0..outputs.div_ceil(LANES)).collect();
    let mut machines = Vec::with_capacity(outputs);
    for blocks in blocks.chunks(rayon::current_num_threads()) {
        advance(host, machines.len(), outputs)?;
        let fitted = blocks.par_iter().map(|block| fit_block(examples, width, &squares, *block));
        machines.extend(fitted.collect::<Vec<_>>().into_iter().flatten());
    }
    let bias = machines.iter().map(|machine| machine.bias).collect();
    let dense = machines.iter().flat_map(|machine| &machine.dense).copied().collect();
    let sparse: Vec<_> = machines.into_iter().map(|machine| machine.sparse).collect();
    Ok((SparseLayer::new(examples.space.features.len(), &sparse, bias), dense))
}

#[inline]
fn add_scaled(sums: &mut Block, factor: f32, values: &Block) {
    *sums = std::array::from_fn(|lane| sums[lane] + factor * values[lane]);
}

fn fit_block(examples: &Examples<'_>, width: usize, squares: &[f32], block: usize) -> Vec<Machine> {
    let mut table = vec![[0.0; LANES]; width + examples.space.features.len()];
    let (dense, sparse) = table.split_at_mut(width);
    // Most rows are negative for most outputs, so the bias starts at their margin.
    let mut bias = [-1.0; LANES];
    let mut duals = vec![[0.0f32; LANES]; squares.len()];
    let mut order: Vec<usize> = (0..squares.len()).collect();
    let mut random = SeededRandom::new(examples.options.seed, PURPOSE_ORDER);
    for pass in 0..PASSES {
        random.shuffle(&mut order);
        for &row in &order {
            if pass > 1 && pass % RECHECK_INTERVAL != 0 && duals[row] == [0.0; LANES] {
                continue;
            }
            let sample = &examples.samples[row];
            let features = sample.sparse.features.iter().zip(&sample.sparse.weights);
            let mut margins = bias;
            for (feature, value) in features.clone() {
                add_scaled(&mut margins, *value, &sparse[*feature as usize]);
            }
            for (weights, value) in dense.iter().zip(&sample.embedding) {
                add_scaled(&mut margins, *value, weights);
            }
            let mut signs = [-1.0; LANES];
            for target in examples.targets[row].iter().filter(|target| *target / LANES == block) {
                signs[target % LANES] = 1.0;
            }
            let slack = 0.5 / (COST * examples.weights[row].max(1e-6));
            let next: Block = std::array::from_fn(|lane| {
                let gradient = signs[lane] * margins[lane] - 1.0 + slack * duals[row][lane];
                (duals[row][lane] - gradient / (squares[row] + slack)).max(0.0)
            });
            let steps: Block = std::array::from_fn(|at| (next[at] - duals[row][at]) * signs[at]);
            if steps.iter().all(|step| step.abs() < NEGLIGIBLE) {
                continue;
            }
            duals[row] = next;
            for (feature, value) in features {
                add_scaled(&mut sparse[*feature as usize], *value, &steps);
            }
            for (weights, value) in dense.iter_mut().zip(&sample.embedding) {
                add_scaled(weights, *value, &steps);
            }
            add_scaled(&mut bias, BIAS_SQUARE, &steps);
        }
    }
    let outputs = examples.outputs.count();
    let kept = (WEIGHTS_MAX / outputs).max(WEIGHTS_PER_OUTPUT_MIN);
    let extract = |lane: usize| {
        let entries = (0..).zip(sparse.iter().map(|weights| weights[lane]));
        Machine {
            sparse: keep_largest(entries.filter(|e| e.1.abs() >= NEGLIGIBLE).collect(), kept),
            dense: dense.iter().map(|weights| weights[lane]).collect(),
            bias: bias[lane],
        }
    };
    (0..LANES.min(outputs - block * LANES)).map(extract).collect()
}
