//! The runner's record of each run of a duty, in the duty's entry of the supervision tree.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use verdict_config::{Code, TimestampMs};
use verdict_supervision::clock;
use verdict_supervision::supervisor::{DutyError, DutyHealth};

use super::{DutyResult, Next};
use crate::ClusterError;

/// The time after which a watched step hangs. It allows for a batch of slow webhooks.
const STEP_MAX: Duration = Duration::from_mins(10);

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

/// Runs one step of the calling duty, which hangs if the step does not end.
pub fn watch_step<T>(step: impl Future<Output = T>) -> impl Future<Output = T> {
    // Without the box, this future would hold the step twice.
    let step = Box::pin(step);

    async move {
        let _watched = CURRENT.try_with(Step::begin);
        step.await
    }
}

/// A step in progress. Dropping it ends the step, also when the run is cancelled.
struct Step {
    health: Arc<Mutex<DutyHealth>>,
    deadline: Instant,
}

impl Step {
    fn begin(monitor: &Monitor) -> Self {
        let deadline = Instant::now() + STEP_MAX;
        monitor.health.lock().begin_step(deadline);

        Self { health: Arc::clone(&monitor.health), deadline }
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        self.health.lock().end_step(self.deadline);
    }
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

#[cfg(test)]
mod tests {
    use verdict_supervision::supervisor::DutyProblem;

    use super::*;

    #[tokio::test]
    async fn a_watched_step_hangs_until_it_is_cancelled() {
        let monitor = Monitor { name: "endless", run_max: None, health: Arc::default() };
        let later = Instant::now() + 2 * STEP_MAX;
        monitor.health.lock().review(later);

        let stuck = watch_step(std::future::pending::<()>());
        let mut run = Box::pin(CURRENT.scope(monitor.clone(), stuck));
        assert!(futures::FutureExt::now_or_never(&mut run).is_none());

        monitor.health.lock().review(later);
        assert_eq!(monitor.health.lock().status().problem, Some(DutyProblem::Hanging));

        drop(run);
        monitor.health.lock().review(later);
        assert_eq!(monitor.health.lock().status().problem, None);
    }
}
