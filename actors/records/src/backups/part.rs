//! A member's part of a backup, and the topic by which the leader asks for it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufWriter;

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::outbox::OutboxEntry;
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;
use verdict_journal::JournalId;

use super::journal_part::{check_region, write_journal};
use super::places::{Item, MemberPart, Step, time_of};
use super::shared::blocking;
use crate::Records;
use crate::handle::Incoming;

/// The request for a part of a backup. The response says whether the part is in the store.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PartRequest {
    pub id: String,
    /// The journals to write. Without any, the member writes its rows and its outbox.
    pub journals: Vec<JournalId>,
}

impl PartRequest {
    /// Returns the object with the [`MemberPart`] of a member.
    pub fn object(&self, member: u64) -> String {
        let part = if self.journals.is_empty() { "rows" } else { "journals" };
        format!("backups/{}/members/{member}/{part}.json", self.id)
    }
}

impl Topic for PartRequest {
    type Feature = Records;
    const NAME: &'static str = "backup_parts";
    type Response = bool;

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<bool, ClusterError> {
        incoming.cluster.poll_part(incoming.runtime, &self)
    }
}

impl Records {
    /// Begins a part unless another one is being written. Returns whether it is done.
    pub(crate) fn poll_part(
        &self,
        runtime: &Handle,
        request: &PartRequest,
    ) -> Result<bool, ClusterError> {
        let failed = |detail: &str| ClusterError::new(Code::StorageFailed, detail, false);
        time_of(&request.id).ok_or_else(|| failed("the id of the backup is invalid"))?;
        let (object, mut task) = (request.object(self.node_id()), self.backups.part.lock());
        match &*task {
            Some((_, None)) => return Ok(false),
            Some((known, Some(result))) if *known == object => {
                return result.as_ref().map(|()| true).map_err(|detail| failed(detail));
            }
            _ => *task = Some((object.clone(), None)),
        }
        let (cluster, handle, request) = (self.clone(), runtime.clone(), request.clone());
        runtime.spawn_background("backup", async move {
            let result = write_part(&cluster, &handle, request).await;
            let result = Some(result.map_err(|error| error.to_string()));
            *cluster.backups.part.lock() = Some((object, result));
        });
        Ok(false)
    }
}

async fn write_part(cluster: &Records, runtime: &Handle, request: PartRequest) -> Step<()> {
    let mut journals = Vec::new();
    for journal in &request.journals {
        journals.push(runtime.journals().open(*journal).await?.journals().current());
    }
    let node = cluster.clone();
    let writing = blocking(move || {
        let (backups, id, node_id) = (&node.backups, &request.id, node.node_id());
        let places = backups.places()?;
        let region = backups.settings.node.region.clone();
        let mut part =
            MemberPart { node_id, region, journals: Vec::new(), rows: Vec::new(), outbox: None };
        for journal in &journals {
            check_region(&node, journal)?;
        }
        if !journals.is_empty() {
            // First, so that an outcome that is being delivered is not missing in both.
            part.outbox = write_outbox(&node, id)?;
        }
        for journal in &journals {
            part.journals.push(write_journal(&node, id, journal)?);
        }
        if journals.is_empty() {
            let scratch = backups.scratch()?;
            for (folder, home) in node.experiments.homes_with_rows() {
                let path = scratch.0.join("rows");
                home.export_rows(&mut BufWriter::new(File::create(&path)?))?;
                let object = format!("backups/{id}/members/{node_id}/{folder}.rows");
                part.rows.push(places.put_file(&folder, object, &path)?);
            }
        }
        Ok(places.data.put(&request.object(node_id), &serde_json::to_vec(&part)?)?)
    });
    writing.await?;
    // The rows come after all journals, so they have every event of these.
    cluster.experiments.deliver_rows(runtime).await;
    Ok(())
}

/// Stores the waiting outcomes. Waiting erasures have their notes.
fn write_outbox(cluster: &Records, id: &str) -> Step<Option<Item>> {
    let mut waiting = BTreeMap::new();
    for node_id in cluster.outbox().nodes() {
        let entries = cluster.outbox().next(node_id, usize::MAX, u64::MAX)?;
        let entries = entries.into_iter().map(|(_, entry)| entry);
        let outcomes = entries.filter(|entry| matches!(entry, OutboxEntry::Outcome(_)));
        waiting.insert(node_id, outcomes.collect::<Vec<_>>());
    }
    if waiting.values().all(Vec::is_empty) {
        return Ok(None);
    }
    let name = format!("members/{}/outbox", cluster.node_id());
    cluster.backups.places()?.put_sealed(id, &name, serde_json::to_vec(&waiting)?).map(Some)
}
