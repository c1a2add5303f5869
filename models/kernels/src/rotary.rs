//! Rotary positions (Su et al. 2021). Queries and keys are rotated by their position, so a score
//! depends on the distance of two tokens.

/// The attention of one layer with rotary positions.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RotaryAttention {
    /// Base of the wavelengths, which transformers calls `rope_theta`.
    pub base: f32,
    /// Largest distance between a query and the keys that it sees. Without one it sees all keys.
    pub reach: Option<usize>,
}

impl RotaryAttention {
    /// Returns the sine and cosine of each angle, as `[tokens, head_width / 2]`.
    ///
    /// The angles are rounded to f32 as in transformers, because that changes them visibly at late
    /// positions. The functions run in f64, so that the system's last bit does not reach the result.
    #[must_use]
    pub fn angles(&self, tokens: usize, head_width: usize) -> Vec<(f32, f32)> {
        let frequency = |pair: usize| {
            let exponent = (2 * pair) as f32 / head_width as f32;
            1.0 / f64::from(self.base).powf(exponent.into()) as f32
        };
        let frequencies: Vec<f32> = (0..head_width / 2).map(frequency).collect();

        let mut angles = Vec::with_capacity(tokens * frequencies.len());
        for position in 0..tokens {
            for frequency in &frequencies {
                let (sine, cosine) = f64::from(position as f32 * frequency).sin_cos();
                angles.push((sine as f32, cosine as f32));
            }
        }
        angles
    }
}

/// Rotates the rows `[tokens, width]` of one text. The two halves of a head form the pairs.
pub fn rotate(rows: &mut [f32], width: usize, head_width: usize, angles: &[(f32, f32)]) {
    let half = head_width / 2;
    for (row, angles) in rows.chunks_exact_mut(width).zip(angles.chunks_exact(half)) {
        for head in row.chunks_exact_mut(head_width) {
            let (front, back) = head.split_at_mut(half);
            for ((x, y), (sine, cosine)) in front.iter_mut().zip(back).zip(angles) {
                (*x, *y) = (*x * cosine - *y * sine, *y * cosine + *x * sine);
            }
        }
    }
}
