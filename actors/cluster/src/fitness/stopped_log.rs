//! Duty of every voter: to send the alert about its own stopped log when no leader can.
//!
//! The cluster's alerts pass through the log, which needs the disks of most voters. Without them, the
//! voter whose log stopped first keeps that one alert in memory. Only a restart ends the cause, so an
//! empty file lets the next run send the end. A full disk usually still takes an empty file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};

use futures::future::join_all;
use verdict_actors::{Cause, Unfit};
use verdict_alerts::{Alert, AlertState, Cursor, FiringAlert, Pager};
use verdict_config::TimestampMs;
use verdict_consensus::Log;
use verdict_outbound::RetryPauses;
use verdict_supervision::{clock, spawn};

use super::{FitnessRequest, alerts_of};
use crate::Cluster;
use crate::alerts::silence_filter;
use crate::duty::{Agent, Duty, DutyResult, Next};
use crate::webhooks::send_batch;

/// The beginning of the cause's detail.
pub(super) const LOG_STOPPED: &str = "its log has stopped";

/// The files of an alert whose end is still to be sent, without and with the label `page`.
const ALERT_FILE: &str = "open-alert";
const PAGE_FILE: &str = "open-page";

/// The alert of this node alone, and its delivery.
pub(crate) struct ReportStoppedLog {
    state: AlertState,
    pager: Pager,
    has_read_files: bool,
    /// The file that is on the disk.
    file: Option<&'static str>,
    /// The targets whose last attempt failed.
    retries: BTreeMap<String, Retry>,
}

struct Retry {
    pauses: RetryPauses,
    due_at: Instant,
}

impl Duty for ReportStoppedLog {
    type Feature = Cluster;
    const NAME: &'static str = "stopped_log_alert";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(agent: &Agent) -> Self {
        let alerts = agent.cluster.alerts();
        let pager = Pager::new(alerts.voter_down);

        Self {
            state: AlertState::default(),
            pager,
            has_read_files: false,
            file: None,
            retries: BTreeMap::new(),
        }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let cluster = &agent.cluster;
        if cluster.alerts().webhooks.is_empty() {
            return Ok(Next::After(Duration::from_hours(1)));
        }
        if !self.has_read_files {
            self.read_files(cluster).await;
        }

        let mut causes = agent.runtime.health().causes();
        causes.retain(is_stopped_log);
        let is_open = !self.state.firing.is_empty();
        if is_open || (!causes.is_empty() && must_send(agent).await) {
            self.update(cluster, &causes);
        }

        self.update_files(cluster).await;
        self.deliver(cluster).await;

        metrics::gauge!("verdict_alerts_own_page").set(f64::from(self.has_reached_pager(cluster)));
        Ok(Next::Period)
    }
}

impl ReportStoppedLog {
    fn update(&mut self, cluster: &Cluster, causes: &[Unfit]) {
        let shared = cluster.alerts().state(cluster.log());
        let targets: Vec<&str> =
            cluster.alerts().webhooks.iter().map(|webhook| webhook.name()).collect();
        if self.state.cursors.is_empty() {
            self.state.sequence = shared.sequence;
        }
        self.state.register(&targets);

        let now = clock::now();
        let alerts = alerts_of(cluster.node_id(), causes);
        // The journals often stop long before the logs, and the leader has then paged.
        let has_paged = alerts.iter().any(|alert| is_paged(&shared, alert));
        self.state.set(Self::NAME, alerts, now);

        let is_silenced = silence_filter(&cluster.log().catalogue(), now);
        if !has_paged {
            self.pager.label(&mut self.state, &is_silenced, Instant::now(), now);
        }
        self.state.notify(is_silenced, now);
    }

    async fn deliver(&mut self, cluster: &Cluster) {
        let state = &self.state;
        let due = cluster.alerts().webhooks.iter().filter(|webhook| {
            self.retries.get(webhook.name()).is_none_or(|retry| retry.due_at <= Instant::now())
        });
        let attempts = due.map(|webhook| async move {
            let mut progress = Cursor::default();
            let sent = send_batch(cluster, webhook, state, &mut progress).await;
            (webhook.name(), progress, sent)
        });
        let attempts: Vec<_> = attempts.collect();
        let results = join_all(attempts).await;

        for (target, progress, sent) in results {
            self.state.advance(target, &progress);

            let earlier = self.retries.remove(target).map(|retry| retry.pauses);
            if let Err(error) = sent {
                let mut pauses = earlier.unwrap_or(RetryPauses::new(cluster.alerts().retry));
                let due_at = Instant::now() + pauses.next_pause(error.retry_after);
                self.retries.insert(target.to_owned(), Retry { pauses, due_at });
            }
        }
    }

    fn has_reached_pager(&self, cluster: &Cluster) -> bool {
        let pagers = cluster.alerts().webhooks.iter().filter(|webhook| webhook.is_pager());
        let mut cursors = pagers.filter_map(|pager| self.state.cursors.get(pager.name()));

        self.state.firing.iter().any(|known| known.page)
            && cursors.any(|cursor| cursor.sequence >= self.state.sequence && cursor.dropped == 0)
    }

