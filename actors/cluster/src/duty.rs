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
//!
//! The runner records every run. A duty that keeps failing or hangs raises `duty_failing`, so a duty
//! only has to return its errors, or pass them to [`report_failed_step`].

mod monitor;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;
use verdict_actors::Handle;
use verdict_consensus::{Catalogue, ClusterStatus, Log};
use verdict_supervision::supervisor::{ChildSpec, LoopResult, RestartPolicy, TreeEntry};
use verdict_time::CalendarInstant;

use self::monitor::{CURRENT, Monitor};
pub use self::monitor::{report_failed_step, watch_step};
use crate::{Cluster, ClusterError, Feature};

/// The longest time between two runs of a duty that waits for a change.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The time after which a run hangs, unless its row allows more.
const RUN_MAX: Duration = Duration::from_secs(60);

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
    run_max: Option<Duration>,
    repeat: fn(Agent<F>, Monitor) -> BoxFuture<'static, ()>,
}

impl<F: Feature> DutyRow<F> {
    /// Marks a duty whose runs grow with the data. Such a run hangs only after this many hours.
    #[must_use]
    pub const fn lasting_hours(self, hours: u64) -> Self {
        Self { run_max: Some(Duration::from_hours(hours)), ..self }
    }

    /// Marks a duty whose run lasts for a whole term or job. It passes its work to [`watch_step`].
    #[must_use]
    pub const fn endless(self) -> Self {
        Self { run_max: None, ..self }
    }

    /// Returns the duty as a child of the supervision tree.
    pub(crate) fn child(&self, agent: &Agent<F>) -> ChildSpec {
        let entry = TreeEntry::new(self.name, "duty");
        let monitor =
            Monitor { name: self.name, run_max: self.run_max, health: entry.track_duty() };
        let agent = agent.clone();
        let repeat = self.repeat;

        ChildSpec::task(entry, RestartPolicy::branch(), move |stop| {
            let leave = agent.leave.clone();
            let monitor = monitor.clone();
            let work = CURRENT.scope(monitor.clone(), repeat(agent.clone(), monitor.clone()));

            async move {
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = leave.cancelled() => {}
                    () = work => {}
                }

                monitor.stand_by();
                LoopResult::Ok(())
            }
        })
    }
}

/// Returns the row of a duty of every member.
pub const fn always<D: Duty>() -> DutyRow<D::Feature> {
    DutyRow {
        name: D::NAME,
        run_max: Some(RUN_MAX),
        repeat: |agent, monitor| Box::pin(repeat_always::<D>(agent, monitor)),
    }
}

/// Returns the row of a duty of the leader.
pub const fn leading<D: LeaderDuty>() -> DutyRow<D::Feature> {
    DutyRow {
        name: D::NAME,
        run_max: Some(RUN_MAX),
        repeat: |agent, monitor| Box::pin(repeat_while_leading::<D>(agent, monitor)),
    }
}

/// The events that end [`Next::Change`].
struct Changes {
    applied: watch::Receiver<u64>,
    served: watch::Receiver<u64>,
    /// Steps of the calendar, which end every kind of wait.
    steps: watch::Receiver<()>,
}

impl Changes {
    /// Watches for changes from now on. A duty calls this before it reads the state.
    fn from_now<F: Feature>(agent: &Agent<F>) -> Self {
        let mut applied = agent.cluster.cluster().log().watch_applied();
        let mut served = agent.runtime.watch_revision();
        applied.mark_unchanged();
        served.mark_unchanged();
        Self { applied, served, steps: verdict_time::watch_steps() }
    }

    /// Waits until a duty is due.
    async fn wait(self, next: Next, period: Duration) {
        let mut steps = self.steps.clone();
        tokio::select! {
            () = self.wait_in_real_time(next, period) => {}
            Ok(()) = steps.changed() => {}
        }
    }

    async fn wait_in_real_time(mut self, next: Next, period: Duration) {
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

async fn repeat_always<D: Duty>(agent: Agent<D::Feature>, monitor: Monitor) {
    let mut duty = D::new(&agent);
    loop {
        let changes = Changes::from_now(&agent);

        let run = monitor.begin();
        (agent.before_run)(D::NAME);
        let result = duty.run(&agent).await;
        let next = run.end(result);

        tokio::select! {
            () = changes.wait(next, D::PERIOD) => {}
            () = duty.woken(&agent) => {}
        }
    }
}

async fn repeat_while_leading<D: LeaderDuty>(agent: Agent<D::Feature>, monitor: Monitor) {
    let mut duty = D::new(&agent);
    let mut leading: Option<(u64, CalendarInstant)> = None;
    loop {
        let changes = Changes::from_now(&agent);
        let log = agent.cluster.cluster().log();
        let term = log.leading_term();
        leading = term.map(|term| match leading {
            Some((known, since)) if known == term => (term, since),
            _ => (term, CalendarInstant::now()),
        });

        // A new leader applies an entry of its own term, so a follower can wait for a change.
        let is_follower = log.leader().is_some_and(|leader| leader != log.node_id());
        let mut next = if is_follower { Next::Change } else { Next::Period };
        if let (Some((term, since)), Some(status)) = (leading, log.cluster()) {
            let cluster = agent.cluster.in_term(term);
            let catalogue = log.catalogue();
            let leader = Leader { cluster, term, since: since.elapsed(), catalogue, status };

            let run = monitor.begin();
            (agent.before_run)(D::NAME);
            tokio::select! {
                result = duty.run(&leader) => next = run.end(result),
                () = log.term_ended(term) => {
                    tracing::debug!(duty = D::NAME, term, "a duty ends with the term");
                    monitor.stand_by();
                }
            }
        } else {
            monitor.stand_by();
        }

        changes.wait(next, D::PERIOD).await;
    }
}
