//! The adoption of another cluster's backups and archive, and the topic `backup_adoption`.

use std::sync::atomic::Ordering;
use std::time::Instant;

use serde::{Deserialize, Serialize};
use verdict_api::{AdoptedClusters, BackupAdoption, OtherCluster};
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;
use verdict_consensus::{Log, ProposeError};

use super::others::describe_others;
use super::owners::{FOLDER_SILENCE, silence_of};
use super::ownership::{CHECKPOINT, Ownership};
use super::places::Step;
use super::shared::blocking;
use crate::Records;
use crate::handle::Incoming;

/// The ids of the clusters that the leader adds to the adopted ones.
#[derive(Serialize, Deserialize)]
pub(crate) struct AdoptionRequest(Vec<String>);

impl Topic for AdoptionRequest {
    type Feature = Records;
    const NAME: &'static str = "backup_adoption";
    type Response = ();

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<(), ClusterError> {
        self.serve(incoming.cluster).await
    }
}

impl AdoptionRequest {
    async fn serve(self, cluster: &Records) -> Result<(), ClusterError> {
        let log = cluster.log();
        let term = log.leading_term().ok_or(ProposeError::NoLeader)?;
        let checkpoints = log.checkpoints();

        let mut own = Ownership::read(&checkpoints, log.cluster_id());
        own.adopted.extend(self.0);
        let stored = checkpoints.get(CHECKPOINT).cloned();
        let value = Some(own.encode());
        log.write_checkpoint(term, CHECKPOINT.to_owned(), stored.as_deref(), value).await?;

        cluster.backups.must_erase.store(true, Ordering::SeqCst);
        cluster.publish_ownership().await;
        Ok(())
    }
}

impl Records {
    pub(crate) fn ownership(&self) -> Ownership {
        Ownership::read(&self.log().checkpoints(), self.log().cluster_id())
    }

    /// Publishes this cluster's ownership in the store. After a failure, the duty `backup_age` repeats it.
    pub(crate) async fn publish_ownership(&self) {
        let cluster = self.clone();
        let publishing = blocking(move || cluster.backups.places()?.publish(&cluster.ownership()));
        if let Err(error) = publishing.await {
            tracing::debug!(%error, "the store lacks the ownership of this cluster");
            return;
        }
        self.backups.published_at.get_or_init(Instant::now);
    }

    /// Gives an ancestor that still runs the time to show it.
    async fn wait_for_sign_of_life(&self) -> Result<(), ClusterError> {
        self.publish_ownership().await;
        let Some(published_at) = self.backups.published_at.get() else {
            let detail = "This node cannot write to its store: see `verdict admin alerts`.";
            return Err(ClusterError::new(Code::StorageFailed, detail, true));
        };

        let silence = silence_of(&self.backups.settings.archive);
        let left = silence.saturating_sub(published_at.elapsed());
        if left > FOLDER_SILENCE {
            let seconds = left.as_secs();
            let detail =
                format!("The old cluster may still show that it runs: ask again in {seconds} s.");
            return Err(ClusterError::new(Code::Overloaded, detail, true));
        }
        tokio::time::sleep(left).await;
        Ok(())
    }

    /// Returns the clusters in the store that this one has not adopted. Blocking.
    pub(crate) fn other_clusters(&self) -> Step<Vec<OtherCluster>> {
        let places = self.backups.places()?;
        let own = self.ownership();
        describe_others(places, &places.owners()?.with(&own), &own.cluster_id)
    }

    /// Makes this cluster the writer of other clusters' backups and archives.
    ///
    /// # Errors
    /// The store fails or has no such cluster, that cluster may still run, or there is no leader.
    pub async fn adopt_backups(
        &self,
        wanted: BackupAdoption,
    ) -> Result<AdoptedClusters, ClusterError> {
        self.backups.require_store()?;
        if wanted.cluster.as_deref().is_some_and(|id| self.ownership().owns(id)) {
            return Ok(AdoptedClusters { adopted: Vec::new() });
        }

        if !wanted.force && self.ownership().awaits_adoption() {
            self.wait_for_sign_of_life().await?;
        }

        let cluster = self.clone();
        let others = blocking(move || cluster.other_clusters()).await;
        let others = others
            .map_err(|error| ClusterError::new(Code::StorageFailed, error.to_string(), true))?;
        let adopted = choose(others, &wanted)?;

        let request =
            AdoptionRequest(adopted.iter().map(|other| other.cluster_id.clone()).collect());
        match self.log().leader().ok_or(ProposeError::NoLeader)? {
            _ if adopted.is_empty() => {}
            leader if leader == self.node_id() => request.serve(self).await?,
            leader => self.request(leader, &request).await?,
        }
        Ok(AdoptedClusters { adopted })
    }
}

/// Returns the clusters that a request means, unless one of them may still write to the store.
fn choose(
    mut others: Vec<OtherCluster>,
    wanted: &BackupAdoption,
) -> Result<Vec<OtherCluster>, ClusterError> {
    let named = wanted.cluster.as_deref();
    others.retain(|other| named.map_or(other.ancestor, |id| id == other.cluster_id));
    if let Some(id) = named.filter(|_| others.is_empty()) {
        let detail = format!("The store has no cluster {id:.64}: run `verdict backup --list`.");
        return Err(ClusterError::new(Code::ObjectNotFound, detail, false));
    }

    if let Some(running) = others.iter().find(|other| other.may_run && !wanted.force) {
        let detail = format!(
            "The cluster {} may still use its backups, and an adoption lets this cluster delete them. \
             If all of its nodes have stopped for good, add --force.",
            running.cluster_id
        );
        return Err(ClusterError::new(Code::ChangeInvalid, detail, false));
    }
    Ok(others)
}
