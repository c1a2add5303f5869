//! Training sets across the cluster: the topic `sets`, and the functions for the duties of learning.
//!
//! Rows are personal data. A member serves them only to the node that its own catalogue names in a
//! running job, for that job's flow, and with the columns that its own version of the flow allows.
//! That node must be in one of the flow's regions.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::placement::regions_of_flow;
use verdict_cluster::ClusterError;
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::definition::{JobPhase, LearningDefinition, LearningJob, SetQuery};
use verdict_config::model::ModelManifest;
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName, TimestampMs};
use verdict_consensus::{Catalogue, Log};
use verdict_experiments::event::TextHash;
use verdict_journal::JournalId;
use verdict_learning::set::TrainingSet;
use verdict_sets::{Journals, Page, PageRequest, SetError, TrainingSets};
use verdict_supervision::clock;

use crate::handle::{Agent, Incoming};

/// Time after `as_of` in which a member still writes what arrived before it.
const SETTLE_MS: i64 = 200;
/// The longest wait of a member for a revision, and for its clock.
const WAIT: Duration = Duration::from_secs(1);
/// The longest time in which a member copies outcomes of units for a set.
const COPY_TIMEOUT: Duration = Duration::from_millis(2_500);

fn cluster_error(SetError { code, detail, retryable, node }: SetError) -> ClusterError {
    let detail = node.map_or_else(|| detail.clone(), |node| format!("node {node}: {detail}"));
    ClusterError::new(code, detail, retryable)
}

/// Returns the query for a job that begins at `as_of`. Its columns are the champion's, then the
/// slices of the gates.
///
/// # Errors
/// [`Code::TrainingData`], with what to write.
pub fn plan_query(
    catalogue: &Catalogue,
    definition: &LearningDefinition,
    champion: &ModelManifest,
    as_of: TimestampMs,
) -> Result<SetQuery, ClusterError> {
    verdict_sets::plan_query(catalogue, definition, champion, as_of).map_err(cluster_error)
}

/// Builds the set of a running job of this node from the journals in its flow's regions.
///
/// # Errors
/// A retryable error names a member that is behind, or away without a copy. With `allow_gaps` the set is built
/// without such members, and its manifest lists them. Other errors are final.
pub async fn gather(
    agent: &Agent,
    job_id: &str,
    query: &SetQuery,
    allow_gaps: bool,
) -> Result<TrainingSet, ClusterError> {
    let regions =
        regions_of_flow(&agent.cluster.log().catalogue(), &query.flow).unwrap_or_default();
    let subject = format!("the flow {}", query.flow);
    agent.runtime.regions().check_receiver(&subject, &regions, agent.cluster.node_id())?;
    let parts = agent.cluster.record_parts(&agent.runtime, &regions).await;
    let (mut members, mut gaps) = (Members { agent, job_id, parts }, Vec::new());
    // Each further round has one node less, and never lacks this one.
    loop {
        let error = match members.gather(query).await {
            Ok(mut set) => {
                gaps.sort_unstable();
                gaps.dedup();
                set.manifest.gaps = gaps;
                return Ok(set);
            }
            Err(error) => error,
        };
        let needs = |part: &Part, node: u16| [part.member(), part.owner()].contains(&node.into());
        let is_other = |node: &u16| u64::from(*node) != agent.cluster.node_id();
        let is_needed = |node: &u16| members.parts.iter().any(|part| needs(part, *node));
        let away = error.node.filter(is_other).filter(is_needed);
        let Some(node) = away.filter(|_| allow_gaps && error.retryable) else {
            return Err(cluster_error(error));
        };
        tracing::warn!(job = job_id, node, %error, "a training set lacks the journal of a member");
        let lost = members.parts.extract_if(.., |part| needs(part, node));
        gaps.extend(lost.map(|part| JournalId(part.key()).node()));
    }
}

/// Writes a set into a folder as the encrypted file `set`.
///
/// # Errors
/// [`Code::JobLimit`] beyond `bytes_max`; [`Code::UnitErased`], which is retryable with a new set, if
/// one of its units was erased meanwhile; or the disk fails.
pub async fn store(
    agent: &Agent,
    folder: &Path,
    set: &TrainingSet,
    bytes_max: u64,
) -> Result<(), ClusterError> {
    let set = Arc::new(set.clone());
    TrainingSets::new(&agent.runtime).store_set(folder, set, bytes_max).await.map_err(cluster_error)
}

