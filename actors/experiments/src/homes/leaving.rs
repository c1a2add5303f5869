//! The last deliveries of a node that stops or is removed.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use verdict_actors::Handle;
use verdict_actors::placement::SHARD_HOLDERS;
use verdict_cluster::ClusterError;
use verdict_config::Code;
use verdict_consensus::NodeId;

use super::requests::{RowRequest, RowResponse};
use crate::Experiments;
use crate::ledger::holders;
use crate::ledger::plan::count_sole_copies;

/// Time after which a removal no longer waits for the node's rows.
const PREPARATION_TIMEOUT: Duration = Duration::from_secs(4);
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

impl Experiments {
    /// Delivers this node's events before it stops or leaves. Returns whether other nodes have all
    /// of them. A removal then counts as no loss, unless the node records more.
    pub async fn deliver_last_events(&self, runtime: &Handle) -> bool {
        let homes = self.all_homes();
        let delivered = join_all(homes.iter().map(|one| one.deliver_last_of_home(runtime))).await;
        !delivered.contains(&false)
    }

    async fn deliver_last_of_home(&self, runtime: &Handle) -> bool {
        let home = self.home();
        if !*home.active.borrow() {
            return true;
        }
        let flushed = self.flush(runtime).await;
        let progress = home.progress.borrow().clone();
        let has_all = |node_id: &NodeId| {
            *node_id != self.node_id()
                && progress.get(node_id).is_some_and(|one| one.has_reached(flushed.end))
        };
        // Without a host, nothing could take the events. Rows that stay here block a drain.
        let hosts = self.hosts(runtime);
        let mut shards = 0..verdict_experiments::event::SHARDS;
        if !hosts.is_empty() && !shards.all(|shard| holders(&hosts, shard).iter().any(has_all)) {
            return false;
        }
        home.flushed.send_replace(Some((flushed.end, Instant::now())));
        let mut progress = home.progress.subscribe();
        let announced = progress.wait_for(|all| {
            runtime.experiments().events_end() > flushed.end
                || all.values().all(|one| one.flushed || one.fails)
        });
        let _ = timeout(ANNOUNCEMENT_TIMEOUT, announced).await;
        true
    }

    /// Delivers this node's events, and returns what its removal would still lose.
    pub(super) async fn prepare_removal(
        &self,
        runtime: &Handle,
        members: &[NodeId],
    ) -> Result<Option<String>, ClusterError> {
        // This node may be the only one with the last events of a node that was just removed.
        if self.member_ids() != members {
            return Ok(Some("another list of the members".to_owned()));
        }
        if !self.deliver_last_events(runtime).await {
            return Ok(Some("events that no other holder has".to_owned()));
        }
        let mut sole_copies = 0;
        for one in self.all_homes() {
            let own = one.own_ledger(runtime).await?;
            sole_copies += count_sole_copies(&own, &one.fetch_ledgers(runtime, &own.members).await);
        }
        Ok(match (sole_copies, self.outbox().status().entries) {
            (0, 0) => None,
            (0, entries) => Some(format!("{entries} entries in its outbox")),
            (shards, _) => Some(format!("rows of {shards} shards that no other holder has")),
        })
    }

    /// Waits like [`Self::secure_rows_of`], but never fails: a member must not be able to prevent
    /// its own removal.
    pub async fn try_to_secure_rows_of(&self, runtime: &Handle, node_id: NodeId) {
        if let Err(error) = self.secure_rows_of(runtime, node_id).await {
            tracing::warn!(node_id, %error, "the removal of a member may lose rows");
        }
    }

    /// Waits briefly until a member can go without a loss. A member that is away has nothing to
    /// wait for.
    ///
    /// # Errors
    /// The member still has rows, events or outcomes that no other node has.
    pub async fn secure_rows_of(
        &self,
        runtime: &Handle,
        node_id: NodeId,
    ) -> Result<(), ClusterError> {
        if !*self.home().active.borrow() || self.member_ids().len() < SHARD_HOLDERS {
            return Ok(());
        }
        let mut at_risk = "events to deliver".to_owned();
        let waiting = async {
            while let Ok(RowResponse::AtRisk(Some(what))) =
                self.ask(runtime, node_id, RowRequest::PrepareRemoval(self.member_ids())).await
            {
                at_risk = what;
                sleep(RETRY_INTERVAL).await;
            }
        };
        let waited = timeout(PREPARATION_TIMEOUT, waiting).await;
        waited.map_err(|_| {
            let detail = format!(
                "Node {node_id} still has {at_risk}. Start or remove members that are away, move \
                 flows that only this node serves to other regions, and try again."
            );
            ClusterError::new(Code::PeerUnreachable, detail, true)
        })
    }
}
