//! Cache of model results by (model content hash, row hash). A model's output depends on nothing
//! else.
//!
//! The key contains the whole content hash, so a hit never crosses versions. The row hash is the
//! first 128 bits of a SHA-256 and not a faster hash, because rows come from untrusted clients.
//! With colliding rows, one could be decided by the result of the other.

use std::sync::Arc;

use sha2::{Digest, Sha256};
use verdict_config::model::{ModelOutput, ModelRow, ModelValue};

/// Key of a cached result.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ResultKey {
    model: Arc<str>,
    row: [u8; 16],
}

/// Cache of model results. Clones share it.
#[derive(Debug, Clone)]
pub struct ResultCache {
    results: moka::sync::Cache<ResultKey, Arc<ModelOutput>>,
}

impl ResultCache {
    /// Creates a cache of at most `results_max` results.
    #[must_use]
    pub fn new(results_max: u64) -> Self {
        Self { results: moka::sync::Cache::new(results_max) }
    }

    /// Returns the cache key of a row for a model.
    #[must_use]
    pub fn key(model: &Arc<str>, row: &ModelRow) -> ResultKey {
        ResultKey { model: Arc::clone(model), row: row_hash(row) }
    }

    /// Returns a cached result.
    #[must_use]
    pub fn get(&self, key: &ResultKey) -> Option<ModelOutput> {
        let found = self.results.get(key);
        let name = if found.is_some() {
            "verdict_inference_cache_hits_total"
        } else {
            "verdict_inference_cache_misses_total"
        };
        metrics::counter!(name).increment(1);
        found.map(|output| (*output).clone())
    }

    /// Stores a result.
    pub fn insert(&self, key: ResultKey, output: &ModelOutput) {
        self.results.insert(key, Arc::new(output.clone()));
    }

    /// Returns the number of cached results, pending changes included.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.results.run_pending_tasks();
        self.results.entry_count()
    }

    /// Returns whether the cache is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Returns a 128-bit hash of the cells, each with its kind and length, so that no two rows are
/// encoded alike.
fn row_hash(row: &ModelRow) -> [u8; 16] {
    let mut hasher = Sha256::new();
    for value in row {
        match value {
            ModelValue::Missing => hasher.update([0]),
            ModelValue::Text(text) => {
                hasher.update([1]);
                hasher.update((text.len() as u64).to_le_bytes());
                hasher.update(text.as_bytes());
            }
            ModelValue::Number(number) => {
                hasher.update([2]);
                hasher.update(number.to_bits().to_le_bytes());
            }
        }
    }
    let digest = hasher.finalize();
    std::array::from_fn(|position| digest[position])
}

#[cfg(test)]
mod tests {
    use verdict_config::model::Embedding;

    use super::*;

    fn text(text: &str) -> ModelValue {
        ModelValue::Text(text.to_owned())
    }

    #[test]
    fn rows_that_differ_have_different_hashes() {
        let rows = [
            vec![text("ab"), text("c")],
            vec![text("a"), text("bc")],
            vec![text("abc")],
            vec![text("abc"), ModelValue::Missing],
            vec![ModelValue::Number(0.0)],
            vec![ModelValue::Number(-0.0)],
            vec![],
        ];
        for (left, right) in rows.iter().zip(rows.iter().skip(1)) {
            assert_ne!(row_hash(left), row_hash(right), "{left:?} {right:?}");
        }
    }

    #[test]
    fn the_default_size_answers_most_of_a_million_texts_drawn_by_zipfs_law() {
        let cache = ResultCache::new(crate::InferenceOptions::default().cache_results_max);
        let output = ModelOutput::Embedding(Embedding { values: vec![], kernel: String::new() });
        let add = |sum: &mut f64, rank: u32| {
            *sum += 1.0 / f64::from(rank);
            Some(*sum)
        };
        let shares: Vec<f64> = (1..=100_000).scan(0.0, add).collect();
        let (model, mut hits) = (Arc::from("model"), 0);
        for request in 0..1_000_000 {
            let random = u128::from_le_bytes(row_hash(&vec![ModelValue::Number(request.into())]));
            let drawn = random as f64 / u128::MAX as f64 * shares[shares.len() - 1];
            let rank = shares.partition_point(|share| *share < drawn);
            let key = ResultCache::key(&model, &vec![text(&rank.to_string())]);
            match cache.get(&key) {
                Some(_) => hits += 1,
                None => cache.insert(key, &output),
            }
        }
        assert!(hits >= 850_000, "{hits}");
    }

    #[test]
    fn a_result_is_found_for_its_model_only_and_the_size_is_bounded() {
        let cache = ResultCache::new(50);
        let output = ModelOutput::Embedding(Embedding { values: vec![0.5], kernel: "flex".into() });
        let (old, new): (Arc<str>, Arc<str>) = ("aa".into(), "bb".into());
        let row = vec![text("x")];
        cache.insert(ResultCache::key(&old, &row), &output);
        assert_eq!(cache.get(&ResultCache::key(&old, &row)), Some(output.clone()));
        assert_eq!(cache.get(&ResultCache::key(&new, &row)), None);
        for number in 0..1_000 {
            let row = vec![ModelValue::Number(f64::from(number))];
            cache.insert(ResultCache::key(&old, &row), &output);
        }
        assert!((1..=50).contains(&cache.len()));
    }
}
