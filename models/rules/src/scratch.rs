//! Working memory that evaluations reuse: the bitsets of the index and the cache of the evaluator.

use crate::evaluator::EvaluationCache;
use crate::index::Survivors;

/// Working memory of evaluations, reused across requests and rule sets. Each worker has one.
#[derive(Debug, Default)]
pub struct Scratch {
    pub(crate) survivors: Survivors,
    pub(crate) cache: EvaluationCache,
}

impl Scratch {
    /// Creates empty working memory, which grows as rule sets need it.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}
