//! Duties of every member: to save its ledger, and to maintain its rows.

use std::time::Duration;

use metrics::gauge;
use tokio::sync::watch;
use verdict_consensus::Log;

use crate::duty::{Agent, Duty, DutyResult, Next};

/// Saves the marks, follows the designs, and releases the part of the journal that holders have.
pub(crate) struct SaveLedger {
    revisions: watch::Receiver<u64>,
}

impl Duty for SaveLedger {
    const NAME: &'static str = "row_ledger";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        Self { revisions: agent.runtime.watch_revision() }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let Agent { cluster, runtime, .. } = agent;
        // Both are read before the designs, so no event of a newer experiment is skipped.
        let end = runtime.events_end();
        let is_served = runtime.serving().revision >= cluster.log().catalogue().revision();
        let shared = agent.clone();
        let saving = cluster.with_home(runtime, move |home| {
            // The last checkpoint of a run ends its rows without a new revision.
            *home.revision.lock() = None;
            shared.cluster.update_designs(&shared.runtime);
            let (active, progress) = (*home.active.borrow(), home.progress.borrow().clone());
            home.update(|ledger| {
                if !active && is_served {
                    ledger.rest(end);
                } else if progress.keys().eq(&ledger.members) {
                    ledger.released.advance(progress.values().map(|one| one.receipt?.saved));
                }
                (ledger.released.until, ledger.held.iter().count())
            })
        });
        let (released, held) = saving.await?;
        runtime.release_events(released);
        let usage = cluster.home().store.usage();
        gauge!("verdict_rows").set(usage.rows as f64);
        gauge!("verdict_rows_unexposed").set(usage.unexposed_rows as f64);
        gauge!("verdict_rows_memory_bytes").set(usage.memory_bytes as f64);
        gauge!("verdict_rows_disk_bytes").set(usage.disk_bytes as f64);
        gauge!("verdict_rows_failed").set(f64::from(cluster.home().store.failure().is_some()));
        gauge!("verdict_rows_shards_held").set(held as f64);
        gauge!("verdict_rows_backlog_bytes").set(runtime.event_bytes_after(released) as f64);
        Ok(Next::Period)
    }

    async fn woken(&mut self, _: &Agent) {
        if self.revisions.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        // A burst of changes causes one run.
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Lets rows mature, deletes those that nothing needs, and compacts their files.
pub(crate) struct MaintainRows;

impl Duty for MaintainRows {
    const NAME: &'static str = "row_maintenance";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let Agent { cluster, runtime, .. } = agent;
        // A wrong clock or missing designs would delete rows that are needed.
        if cluster.log().trusts_clock()
            && runtime.serving().revision >= cluster.log().catalogue().revision()
        {
            let now_ms = verdict_actors::clock::now().0;
            cluster.with_home(runtime, move |home| Ok(home.store.maintain(now_ms)?)).await?;
        }
        Ok(Next::Period)
    }
}
