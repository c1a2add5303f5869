//! The jobs of the leader, which make or verify a backup, and the age of the last backup.

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use verdict_actors::Handle;
use verdict_actors::journals::JOURNALS_SINCE;
use verdict_api::{BackupCheck, BackupJob, BackupList, BackupRequest};
use verdict_cluster::ClusterError;
use verdict_cluster::audit::{Access, record_own_access};
use verdict_cluster::duty::{Duty, DutyResult, LeaderDuty, Next};
use verdict_cluster::topic::{OlderForm, Senders, Topic};
use verdict_config::Code;
use verdict_consensus::Log;
use verdict_supervision::clock::now;

use super::making::{lineage, make};
use super::places::{Manifest, NO_STORE, Step, time_of};
use super::restore::verify_in;
use super::shared::blocking;
use crate::Records;
use crate::handle::{Agent, Incoming, Leader};

/// Longest pause before a leader's first scheduled backup, and after a failed one.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// Time for which no scheduled job replaces the result of another, so that its caller gets it.
const RESULT_STAYS: Duration = Duration::from_secs(2);
/// Time between two looks at the store for the newest backup.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);

/// The requests about the leader's job. The response is its last one.
#[derive(Serialize, Deserialize)]
pub(crate) enum BackupJobRequest {
    Start(BackupRequest),
    Last,
}

impl OlderForm for BackupJobRequest {}

impl Topic for BackupJobRequest {
    type Feature = Records;
    const NAME: &'static str = "backup_jobs";
    const VERSION: u16 = 1;
    const SINCE: u16 = JOURNALS_SINCE;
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
            // A clock that went back must not make the new backup look like an old one.
            let newest = cluster.backups.newest.lock().as_deref().and_then(time_of);
            let at_ms = now().0.max(newest.map_or(0, |at| at.0 + 1));
            let id = ulid::Ulid::from_parts(at_ms.unsigned_abs(), rand::random()).to_string();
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
        if self.backups.places.is_none() {
            return Err(ClusterError::new(Code::RouteNotFound, NO_STORE, false));
        }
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

    /// Returns the leader's last job and, unless that runs, the backups in the store.
    ///
    /// # Errors
    /// No store is set, no leader is known, or the store fails.
    pub async fn list_backups(&self) -> Result<BackupList, ClusterError> {
        let (job, cluster) = (self.ask_about_backups(BackupJobRequest::Last).await?, self.clone());
        if job.as_ref().is_some_and(|job| !job.done) {
            return Ok(BackupList { job, backups: None });
        }
        let manifests = blocking(move || cluster.backups.places()?.manifests()).await;
        let failed = |error: String| ClusterError::new(Code::StorageFailed, error, true);
        let manifests = manifests.map_err(|error| failed(error.to_string()))?;
        Ok(BackupList { job, backups: Some(manifests.iter().map(Manifest::describe).collect()) })
    }
}

/// Looks for the newest complete backup of this cluster.
async fn find_newest(cluster: &Records) -> Step<()> {
    let cluster = cluster.clone();
    let looking = blocking(move || {
        let (backups, mut found) = (&cluster.backups, None);
        let (places, known) = (backups.places()?, backups.newest.lock().clone());
        for id in places.complete_ids()? {
            if Some(&id) == known.as_ref()
                || places.manifest(&id)?.is_ok_and(|it| it.lineage == lineage(&cluster))
            {
                found = Some(id);
                break;
            }
        }
        // A backup may have ended meanwhile.
        let mut newest = backups.newest.lock();
        if *newest == known {
            *newest = found;
        }
        Ok(())
    });
    looking.await
}

fn age_of_newest(cluster: &Records) -> Option<Duration> {
    let at = cluster.backups.newest.lock().as_deref().and_then(time_of)?;
    Some(Duration::from_millis(now().0.saturating_sub(at.0).max(0).unsigned_abs()))
}

/// Duty of the leader: to run the job that an operator asked for, or that is due.
pub(crate) struct RunBackups {
    runtime: Handle,
    /// When it last tried to make a scheduled backup.
    tried: Option<Instant>,
    /// When its last job ended.
    ended: Option<Instant>,
}

impl RunBackups {
    async fn is_due(&mut self, leader: &Leader) -> bool {
        let cluster = &leader.cluster;
        let interval = Duration::from_secs(cluster.backups.settings.backup.interval_seconds);
        let is_old = || age_of_newest(cluster).is_none_or(|age| age >= interval);
        // The members of a new or restored cluster need time to join.
        let waited = self.tried.map_or(leader.since, |at| at.elapsed().min(leader.since));
        if interval.is_zero()
            || waited < interval.min(PAUSE_MAX)
            || self.ended.is_some_and(|at| at.elapsed() < RESULT_STAYS)
            || !is_old()
            || cluster.log().command_version() < JOURNALS_SINCE
        {
            return false;
        }
        self.tried = Some(Instant::now());
        // With a store that fails, the job fails too and says why.
        let _ = find_newest(cluster).await;
        is_old()
    }

