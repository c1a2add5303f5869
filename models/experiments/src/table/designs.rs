//! The experiments that the tables of a node follow.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::definition::ExperimentState;

use crate::design::Design;
use crate::event::TextHash;
use crate::summary::Summary;
use crate::tally::CompiledDesign;

/// The compiled designs of all experiments, and the runs whose rows must go.
#[derive(Debug, Default)]
pub struct Designs {
    given: Vec<Arc<Design>>,
    compiled: BTreeMap<u64, Arc<CompiledDesign>>,
    deleted: BTreeSet<u64>,
}

impl Designs {
    /// Compiles the designs. Drafts belong to `kept`, because their covariates need outcomes from
    /// before the start.
    #[must_use]
    pub fn new(kept: &[Arc<Design>], deleted_runs: &[u64]) -> Self {
        let compiled = kept.iter().map(|design| CompiledDesign::new(Arc::clone(design)));
        Self {
            given: kept.to_vec(),
            compiled: compiled.map(|design| (design.run, Arc::new(design))).collect(),
            deleted: deleted_runs.iter().copied().collect(),
        }
    }

    /// Returns whether [`Self::new`] would give the same designs.
    #[must_use]
    pub fn equals(&self, kept: &[Arc<Design>], deleted_runs: &[u64]) -> bool {
        self.given.len() == kept.len()
            && self.given.iter().zip(kept).all(|(old, new)| Arc::ptr_eq(old, new) || old == new)
            && self.deleted == deleted_runs.iter().copied().collect()
    }

    /// Returns a run's summary without units; `None` for a draft, a deleted or an unknown run.
    #[must_use]
    pub fn empty_summary(&self, run: u64) -> Option<Summary> {
        self.get(run).map(|design| design.empty_summary())
    }

    pub(super) fn get(&self, run: u64) -> Option<&Arc<CompiledDesign>> {
        let design = self.compiled.get(&run).filter(|_| !self.is_deleted(run));
        design.filter(|compiled| compiled.design.experiment.state != ExperimentState::Draft)
    }

    pub(super) fn is_deleted(&self, run: u64) -> bool {
        self.deleted.contains(&run)
    }

    /// Returns the runs and drafts that read outcomes of this name.
    pub(super) fn readers(&self, name: TextHash) -> impl Iterator<Item = u64> {
        let designs = self.compiled.values();
        let readers = designs.filter(move |design| design.metrics.iter().any(|m| m.reads(name)));
        readers.map(|design| design.run)
    }

    /// Returns the longest window of a covariate.
    pub(super) fn covariate_window_ms(&self) -> i64 {
        let metrics = self.given.iter().flat_map(|design| &design.metrics);
        metrics.filter_map(|metric| metric.covariate.as_ref()?.window).max().unwrap_or_default().0
    }
}
