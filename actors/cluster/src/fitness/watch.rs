//! Duty of every member: to find the causes for which it leaves the service or marks its decisions.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use verdict_actors::{Cause, Handle};
use verdict_consensus::{Log, is_disk_full};
use verdict_supervision::clock;

use super::judgement::{Lasting, Voters};
use super::stopped_log::LOG_STOPPED;
use crate::Cluster;
use crate::duty::{Agent, Duty, DutyResult, Next};

/// The time between two comparisons with the voters, while nothing is in doubt.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(5);
/// The time after which a node accepts a jump that it shares with most voters.
const JUMP_ACCEPTED_AFTER: Duration = Duration::from_secs(60);
/// The time after the last request to leave from which a node returns, if it is still a member.
const RETIRING_MAX: Duration = Duration::from_secs(30);
/// The time without a leader after which this node's list of members may be out of date.
const CONTACT_MAX: Duration = Duration::from_secs(5);

/// Checks this node's membership, log, disk and clock.
#[derive(Default)]
pub(crate) struct WatchFitness {
    checked_at: Option<Instant>,
    /// The last comparison, if every voter responded and it found nothing.
    compared_at: Option<Instant>,
    journal_sync: Lasting<u64>,
    log_sync: Lasting<u64>,
    /// A jump of the clock, by its direction.
    jump: Lasting<bool>,
    /// A retirement, by the number of requests to leave.
    retiring: Lasting<u64>,
}

