//! The handle of the runs of experiments.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use verdict_cluster::start::{StartError, cluster_error};
use verdict_cluster::{Cluster, Feature};
use verdict_config::settings::Settings;
use verdict_supervision::spawn;

use crate::home::{Home, HomeSet};

pub(crate) type Agent = verdict_cluster::duty::Agent<Experiments>;
pub(crate) type Leader = verdict_cluster::duty::Leader<Experiments>;
pub(crate) type Incoming<'a> = verdict_cluster::topic::Incoming<'a, Experiments>;

/// The cluster, with this node's share in the runs of experiments. Cheap to clone.
#[derive(Clone)]
pub struct Experiments {
    cluster: Cluster,
    /// The rows of units.
    pub(crate) homes: Arc<HomeSet>,
    /// The rows that this handle works on, or `None` for the shared ones.
    pub(crate) rows: Option<Arc<Home>>,
    /// Interval between regular checkpoints.
    pub(crate) checkpoint_interval: Duration,
}

impl Experiments {
    /// Opens the rows of units.
    ///
    /// # Errors
    /// Their files cannot be read.
    pub async fn open(cluster: Cluster, settings: &Settings) -> Result<Self, StartError> {
        let data_dir = PathBuf::from(&settings.node.data_dir);
        let limits = settings.experiments.clone();
        let checkpoint_interval = Duration::from_millis(limits.checkpoint_interval_ms);
        let node_id = cluster.node_id();
        let opening = spawn::blocking("start", move || HomeSet::open(&data_dir, node_id, &limits));
        let opened = opening.await.map_err(|error| StartError::Process(error.to_string()))?;
        let homes = Arc::new(opened.map_err(|error| cluster_error(&error))?);
        Ok(Self { cluster, homes, rows: None, checkpoint_interval })
    }

    /// Returns a handle that works on other rows.
    pub(crate) fn in_home(&self, home: &Arc<Home>) -> Self {
        Self { rows: Some(Arc::clone(home)), ..self.clone() }
    }
}

impl Feature for Experiments {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn in_term(&self, term: u64) -> Self {
        Self { cluster: self.cluster.in_term(term), ..self.clone() }
    }
}

impl Deref for Experiments {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        self.cluster()
    }
}
