//! Duty of every member: to keep the archive of the journals that it owns.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_config::Code;
use verdict_journal::JournalId;
use verdict_store::{ArchiveProgress, Archiver, FlowFinder, Store, StoreError};
use verdict_supervision::spawn;
use verdict_time::CalendarInstant;

use crate::backups::ownership::Ownership;
use crate::backups::shared::blocking;
use crate::followers::ARCHIVE;
use crate::handle::Agent;

/// The interval in which the duty looks whether the node has caught up with its cluster.
const START_POLL: Duration = Duration::from_millis(100);
/// Time for which an object outlasts its file, for readers and copies that lag behind.
const GRACE: Duration = Duration::from_secs(600);
/// Intervals after which an unchanged journal gets a pass, which also notices a store that is down.
const IDLE_INTERVALS: u32 = 60;
/// A full pass lists all segments, so the next one waits this long for each so many of them.
const FULL_PASS_REST: Duration = Duration::from_secs(10);
const SEGMENTS_PER_REST: usize = 500;
/// Failed passes in a row from which the alert fires. With their pauses they take 30 intervals.
const FAILURES_ALERTED: u32 = 5;

/// The archive of one journal, with its last pass.
struct Archived {
    archiver: Archiver,
    /// The version of the journal's files at the last pass that succeeded, and its time.
    passed: Option<(u64, CalendarInstant)>,
    full_pass_at: CalendarInstant,
    progress: ArchiveProgress,
}

#[derive(Default)]
pub(crate) struct KeepArchive {
    journals: BTreeMap<JournalId, Archived>,
    failures: u32,
    has_begun: bool,
    /// The adopted clusters at the last pass.
    adopted: BTreeSet<String>,
    /// Whether the store may have tables that an adoption has replaced.
    has_old_tables: bool,
}

/// Deletes the tables that clusters kept apart until their adoption. No erasure would reach them.
fn delete_old_tables(store: &Store, own: &Ownership) -> Result<(), StoreError> {
    let own_id = (!own.awaits_adoption()).then_some(&own.cluster_id);
    for cluster_id in own.adopted.iter().chain(own_id) {
        let tables = store.of_cluster(cluster_id)?;
        for object in tables.list("")? {
            tables.delete(&object.name)?;
        }
    }
    Ok(())
}

fn flow_finder(handle: Handle) -> FlowFinder {
    Box::new(move |record, stored| {
        let found = handle.job_access().flow_of(record, stored);
        if let Err(error) = &found {
            tracing::warn!(%error, "rows of the archive lack their pseudonyms and windows");
        }
        found.ok()
    })
}

impl Archived {
    fn run(&mut self, version: u64, region: &str, idle: Duration) -> Result<(), StoreError> {
        let is_current =
            self.passed.is_some_and(|(seen, at)| seen == version && at.elapsed() < idle);
        if !is_current || self.progress.has_more {
            self.passed = None;
            let rest = FULL_PASS_REST * (self.archiver.segment_count() / SEGMENTS_PER_REST) as u32;
            if self.full_pass_at.elapsed() < rest {
                self.progress = self.archiver.run_short_pass(region)?;
            } else {
                self.progress = self.archiver.run_pass(region)?;
                self.full_pass_at = CalendarInstant::now();
            }
            self.passed = Some((version, CalendarInstant::now()));
        }
        Ok(())
    }
}

impl KeepArchive {
    fn report(&self, agent: &Agent, error: Option<&StoreError>) {
        let (journals, all) = (agent.runtime.journals(), || self.journals.values());
        let failure = error.filter(|_| self.failures >= FAILURES_ALERTED).map(|error| {
            format!("the archive fails, so the node keeps its segments and retries: {error}")
        });
        let gap = all().find_map(|it| it.progress.gap.clone());
        let overflow = all().find_map(|it| it.progress.overflow.clone());
        let troubles =
            [("archive_failing", failure), ("archive_gap", gap), ("archive_overflow", overflow)];
        for (alert, text) in troubles {
            metrics::gauge!("verdict_archive_trouble", "alert" => alert)
                .set(f64::from(text.is_some()));
            journals.set_trouble(alert, text);
        }
        let pending: u64 = all().map(|it| it.archiver.pending_bytes()).sum();
        metrics::gauge!("verdict_archive_pending_bytes").set(pending as f64);
    }
}

