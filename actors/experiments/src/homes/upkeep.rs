//! Duties of every member: to save its ledger, and to maintain its rows.

use std::time::Duration;

use metrics::gauge;
use tokio::sync::watch;
use verdict_actors::limits::{Limit, Limits};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_consensus::Log;
use verdict_journal::EventCursor;
use verdict_rows::Usage;

use super::Update;
use crate::Experiments;
use crate::handle::Agent;
use crate::home::Home;
use crate::home::rows_error;

/// Saves the marks, follows the designs, and releases the part of the journal that holders have.
pub(crate) struct SaveLedger {
    revisions: watch::Receiver<u64>,
}

impl Duty for SaveLedger {
    type Feature = Experiments;
    const NAME: &'static str = "row_ledger";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        Self { revisions: agent.runtime.watch_revision() }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let Agent { cluster, runtime, .. } = agent;
        // Both are read before the designs, so no event of a newer experiment is skipped.
        let end = runtime.experiments().events_end();
        let is_served = runtime.serving().revision >= cluster.log().catalogue().revision();
        let shared = agent.clone();
        let saving = cluster.with_home(runtime, move |_| {
            let Agent { cluster, runtime, .. } = &shared;
            cluster.update_designs(runtime, Update::Always);
            let homes = cluster.all_homes();
            let follow_and_save = |one: &Experiments| {
                one.home().follow(|| one.layout(runtime))?;
                save(one.home(), is_served.then_some(end))
            };
            let saved: Vec<Result<EventCursor, ClusterError>> =
                homes.iter().map(follow_and_save).collect();
            record_usage(&homes, runtime.health().growth());
            saved.into_iter().collect::<Result<Vec<_>, _>>()
        });
        let released = saving.await?.into_iter().min().unwrap_or_default();
        runtime.experiments().release_events(released);
        gauge!("verdict_rows_backlog_bytes")
            .set(runtime.experiments().event_bytes_after(released) as f64);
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

/// Saves the ledger of a home, and returns the position up to which it needs no event. `end` is the
/// end of the journal, if no newer design can need what is before it.
fn save(home: &Home, end: Option<EventCursor>) -> Result<EventCursor, ClusterError> {
    let (active, progress) = (*home.active.borrow(), home.progress.borrow().clone());
    home.update(|ledger| {
        if let (false, Some(end)) = (active, end) {
            ledger.rest(end);
        } else if progress.keys().eq(&ledger.members) {
            let holders = progress.values().filter(|one| !one.is_idle);
            ledger.released.advance(holders.map(|one| one.receipt?.saved));
        }
        ledger.released.until
    })
}

fn record_usage(homes: &[Experiments], limits: &Limits) {
    let usages: Vec<Usage> = homes.iter().map(|one| one.home().store.usage()).collect();
    if let Some(settings) = homes.first().map(|one| one.home().store.settings()) {
        let most = |part: fn(&Usage) -> u64| usages.iter().map(part).max().unwrap_or(0);
        limits.record(Limit::EXPERIMENT_ROWS, most(|usage| usage.rows), settings.rows_max);
        limits.record(
            Limit::EXPERIMENT_BYTES,
            most(|usage| usage.memory_bytes),
            settings.rows_bytes_max,
        );
    }
    let total = |part: fn(&Usage) -> u64| usages.iter().map(part).sum::<u64>() as f64;
    gauge!("verdict_rows").set(total(|usage| usage.rows));
    gauge!("verdict_rows_unexposed").set(total(|usage| usage.unexposed_rows));
    gauge!("verdict_rows_memory_bytes").set(total(|usage| usage.memory_bytes));
    gauge!("verdict_rows_disk_bytes").set(total(|usage| usage.disk_bytes));
    let has_failed = homes.iter().any(|one| one.home().store.failure().is_some());
    gauge!("verdict_rows_failed").set(f64::from(has_failed));
    let held = homes.iter().map(|one| one.home().read_ledger(|ledger| ledger.held.iter().count()));
    gauge!("verdict_rows_shards_held").set(held.sum::<usize>() as f64);
}

/// Lets rows mature, deletes those that nothing needs, and compacts their files.
pub(crate) struct MaintainRows;

impl Duty for MaintainRows {
    type Feature = Experiments;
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
            let now_ms = verdict_supervision::clock::now().0;
            let mut result = Ok(());
            for one in cluster.all_homes() {
                let maintaining = one.with_home(runtime, move |home| {
                    home.store.maintain(now_ms).map_err(rows_error)
                });
                result = result.and(maintaining.await);
            }
            result?;
        }

        let has_designs = !runtime.serving().experiments.designs.is_empty();
        let has_rows = cluster.all_homes().iter().any(|one| one.home().store.usage().rows > 0);
        Ok(if has_designs || has_rows { Next::Period } else { Next::Change })
    }
}
