//! The supervised task that writes gauges once a second: queues, restarts, journal lag.
//!
//! It also reviews the health of duties. It owns nothing that other tasks need.

use std::sync::Arc;
use std::time::Duration;

use metrics::gauge;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use verdict_consensus::Log;
use verdict_journal::{Journal, JournalStatus};
use verdict_supervision::cpu_time;
use verdict_supervision::supervisor::{ChildSpec, RestartPolicy, TreeEntry, TreeNode};
use verdict_time::CalendarInstant;

const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between warnings about records that are dropped early.
const WARNING_INTERVAL: Duration = Duration::from_secs(3_600);

/// Sources of the gauges.
#[derive(Clone)]
pub(crate) struct MetricsReporter {
    pub journal: Journal,
    pub log: Arc<dyn Log>,
    pub tree: Arc<TreeEntry>,
    /// Time of the last warning about records that are dropped early.
    pub warned: Option<CalendarInstant>,
}

impl MetricsReporter {
    pub(crate) fn child(&self) -> ChildSpec {
        let reporter = self.clone();
        let entry = TreeEntry::new("monitoring", "service");
        ChildSpec::new::<MetricsReporterActor, _>(entry, RestartPolicy::branch(), move || {
            (MetricsReporterActor, reporter.clone())
        })
    }

    /// Logs occasionally that records are dropped before their configured retention.
    fn warn(&mut self, journal: &JournalStatus) {
        let due = self.warned.is_none_or(|warned| warned.elapsed() >= WARNING_INTERVAL);
        if let Some(advice) = journal.short_retention().filter(|_| due) {
            self.warned = Some(CalendarInstant::now());
            tracing::warn!(
                days_held = journal.days_held,
                retention_days = journal.retention_days,
                "{advice}"
            );
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "gauges are floats")]
    fn write(&mut self) {
        super::duties::review(&self.tree);

        for (duty, used) in cpu_time::totals() {
            metrics::counter!("verdict_duty_cpu_seconds_total", "duty" => duty)
                .absolute(used.as_secs());
        }

        let journal = self.journal.status();
        gauge!("verdict_journal_bytes").set(journal.bytes as f64);
        gauge!("verdict_journal_unsynced_bytes").set(journal.unsynced_bytes as f64);
        gauge!("verdict_journal_sync_lag_seconds").set(journal.sync_lag_ms as f64 / 1e3);
        if let Some(days) = journal.days_held {
            gauge!("verdict_journal_days_held").set(days);
        }
        self.warn(&journal);
        gauge!("verdict_journal_segments").set(journal.segments as f64);
        gauge!("verdict_journal_unindexed_segments").set(self.journal.unindexed_segments() as f64);
        gauge!("verdict_window_series").set(journal.window_series as f64);
        metrics::counter!("verdict_windows_evicted_total").absolute(journal.window_series_evicted);
        metrics::counter!("verdict_windows_unavailable_total").increment(0);
        gauge!("verdict_journal_failed").set(f64::from(u8::from(journal.failed.is_some())));
        gauge!("verdict_journal_lost").set(f64::from(u8::from(self.journal.loss().is_some())));
        let log = self.log.status();
        gauge!("verdict_catalogue_revision").set(log.revision as f64);
        gauge!("verdict_log_bytes").set(log.log_bytes as f64);
        gauge!("verdict_log_waiting").set(log.waiting as f64);
        gauge!("verdict_log_failed").set(f64::from(u8::from(log.failed.is_some())));
        for branch in &self.tree.snapshot().children {
            write_actor_metrics(branch);
        }
    }
}

fn write_actor_metrics(branch: &TreeNode) {
    write_queue_metrics(branch, branch.name.clone());
    let running = f64::from(u8::from(branch.all_running()));
    gauge!("verdict_member_running", "member" => branch.name.clone()).set(running);
}

/// Writes the queues of a member and of those below it, named by their path: `inference`,
/// `inference/encoder`.
#[expect(clippy::cast_precision_loss, reason = "gauges are floats")]
fn write_queue_metrics(member: &TreeNode, path: String) {
    for child in &member.children {
        write_queue_metrics(child, format!("{path}/{}", child.name));
    }
    if let (Some(depth), Some(limit)) = (member.queue_depth, member.queue_limit) {
        gauge!("verdict_queue_depth", "queue" => path.clone()).set(depth as f64);
        gauge!("verdict_queue_limit", "queue" => path).set(limit as f64);
    }
}

struct MetricsReporterActor;

enum MetricsReporterMessage {
    Tick,
}

impl Actor for MetricsReporterActor {
    type Msg = MetricsReporterMessage;
    type State = MetricsReporter;
    type Arguments = MetricsReporter;

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        reporter: MetricsReporter,
    ) -> Result<Self::State, ActorProcessingErr> {
        drop(myself.send_interval(UPDATE_INTERVAL, || MetricsReporterMessage::Tick));
        Ok(reporter)
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        message: Self::Msg,
        reporter: &mut MetricsReporter,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            MetricsReporterMessage::Tick => reporter.write(),
        }
        Ok(())
    }
}
