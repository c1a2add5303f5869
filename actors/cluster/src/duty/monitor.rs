//! The runner's record of each run of a duty, in the duty's entry of the supervision tree.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use verdict_config::{Code, TimestampMs};
use verdict_supervision::clock;
use verdict_supervision::supervisor::{DutyError, DutyHealth};

use super::{DutyResult, Next};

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

        let error = DutyError { at: self.started_at, code, detail };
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
