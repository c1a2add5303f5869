//! Dropout with masks from a seeded generator (Srivastava and others 2014).
//!
//! burn's own dropout draws from one generator for the whole process. Two trainings in one process
//! would change each other's weights, and a checkpoint could not restore the generator.

use burn::tensor::{Tensor, TensorData};
use verdict_stats::random::SeededRandom;

/// Source of the dropout masks of one step.
#[derive(Debug)]
pub struct Dropout(Option<SeededRandom>);

impl Dropout {
    /// Returns a dropout that changes nothing, for validation and inference.
    pub const fn off() -> Self {
        Self(None)
    }

    /// Returns a dropout that draws its masks from a generator.
    pub const fn new(random: SeededRandom) -> Self {
        Self(Some(random))
    }

    /// Returns whether to drop one item, which happens with the probability `rate`.
    pub fn drops(&mut self, rate: f32) -> bool {
        self.0.as_mut().is_some_and(|random| random.unit() < f64::from(rate))
    }

    /// Sets a share `rate` (0 to below 1) of the values to zero, and divides the others by
    /// `1 - rate`.
    pub fn apply<const D: usize>(&mut self, values: Tensor<D>, rate: f32) -> Tensor<D> {
        let Some(random) = self.0.as_mut().filter(|_| rate > 0.0) else { return values };
        let sizes = values.dims();
        let (threshold, factor) = ((rate * 65_536.0) as u16, 1.0 / (1.0 - rate));
        let mut mask = vec![0.0f32; sizes.iter().product()];
        // 16 bits are enough for a value, so one draw serves four.
        for four in mask.chunks_mut(4) {
            let mut bits = random.bits();
            for value in four {
                *value = factor * f32::from(u8::from(bits as u16 >= threshold));
                bits >>= 16;
            }
        }
        let mask = Tensor::<D>::from_data(TensorData::new(mask, sizes), &values.device());
        values * mask
    }
}
