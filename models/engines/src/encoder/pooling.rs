//! Reduction of the vectors of tokens and windows to one vector.

use super::settings::Pooling;

/// Returns one vector of the states `[tokens, width]` of a window.
pub fn pool(pooling: Pooling, states: &[f32], width: usize) -> Vec<f32> {
    let tokens = if pooling == Pooling::Cls { 1 } else { usize::MAX };
    join(pooling, states.chunks_exact(width).take(tokens).map(|state| (state, 1)))
}

/// Returns the maximum of vectors for [`Pooling::Max`], else their mean by the given weights.
pub fn join<'a>(pooling: Pooling, parts: impl Iterator<Item = (&'a [f32], usize)>) -> Vec<f32> {
    let is_max = pooling == Pooling::Max;
    let (mut joined, mut total) = (Vec::new(), 0);
    for (part, weight) in parts {
        joined.resize(part.len(), if is_max { f64::NEG_INFINITY } else { 0.0 });
        for (joined, value) in joined.iter_mut().zip(part.iter().copied().map(f64::from)) {
            *joined = if is_max { joined.max(value) } else { *joined + value * weight as f64 };
        }
        total = if is_max { 1 } else { total + weight };
    }
    joined.into_iter().map(|value| (value / total as f64) as f32).collect()
}

/// Scales a vector to the length 1. A vector of zeros stays as it is.
pub fn normalise(vector: &mut [f32]) {
    let length = vector.iter().map(|value| f64::from(*value).powi(2)).sum::<f64>().sqrt();
    for value in vector {
        *value = (f64::from(*value) / length.max(1e-12)) as f32;
    }
}
