//! The jobs of the leader, which make or verify a backup, and the age of the last backup.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_api::{BackupCheck, BackupHealth, BackupJob, BackupList, BackupRequest, StoredBackup};
use verdict_cluster::ClusterError;
use verdict_cluster::audit::{Access, record_own_access};
use verdict_cluster::duty::{Duty, DutyResult, LeaderDuty, Next};
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;
use verdict_consensus::Log;
use verdict_supervision::clock::now;
use verdict_time::CalendarInstant;

use super::making::{look, make};
use super::newest::{Found, age_at};
use super::overdue::Overdue;
use super::places::{Step, time_of};
use super::shared::blocking;
use super::succession::describe_late_adoption;
use super::verified::Verification;
use super::verifying::verify_everywhere;
use crate::Records;
use crate::handle::{Agent, Incoming, Leader};

/// Longest pause before a leader's first scheduled job, and after a failed one.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// Time after which a backup that failed its verification gets another. The store may have been away.
const VERIFY_AGAIN: Duration = Duration::from_secs(3_600);
/// Time for which no scheduled job replaces the result of another, so that its caller gets it.
const RESULT_STAYS: Duration = Duration::from_secs(2);
/// Time between two looks at the store for the newest backup.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);
/// Time between the leader's looks for restored clusters in a bucket, where each request has a price.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(20);
/// The error of a job whose term has ended. The next leader repeats a scheduled one.
const LEADER_CHANGED: &str = "the leader changed: try again";
/// Least time that an overdue job gets before its alert.
const GRACE_MIN: Duration = Duration::from_secs(10);
const ADOPTION_ALERT: &str = "adoption_waiting";

/// The requests about the leader's job. The response is its last one.
#[derive(Serialize, Deserialize)]
pub(crate) enum BackupJobRequest {
    Start(BackupRequest),
    Last,
}

impl Topic for BackupJobRequest {
    type Feature = Records;
    const NAME: &'static str = "backup_jobs";
    type Response = Option<BackupJob>;

    fn senders(&self) -> Senders {
        match self {
            // New backups push out old ones.
            Self::Start(_) => Senders::Voters,
            Self::Last => Senders::Members,
        }
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        self.serve(incoming.cluster)
    }
}

impl BackupJobRequest {
    fn serve(self, cluster: &Records) -> Result<Option<BackupJob>, ClusterError> {
        let mut job = cluster.backups.job.lock();
        if let Self::Start(BackupRequest { verify, backup }) = self {
            if let Some(running) = job.as_ref().filter(|job| !job.done) {
                let detail = format!("The leader is {}: wait for its end.", running.step);
                return Err(ClusterError::new(Code::Overloaded, detail, true));
            }
            let id = ulid::Ulid::from_parts(now().0.unsigned_abs(), rand::random()).to_string();
            let step = "beginning a job of backups".to_owned();
            let backup = if verify { backup } else { Some(id.clone()) };
            *job = Some(BackupJob { id, verify, backup, step, ..BackupJob::default() });
        }
        Ok(job.clone())
    }
}

impl Records {
    async fn ask_about_backups(
        &self,
        request: BackupJobRequest,
    ) -> Result<Option<BackupJob>, ClusterError> {
        self.backups.require_store()?;
        match self.log().leader() {
            Some(leader) if leader == self.node_id() => request.serve(self),
            Some(leader) => self.request(leader, &request).await,
            None => {
                let detail = "The cluster has no leader: start a majority of the voters.";
                Err(ClusterError::new(Code::PeerUnreachable, detail, true))
            }
        }
    }

    /// Lets the leader make or verify a backup in the store.
    ///
    /// # Errors
    /// No store is set, no leader is known, or another job runs.
    pub async fn start_backup(&self, request: BackupRequest) -> Result<BackupJob, ClusterError> {
        let job = self.ask_about_backups(BackupJobRequest::Start(request)).await?;
        job.ok_or_else(ClusterError::unexpected_response)
    }

    /// Returns the newest backup as this node last saw it, or `None` without a store.
    #[must_use]
    pub fn backup_health(&self) -> Option<BackupHealth> {
        self.backups.places.as_ref()?;
        let found = self.backups.found.lock().clone();

        Some(BackupHealth {
            interval_seconds: self.backups.settings.backup.interval_seconds,
            last_at: found.newest.and_then(|newest| time_of(&newest.id)),
            verification_failed: found.verification.is_some_and(|last| last.fault.is_some()),
        })
    }