/// Reads the set of a folder. Returns `None` if it is absent or corrupted, or if one of its units
/// was erased meanwhile.
///
/// # Errors
/// The disk fails, or this node has not yet fetched the erasures that it missed (retryable).
pub async fn load(agent: &Agent, folder: &Path) -> Result<Option<TrainingSet>, ClusterError> {
    if !agent.cluster.may_read() {
        return Err(not_ready("the node is still starting"));
    }
    TrainingSets::new(&agent.runtime).load_set(folder).await.map_err(cluster_error)
}

/// Returns the key for the checkpoints of a job on this node. It is the same after a restart.
#[must_use]
pub fn checkpoint_key(agent: &Agent, job_id: &str) -> [u8; 32] {
    TrainingSets::new(&agent.runtime).checkpoint_key(job_id)
}

fn not_ready(reason: &str) -> ClusterError {
    ClusterError::new(Code::PeerUnreachable, format!("{reason}: try again"), true)
}

/// The members, as the node that trains asks them.
struct Members<'a> {
    agent: &'a Agent,
    job_id: &'a str,
    parts: Vec<Part>,
}

impl Members<'_> {
    async fn ask(&self, part: Part, query: &SetQuery, step: Step) -> Result<SetResponse, SetError> {
        let Agent { cluster, runtime, .. } = self.agent;
        let request = SetRequest {
            job: self.job_id.to_owned(),
            revision: cluster.log().catalogue().revision(),
            query: query.clone(),
            step,
        };
        let response = cluster.ask_part(runtime, part, request).await;
        response.map_err(|error| set_error(JournalId(part.owner()).node(), error))
    }

    async fn gather(&self, query: &SetQuery) -> Result<TrainingSet, SetError> {
        let is_member = |part: &&Part| matches!(part, Part::Member(_));
        let members = self.parts.iter().filter(is_member);
        let nodes: Vec<u16> = members.map(|part| JournalId(part.key()).node()).collect();
        let prepare = |node: &u16| {
            self.ask(Part::Member((*node).into()), query, Step::Prepare { nodes: nodes.clone() })
        };
        let responses = join_all(nodes.iter().map(prepare)).await;
        // A member that is away also fails the copies of the others, so its own error comes first.
        let responses = responses.into_iter().collect::<Result<Vec<_>, _>>()?;
        for (node, response) in nodes.iter().zip(responses) {
            match response {
                SetResponse::Prepared { uncopied: None } => {}
                SetResponse::Prepared { uncopied: Some(other) } => {
                    let reason = format!("node {node} does not have its outcomes of units yet");
                    return Err(set_error(other, not_ready(&reason)));
                }
                SetResponse::Page(_) => {
                    return Err(set_error(*node, ClusterError::unexpected_response()));
                }
            }
        }
        let keys: Vec<u64> = self.parts.iter().map(|part| part.key()).collect();
        TrainingSets::new(&self.agent.runtime).gather_set(query, &keys, self).await
    }
}

impl Journals for Members<'_> {
    async fn read_page(
        &self,
        key: u64,
        query: &SetQuery,
        request: PageRequest,
    ) -> Result<Page, SetError> {
        let part = self.parts.iter().copied().find(|part| part.key() == key);
        match self.ask(part.unwrap_or(Part::Member(key)), query, Step::Page(request)).await? {
            SetResponse::Page(page) => Ok(page),
            SetResponse::Prepared { .. } => {
                Err(set_error(JournalId(key).node(), ClusterError::unexpected_response()))
            }
        }
    }
}

fn set_error(node: u16, ClusterError { code, detail, retryable, .. }: ClusterError) -> SetError {
    SetError { code, detail, retryable, node: Some(node) }
}

/// A request of the node that trains.
#[derive(Serialize, Deserialize)]
pub(crate) struct SetRequest {
    job: String,
    /// The sender's revision, at which the job runs on it.
    revision: u64,
    #[serde(with = "verdict_cluster::wire::as_json")]
    query: SetQuery,
    step: Step,
}

