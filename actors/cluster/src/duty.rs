//! Duties: work that a member repeats for as long as it runs, each as a supervised child.
//!
//! ```text
//! root ── cluster ─┬─ outbox              always: on every member
//!                  ├─ promotions          leading: on the leader, once it has caught up
//!                  └─ ...                 a panic restarts this duty alone
//! ```
//!
//! A duty that fails does not delay the others, and is tried again after its period. A duty of the
//! leader is fenced by the term: it ends with the term, and what it has proposed by then is not
//! applied under another leader. So two leaders never act on the same observation.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;
use verdict_actors::Handle;
use verdict_consensus::{Catalogue, ClusterStatus, Log};
use verdict_supervision::supervisor::{ChildSpec, LoopResult, RestartPolicy, TreeEntry};

use crate::{Cluster, ClusterError, Feature};

/// The longest time between two runs of a duty that waits for a change.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Time until a duty runs again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// The duty's period.
    Period,
    /// This time.
    After(Duration),
    /// The duty has no work until the log or the served revision changes. Its period stays the
    /// shortest time between two runs.
    Change,
}

/// Result of one run of a duty.
pub type DutyResult = Result<Next, ClusterError>;

/// Work that every member does.
pub trait Duty: Send + Sized + 'static {
    /// The feature that the duty belongs to.
    type Feature: Feature;
    /// Name in the supervision tree and in metrics.
    const NAME: &'static str;
    /// Time between two runs.
    const PERIOD: Duration;

    /// Creates the duty, at the start and after a panic.
    fn new(agent: &Agent<Self::Feature>) -> Self;

    /// Does what is due now.
    fn run(&mut self, agent: &Agent<Self::Feature>) -> impl Future<Output = DutyResult> + Send;

    /// Waits for an event that makes the duty due before its time.
    fn woken(&mut self, _: &Agent<Self::Feature>) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

/// Work that only the leader does.
pub trait LeaderDuty: Send + Sized + 'static {
    /// The feature that the duty belongs to.
    type Feature: Feature;
    /// Name in the supervision tree and in metrics.
    const NAME: &'static str;
    /// Time between two runs.
    const PERIOD: Duration;

    /// Creates the duty, at the start and after a panic. It outlives the terms of this node.
    fn new(agent: &Agent<Self::Feature>) -> Self;

    /// Does what is due now. The run is cancelled when the term ends.
    fn run(&mut self, leader: &Leader<Self::Feature>) -> impl Future<Output = DutyResult> + Send;
}

/// This node while it leads.
pub struct Leader<F = Cluster> {
    /// The handle of the duty's feature. Its changes apply in this term only.
    pub cluster: F,
    /// The term.
    pub term: u64,
    /// Time since this node began to lead.
    pub since: Duration,
    /// The catalogue, with every change of earlier leaders.
    pub catalogue: Arc<Catalogue>,
    /// The members and their logs.
    pub status: ClusterStatus,
}

/// What duties work with.
#[derive(Clone)]
pub struct Agent<F = Cluster> {
    /// The handle of the duty's feature.
    pub cluster: F,
    /// The runtime.
    pub runtime: Handle,
    /// Cancelled when the node leaves the cluster.
    pub leave: CancellationToken,
    /// Called before each run with the duty's name. Tests make duties fail here.
    pub before_run: Arc<dyn Fn(&'static str) + Send + Sync>,
}

impl<F: Feature> std::fmt::Debug for Agent<F> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Agent({:?})", self.cluster.cluster())
    }
}

impl<F> Agent<F> {
    /// Creates an agent. Its duties end when `leave` is cancelled.
    #[must_use]
    pub fn new(cluster: F, runtime: Handle, leave: CancellationToken) -> Self {
        Self { cluster, runtime, leave, before_run: Arc::new(|_| {}) }
    }

    /// Returns the same agent with another handle.
    #[must_use]
    pub fn with<G>(&self, cluster: G) -> Agent<G> {
        Agent {
            cluster,
            runtime: self.runtime.clone(),
            leave: self.leave.clone(),
            before_run: Arc::clone(&self.before_run),
        }
    }
}

/// A row of a table of duties.
pub struct DutyRow<F> {
    pub(crate) name: &'static str,
    child: fn(&Agent<F>, Arc<TreeEntry>) -> ChildSpec,
}

impl<F> DutyRow<F> {
    /// Returns the duty as a child of the supervision tree.
    pub(crate) fn child(&self, agent: &Agent<F>) -> ChildSpec {
        (self.child)(agent, TreeEntry::new(self.name, "duty"))
    }
}

