//! The decisions that rollouts want reviewed, on their way from the leader's controller to its cases.
//!
//! The controller names them again at each judgement, so nothing here must survive a restart.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// The ids of the wanted decisions, by run.
#[derive(Default)]
pub struct WantedReviews(Mutex<BTreeMap<u64, Vec<u128>>>);

impl WantedReviews {
    /// Replaces the decisions of a run.
    pub fn set(&self, run: u64, decisions: Vec<u128>) {
        let mut wanted = self.0.lock();
        if decisions.is_empty() {
            wanted.remove(&run);
        } else {
            wanted.insert(run, decisions);
        }
    }

    /// Removes and returns the decisions of all runs.
    pub fn take(&self) -> BTreeMap<u64, Vec<u128>> {
        std::mem::take(&mut *self.0.lock())
    }
}