impl Duty for WatchFitness {
    type Feature = Cluster;
    const NAME: &'static str = "fitness";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        self.check(&agent.cluster, &agent.runtime).await;
        Ok(Next::Period)
    }

    async fn woken(&mut self, agent: &Agent) {
        let mut memberships = agent.cluster.log().watch_removals();
        memberships.mark_unchanged();
        if memberships.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Compares the clock of a starting node with the voters', so that it makes no decision before.
pub async fn check_at_start(cluster: &Cluster, runtime: &Handle) {
    // A rule of Prometheus must find the metric on a healthy node too.
    metrics::gauge!("verdict_node_unfit", "cause" => Cause::WrongClock.as_str()).increment(0.0);
    // Without a leader, the start has already waited for voters that do not respond.
    if cluster.log().leader().is_some() {
        WatchFitness::default().check(cluster, runtime).await;
    }
}

impl WatchFitness {
    async fn check(&mut self, cluster: &Cluster, runtime: &Handle) {
        let (health, log) = (runtime.health(), cluster.log());
        let limits = health.limits();
        let before = self.checked_at.replace(Instant::now());
        let interval = before.map(|at| at.elapsed()).unwrap_or_default();
        self.check_log(cluster, runtime, interval);

        let of_journal = self.journal_sync.observe(health.pending_sync(), interval);
        let of_log = self.log_sync.observe(log.pending_sync(), interval);
        let is_stalled = of_journal.max(of_log) >= limits.disk_stall;
        clock::limit_jumps(limits.clock_skew);
        let is_settled = self.compared_at.is_some_and(|at| at.elapsed() < COMPARISON_INTERVAL);
        if is_settled && !is_stalled && !clock::has_jumped() {
            return;
        }

        let voters = ask_voters(cluster, runtime).await;
        let disk = is_stalled.then(|| {
            let seconds = limits.disk_stall.as_secs();
            format!("its disk has finished no sync for {seconds} s: check the disk, or replace it")
        });
        let clock = self.check_clock(cluster, &voters, interval);
        let is_complete = voters.witnesses.len() + usize::from(voters.has_self) == voters.count;
        self.compared_at = (is_complete && disk.is_none() && clock.is_none()).then(Instant::now);
        for (cause, detail) in [(Cause::StalledDisk, disk), (Cause::WrongClock, clock)] {
            match detail {
                None => health.end_cause(cause),
                Some(detail) if voters.has_healthy_majority() => {
                    health.leave_service(cause, detail)
                }
                Some(detail) => health.mark_decisions(cause, detail),
            }
        }
    }

    fn check_log(&mut self, cluster: &Cluster, runtime: &Handle, interval: Duration) {
        let (health, status) = (runtime.health(), cluster.log().status());
        let holds = |cause| health.causes().iter().any(|unfit| unfit.cause == cause);
        let is_retiring = holds(Cause::Retiring);
        // Among fewer than three voters, one process at a voter's address can cause the distrust.
        let is_certain = || {
            let voters = cluster.log().members().members.iter().filter(|it| it.voter).count();
            !status.distrusted || voters >= 3 || is_retiring || holds(Cause::Retired)
        };
        if status.removed && is_certain() {
            health.leave_service(Cause::Retired, "it was removed from the cluster".to_owned());
        } else {
            health.end_cause(Cause::Retired);
        }
        if let Some(failure) = status.failed {
            let remedy =
                if is_disk_full(&failure) { "it waits for free space" } else { "restart the node" };
            let detail = format!("{LOG_STOPPED} ({failure}): {remedy}");
            health.leave_service(Cause::LogStopped, detail);
        }

        let log = cluster.log();
        let requests = cluster.inner.windows.leave_requests.load(Ordering::Acquire);
        let waited = self.retiring.observe(is_retiring.then_some(requests), interval);
        // A node without a leader cannot tell whether its removal has taken effect.
        if waited >= RETIRING_MAX
            && log.time_since_contact() < CONTACT_MAX
            && !log.members().changing
        {
            health.end_cause(Cause::Retiring);
        }
    }

    /// Accepts a jump that the voters support. Returns what is wrong with the clock, if anything.
    fn check_clock(
        &mut self,
        cluster: &Cluster,
        voters: &Voters,
        interval: Duration,
    ) -> Option<String> {
        let (log, jump_ms) = (cluster.log(), clock::check().jump_ms);
        let lasted = self.jump.observe((jump_ms != 0).then_some(jump_ms > 0), interval);
        let is_confirmed = voters.confirm(jump_ms);
        let is_lasting = lasted >= JUMP_ACCEPTED_AFTER && voters.share_jump(jump_ms);
        if jump_ms != 0 && (is_confirmed || is_lasting) {
            tracing::warn!(jump_ms, is_confirmed, "this node accepts a jump of its clock");
            clock::accept_jump();
            if is_confirmed {
                log.judge_clock(true);
            }
            return None;
        }
        // The log uses the node's time, which is still right after a jump.
        match voters.difference_ms(0) {
            Some(_) if voters.has_healthy_majority() => log.judge_clock(false),
            None if log.is_clock_disputed() && voters.confirm(0) => log.judge_clock(true),
            Some(_) | None => {}
        }
        let describe = |ahead_ms: i64| {
            let direction = if ahead_ms > 0 { "ahead" } else { "behind" };
            format!("{} s {direction}", ahead_ms.unsigned_abs().saturating_add(500) / 1_000)
        };
        match voters.difference_ms(jump_ms) {
            Some(ahead_ms) => Some(format!(
                "its clock is {}, compared with other voters: correct the clock",
                describe(ahead_ms)
            )),
            None if jump_ms != 0 => Some(format!(
                "its clock is {} after a jump: correct it, or run `verdict admin clock confirm`",
                describe(jump_ms)
            )),
            None => log
                .is_clock_disputed()
                .then(|| "its clock differed from most voters': correct the clock".to_owned()),
        }
    }
}

/// Asks the other voters.
async fn ask_voters(cluster: &Cluster, runtime: &Handle) -> Voters {
    let skew = runtime.health().limits().clock_skew;
    let skew_ms = u64::try_from(skew.as_millis()).unwrap_or(u64::MAX);
    let members = cluster.log().members().members.into_iter();
    let mut others: Vec<u64> = members.filter(|it| it.voter).map(|it| it.node_id).collect();
    let count = others.len();
    if count == 0 {
        // A node that has just joined knows no members yet.
        return Voters { count: 1, has_self: true, witnesses: Vec::new(), skew_ms };
    }
    others.retain(|node_id| *node_id != cluster.node_id());
    let witnesses = cluster.ask_voters(runtime, &others).await;
    Voters { count, has_self: others.len() < count, witnesses, skew_ms }
}