impl Duty for KeepArchive {
    type Feature = crate::Records;
    const NAME: &'static str = "archive";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        // A drill reads its archive, and writes nothing.
        let may_write = agent.cluster.backups.places.is_some();
        let Some(store) = agent.runtime.journals().store().filter(|_| may_write).cloned() else {
            self.report(agent, None);
            return Ok(Next::Change);
        };
        if !self.has_begun {
            // A replacement must not take the empty mount point of its cluster's store for a new one.
            let cluster = &agent.cluster;
            if !cluster.may_read() {
                return Ok(Next::After(START_POLL));
            }
            if cluster.replaced_member().is_some() {
                let (store, data_dir) = (store.clone(), cluster.backups.data_dir());
                let noting = blocking(move || Ok(store.note_in_use(&data_dir)?)).await;
                noting
                    .map_err(|it| ClusterError::new(Code::StorageFailed, it.to_string(), true))?;
            }
            self.has_begun = true;
        }
        agent.cluster.note_behind(ARCHIVE);
        let interval = Duration::from_millis(store.settings().interval_ms);

        let own = agent.cluster.ownership();
        if own.adopted != self.adopted {
            self.adopted.clone_from(&own.adopted);
            self.journals.clear();
            self.has_old_tables = true;
        }
        let has_old_tables = self.has_old_tables;
        let table_store = match own.awaits_adoption() {
            true => store.of_cluster(&own.cluster_id).map_err(|error| {
                ClusterError::new(Code::StorageFailed, error.to_string(), false)
            })?,
            false => store.clone(),
        };
        let mut owned = agent.runtime.journals().owned();
        owned.retain(|journal| own.may_archive(journal.id()));

        let state = agent.runtime.serving();
        let region = agent.runtime.regions().region_in(&state).unwrap_or_default().to_owned();
        let (mut before, started) = (std::mem::take(&mut self.journals), Instant::now());
        let runtime = agent.runtime.clone();
        let passes = spawn::blocking("archive", move || {
            let (mut journals, mut error) = (BTreeMap::new(), None);
            for journal in owned {
                let (id, version) = (journal.id(), journal.files_version());
                let mut archived = before.remove(&id).unwrap_or_else(|| Archived {
                    archiver: Archiver::new(store.clone(), journal.clone(), GRACE)
                        .with_flows(flow_finder(runtime.journals().open_owned(journal)))
                        .with_tables_in(table_store.clone()),
                    passed: None,
                    full_pass_at: CalendarInstant::now(),
                    progress: ArchiveProgress::default(),
                });
                error = error.or(archived.run(version, &region, interval * IDLE_INTERVALS).err());
                journals.insert(id, archived);
            }
            if has_old_tables {
                error = error.or(delete_old_tables(&store, &own).err());
            }
            (journals, error)
        });
        let passed = passes.await;
        let (journals, error) =
            passed.map_err(|error| ClusterError::new(Code::Internal, error.to_string(), true))?;
        self.journals = journals;
        self.has_old_tables &= error.is_some();
        match &error {
            Some(error) if self.failures == 0 => {
                tracing::warn!(%error, "the archive fails: the node keeps its segments and retries");
            }
            None if self.failures > 0 => tracing::info!("the archive works again"),
            _ => {}
        }
        self.failures = if error.is_some() { self.failures.saturating_add(1) } else { 0 };
        self.report(agent, error.as_ref());
        let has_more = self.journals.values().any(|it| it.progress.has_more);
        if error.is_none() && !has_more {
            agent.cluster.note_current(ARCHIVE);
        }
        Ok(Next::After(match self.failures {
            // A backlog gets at most half of one core, beside the decisions.
            0 if has_more => started.elapsed(),
            failures => interval * (1 << failures.min(4)),
        }))
    }
}
