//! Similarity to the centroid of each output, in the metric of Mahalanobis.
//!
//! The metric discounts the directions in which the rows of one label differ. All labels share it,
//! as in linear discriminant analysis, so it helps most where a label has few rows.

use verdict_engines::NeuralError;
use verdict_engines::engine::head::{DenseLayer, Sample};
use verdict_engines::kernel::add_scaled;

use super::network::{product, view};
use super::{Examples, advance};
use crate::trainers::TrainHost;

/// Maximum width of a covariance matrix. Wider inputs are divided into independent blocks.
const BLOCK_MAX: usize = 3_072;
/// Number of steps of the solver. The shrunk covariance is well conditioned.
const STEPS: usize = 12;
/// Number of rows that estimate the length of a row in the metric.
const PROBES: usize = 32;
/// Number of rows in one product for the covariance.
const ROWS_AT_ONCE: usize = 512;

pub fn dot(left: &[f32], right: &[f32]) -> f32 {
    left.iter().zip(right).map(|(left, right)| left * right).sum()
}

/// Returns the mean of the mean pools, and a layer over [`Sample::direction`]. For a row of typical
/// length, its outputs are the cosines with the centroids.
pub fn fit(
    examples: &Examples<'_>,
    host: &mut dyn TrainHost,
) -> Result<(Vec<f32>, DenseLayer), NeuralError> {
    let (samples, width, outputs) =
        (&examples.samples, examples.space.pools_width(), examples.outputs.count());
    let mut centre = vec![0.0; width];
    samples
        .iter()
        .for_each(|sample| add_scaled(&mut centre, 1.0 / samples.len() as f32, &sample.dense));
    let mut counts = vec![0.0f32; outputs];
    examples.targets.iter().flatten().for_each(|target| counts[*target] += 1.0);
    // The centroids come first, then the probes.
    let mut vectors = vec![vec![0.0; width]; outputs];
    for (sample, targets) in samples.iter().zip(&examples.targets) {
        let direction = sample.direction(&centre);
        targets.iter().for_each(|at| add_scaled(&mut vectors[*at], 1.0 / counts[*at], &direction));
    }
    let probes = samples.iter().step_by(samples.len().div_ceil(PROBES).max(1));
    vectors.extend(probes.map(|sample| sample.direction(&centre)));
    let mut solved = vec![Vec::new(); vectors.len()];
    for start in (0..width).step_by(BLOCK_MAX) {
        let block = start..width.min(start + BLOCK_MAX);
        let residual = |sample: &Sample, label: usize| {
            let mut residual = sample.direction(&centre);
            add_scaled(&mut residual, -1.0, &vectors[label]);
            residual[block.clone()].to_vec()
        };
        let matrix = shrunk_covariance(examples, block.len(), residual, host)?;
        let sides = vectors.iter().flat_map(|vector| &vector[block.clone()]).copied().collect();
        let parts = solve(&matrix, sides, block.len(), host)?;
        solved
            .iter_mut()
            .zip(parts.chunks_exact(block.len()))
            .for_each(|(row, part)| row.extend_from_slice(part));
    }
    let lengths: Vec<f32> =
        vectors.iter().zip(&solved).map(|(a, b)| dot(a, b).max(1e-6).sqrt()).collect();
    let typical = lengths[outputs..].iter().sum::<f32>() / (lengths.len() - outputs) as f32;
    let rows = solved[..outputs].iter().zip(lengths);
    let weights =
        rows.flat_map(|(row, length)| row.iter().map(move |value| value / (length * typical)));
    Ok((centre, DenseLayer::new(weights.collect(), vec![0.0; outputs])?))
}

/// Returns the identity plus the covariance within labels, which is scaled to a mean variance of 1.
fn shrunk_covariance(
    examples: &Examples<'_>,
    width: usize,
    residual: impl Fn(&Sample, usize) -> Vec<f32>,
    host: &mut dyn TrainHost,
) -> Result<Vec<f32>, NeuralError> {
    let (mut sum, mut part) = (vec![0.0; width * width], vec![0.0; width * width]);
    let count = examples.samples.len();
    for first in (0..count).step_by(ROWS_AT_ONCE) {
        advance(host, first, count)?;
        let rows = first..count.min(first + ROWS_AT_ONCE);
        let rows = rows.map(|row| residual(&examples.samples[row], examples.targets[row][0]));
        let rows = rows.collect::<Vec<_>>().concat();
        product(&mut part, view(&rows, width).transposed(), view(&rows, width))?;
        add_scaled(&mut sum, 1.0, &part);
    }
    let variance = (sum.iter().step_by(width + 1).sum::<f32>() / width as f32).max(1e-9);
    sum.iter_mut().for_each(|value| *value /= variance);
    sum.iter_mut().step_by(width + 1).for_each(|value| *value += 1.0);
    Ok(sum)
}

/// Divides each row of `residuals` by a positive definite matrix, by conjugate gradients (Hestenes
/// and Stiefel 1952). All rows share one matrix product per step.
fn solve(
    matrix: &[f32],
    mut residuals: Vec<f32>,
    width: usize,
    host: &dyn TrainHost,
) -> Result<Vec<f32>, NeuralError> {
    let mut directions = residuals.clone();
    let (mut solutions, mut images) = (vec![0.0; residuals.len()], vec![0.0; residuals.len()]);
    for _ in 0..STEPS {
        if host.should_stop() {
            return Err(NeuralError::Interrupted);
        }
        product(&mut images, view(&directions, width), view(matrix, width))?;
        let states = residuals.chunks_exact_mut(width).zip(directions.chunks_exact_mut(width));
        let results = solutions.chunks_exact_mut(width).zip(images.chunks_exact(width));
        for ((residual, direction), (solution, image)) in states.zip(results) {
            let before = dot(residual, residual);
            if before < 1e-14 {
                continue;
            }
            let length = before / dot(direction, image);
            add_scaled(solution, length, direction);
            add_scaled(residual, -length, image);
            let kept = dot(residual, residual) / before;
            direction
                .iter_mut()
                .zip(residual)
                .for_each(|(value, new)| *value = *new + kept * *value);
        }
    }
    Ok(solutions)
}