/// Returns the row of a duty of every member.
pub const fn always<D: Duty>() -> DutyRow<D::Feature> {
    DutyRow {
        name: D::NAME,
        child: |agent, entry| supervise(agent, entry, |agent| repeat_always::<D>(agent)),
    }
}

/// Returns the row of a duty of the leader.
pub const fn leading<D: LeaderDuty>() -> DutyRow<D::Feature> {
    DutyRow {
        name: D::NAME,
        child: |agent, entry| supervise(agent, entry, |agent| repeat_while_leading::<D>(agent)),
    }
}

fn supervise<F: Feature, T>(
    agent: &Agent<F>,
    entry: Arc<TreeEntry>,
    repeat: fn(Agent<F>) -> T,
) -> ChildSpec
where
    T: Future<Output = ()> + Send + 'static,
{
    let agent = agent.clone();
    ChildSpec::task(entry, RestartPolicy::branch(), move |stop| {
        let (leave, work) = (agent.leave.clone(), repeat(agent.clone()));
        async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = leave.cancelled() => {}
                () = work => {}
            }
            LoopResult::Ok(())
        }
    })
}

/// The events that end [`Next::Change`].
struct Changes {
    applied: watch::Receiver<u64>,
    served: watch::Receiver<u64>,
}

impl Changes {
    /// Watches for changes from now on. A duty calls this before it reads the state.
    fn from_now<F: Feature>(agent: &Agent<F>) -> Self {
        let mut applied = agent.cluster.cluster().log().watch_applied();
        let mut served = agent.runtime.watch_revision();
        applied.mark_unchanged();
        served.mark_unchanged();
        Self { applied, served }
    }

    /// Waits until a duty is due.
    async fn wait(mut self, next: Next, period: Duration) {
        match next {
            Next::Period => sleep(period).await,
            Next::After(pause) => sleep(pause).await,
            Next::Change => {
                let started = Instant::now();
                let _ = timeout_at(started + IDLE_MAX, self.changed()).await;
                sleep_until(started + period).await;
            }
        }
    }

    async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.applied.changed() => {}
            Ok(()) = self.served.changed() => {}
            else => {}
        }
    }
}

async fn repeat_always<D: Duty>(agent: Agent<D::Feature>) {
    let mut duty = D::new(&agent);
    loop {
        let changes = Changes::from_now(&agent);
        (agent.before_run)(D::NAME);
        let next = count_run(D::NAME, duty.run(&agent).await);
        tokio::select! {
            () = changes.wait(next, D::PERIOD) => {}
            () = duty.woken(&agent) => {}
        }
    }
}

async fn repeat_while_leading<D: LeaderDuty>(agent: Agent<D::Feature>) {
    let mut duty = D::new(&agent);
    let mut leading: Option<(u64, Instant)> = None;
    loop {
        let changes = Changes::from_now(&agent);
        let log = agent.cluster.cluster().log();
        let term = log.leading_term();
        leading = term.map(|term| match leading {
            Some((known, since)) if known == term => (term, since),
            _ => (term, Instant::now()),
        });
        // A new leader applies an entry of its own term, so a follower can wait for a change.
        let is_follower = log.leader().is_some_and(|leader| leader != log.node_id());
        let mut next = if is_follower { Next::Change } else { Next::Period };
        if let (Some((term, since)), Some(status)) = (leading, log.cluster()) {
            let cluster = agent.cluster.in_term(term);
            let (since, catalogue) = (since.elapsed(), log.catalogue());
            let leader = Leader { cluster, term, since, catalogue, status };
            (agent.before_run)(D::NAME);
            tokio::select! {
                result = duty.run(&leader) => next = count_run(D::NAME, result),
                () = log.term_ended(term) => {
                    tracing::debug!(duty = D::NAME, term, "a duty ends with the term");
                }
            }
        }
        changes.wait(next, D::PERIOD).await;
    }
}

/// Counts a run, and returns when the next one is due.
fn count_run(name: &'static str, result: DutyResult) -> Next {
    let outcome = if result.is_ok() { "done" } else { "failed" };
    metrics::counter!("verdict_duty_runs_total", "duty" => name, "result" => outcome).increment(1);
    result.unwrap_or_else(|error| {
        tracing::debug!(duty = name, code = %error.code, %error, "a duty is tried again");
        Next::Period
    })
}
