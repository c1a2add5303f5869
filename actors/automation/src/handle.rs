//! The handle of rollouts, learning and monitoring.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use verdict_cluster::{Cluster, Feature};
use verdict_config::settings::Settings;
use verdict_experiment_runs::Experiments;

use crate::learning::job_board::JobBoard;

pub(crate) type Agent = verdict_cluster::duty::Agent<Automation>;
pub(crate) type Leader = verdict_cluster::duty::Leader<Automation>;
pub(crate) type Incoming<'a> = verdict_cluster::topic::Incoming<'a, Automation>;

/// The cluster, with this node's share in rollouts, learning and monitoring. Cheap to clone.
#[derive(Clone)]
pub struct Automation {
    /// The results of experiments are evidence for ramps and triggers.
    pub(crate) experiments: Experiments,
    pub(crate) jobs: Arc<JobBoard>,
    /// Interval between two polls of a member for the evidence of a rollout.
    pub(crate) rollout_interval: Duration,
    /// The number of notices of open circuit breakers, by their sender.
    pub(crate) trip_notices: watch::Sender<BTreeMap<u64, u64>>,
}

impl Automation {
    /// Creates the handle.
    #[must_use]
    pub fn new(experiments: Experiments, settings: &Settings) -> Self {
        Self {
            experiments,
            jobs: Arc::new(JobBoard::new(settings)),
            rollout_interval: Duration::from_millis(settings.rollouts.interval_ms),
            trip_notices: watch::Sender::default(),
        }
    }
}

impl Feature for Automation {
    fn cluster(&self) -> &Cluster {
        &self.experiments
    }

    fn in_term(&self, term: u64) -> Self {
        Self { experiments: self.experiments.in_term(term), ..self.clone() }
    }
}

impl Deref for Automation {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        self.cluster()
    }
}