    /// Returns the leader's last job and, unless that runs, the backups in the store.
    ///
    /// # Errors
    /// No store is set, no leader is known, or the store fails.
    pub async fn list_backups(&self) -> Result<BackupList, ClusterError> {
        let (job, cluster) = (self.ask_about_backups(BackupJobRequest::Last).await?, self.clone());
        if job.as_ref().is_some_and(|job| !job.done) {
            return Ok(BackupList { job, backups: None, others: Vec::new() });
        }
        let listing = blocking(move || {
            let (places, mut backups) = (cluster.backups.places()?, Vec::new());
            let results = places.results()?;
            for manifest in places.manifests()? {
                let passed = results.last(&manifest.id)?.filter(|last| last.fault.is_none());
                let verified_at = passed.map(|last| last.at);
                backups.push(StoredBackup { verified_at, ..manifest.describe() });
            }
            Ok(BackupList { job, backups: Some(backups), others: cluster.other_clusters()? })
        });
        let failed = |error: String| ClusterError::new(Code::StorageFailed, error, true);
        listing.await.map_err(|error| failed(error.to_string()))
    }
}

/// Returns the age of the newest backup, if there is one and its age is known.
fn age_of_newest(cluster: &Records) -> Option<Duration> {
    cluster.backups.found.lock().newest.as_ref()?.age()
}

/// Returns the pause before a leader's first scheduled job, and after a failed one.
fn schedule_pause(cluster: &Records) -> Duration {
    let settings = &cluster.backups.settings.backup;
    let intervals = [settings.interval_seconds, settings.verify_interval_seconds];
    let intervals = intervals.into_iter().filter(|seconds| *seconds > 0);
    intervals.map(Duration::from_secs).fold(PAUSE_MAX, Duration::min)
}

/// Returns the time in which a new leader can begin and finish an overdue job.
fn grace(cluster: &Records) -> Duration {
    (2 * schedule_pause(cluster)).max(GRACE_MIN)
}

fn is_backup_due(cluster: &Records) -> bool {
    let interval = Duration::from_secs(cluster.backups.settings.backup.interval_seconds);
    !interval.is_zero() && age_of_newest(cluster).is_none_or(|age| age >= interval)
}

fn is_verification_due(cluster: &Records) -> bool {
    let interval = Duration::from_secs(cluster.backups.settings.backup.verify_interval_seconds);
    let Found { newest, verification, .. } = cluster.backups.found.lock().clone();
    let Some(newest) = newest else { return false };
    let is_due = verification.is_none_or(|last| {
        let interval = match last.fault {
            None => interval,
            Some(_) if last.backup == newest.id => interval.min(VERIFY_AGAIN),
            Some(_) => Duration::ZERO,
        };
        age_at(last.at, now()).is_none_or(|age| age >= interval)
    });
    is_due && !interval.is_zero()
}

/// Duty of the leader: to run the job that an operator asked for, or that is due.
pub(crate) struct RunBackups {
    runtime: Handle,
    /// When it last tried a scheduled backup, and a scheduled verification.
    tried: [Option<CalendarInstant>; 2],
    /// When its last job ended.
    ended: Option<CalendarInstant>,
}

impl RunBackups {
    async fn scheduled_job(&mut self, leader: &Leader) -> Option<BackupRequest> {
        let cluster = &leader.cluster;
        let pause = schedule_pause(cluster);
        // The members of a new or restored cluster need time to join.
        if leader.since < pause || self.ended.is_some_and(|at| at.elapsed() < RESULT_STAYS) {
            return None;
        }
        // The kinds take turns, so that frequent or failing backups leave room for a verification.
        let mut kinds = [false, true];
        kinds.sort_by_key(|verify| self.tried[usize::from(*verify)]);
        for verify in kinds {
            let tried = &mut self.tried[usize::from(verify)];
            let is_due =
                || if verify { is_verification_due(cluster) } else { is_backup_due(cluster) };
            if tried.is_some_and(|at| at.elapsed() < pause) || !is_due() {
                continue;
            }
            *tried = Some(CalendarInstant::now());
            // With a store that fails, the job fails too and says why.
            let _ = look(cluster).await;
            if is_due() {
                return Some(BackupRequest { verify, backup: None });
            }
        }
        None
    }

