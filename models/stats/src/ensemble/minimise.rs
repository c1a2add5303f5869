//! Minimisation of a smooth function by L-BFGS (Nocedal and Wright 2006, algorithms 7.4 and 7.5).

use std::collections::VecDeque;

/// Maximum number of steps.
const STEPS_MAX: usize = 100;
/// Number of recent steps that estimate the curvature.
const HISTORY: usize = 12;
/// Maximum number of times that a step is halved.
const HALVINGS_MAX: i32 = 20;
/// The search ends when a step gains less than this share of the value.
const TOLERANCE: f64 = 1e-6;

/// A past step and the change of the gradient along it.
struct Step {
    moved: Vec<f64>,
    change: Vec<f64>,
}

/// Returns a local minimum near `point`, and never a worse point. `function` returns its value and
/// its gradient.
pub fn minimise(mut point: Vec<f64>, function: impl Fn(&[f64]) -> (f64, Vec<f64>)) -> Vec<f64> {
    let (mut value, mut gradient) = function(&point);
    let mut history = VecDeque::new();
    for _ in 0..STEPS_MAX {
        let ascent = divide_by_curvature(&gradient, &history);
        let slope = dot(&ascent, &gradient);
        let found = (0..HALVINGS_MAX).find_map(|halvings| {
            let length = 0.5f64.powi(halvings);
            let next = add_scaled(&point, -length, &ascent);
            let (reached, gradient) = function(&next);
            (reached < value - 1e-4 * length * slope).then_some((next, reached, gradient))
        });
        let Some((next, reached, next_gradient)) = found else { break };
        let moved = add_scaled(&next, -1.0, &point);
        let change = add_scaled(&next_gradient, -1.0, &gradient);
        if dot(&moved, &change) > 1e-12 {
            history.push_front(Step { moved, change });
            history.truncate(HISTORY);
        }
        let gain = value - reached;
        (point, value, gradient) = (next, reached, next_gradient);
        if gain < TOLERANCE * value.abs() {
            break;
        }
    }
    point
}

/// Multiplies the gradient by the estimated inverse Hessian. The newest step is the first.
fn divide_by_curvature(gradient: &[f64], history: &VecDeque<Step>) -> Vec<f64> {
    let mut result = gradient.to_vec();
    let mut factors = Vec::with_capacity(history.len());
    for Step { moved, change } in history {
        let factor = dot(moved, &result) / dot(moved, change);
        result = add_scaled(&result, -factor, change);
        factors.push(factor);
    }
    let scale = match history.front() {
        Some(Step { moved, change }) => dot(moved, change) / dot(change, change),
        None => 0.25 / dot(gradient, gradient).sqrt().max(1.0),
    };
    result.iter_mut().for_each(|value| *value *= scale);
    for (Step { moved, change }, factor) in history.iter().zip(factors).rev() {
        result = add_scaled(&result, factor - dot(change, &result) / dot(moved, change), moved);
    }
    result
}

fn dot(left: &[f64], right: &[f64]) -> f64 {
    left.iter().zip(right).map(|(left, right)| left * right).sum()
}

fn add_scaled(base: &[f64], factor: f64, other: &[f64]) -> Vec<f64> {
    base.iter().zip(other).map(|(base, other)| base + factor * other).collect()
}
