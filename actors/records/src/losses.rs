//! Named losses: the replicated list of records that the cluster no longer has, and the topic `losses`.
//!
//! Any member reports a loss. Searches and the alert `records_lost` name it until an operator accepts it.

mod ends;
pub(crate) mod ledger;
mod regions;
mod second_owners;
pub(crate) mod windows;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_alerts::{Alert, AlertSeverity};
use verdict_api::{LossAcceptance, LossList, LossReport};
use verdict_cluster::ClusterError;
use verdict_cluster::audit::{Access, record_access};
use verdict_cluster::journals::{Listings, Sources};
use verdict_cluster::keys::Caller;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::{Log, ProposeError};
use verdict_journal::JournalId;
use verdict_supervision::clock::now;

use crate::Records;
use crate::handle::Incoming;
use ledger::{CHECKPOINT, Entry, Ledger};
pub use ledger::{Loss, LossKind};
pub use windows::mark_windows_at_start;

const ALERT_SCOPE: &str = "losses";

/// The changes of the list, which the leader makes. The response is the list after the change.
#[derive(Serialize, Deserialize)]
pub(crate) enum LossRequest {
    Report(Loss),
    Accept { ids: Vec<String>, by: String },
}

impl Topic for LossRequest {
    type Feature = Records;
    const NAME: &'static str = "losses";
    type Response = LossList;

    fn senders(&self) -> Senders {
        match self {
            Self::Report(_) => Senders::Members,
            // A learner must not hide a loss.
            Self::Accept { .. } => Senders::Voters,
        }
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<LossList, ClusterError> {
        self.serve(incoming.cluster).await
    }
}

impl LossRequest {
    async fn send(self, cluster: &Records) -> Result<LossList, ClusterError> {
        match cluster.log().leader() {
            Some(leader) if leader == cluster.node_id() => self.serve(cluster).await,
            Some(leader) => cluster.request(leader, &self).await,
            None => Err(ProposeError::NoLeader.into()),
        }
    }

    async fn serve(self, cluster: &Records) -> Result<LossList, ClusterError> {
        let change = |ledger: &mut Ledger| match self {
            Self::Report(loss) => {
                ledger.add(loss, now());
                Ok(())
            }
            Self::Accept { ids, by } => ledger.accept(&ids, &by).map_err(|id| {
                let detail = format!("No loss has the id {id:.40}: run `verdict admin losses`.");
                ClusterError::new(Code::ObjectNotFound, detail, false)
            }),
        };
        cluster.change_ledger(change).await.map(|ledger| describe_losses(&ledger))
    }
}

impl Records {
    pub(crate) fn ledger(&self) -> Ledger {
        Ledger::read(&self.log().checkpoints())
    }

    /// Adds a loss to the list. For one that is listed, it sends nothing, so a duty may repeat the call.
    ///
    /// # Errors
    /// There is no leader. The caller tries again later.
    pub async fn report_loss(&self, loss: Loss) -> Result<(), ClusterError> {
        if self.ledger().has(&loss) {
            return Ok(());
        }
        LossRequest::Report(loss).send(self).await.map(drop)
    }

    /// Returns journals, each with a time. Rotation keeps the newest backup with the journal that began
    /// before that time, because it may have records that the cluster has lost.
    #[must_use]
    pub fn journals_to_keep(&self) -> Vec<(JournalId, TimestampMs)> {
        self.ledger().journals_to_keep()
    }

    /// Returns the losses of records as this node has them.
    #[must_use]
    pub fn list_losses(&self) -> LossList {
        let ledger = self.ledger();
        let entries = ledger.entries.iter().filter(|entry| entry.loss.kind.is_of_records());
        LossList { losses: entries.map(Entry::report).collect() }
    }

    /// Returns the losses of records and of window counts.
    #[must_use]
    pub fn list_all_losses(&self) -> LossList {
        describe_losses(&self.ledger())
    }

