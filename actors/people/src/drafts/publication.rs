//! The writing of drafts, and the duty that publishes them at their time and raises their alerts.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde_json::{Map, Value as Json};
use tokio::time::timeout;
use verdict_actors::{Handle, Proposal};
use verdict_api::DraftView;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next, report_failed_step};
use verdict_config::definition::{ChangeDraft, Publication};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::experiments::Intent;
use verdict_consensus::guards::changes_of;
use verdict_consensus::rollouts::is_frozen;
use verdict_consensus::{Author, Change, ChangeSet, Log};
use verdict_supervision::clock;

use super::schedule::Schedule;
use super::{refusal, view};
use crate::People;
use crate::handle::{Agent, Leader};

const AUTHOR: &str = "duty:drafts";

/// Returns the change that stores a draft in place of the one that was read.
pub(super) fn put(found: &DraftView) -> Change {
    let body = serde_json::to_vec(&found.draft).unwrap_or_default();
    Change::put(ObjectKind::ChangeDraft, &found.name, body).expecting(found.revision)
}

/// The keys of a rollout that change no object, and so need no approval of their own.
const PACE_KEYS: [&str; 6] =
    ["flow", "other_flows", "steps", "guardrails", "without_guardrails", "watch_for"];

/// Returns a draft that starts the rollout of another one's changes.
pub(super) fn as_rollout(
    found: &DraftView,
    pace: &Map<String, Json>,
) -> Result<ChangeDraft, ClusterError> {
    if pace.keys().any(|key| !PACE_KEYS.contains(&key.as_str())) {
        let detail = format!("`rollout` takes only {}.", PACE_KEYS.join(", "));
        return Err(ClusterError::new(Code::RequestInvalid, detail, false));
    }
    if found.draft.changes.iter().any(|change| change.patch) {
        return Err(refusal("A rollout takes no patch of a list: publish this draft at once."));
    }
    Ok(found.draft.as_rollout(&found.name, pace))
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
    schedule: Schedule,
}

impl LeaderDuty for PublishDrafts {
    type Feature = People;
    const NAME: &'static str = "drafts";
    const PERIOD: Duration = Duration::from_millis(500);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), schedule: Schedule::default() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (cluster, runtime) = (&leader.cluster, &self.runtime);
        let mut attempts = FuturesUnordered::new();
        let mut running: Vec<String> = Vec::new();
        loop {
            let (catalogue, now) = (cluster.log().catalogue(), clock::now());
            self.schedule.follow(&catalogue);
            let alerts = self.schedule.alerts(now);
            let is_quiet = alerts.is_empty() && cluster.firing_alerts(Self::NAME).is_empty();
            // A return would cancel the running publications.
            if !is_quiet && let Err(error) = cluster.set_alerts(Self::NAME, alerts).await {
                report_failed_step("writing the alerts of drafts", &error);
            }
            while !is_frozen(&catalogue)
                && let Some(name) = self.schedule.next_due(&running, now)
            {
                running.push(name.clone());
                attempts.push(async move {
                    let result = publish_due(cluster, runtime, &name).await;
                    (name, result)
                });
            }
            if running.is_empty() {
                let is_idle = is_quiet && !self.schedule.has_orders();
                return Ok(if is_idle { Next::Change } else { Next::Period });
            }
            // Other drafts can become due while one waits for its models.
            let Ok(Some((name, result))) = timeout(Self::PERIOD, attempts.next()).await else {
                continue;
            };
            running.retain(|other| *other != name);
            if let Err(error) = result {
                tracing::warn!(draft = %name, %error, "a scheduled draft is late");
                self.schedule.postpone(&name, format!("{} {error}", error.code), clock::now());
            } else if running.is_empty() {
                return Ok(Next::Period);
            }
        }
    }
}

/// Publishes a draft under the name of the person who set its time, or stores why that fails.
async fn publish_due(cluster: &People, runtime: &Handle, name: &str) -> Result<(), ClusterError> {
    let _writing = cluster.drafting.lock(name).await;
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