#[derive(Serialize, Deserialize)]
enum Step {
    /// Completes the journal up to the query's time, with the outcomes of units from these nodes.
    Prepare {
        nodes: Vec<u16>,
    },
    Page(PageRequest),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum SetResponse {
    /// `uncopied` is a node whose outcomes of units are still incomplete here.
    Prepared {
        uncopied: Option<u16>,
    },
    Page(Page),
}

impl Topic for SetRequest {
    type Feature = crate::Automation;
    const NAME: &'static str = "sets";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = SetResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        // Such a node may have missed an erasure, or the end of the job.
        if !cluster.may_read() || runtime.health().is_stale() {
            return Err(not_ready("the node is starting or has no leader"));
        }
        if matches!(self.step, Step::Prepare { .. }) {
            runtime.wait_for_revision(self.revision, WAIT).await?;
        }
        let (catalogue, flow) = (cluster.log().catalogue(), &self.query.flow);
        let regions = regions_of_flow(&catalogue, flow).unwrap_or_default();
        runtime.regions().check_receiver(&format!("the flow {flow}"), &regions, from)?;
        check_job(&catalogue, &self.job, from, flow)?;
        Ok(match self.step {
            Step::Page(request) => {
                let page = TrainingSets::new(runtime)
                    .read_set_page(self.query, request)
                    .await
                    .map_err(cluster_error)?;
                SetResponse::Page(page)
            }
            Step::Prepare { nodes } => {
                wait_until_settled(self.query.as_of).await?;
                let uncopied = copy_outcomes(incoming, &self.query, &nodes).await?;
                SetResponse::Prepared { uncopied }
            }
        })
    }
}

/// Checks that a job of this flow runs on the node that asks.
fn check_job(catalogue: &Catalogue, id: &str, from: u64, flow: &str) -> Result<(), ClusterError> {
    let kind = ObjectKind::LearningJob;
    let object =
        ObjectName::new(kind, id).ok().and_then(|name| catalogue.get(&ObjectId { kind, name }));
    let job = object.and_then(|object| object.parse::<LearningJob>().ok());
    if job.is_some_and(|job| {
        job.phase == JobPhase::Running
            && job.node.map(u64::from) == Some(from)
            && job.definition.flow == flow
    }) {
        return Ok(());
    }
    tracing::warn!(from, "a request for training rows is refused: no such job runs on that node");
    let detail = format!("node {from} runs no such job of this flow, so it gets no rows");
    Err(ClusterError::new(Code::JobState, detail, false))
}

/// Waits until this node's clock has passed a time. Later requests could still count before that.
async fn wait_until_settled(as_of: TimestampMs) -> Result<(), ClusterError> {
    let left_ms = as_of.0.saturating_add(SETTLE_MS).saturating_sub(clock::now().0);
    let left = Duration::from_millis(left_ms.try_into().unwrap_or(0));
    if left > WAIT {
        return Err(not_ready("the node's clock is behind the time of the set"));
    }
    tokio::time::sleep(left).await;
    Ok(())
}

/// Copies the newest outcomes of units, for which the duty `labels` may be a second behind. Returns
/// a node from which that did not succeed.
async fn copy_outcomes(
    Incoming { cluster, runtime, .. }: Incoming<'_>,
    query: &SetQuery,
    nodes: &[u16],
) -> Result<Option<u16>, ClusterError> {
    let names = query.label.iter().flat_map(|label| label.definition.outcome_names());
    let names = &names.map(TextHash::new).collect();
    let progress = &runtime.rollouts().copy_progress().await?;
    let copy = |part: Part| async move {
        let known = progress.next.get(&part.key()).filter(|_| progress.names.is_superset(names));
        let from = known.copied().unwrap_or_default();
        let copying = cluster.copy_unit_outcomes(runtime, part, from, names);
        let copied = tokio::time::timeout(COPY_TIMEOUT, copying).await;
        (!matches!(copied, Ok((_, true)))).then_some(JournalId(part.owner()).node())
    };
    let mut parts = cluster.record_parts(runtime, &[]).await;
    parts.retain(|part| nodes.contains(&JournalId(part.member()).node()));
    Ok(join_all(parts.into_iter().map(copy)).await.into_iter().flatten().next())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use serde_json::json;
    use tokio_util::sync::CancellationToken;
    use verdict_cluster::test_node;
    use verdict_experiment_runs::Experiments;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_node_without_a_running_job_gets_no_rows() {
        let folder = tempfile::tempdir().unwrap();
        let (cluster, runtime) = test_node::start_node(folder.path()).await.unwrap();
        cluster.allow_reads();
        verdict_test_support::until("a leader", || !runtime.health().is_stale()).await;
        let settings = test_node::settings(folder.path());
        let experiments = Experiments::open(cluster, &settings).await.unwrap();
        let agent = Agent::new(
            crate::Automation::new(experiments, &settings),
            runtime,
            CancellationToken::new(),
        );
        let query = json!({"flow": "shop", "as_of": "2026-01-01", "data": {}, "training": {}});
        let query: SetQuery = serde_json::from_value(query).unwrap();
        // Duties need futures that can move between threads.
        let error = gather(&agent, "job", &query, true).boxed().await.unwrap_err();
        assert_eq!((error.code, error.retryable), (Code::JobState, false));
        assert_eq!(load(&agent, folder.path()).boxed().await, Ok(None));
    }
}
