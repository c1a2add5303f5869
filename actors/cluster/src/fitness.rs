//! The checks by which a node leaves the service, and what members report to each other for them.
//!
//! ```text
//!  each second:  removed? log stopped? ──────────────────────────> leave
//!                disk stalled? clock jumped or differs? ─> ask the voters
//!                                                            ├─ a healthy majority ─> leave
//!                                                            └─ none ───────────────> mark decisions
//! ```
//!
//! The leader asks every member for its causes, and raises the alerts.

mod alerts;
mod judgement;
mod member_health;
mod stopped_log;
mod watch;

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use verdict_actors::{Cause, Handle, Unfit};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::{MemberCommand, PeerChannel};
use verdict_supervision::clock::{self, CheckedTime};
use verdict_time::CalendarInstant;

use crate::journals::has_windows;
use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError};

pub(crate) use alerts::RaiseAlerts;
pub use alerts::{alerts_of, protocol_alerts};
pub(crate) use member_health::TrafficRequest;
pub(crate) use stopped_log::ReportStoppedLog;
pub(crate) use watch::WatchFitness;
pub use watch::check_at_start;

/// The longest wait for a member's report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest wait for a member to leave the service and to complete its copy.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(4);
/// The time between two requests that keep a member out of service while its removal runs.
const LEAVE_INTERVAL: Duration = Duration::from_secs(5);

/// A request about the service of a member.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum FitnessRequest {
    /// Asks for the member's report.
    Report,
    /// Takes the member out of service, because it is about to be removed.
    Leave,
    /// Ends [`Self::Leave`], because the removal has failed.
    Stay,
}

/// The state of a member, as it reports it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Report {
    /// Its time, in milliseconds since the epoch.
    now_ms: i64,
    /// The jump of its clock that it has not accepted.
    jump_ms: i64,
    is_ready: bool,
    causes: Vec<Unfit>,
}

impl Topic for FitnessRequest {
    type Feature = Cluster;
    const NAME: &'static str = "fitness";
    const CHANNEL: PeerChannel = PeerChannel::Exact;
    type Response = Report;

    fn senders(&self) -> Senders {
        match self {
            Self::Report => Senders::Members,
            Self::Leave | Self::Stay => Senders::Voters,
        }
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Report, ClusterError> {
        Ok(self.perform(incoming.cluster, incoming.runtime).await)
    }
}

impl FitnessRequest {
    async fn perform(self, cluster: &Cluster, runtime: &Handle) -> Report {
        let health = runtime.health();
        match self {
            Self::Report => {}
            Self::Leave => {
                cluster.inner.windows.leave_requests.fetch_add(1, Ordering::AcqRel);
                health.leave_service(Cause::Retiring, "an operator is retiring it".to_owned());
                let journals = runtime.journals();
                journals.copying().wait(&journals.current()).await;
            }
            Self::Stay => health.end_cause(Cause::Retiring),
        }
        let CheckedTime { now, jump_ms } = clock::check();
        let (is_ready, causes) = (health.readiness().ready, health.causes());
        Report { now_ms: now.0, jump_ms, is_ready, causes }
    }
}

impl Cluster {
    /// Sends a request to a member, which may be this node. Returns `None` without a response.
    async fn request_fitness(
        &self,
        runtime: &Handle,
        node_id: u64,
        request: FitnessRequest,
    ) -> Option<Report> {
        if node_id == self.node_id() {
            return Some(request.perform(self, runtime).await);
        }
        let is_report = matches!(request, FitnessRequest::Report);
        let limit = if is_report { REPORT_TIMEOUT } else { LEAVE_TIMEOUT };
        timeout(limit, self.request(node_id, &request)).await.ok()?.ok()
    }

    /// Asks other voters for their time and their health.
    async fn ask_voters(&self, runtime: &Handle, voters: &[u64]) -> Vec<judgement::Witness> {
        let ask = |node_id: u64| async move {
            let sent = CalendarInstant::now();
            let TimestampMs(sent_ms) = clock::now();
            let report = self.request_fitness(runtime, node_id, FitnessRequest::Report).await?;
            // After a pause of this process, a late response can come before its timeout.
            let took = Some(sent.elapsed()).filter(|took| *took <= REPORT_TIMEOUT)?;
            Some(judgement::Witness::new(&report, sent_ms, took))
        };
        join_all(voters.iter().copied().map(ask)).await.into_iter().flatten().collect()
    }

    /// Runs the removal of a member that may be deciding. The member first leaves the service and
    /// completes its copy, because no member takes its records afterwards.
    ///
    /// # Errors
    /// Those of the removal. The member returns to the service at once if the removal has certainly
    /// failed, and else after a timeout.
    pub async fn retire(
        &self,
        runtime: &Handle,
        node_id: u64,
        removal: impl Future<Output = Result<(), ClusterError>>,
    ) -> Result<(), ClusterError> {
        let is_asked = self.member(node_id).is_ok()
            && self.plan_members(MemberCommand::Remove { node_id }).await.is_ok();
        if is_asked && self.request_fitness(runtime, node_id, FitnessRequest::Leave).await.is_none()
        {
            tracing::warn!(node_id, "a member did not leave the service: the removal continues");
        }
        if is_asked && has_windows(runtime) {
            // Then each member has its last counts, or finds it silent and marks its windows.
            tokio::time::sleep(runtime.windows().window_peers().last_counts_wait()).await;
        }
        let removed = tokio::select! {
            removed = removal => removed,
            never = self.keep_out_of_service(runtime, node_id), if is_asked => match never {},
        };
        if is_asked
            && let Err(error) = &removed
            && self.is_staying(node_id, error).await
        {
            self.request_fitness(runtime, node_id, FitnessRequest::Stay).await;
        }
        removed
    }

    /// Repeats the request to leave, because a member returns to the service when these requests end.
    async fn keep_out_of_service(&self, runtime: &Handle, node_id: u64) -> Infallible {
        loop {
            tokio::time::sleep(LEAVE_INTERVAL).await;
            self.request_fitness(runtime, node_id, FitnessRequest::Leave).await;
        }
    }

    /// A removal with an error may still take effect, and so may an earlier attempt of its client.
    async fn is_staying(&self, node_id: u64, error: &ClusterError) -> bool {
        if matches!(error.code, Code::OutcomeUnknown | Code::ChangeConflict) {
            return false;
        }

        match self.plan_members(MemberCommand::Remove { node_id }).await {
            Ok(plan) => !plan.is_done(),
            Err(refusal) => !refusal.retryable && self.member(node_id).is_ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use verdict_consensus::MembershipError;

    use super::*;
    use crate::test_node::start_node;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_member_returns_to_the_service_only_if_its_removal_has_certainly_failed() {
        let folder = tempfile::tempdir().unwrap();
        let (cluster, _runtime) = start_node(folder.path()).await.unwrap();
        let member = cluster.node_id();

        let refused = ClusterError::refused("its copy is not whole");
        assert!(cluster.is_staying(member, &refused).await);
        assert!(!cluster.is_staying(member + 1, &refused).await, "it is no member");

        for error in [MembershipError::OutcomeUnknown, MembershipError::InProgress] {
            assert!(!cluster.is_staying(member, &error.into()).await);
        }
    }
}
