//! The features of a member, as the handlers of routes use them.

use verdict_automation::Automation;
use verdict_experiment_runs::Experiments;
use verdict_people::People;
use verdict_records::Records;

/// The handle of each feature. Cheap to clone.
#[derive(Clone)]
pub struct Features {
    /// The runs of experiments.
    pub experiments: Experiments,
    /// Decisions, outcomes, erasures, copies and backups.
    pub records: Records,
    /// Rollouts, learning and monitoring.
    pub automation: Automation,
    /// Cases, drafts and sign-on.
    pub people: People,
}