    async fn work(&self, cluster: &Records, job: &BackupJob) -> Step<(String, Vec<BackupCheck>)> {
        if !job.verify {
            let made = make(cluster, &self.runtime, &job.id).await;
            // Keys that were on their way during an erasure are in the store by now.
            cluster.backups.must_erase.store(true, Ordering::SeqCst);
            return made.map(|()| (job.id.clone(), Vec::new()));
        }
        find_newest(cluster).await?;
        let newest = cluster.backups.newest.lock().clone();
        let none = "the store has no complete backup of this cluster: run `verdict backup`";
        let (id, cluster) = (job.backup.clone().or(newest).ok_or(none)?, cluster.clone());
        let verifying = blocking(move || {
            let (backups, scratch) = (&cluster.backups, cluster.backups.scratch()?);
            let progress = |step: &str| backups.set_step(step);
            verify_in(&scratch.0, &backups.settings, Some(&id), &progress)
        });
        verifying.await
    }
}

impl LeaderDuty for RunBackups {
    type Feature = Records;
    const NAME: &'static str = "backups";
    const PERIOD: Duration = Duration::from_millis(250);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), tried: None, ended: None }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (cluster, backups) = (&leader.cluster, &leader.cluster.backups);
        if backups.places.is_none() {
            return Ok(Next::After(Duration::from_secs(5)));
        }
        let mut job = backups.job.lock().clone().filter(|job| !job.done);
        let is_scheduled = job.is_none() && self.is_due(leader).await;
        if is_scheduled {
            job = BackupJobRequest::Start(BackupRequest::default()).serve(cluster)?;
        }
        let Some(job) = job else { return Ok(Next::Period) };
        // The term may end during the job, whose members then have other work.
        let lost = Some("the leader changed: try again".to_owned());
        let mut ending = Ending(cluster, BackupJob { done: true, error: lost, ..job.clone() });
        if is_scheduled {
            let access = Access::Backup { subject: format!("backup {}", job.id) };
            let audited = record_own_access(cluster, &self.runtime, access).await;
            audited.inspect_err(|error| ending.1.error = Some(error.to_string()))?;
        }
        match self.work(cluster, &job).await {
            Ok((backup, checks)) => {
                tracing::info!(backup, verify = job.verify, "a job of backups is done");
                ending.1 = BackupJob { done: true, backup: Some(backup), checks, ..job };
            }
            Err(error) => {
                tracing::warn!(%error, verify = job.verify, "a job of backups failed: try again");
                ending.1.error = Some(error.to_string());
            }
        }
        self.ended = Some(Instant::now());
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

/// Duty of every member: the metric of the last backup's age. The leader also raises its alert.
pub(crate) struct WatchBackups {
    started: Instant,
    looked: Option<Instant>,
}

impl Duty for WatchBackups {
    type Feature = Records;
    const NAME: &'static str = "backup_age";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self { started: Instant::now(), looked: None }
    }

    async fn run(&mut self, Agent { cluster, runtime, .. }: &Agent) -> DutyResult {
        let backups = &cluster.backups;
        let has_store = backups.places.is_some();
        let seconds = if has_store { backups.settings.backup.interval_seconds } else { 0 };
        let interval = Duration::from_secs(seconds);
        let pause = if interval.is_zero() { LOOK_INTERVAL } else { interval.min(LOOK_INTERVAL) };
        if has_store && self.looked.is_none_or(|at| at.elapsed() >= pause) {
            self.looked = Some(Instant::now());
            // Without the store, the known backup goes on ageing.
            let _ = find_newest(cluster).await;
        }
        let age = age_of_newest(cluster).unwrap_or_else(|| self.started.elapsed());
        metrics::gauge!("verdict_backup_age_seconds").set(age.as_secs_f64());
        metrics::gauge!("verdict_backup_interval_seconds").set(interval.as_secs_f64());
        let is_old = !interval.is_zero() && age > 2 * interval;
        let text = (is_old && cluster.log().leading_term().is_some()).then(|| {
            let cause = backups.job.lock().as_ref().and_then(|job| job.error.clone());
            let cause = cause.unwrap_or_else(|| "run `verdict backup`".to_owned());
            format!("no backup was completed for {} s; {cause}", age.as_secs())
        });
        runtime.journals().set_trouble("backup_old", text);
        if cluster.log().leading_term().is_none() {
            runtime.journals().set_trouble("backup_keys_unerased", None);
        }
        Ok(Next::Period)
    }
}