    async fn work(
        &self,
        cluster: &Records,
        job: &BackupJob,
        is_scheduled: bool,
    ) -> Step<(String, Vec<BackupCheck>)> {
        if !job.verify {
            let made = make(cluster, &self.runtime, &job.id).await;
            // Keys that were on their way during an erasure are in the store by now.
            cluster.backups.must_erase.store(true, Ordering::SeqCst);
            return made.map(|()| (job.id.clone(), Vec::new()));
        }
        look(cluster).await?;
        let newest = cluster.backups.found.lock().newest.as_ref().map(|it| it.id.clone());
        let none = "the store has no complete backup of this cluster: run `verdict backup`";
        let id = job.backup.clone().or(newest).ok_or(none)?;
        let verified = verify_everywhere(cluster, &id, is_scheduled).await;
        // After a failure, the next look finds the result.
        let _ = look(cluster).await;
        verified.map(|checks| (id, checks))
    }
}

impl LeaderDuty for RunBackups {
    type Feature = Records;
    const NAME: &'static str = "backups";
    const PERIOD: Duration = Duration::from_millis(250);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), tried: [None; 2], ended: None }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (cluster, backups) = (&leader.cluster, &leader.cluster.backups);
        if backups.places.is_none() {
            return Ok(Next::Change);
        }
        let mut job = backups.job.lock().clone().filter(|job| !job.done);
        let scheduled = if job.is_none() { self.scheduled_job(leader).await } else { None };
        let is_scheduled = scheduled.is_some();
        if let Some(request) = scheduled {
            job = BackupJobRequest::Start(request).serve(cluster)?;
        }
        let Some(job) = job else { return Ok(Next::Period) };
        // The term may end during the job, whose members then have other work.
        let lost = Some(LEADER_CHANGED.to_owned());
        let mut ending = Ending(cluster, BackupJob { done: true, error: lost, ..job.clone() });
        if is_scheduled {
            let subject = match job.verify {
                true => "a verification of backup (the newest)".to_owned(),
                false => format!("backup {}", job.id),
            };
            let access = Access::Backup { subject };
            let audited = record_own_access(cluster, &self.runtime, access).await;
            audited.inspect_err(|error| ending.1.error = Some(error.to_string()))?;
        }
        match self.work(cluster, &job, is_scheduled).await {
            Ok((backup, checks)) => {
                tracing::info!(backup, verify = job.verify, "a job of backups is done");
                ending.1 = BackupJob { done: true, backup: Some(backup), checks, ..job };
            }
            Err(error) => {
                tracing::warn!(%error, verify = job.verify, "a job of backups failed: try again");
                ending.1.error = Some(error.to_string());
            }
        }
        self.ended = Some(CalendarInstant::now());
        Ok(Next::Period)
    }
}

/// The result of a job, which becomes visible however the job ends.
struct Ending<'a>(&'a Records, BackupJob);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        *self.0.backups.job.lock() = Some(std::mem::take(&mut self.1));
    }
}

/// Raises or ends the alert about an adoption that is late.
async fn watch_adoption(cluster: &Records, runtime: &Handle, interval: Duration) -> Step<()> {
    let places = cluster.backups.places()?.clone();
    let own = cluster.ownership();
    let owners = blocking(move || places.owners()).await?.with(&own);

    let text = describe_late_adoption(&owners, &own.cluster_id, interval, now());
    runtime.journals().set_trouble(ADOPTION_ALERT, text);
    Ok(())
}

/// Duty of every member: the metric of the last backup's age. The leader also raises the alerts.
pub(crate) struct WatchBackups {
    started: CalendarInstant,
    looked: Option<CalendarInstant>,
    /// Since when a verification has been due.
    due_since: Option<CalendarInstant>,
    published: Option<Instant>,
    backup: Overdue,
    /// Whether the newest backup is old, and the leader has had a chance to make another.
    is_failing: bool,
    verification: Overdue,
}

