//! The worker of backfills. It chooses the next task, and its caller runs that task on a blocking thread.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use verdict_journal::{Journal, RecordReadError};

use super::{Backfill, Sources};

/// Interval between two looks for statements of other members.
const IDLE_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between two looks for old names, and between two attempts to write the ledger.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(60);
/// Pause after an error of the disk.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// A piece of blocking work for [`Backfill::perform`].
#[derive(Debug, Clone, Copy)]
pub struct Task(Work);

#[derive(Debug, Clone, Copy)]
enum Work {
    KeepUp { is_due: bool },
    Step,
    Checkpoint,
}

impl Backfill {
    /// Runs the worker until the future is dropped.
    ///
    /// `inherited` returns the journals that this node keeps for others, and `perform` calls
    /// [`Self::perform`] on a blocking thread. Each returns `None` after an error, or while the node stops.
    pub async fn run<F: Future<Output = Option<bool>>>(
        &self,
        inherited: impl Fn() -> Option<Vec<Journal>>,
        perform: impl Fn(Task) -> F,
    ) {
        let mut seen = [0; 4];
        let mut last_upkeep = Instant::now();
        let mut has_added = false;

        loop {
            if let Some(journals) = inherited() {
                *self.inherited.lock() = journals;
            }

            let versions = self.input_versions();
            let is_due = last_upkeep.elapsed() >= UPKEEP_INTERVAL;
            if is_due {
                last_upkeep = Instant::now();
            }
            if std::mem::replace(&mut seen, versions) != versions || is_due {
                perform(Task(Work::KeepUp { is_due })).await;
            }

            has_added |= self.needs_checkpoint.swap(false, Ordering::AcqRel);
            if self.is_busy() {
                match perform(Task(Work::Step)).await {
                    Some(added) => has_added |= added,
                    None => tokio::time::sleep(RETRY_INTERVAL).await,
                }
            } else if std::mem::take(&mut has_added) {
                // Otherwise a crash would cost the same work again.
                perform(Task(Work::Checkpoint)).await;
            } else {
                drop(tokio::time::timeout(IDLE_INTERVAL, self.wake.notified()).await);
            }
        }
    }

    /// Performs a task of [`Self::run`]. Returns whether a scan has changed a series. Blocking.
    pub fn perform(&self, task: Task, sources: Sources<'_>) -> Result<bool, RecordReadError> {
        match task.0 {
            Work::Step => return self.step(sources),
            Work::KeepUp { is_due } => self.keep_up(is_due),
            Work::Checkpoint => self.journal.checkpoint_windows()?,
        }
        Ok(false)
    }

    /// Returns numbers that change with the coverages, the members and the inherited journals.
    fn input_versions(&self) -> [u64; 4] {
        let inherited = self.inherited.lock().len();
        [
            self.journal.windows().coverage_version(),
            self.peers.roster_version(),
            self.peers.departures().iter().map(|gone| 1 + gone.flows.len() as u64).sum(),
            inherited as u64,
        ]
    }
}
