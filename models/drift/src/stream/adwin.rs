//! Adaptive windowing: a test of the means before and after each boundary between buckets.

use super::Running;

const BUCKETS_PER_LEVEL: usize = 5;
/// The number of values between two tests.
const INTERVAL: f64 = 32.0;
/// The fewest values on each side of a boundary.
const SIDE_MIN: f64 = 5.0;

#[derive(Debug, Clone, Default)]
pub struct Adwin {
    all: Running,
    /// Level `i` has sums of `2^i` values, oldest first. So 64 levels suffice for any stream.
    levels: Vec<Vec<f64>>,
}

impl Adwin {
    pub fn update(&mut self, value: f64, delta: f64) -> bool {
        self.all.add(value);
        self.insert(value);
        self.all.count % INTERVAL == 0.0 && self.has_cut(delta)
    }

    fn insert(&mut self, mut sum: f64) {
        for level in &mut self.levels {
            level.push(sum);
            if level.len() <= BUCKETS_PER_LEVEL {
                return;
            }
            sum = level.drain(..2).sum();
        }
        self.levels.push(vec![sum]);
    }

    fn has_cut(&self, delta: f64) -> bool {
        let Running { count, mean, squares } = self.all;
        let confidence = (2.0 * count.ln() / delta).ln();
        let (mut older, mut older_sum) = (0.0, 0.0);
        let levels = self.levels.iter().enumerate().rev();
        levels.flat_map(|(level, sums)| sums.iter().map(move |sum| (level, sum))).any(
            |(level, sum)| {
                older += (level as f64).exp2();
                older_sum += sum;
                let newer = count - older;
                let weight =
                    confidence * (1.0 / (older - SIDE_MIN + 1.0) + 1.0 / (newer - SIDE_MIN + 1.0));
                let bound = (2.0 * weight * squares / count).sqrt() + 2.0 / 3.0 * weight;
                let gap = older_sum / older - (mean * count - older_sum) / newer;
                older.min(newer) >= SIDE_MIN && gap.abs() > bound
            },
        )
    }
}
