//! The runner's record of each run of a duty, in the duty's entry of the supervision tree.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use verdict_config::{Code, TimestampMs};
use verdict_supervision::clock;
use verdict_supervision::supervisor::{DutyError, DutyHealth};

use super::{DutyResult, Next};
use crate::ClusterError;

tokio::task_local! {
    /// The monitor of the duty that this task runs.
    pub(super) static CURRENT: Monitor;
}

/// Reports the error of one step of the calling duty, whose run goes on with other work.
pub fn report_failed_step(step: &str, error: &ClusterError) {
    tracing::debug!(step, code = %error.code, %error, "a step of a duty is tried again");

    let error =
        DutyError { at: clock::now(), code: error.code, detail: format!("{step}: {error}") };
    // Outside a duty there is no health to record it in.
    let _ = CURRENT.try_with(|monitor| monitor.health.lock().fail_step(error, Instant::now()));
}

/// The writer of one duty's health and metrics.
#[derive(Clone)]
pub(super) struct Monitor {
    pub name: &'static str,
    pub run_max: Option<Duration>,
    pub health: Arc<Mutex<DutyHealth>>,
}

impl Monitor {
    pub fn begin(&self) -> Run<'_> {
        let deadline = self.run_max.map(|run_max| Instant::now() + run_max);
        self.health.lock().begin(deadline);

        Run { monitor: self, started_at: clock::now() }
    }

    pub fn stand_by(&self) {
        self.health.lock().stand_by();
    }
}

/// A run in progress.
pub(super) struct Run<'a> {
    monitor: &'a Monitor,
    started_at: TimestampMs,
}

impl Run<'_> {
    /// Records the result, and returns when the next run is due.
    pub fn end(self, result: DutyResult) -> Next {
        match result {
            Ok(next) => {
                self.count("done");
                self.monitor.health.lock().succeed(self.started_at);
                next
            }
            Err(error) => {
                self.fail(error.code, error.detail);
                Next::Period
            }
        }
    }

    fn fail(&self, code: Code, detail: String) {
        self.count("failed");
        tracing::debug!(duty = self.monitor.name, %code, error = detail, "a duty is tried again");

        let error = DutyError { at: clock::now(), code, detail };
        self.monitor.health.lock().fail(error, Instant::now());
    }

    fn count(&self, result: &'static str) {
        let labels = [("duty", self.monitor.name), ("result", result)];
        metrics::counter!("verdict_duty_runs_total", &labels).increment(1);
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.fail(Code::Internal, "the run panicked".to_owned());
        }
    }
}
