//! The monitoring of one node: windows of models, flows, rules and flags.
//!
//! ```text
//! request ──> intake: exact counts, a bounded sample ──┐  once a second,
//! journal ──> labels ──────────────────────────────────┴─ and before a report ──> store ──> files
//! ```
//!
//! A request takes one short lock and wakes no task. All analysis runs in batches on a blocking
//! thread. The data lives outside the supervised task, so a restart of the task keeps it.

mod classified;
mod early;
mod files;
mod intake;
mod labelled;
mod live;
mod offline;
mod plans;
mod prometheus;
mod samples;
mod store;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::MissedTickBehavior;
use verdict_config::Code;
use verdict_config::settings::MonitoringSettings;
use verdict_monitoring::{Query, ReportedModel, Summary};
use verdict_supervision::supervisor::{ChildSpec, DutyError, DutyHealth, RestartPolicy, TreeEntry};
use verdict_supervision::{clock, spawn};

pub use intake::Intake;
use live::LiveStore;
pub(crate) use live::Sources;
pub use offline::OfflineMonitor;
pub(crate) use prometheus::describe_metrics;

/// Interval between batches. The budgets of the samplers are for this time.
const BATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The most blocking threads that work for reports.
const READERS_MAX: usize = 2;

/// The monitoring of one node.
pub struct Monitor {
    settings: MonitoringSettings,
    intake: Intake,
    store: Mutex<LiveStore>,
    readers: Arc<Semaphore>,
}

impl Monitor {
    /// Loads the stored windows. A file that cannot be read is counted and stops nothing. Blocking.
    pub(crate) fn open(
        folder: &Path,
        settings: &MonitoringSettings,
        sources: Sources,
    ) -> Arc<Self> {
        let store = Mutex::new(LiveStore::open(folder, settings, sources));
        let readers = Arc::new(Semaphore::new(READERS_MAX));
        Arc::new(Self { settings: settings.clone(), intake: Intake::new(settings), store, readers })
    }

    /// Returns the settings.
    #[must_use]
    pub const fn settings(&self) -> &MonitoringSettings {
        &self.settings
    }

    /// Returns the part that requests use, unless monitoring is switched off.
    #[must_use]
    pub fn intake(&self) -> Option<&Intake> {
        self.settings.enabled.then_some(&self.intake)
    }

    /// Waits for a turn to call the blocking methods.
    pub async fn reader_turn(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.readers).acquire_owned().await.ok()
    }

    /// Returns the version that a model's name or an alias means. Blocking.
    #[must_use]
    pub fn model(&self, name: &str) -> Option<Arc<ReportedModel>> {
        let mut live = self.store.lock();
        live.follow_catalogue();
        live.store.plans.model_named(name)
    }

    /// Returns the limits of a flow's reports, in sentences. Blocking.
    #[must_use]
    pub fn notes_of_flow(&self, flow: &str) -> Vec<String> {
        self.store.lock().notes_of_flow(flow)
    }

    /// Returns this node's summary with every request that has had its response, or `None` if
    /// monitoring is switched off. Blocking.
    #[must_use]
    pub fn summary(&self, query: &Query, region: Option<&str>) -> Option<Summary> {
        let mut live = self.store.lock();
        live.absorb(self.intake()?);
        Some(Summary::new(query, &live.store.windows, &live.store.usage, region))
    }

    /// Stores everything. `is_complete` says that no request is still running. Blocking.
    pub(crate) fn close(&self, is_complete: bool) {
        if let Some(intake) = self.intake() {
            let mut store = self.store.lock();
            store.absorb(intake);
            store.close(is_complete);
        }
    }

    pub(crate) fn child(self: &Arc<Self>) -> ChildSpec {
        let monitor = Arc::clone(self);
        let entry = TreeEntry::new("monitor", "service");
        let health = entry.track_duty();

        ChildSpec::task(entry, RestartPolicy::branch(), move |stop| {
            let monitor = Arc::clone(&monitor);
            let health = Arc::clone(&health);
            async move {
                let mut interval = tokio::time::interval(BATCH_INTERVAL);
                interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
                loop {
                    tokio::select! {
                        biased;
                        () = stop.cancelled() => return Ok(()),
                        _ = interval.tick() => monitor.intake.renew_samplers(),
                        () = monitor.intake.filling.notified() => {}
                    }
                    let monitor = Arc::clone(&monitor);
                    let batch = spawn::blocking("monitor", move || {
                        let mut store = monitor.store.lock();
                        store.absorb(&monitor.intake);
                        store.maintain()
                    });
                    if let Some(saved) = batch.await.ok().ok_or("a batch of monitoring failed")? {
                        record_save(&mut health.lock(), saved);
                    }
                }
            }
        })
    }
}

/// Records a periodic save like the run of a duty, so that a lasting failure raises an alert.
fn record_save(health: &mut DutyHealth, saved: Result<(), String>) {
    let at = clock::now();
    match saved {
        Ok(()) => health.succeed(at),
        Err(detail) => {
            health.fail(DutyError { at, code: Code::StorageFailed, detail }, Instant::now())
        }
    }
}