    /// Accepts losses for an operator, and enters each in the audit.
    ///
    /// # Errors
    /// An id is unknown, there is no leader, or this node is no voter.
    pub async fn accept_losses(
        &self,
        runtime: &Handle,
        caller: &Caller,
        acceptance: LossAcceptance,
    ) -> Result<LossList, ClusterError> {
        let LossAcceptance { ids, why } = acceptance;
        let request = LossRequest::Accept { ids: ids.clone(), by: caller.name.clone() };
        let list = request.send(self).await?;
        let why = why.map(|why| format!(": {why}")).unwrap_or_default();
        for loss in list.losses.iter().filter(|loss| ids.contains(&loss.id)) {
            let subject = format!("loss/{} ({} of node {}){why}", loss.id, loss.part, loss.node_id);
            record_access(Some(self), runtime, caller, Access::LossAccepted { subject }).await?;
        }
        Ok(list)
    }

    /// Returns the nodes that have lost decisions of a period, or whose journals no source has.
    #[must_use]
    pub fn nodes_with_losses(
        &self,
        sources: &Sources,
        since: Option<TimestampMs>,
        until: Option<TimestampMs>,
    ) -> BTreeSet<u64> {
        let ledger = self.ledger();
        let lost = ledger.open().filter(|loss| loss.overlaps(since, until)).map(|loss| loss.node);
        // The leader names these only once every member responds.
        let absent =
            ledger.journals.iter().filter(|id| sources.found.iter().all(|it| it.journal != **id));
        lost.chain(absent.map(|id| u64::from(id.node()))).collect()
    }

    /// Notes which journals exist, names those that are gone, and sets the alerts. Only for the leader.
    /// `removed` are the members that have just left, and that may have decided.
    pub(crate) async fn watch_losses(
        &self,
        listings: &Listings,
        removed: &[u64],
    ) -> Result<(), ClusterError> {
        let sources = Sources::of(listings);
        let found: BTreeSet<_> = sources.found.iter().map(|source| source.journal).collect();
        let change = |ledger: &mut Ledger| {
            ledger.note_journals(&found);
            // Both owners would also backfill each later window.
            for loss in second_owners::find_second_owners(listings, now()) {
                ledger.keep_open(loss, now());
            }
            if sources.silent.is_empty() {
                ledger.name_absent_journals(&found, now());
                removed.iter().for_each(|node| ledger.name_unlisted(*node, now()));
            }
            Ok(())
        };
        let losses = describe_losses(&self.change_ledger(change).await?).losses;
        let open = losses.iter().filter(|loss| loss.accepted_by.is_none());
        let firing: Vec<Alert> = open.map(alert_of).collect();
        if firing != self.firing_alerts(ALERT_SCOPE) {
            self.set_alerts(ALERT_SCOPE, firing).await?;
        }
        Ok(())
    }

    async fn change_ledger(
        &self,
        change: impl FnOnce(&mut Ledger) -> Result<(), ClusterError>,
    ) -> Result<Ledger, ClusterError> {
        let (log, _turn) = (self.log(), self.ledger_turn.lock().await);
        let term = self.term().or_else(|| log.leading_term()).ok_or(ProposeError::NoLeader)?;
        let checkpoints = log.checkpoints();
        let before = Ledger::read(&checkpoints);
        let mut ledger = before.clone();
        change(&mut ledger)?;
        if ledger != before {
            let stored = checkpoints.get(CHECKPOINT).cloned();
            let value = Some(ledger.encode());
            log.write_checkpoint(term, CHECKPOINT.to_owned(), stored.as_deref(), value).await?;
        }
        Ok(ledger)
    }
}

fn describe_losses(ledger: &Ledger) -> LossList {
    LossList { losses: ledger.entries.iter().map(Entry::report).collect() }
}

fn alert_of(loss: &LossReport) -> Alert {
    let LossReport { id, part, node_id, cause, .. } = loss;
    let (severity, state) = match loss.certain {
        true => (AlertSeverity::Critical, "lost"),
        false => (AlertSeverity::Warning, "possibly lost"),
    };
    let summary = format!(
        "{state}: {part} of node {node_id}, because {cause}. Read `verdict admin losses`, and then run \
         `verdict admin losses accept {id}`"
    );
    Alert::new("records_lost", format!("loss/{id}"), severity, summary)
}
