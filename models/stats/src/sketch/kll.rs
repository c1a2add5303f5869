//! Quantiles of a stream in bounded memory: the sketch of Karnin, Lang and Liberty (2016).
//!
//! Values enter level 0. A full level is sorted, and every second value moves to the next level,
//! where its weight doubles. Lower levels have less capacity (two thirds of the level above),
//! because they affect the result less. A seeded generator selects the half that moves, so equal
//! streams give equal sketches. Rank error is about `1.65 / k` with a probability of 99 %.

use serde::{Deserialize, Serialize};

use crate::random::SeededRandom;

/// Minimum capacity of a level.
const LEVEL_MIN: usize = 8;
/// Maximum number of levels. They suffice for `k * 2^40` values.
const LEVELS_MAX: usize = 41;

/// Error of merging or reading sketches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SketchError {
    /// The sketches have different accuracies.
    #[error("sketches of different accuracy do not merge")]
    DifferentAccuracy,
    /// The data is not a valid sketch.
    #[error("the sketch is corrupted")]
    Damaged,
}

/// A mergeable summary of the values of a stream.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "KllParts", into = "KllParts")]
pub struct KllSketch {
    parts: KllParts,
}

/// Serialized form of a sketch.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct KllParts {
    k: u32,
    count: u64,
    minimum: f64,
    maximum: f64,
    /// Number of compactions so far. It is the position in the seeded sequence.
    compactions: u64,
    levels: Vec<Vec<f64>>,
}

impl From<KllSketch> for KllParts {
    fn from(sketch: KllSketch) -> Self {
        sketch.parts
    }
}

impl TryFrom<KllParts> for KllSketch {
    type Error = SketchError;

    fn try_from(parts: KllParts) -> Result<Self, SketchError> {
        let weight = |level: usize| 1u64.checked_shl(level as u32).unwrap_or(0);
        let mut total = 0u64;
        let sound =
            (8..=4_096).contains(&parts.k) && (1..=LEVELS_MAX).contains(&parts.levels.len());
        if !sound {
            return Err(SketchError::Damaged);
        }
        for (level, values) in parts.levels.iter().enumerate() {
            if values.len() > 2 * parts.k as usize || values.iter().any(|value| value.is_nan()) {
                return Err(SketchError::Damaged);
            }
            let part = weight(level).checked_mul(values.len() as u64);
            total = part.and_then(|part| total.checked_add(part)).ok_or(SketchError::Damaged)?;
        }
        if total != parts.count || parts.minimum.is_nan() || parts.maximum.is_nan() {
            return Err(SketchError::Damaged);
        }
        Ok(Self { parts })
    }
}

impl KllSketch {
    /// Creates an empty sketch. `k` (8 to 4,096) is the capacity of its highest level. 200 gives a
    /// rank error below 1 % with memory for about 600 values.
    #[must_use]
    pub fn new(k: u32) -> Self {
        let parts = KllParts {
            k: k.clamp(8, 4_096),
            count: 0,
            minimum: 0.0,
            maximum: 0.0,
            compactions: 0,
            levels: vec![Vec::new()],
        };
        Self { parts }
    }

    /// Returns `k`. Only sketches with equal `k` merge.
    #[must_use]
    pub const fn accuracy(&self) -> u32 {
        self.parts.k
    }

