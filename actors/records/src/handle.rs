//! The handle of the records of the cluster.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use verdict_cluster::start::{StartError, settings_error};
use verdict_cluster::{Cluster, Feature};
use verdict_config::settings::Settings;
use verdict_experiment_runs::Experiments;

use crate::backups::shared::Backups;
use crate::lags::Lags;

pub(crate) type Agent = verdict_cluster::duty::Agent<Records>;
pub(crate) type Leader = verdict_cluster::duty::Leader<Records>;
pub(crate) type Incoming<'a> = verdict_cluster::topic::Incoming<'a, Records>;

/// The cluster, with this node's share in the records of the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Records {
    /// Outcomes and backups reach the rows of experiments.
    pub(crate) experiments: Experiments,
    pub(crate) backups: Arc<Backups>,
    pub(crate) erasures: Arc<AtomicU64>,
    pub(crate) lags: Arc<Lags>,
    /// Held while the leader changes the list of losses.
    pub(crate) ledger_turn: Arc<tokio::sync::Mutex<()>>,
}

impl Records {
    /// Opens the stores of backups.
    ///
    /// # Errors
    /// The settings of a store are invalid.
    pub fn open(experiments: Experiments, settings: &Settings) -> Result<Self, StartError> {
        let backups = Backups::open(settings, experiments.log().cluster_id());
        let backups = backups.map_err(|fault| settings_error(&fault))?;
        Ok(Self {
            experiments,
            backups: Arc::new(backups),
            erasures: Arc::default(),
            lags: Arc::default(),
            ledger_turn: Arc::default(),
        })
    }

    /// Returns the number of erasures that this node has performed since its start.
    #[must_use]
    pub fn erasures_performed(&self) -> u64 {
        self.erasures.load(Ordering::Acquire)
    }
}

impl Feature for Records {
    fn cluster(&self) -> &Cluster {
        &self.experiments
    }

    fn in_term(&self, term: u64) -> Self {
        Self { experiments: self.experiments.in_term(term), ..self.clone() }
    }
}

impl Deref for Records {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        self.cluster()
    }
}