    /// Takes over the open alert of an earlier run.
    async fn read_files(&mut self, cluster: &Cluster) {
        self.has_read_files = true;

        let identity = cluster.inner.folder.clone();
        let finding = spawn::blocking(Self::NAME, move || find_file(&identity));
        let Ok(Some((file, since))) = finding.await else { return };
        self.file = Some(file);

        let detail = LOG_STOPPED.to_owned();
        let cause = Unfit { cause: Cause::LogStopped, detail, has_left: true, since_ms: since.0 };
        for alert in alerts_of(cluster.node_id(), &[cause]) {
            self.state.firing.push(FiringAlert {
                scope: Self::NAME.to_owned(),
                notified: Some((0, alert.severity)),
                alert,
                since,
                page: file == PAGE_FILE,
            });
        }
    }

    /// Keeps a file from the alert's first notification until every target has its end.
    async fn update_files(&mut self, cluster: &Cluster) {
        let open = self.state.firing.iter().find(|known| known.notified.is_some());
        let wanted = open.map(|known| if known.page { PAGE_FILE } else { ALERT_FILE });
        let mut targets = self.state.cursors.keys();
        let is_pending = targets.any(|target| self.state.pending(target).next().is_some());
        if wanted == self.file || (wanted.is_none() && is_pending) {
            return;
        }

        let identity = cluster.inner.folder.clone();
        let present = self.file;
        let since = open.map_or(TimestampMs(0), |known| known.since);
        let work = move || replace_file(&identity, present, wanted, since);
        match spawn::blocking(Self::NAME, work).await {
            Ok(Ok(())) => self.file = wanted,
            _ => tracing::debug!(?wanted, "the file of an open alert is tried again"),
        }
    }
}

/// Returns the file beside the folder of the identity, and the beginning of its alert.
fn find_file(identity: &Path) -> Option<(&'static str, TimestampMs)> {
    [PAGE_FILE, ALERT_FILE].into_iter().find_map(|name| {
        let modified = identity.with_file_name(name).metadata().ok()?.modified().ok()?;
        let since_ms = modified.duration_since(UNIX_EPOCH).ok()?.as_millis();
        Some((name, TimestampMs(i64::try_from(since_ms).ok()?)))
    })
}

fn replace_file(
    identity: &Path,
    present: Option<&str>,
    wanted: Option<&str>,
    since: TimestampMs,
) -> io::Result<()> {
    if let Some(name) = wanted {
        let modified = UNIX_EPOCH + Duration::from_millis(since.0.unsigned_abs());
        File::create(identity.with_file_name(name))?.set_modified(modified)?;
    }

    match present.map(|name| std::fs::remove_file(identity.with_file_name(name))) {
        Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn is_stopped_log(unfit: &Unfit) -> bool {
    unfit.cause == Cause::LogStopped
}

/// Returns whether every target has got an open page of the same name.
fn is_paged(shared: &AlertState, alert: &Alert) -> bool {
    let pages = shared.firing.iter().filter(|known| known.page && known.alert.name == alert.name);
    pages
        .filter_map(|known| known.notified)
        .any(|(sequence, _)| shared.cursors.values().all(|cursor| cursor.sequence >= sequence))
}

/// Asks the voters whether the alert is this node's job.
async fn must_send(agent: &Agent) -> bool {
    let cluster = &agent.cluster;
    let members = cluster.log().members().members;
    let voters: Vec<u64> =
        members.iter().filter(|member| member.voter).map(|member| member.node_id).collect();

    let ask = |node_id: u64| async move {
        let asking = cluster.request_fitness(&agent.runtime, node_id, FitnessRequest::Report);
        Some((node_id, asking.await?.causes))
    };
    let responses = join_all(voters.iter().copied().map(ask)).await;
    let reports: BTreeMap<u64, Vec<Unfit>> = responses.into_iter().flatten().collect();

    choose_sender(&reports, voters.len()) == Some(cluster.node_id())
}

/// Returns the voter whose log stopped first, unless most voters can still write theirs.
fn choose_sender(reports: &BTreeMap<u64, Vec<Unfit>>, voter_count: usize) -> Option<u64> {
    let prevents_writes =
        |unfit: &Unfit| is_stopped_log(unfit) || unfit.cause == Cause::StalledDisk;
    let writers = reports.values().filter(|causes| !causes.iter().any(prevents_writes));
    if writers.count() > voter_count / 2 {
        return None;
    }

    let stops = reports.iter().filter_map(|(node_id, causes)| {
        let stop = causes.iter().find(|unfit| is_stopped_log(unfit))?;
        Some((stop.since_ms, *node_id))
    });
    stops.min().map(|(_, node_id)| node_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stopped(cause: Cause, since_ms: i64) -> Vec<Unfit> {
        vec![Unfit { cause, detail: String::new(), has_left: true, since_ms }]
    }

    #[test]
    fn the_first_stopped_voter_sends_only_without_a_majority() {
        let choose = |causes: Vec<Vec<Unfit>>| choose_sender(&(1..).zip(causes).collect(), 3);

        assert_eq!(
            choose(vec![stopped(Cause::LogStopped, 5), stopped(Cause::JournalStopped, 1), vec![]]),
            None
        );
        assert_eq!(
            choose(vec![stopped(Cause::LogStopped, 5), stopped(Cause::LogStopped, 4), vec![]]),
            Some(2)
        );
        assert_eq!(
            choose(vec![stopped(Cause::LogStopped, 5), vec![]]),
            Some(1),
            "the third one is down"
        );
    }
}