    /// Returns the number of inserted values.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.parts.count
    }

    /// Returns the number of stored values.
    #[must_use]
    pub fn stored_values(&self) -> usize {
        self.parts.levels.iter().map(Vec::len).sum()
    }

    /// Adds a value; `NaN` is ignored.
    pub fn insert(&mut self, value: f64) {
        if value.is_nan() {
            return;
        }
        self.extend_range(value, value);
        self.parts.count += 1;
        self.parts.levels[0].push(value);
        if self.parts.levels[0].len() >= self.capacity(0) {
            self.compact();
        }
    }

    /// Adds all values of another sketch.
    ///
    /// # Errors
    /// [`SketchError::DifferentAccuracy`] if `k` differs.
    pub fn merge(&mut self, other: &Self) -> Result<(), SketchError> {
        if self.parts.k != other.parts.k {
            return Err(SketchError::DifferentAccuracy);
        }
        if other.parts.count == 0 {
            return Ok(());
        }
        self.extend_range(other.parts.minimum, other.parts.maximum);
        self.parts.count += other.parts.count;
        for (level, values) in other.parts.levels.iter().enumerate() {
            while self.parts.levels.len() <= level {
                self.parts.levels.push(Vec::new());
            }
            self.parts.levels[level].extend_from_slice(values);
        }
        self.compact();
        Ok(())
    }

    /// Returns the value below which the given share (0 to 1) of the stream lies, or `None` if the
    /// sketch is empty.
    #[must_use]
    pub fn quantile(&self, share: f64) -> Option<f64> {
        if self.parts.count == 0 || share.is_nan() {
            return None;
        }
        if share <= 0.0 {
            return Some(self.parts.minimum);
        }
        if share >= 1.0 {
            return Some(self.parts.maximum);
        }
        let wanted = share * self.parts.count as f64;
        let mut seen = 0.0;
        for (value, weight) in self.weighted() {
            seen += weight as f64;
            if seen >= wanted {
                return Some(value);
            }
        }
        Some(self.parts.maximum)
    }

    /// Returns the share of the stream that is at most `value`, or `None` if the sketch is empty.
    #[must_use]
    pub fn rank(&self, value: f64) -> Option<f64> {
        if self.parts.count == 0 || value.is_nan() {
            return None;
        }
        let below: u64 = self.weighted().iter().filter(|pair| pair.0 <= value).map(|p| p.1).sum();
        Some(below as f64 / self.parts.count as f64)
    }

    fn extend_range(&mut self, low: f64, high: f64) {
        let empty = self.parts.count == 0;
        self.parts.minimum = if empty { low } else { self.parts.minimum.min(low) };
        self.parts.maximum = if empty { high } else { self.parts.maximum.max(high) };
    }

    /// Returns the stored values in ascending order, each with the number of values it represents.
    #[must_use]
    pub fn weighted(&self) -> Vec<(f64, u64)> {
        let mut pairs: Vec<(f64, u64)> = Vec::with_capacity(self.stored_values());
        for (level, values) in self.parts.levels.iter().enumerate() {
            pairs.extend(values.iter().map(|&value| (value, 1u64 << level)));
        }
        pairs.sort_by(|left, right| left.0.total_cmp(&right.0));
        pairs
    }

    /// Returns the capacity of a level: `k` for the highest, and two thirds of the level above for
    /// each other one.
    fn capacity(&self, level: usize) -> usize {
        let below = (self.parts.levels.len() - 1 - level) as i32;
        let room = f64::from(self.parts.k) * (2.0f64 / 3.0).powi(below);
        (room.ceil() as usize).max(LEVEL_MIN)
    }

    fn compact(&mut self) {
        let mut level = 0;
        while level < self.parts.levels.len() {
            if self.parts.levels[level].len() >= self.capacity(level) && level + 1 < LEVELS_MAX {
                if level + 1 == self.parts.levels.len() {
                    self.parts.levels.push(Vec::new());
                }
                self.promote(level);
            }
            level += 1;
        }
    }

    /// Moves every second value of a level to the next one. If the number of values is odd, the
    /// last one stays.
    fn promote(&mut self, level: usize) {
        let mut values = std::mem::take(&mut self.parts.levels[level]);
        values.sort_by(f64::total_cmp);
        if values.len() % 2 == 1 {
            self.parts.levels[level].extend(values.pop());
        }
        let coin = SeededRandom::new(u64::from(self.parts.k), self.parts.compactions).bits() & 1;
        self.parts.compactions = self.parts.compactions.wrapping_add(1);
        let moved = values.into_iter().skip(coin as usize).step_by(2);
        self.parts.levels[level + 1].extend(moved);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uniform(seed: u64, n: usize) -> KllSketch {
        let mut random = SeededRandom::new(seed, 0);
        let mut sketch = KllSketch::new(200);
        for _ in 0..n {
            sketch.insert(random.unit());
        }
        sketch
    }

    #[test]
    fn quantiles_of_a_uniform_stream_are_close() {
        let sketch = uniform(1, 100_000);
        assert!(sketch.stored_values() < 1_000, "{}", sketch.stored_values());
        for share in [0.01, 0.1, 0.5, 0.9, 0.99] {
            let quantile = sketch.quantile(share).unwrap();
            assert!((quantile - share).abs() < 0.015, "{quantile} for {share}");
            assert!((sketch.rank(share).unwrap() - share).abs() < 0.015);
        }
        assert!(sketch.quantile(0.0).unwrap() <= sketch.quantile(1.0).unwrap());
    }

    #[test]
    fn merging_is_like_one_stream() {
        let mut merged = KllSketch::new(200);
        for seed in 0..20 {
            merged.merge(&uniform(seed, 5_000)).unwrap();
        }
        assert_eq!(merged.count(), 100_000);
        assert!(merged.stored_values() < 1_200, "{}", merged.stored_values());
        assert!((merged.quantile(0.5).unwrap() - 0.5).abs() < 0.015);
        let other = KllSketch::new(100);
        assert_eq!(merged.merge(&other), Err(SketchError::DifferentAccuracy));
    }

    #[test]
    fn small_streams_are_exact_and_equal_streams_equal() {
        let mut sketch = KllSketch::new(200);
        assert_eq!(sketch.quantile(0.5), None);
        for value in [3.0, 1.0, 2.0, f64::NAN] {
            sketch.insert(value);
        }
        assert_eq!(sketch.count(), 3);
        assert_eq!([0.0, 0.5, 1.0].map(|s| sketch.quantile(s).unwrap()), [1.0, 2.0, 3.0]);
        assert_eq!(uniform(4, 10_000), uniform(4, 10_000));
    }

    #[test]
    fn invalid_sketch_parts_are_rejected() {
        let good: KllParts = uniform(1, 5_000).into();
        assert!(KllSketch::try_from(good.clone()).is_ok());
        let check = |damage: fn(&mut KllParts)| {
            let mut parts = good.clone();
            damage(&mut parts);
            assert_eq!(KllSketch::try_from(parts), Err(SketchError::Damaged));
        };
        check(|parts| parts.count += 1);
        check(|parts| parts.levels[0].push(f64::NAN));
        check(|parts| parts.levels.clear());
        check(|parts| parts.k = 0);
        check(|parts| parts.levels = vec![vec![]; 70]);
    }
}
