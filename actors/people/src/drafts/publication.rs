//! The writing of drafts, and the duty that publishes them at their time and raises their alerts.

use std::collections::BTreeMap;
use std::time::Duration;

use verdict_actors::{Handle, Proposal};
use verdict_alerts::{Alert, AlertSeverity};
use verdict_api::DraftView;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_config::ObjectKind;
use verdict_config::definition::{ChangeDraft, Publication};
use verdict_config::time::DAY_MS;
use verdict_consensus::experiments::Intent;
use verdict_consensus::guards::changes_of;
use verdict_consensus::rollouts::is_frozen;
use verdict_consensus::{Author, Change, ChangeSet, Log};
use verdict_supervision::clock;

use super::view;
use crate::People;
use crate::handle::{Agent, Leader};

const AUTHOR: &str = "duty:drafts";

/// Returns the change that stores a draft in place of the one that was read.
pub(super) fn put(found: &DraftView) -> Change {
    let body = serde_json::to_vec(&found.draft).unwrap_or_default();
    Change::put(ObjectKind::ChangeDraft, &found.name, body).expecting(found.revision)
}

/// The author of one change set.
pub(super) struct Writer<'a> {
    pub cluster: &'a People,
    pub runtime: &'a Handle,
    pub author: Author,
    pub request_id: String,
}

impl Writer<'_> {
    pub async fn write(&self, why: String, changes: Vec<Change>) -> Result<(), ClusterError> {
        let change_set = ChangeSet::new(&self.request_id, why, changes);
        let proposal = Proposal { change_set, author: self.author.clone() };
        let (Proposal { change_set, author }, _) =
            self.runtime.changes().prepare_proposal(proposal).await?;
        let proposed = self.cluster.propose(change_set, author).await;
        proposed.map(drop).map_err(|error| verdict_actors::RuntimeError::from(error).into())
    }

    pub async fn plan(&self, draft: &ChangeDraft) -> Result<ChangeSet, ClusterError> {
        let set = ChangeSet::new(&self.request_id, &draft.why, changes_of(draft));
        Ok(self.runtime.changes().plan(Intent::Changes(set)).await?.0)
    }

    /// Applies the planned changes of a draft together with the record of its publication.
    pub async fn publish(
        &self,
        mut found: DraftView,
        mut set: ChangeSet,
        order: Publication,
    ) -> Result<(), ClusterError> {
        let draft = &mut found.draft;
        (draft.schedule, draft.failure, draft.published) = (None, None, Some(order));
        set.changes.push(put(&found));
        self.write(set.why, set.changes).await
    }
}

/// The duty of the leader for drafts.
pub(crate) struct PublishDrafts {
    runtime: Handle,
    /// Each draft with its revision, and without its changes.
    known: BTreeMap<String, (u64, ChangeDraft)>,
}

impl LeaderDuty for PublishDrafts {
    type Feature = People;
    const NAME: &'static str = "drafts";
    const PERIOD: Duration = Duration::from_millis(500);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), known: BTreeMap::new() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (cluster, now, mut before) =
            (&leader.cluster, clock::now(), std::mem::take(&mut self.known));
        for object in leader.catalogue.of_kind(ObjectKind::ChangeDraft) {
            let name = object.id.name.to_string();
            let known = before.remove(&name).filter(|(revision, _)| *revision == object.revision);
            let read = || {
                let draft =
                    ChangeDraft { changes: Vec::new(), ..object.parse().unwrap_or_default() };
                (object.revision, draft)
            };
            self.known.insert(name, known.unwrap_or_else(read));
        }
        let alerts: Vec<Alert> =
            self.known.iter().filter_map(|(name, it)| find_alert(name, &it.1)).collect();
        if !(alerts.is_empty() && cluster.firing_alerts(Self::NAME).is_empty()) {
            cluster.set_alerts(Self::NAME, alerts).await?;
        }
        let scheduled =
            self.known.iter().filter_map(|(name, it)| Some((it.1.schedule.as_ref()?.at, name)));
        let due = scheduled.min().filter(|(at, _)| *at <= now && !is_frozen(&leader.catalogue));
        if let Some((_, name)) = due {
            publish_due(cluster, &self.runtime, name).await?;
        }
        Ok(if self.known.is_empty() { Next::Change } else { Next::Period })
    }
}

/// Publishes a draft under the name of the person who set its time, or stores why that fails.
async fn publish_due(cluster: &People, runtime: &Handle, name: &str) -> Result<(), ClusterError> {
    let _writing = cluster.drafting.lock().await;
    let (catalogue, now) = (cluster.log().catalogue(), clock::now());
    let Some(object) = catalogue.find(ObjectKind::ChangeDraft, name) else { return Ok(()) };
    let mut found = view(&catalogue, name, (object.revision, object.parse().unwrap_or_default()));
    let Some(order) = found.draft.schedule.take().filter(|it| it.at <= now) else { return Ok(()) };
    let request_id = format!("draft-due-{}", found.revision);
    let writer = Writer { cluster, runtime, author: Author::named(&order.by), request_id };
    let publishing = async {
        let set = writer.plan(&found.draft).await?;
        writer.publish(found.clone(), set, Publication { at: now, ..order }).await
    };
    match publishing.await {
        Err(error) if !error.retryable => {
            found.draft.failure = Some(format!("{} {error}", error.code))
        }
        result => return result,
    }
    let writer = Writer { author: Author::named(AUTHOR), ..writer };
    writer.write(format!("the draft {name} could not be published"), vec![put(&found)]).await
}

fn find_alert(name: &str, draft: &ChangeDraft) -> Option<Alert> {
    let subject = || format!("draft/{name}");
    if let Some(failure) = &draft.failure {
        return Some(Alert::new("draft_failed", subject(), AlertSeverity::Warning, failure));
    }
    let Publication { by, at, emergency, .. } = draft.published.as_ref()?;
    let reason = emergency.as_ref().filter(|_| clock::now().0 < at.0 + DAY_MS)?;
    let summary = format!("{by} published without an approval: {reason}");
    Some(Alert::new("approval_overridden", subject(), AlertSeverity::Critical, summary))
}