impl WatchBackups {
    /// Shows a cluster that was restored from this one's backup that this one still runs.
    async fn publish_if_due(&mut self, cluster: &Records) {
        let interval = match cluster.log().leader() {
            // A survivor without a majority is no running cluster.
            None => return,
            Some(leader) if leader != cluster.node_id() => LOOK_INTERVAL,
            Some(_) if cluster.backups.settings.archive.bucket().is_some() => PUBLISH_INTERVAL,
            Some(_) => Duration::ZERO,
        };
        if self.published.is_none_or(|at| at.elapsed() >= interval) {
            self.published = Some(Instant::now());
            cluster.publish_ownership().await;
        }
    }

    /// Describes a verification that has failed, or is late by another interval.
    fn verification_trouble(&mut self, cluster: &Records, found: &Found) -> Option<String> {
        let since = self.due_since.unwrap_or_else(CalendarInstant::now);
        self.due_since = is_verification_due(cluster).then_some(since);
        if let Some(Verification { backup, fault: Some(fault), .. }) = &found.verification {
            let advice = "run `verdict backup`, and then `verdict backup --verify`";
            return Some(format!("backup {backup} failed its verification ({fault}); {advice}"));
        }
        let interval = Duration::from_secs(cluster.backups.settings.backup.verify_interval_seconds);
        let late = self.due_since.map_or(Duration::ZERO, |since| since.elapsed());
        let is_late = late > interval.max(PAUSE_MAX);
        self.verification.lasts(is_late, grace(cluster), Instant::now()).then(|| {
            format!("a verification is {} s late; run `verdict backup --verify`", late.as_secs())
        })
    }
}

impl Duty for WatchBackups {
    type Feature = Records;
    const NAME: &'static str = "backup_age";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self {
            started: CalendarInstant::now(),
            looked: None,
            due_since: None,
            published: None,
            is_failing: false,
            backup: Overdue::default(),
            verification: Overdue::default(),
        }
    }

    async fn run(&mut self, Agent { cluster, runtime, .. }: &Agent) -> DutyResult {
        let backups = &cluster.backups;
        let has_store = backups.places.is_some();
        let seconds = if has_store { backups.settings.backup.interval_seconds } else { 0 };
        let interval = Duration::from_secs(seconds);
        let pause = if interval.is_zero() { LOOK_INTERVAL } else { interval.min(LOOK_INTERVAL) };
        let is_look_due = has_store && self.looked.is_none_or(|at| at.elapsed() >= pause);
        if is_look_due {
            self.looked = Some(CalendarInstant::now());
            // Without the store, the known backup goes on ageing.
            let _ = look(cluster).await;
        }
        // A node that joins has no ownership until it has caught up.
        if has_store && cluster.may_read() {
            self.publish_if_due(cluster).await;
        }

        let found = backups.found.lock().clone();
        let age = match &found.newest {
            Some(newest) => newest.age().unwrap_or_else(|| newest.seen.elapsed()),
            None => self.started.elapsed(),
        };
        metrics::gauge!("verdict_backup_age_seconds").set(age.as_secs_f64());
        metrics::gauge!("verdict_backup_interval_seconds").set(interval.as_secs_f64());
        let is_old = !interval.is_zero() && age > 2 * interval;
        let cause = backups.job.lock().as_ref().and_then(|job| job.error.clone());
        let has_lasted = self.backup.lasts(is_old, grace(cluster), Instant::now());
        let has_failed = cause.as_deref().is_some_and(|cause| cause != LEADER_CHANGED);
        self.is_failing = is_old && (self.is_failing || has_lasted || has_failed);
        let text = (self.is_failing && cluster.log().leading_term().is_some()).then(|| {
            let cause = cause.unwrap_or_else(|| "run `verdict backup`".to_owned());
            format!("no backup was completed for {} s; {cause}", age.as_secs())
        });
        runtime.journals().set_trouble("backup_old", text);
        let unverified = self.verification_trouble(cluster, &found);
        let is_leader = cluster.log().leading_term().is_some();
        runtime.journals().set_trouble("backup_unverified", unverified.filter(|_| is_leader));
        if !is_leader {
            runtime.journals().set_trouble("backup_keys_unerased", None);
        }

        if !is_leader || !cluster.ownership().awaits_adoption() {
            runtime.journals().set_trouble(ADOPTION_ALERT, None);
        } else if is_look_due {
            // A store that fails has its own alert.
            let _ = watch_adoption(cluster, runtime, interval).await;
        }
        Ok(if has_store { Next::Period } else { Next::Change })
    }
}
