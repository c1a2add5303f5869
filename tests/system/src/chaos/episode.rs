//! One episode: a cluster, a load, faults, and the oracle's verdict.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::Serialize;
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use verdict_harness::layout::Layout;
use verdict_harness::setup::Setup;
use verdict_harness::topology::Place;

use super::automation::{self, Automation};
use super::backups::{self, Backup};
use super::bursts::Burst;
use super::catalogue;
use super::cluster::{Cluster, STALE_AFTER_MS};
use super::fault_runner::{FaultRunner, disk};
use super::history::{Kind, Record, Recorder};
use super::http::ApiRequest;
use super::load::{ClientContext, Load};
use super::oracle::{self, CheckResult, Losses};
use super::quiet;
use super::records;
use super::regions::{self, Payers};
use super::schedule::{Fault, schedule, setup};
use super::services::Services;

/// Nodes in a cluster.
const NODES: u64 = 3;
/// Maximum decisions that are read back at the end.
const EXPLAINED_MAX: usize = 300;
/// The same in regions, where most of these requests take a round trip.
const EXPLAINED_IN_REGIONS_MAX: usize = 40;
/// Timeout of the final checks.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The part of an episode that is left for its last fault, the loss of a node.
const LOSS_TIME: Duration = Duration::from_secs(8);
/// Faults that an episode has even if a busy machine needs longer than its length for them.
const FAULTS_MIN: usize = 2;

/// Settings of the nodes at one site. A segment closes every few seconds, so that faults meet
/// compactions. The oracle needs the value of every revision, so the history is as long as it can be.
const SETTINGS: &str = "[journal]\nsegment_seconds = 2\n\
    [audit]\nrollback_entries = 200000\nrollback_bytes = 268435456\n";

/// Checks that every episode must have made.
const CHECKED_ALWAYS: [&str; 13] = [
    "acknowledged changes",
    "convergences",
    "decisions",
    "decisions replayed",
    "edits that a merge had to keep",
    "flag answers",
    "linearizable reads",
    "merges after imports and blocks",
    "revisions of nodes in time",
    "rollbacks across imports and blocks",
    "state hashes",
    "watched events",
    "windows of a quiet cluster",
];

/// Further checks that every episode at one site must have made.
const CHECKED_AT_ONE_SITE: [&str; 10] = [
    "acknowledged outcomes",
    "compacted segments",
    "decisions found",
    "decisions in cases",
    "keys in two places",
    "parallel tries",
    "restored decisions",
    "streamed items",
    "verified backups",
    "windows against records",
];

/// Further checks that every episode in regions must have made.
const CHECKED_IN_REGIONS: [&str; 7] = [
    "exact readings",
    "lags",
    "merged outcomes",
    "merged windows",
    "results of the experiment",
    "retries decided twice",
    "retries served by another node",
];

/// Parameters of an episode.
#[derive(Debug, Clone)]
pub struct Episode {
    /// The program under test.
    pub program: PathBuf,
    /// Folder of the state and the history.
    pub folder: PathBuf,
    /// Seed of all choices.
    pub seed: u64,
    /// Duration of the faults.
    pub length: Duration,
    /// The faults to use. Empty means all that are possible.
    pub only: Vec<Fault>,
    /// Whether the program's clock is adjustable, as that of the tests' own program is.
    pub clocks: bool,
    /// Whether the cluster has the topology `three-regions`, and not three nodes at one site.
    pub in_regions: bool,
    /// Whether an experiment, learning jobs, rollouts and backtests run too, at one site.
    pub has_automation: bool,
}

/// Results of one kind of fault.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct FaultRow {
    /// Times that it was used.
    pub count: u64,
    /// Longest time until the cluster had converged after the repair.
    pub converged_ms_max: u64,
    /// Longest time without an acknowledged change, between the fault's start and convergence.
    pub silence_ms_max: u64,
}

/// Result of an episode.
#[derive(Debug)]
pub struct EpisodeResult {
    /// Results of the faults, by name.
    pub faults: BTreeMap<String, FaultRow>,
    /// The oracle's verdict.
    pub checks: CheckResult,
    /// Bytes changed on links.
    pub corrupted: u64,
    /// Path of the history file.
    pub history: PathBuf,
}

impl Episode {
    /// Runs the episode. `report_progress` receives progress messages.
    ///
    /// # Errors
    /// Errors of the harness, such as a cluster that never starts. Later problems are in the
    /// verdict.
    pub async fn run(&self, mut report_progress: impl FnMut(String)) -> Result<EpisodeResult> {
        let (losses, faults): (Vec<Fault>, Vec<Fault>) =
            self.select_faults()?.into_iter().partition(|fault| fault.loses_records());
        std::fs::create_dir_all(&self.folder)?;
        let services = Services::start().await?;
        let cluster = self.start_cluster(&services).await?;
        let nodes = cluster.ids().len() as u64;
        let shared = ClientContext {
            cluster: Arc::new(cluster),
            recorder: Recorder::default(),
            knowledge: Arc::default(),
            services: Arc::new(services),
        };
        report_progress(format!(
            "{nodes} nodes run, with a snapshot every {} entries",
            setup(self.seed).snapshot_entries
        ));
        let mut runner = FaultRunner::new(shared.clone(), self.seed);
        let body = json!({ "request_id": "first", "why": "load", "changes": catalogue::first() });
        let mut client = shared.client("first", self.seed);
        client.settle(Kind::Change, &body, 20).await.context("the first change is not taken")?;
        let mut payers = None;
        if self.in_regions {
            let revision = regions::prepare(&shared, self.seed).await?;
            regions::wait_exchanged(&shared.cluster).await?;
            payers = Some(Payers::start(&shared, self.seed, revision));
        }
        // The customers begin alone, because the whole load marks every window on a starved machine.
        let mut load = Load::start(&shared, self.seed, 0);
        let mut bursts = Vec::new();
        if !self.in_regions {
            bursts.push(self.start_customers(&shared, &mut load, &faults).await?);
        }
        load.add_clients(&shared, self.seed, 1);
        load.add_observers(&shared, self.seed, NODES);
        let team_folder = self.folder.join("team");
        let faulting = async {
            let mut team = Load::start(&shared, self.seed, 0);
            team.add_team(&shared, self.seed, &team_folder);
            let result = self
                .run_faults(&faults, &shared, &mut runner, &mut bursts, &mut report_progress)
                .await;

            // A rollback of everything could delete the model of the last job, which must not fail.
            team.stop().await;
            result
        };
        let (mut stopped, automated) = self.automate_during(&shared, faulting).await?;
        // The load still runs, and its last erasures follow this backup.
        let mut backup = None;
        if stopped.is_ok() && !self.in_regions {
            stopped = backups::make_after_repair(&shared).await.map(|made| backup = Some(made));
        }
        if let Some(payers) = payers {
            payers.stop().await;
        }
        load.stop().await;
        if let Err(error) = &stopped {
            report_progress(format!("the faults end early: {error:#}"));
        }
        report_progress("the last look".to_owned());
        let mut teamwork = Ok(());
        // If the cluster did not converge, that is recorded. The oracle still checks the records.
        if stopped.is_ok() && runner.converge("the last look").await.is_ok() {
            teamwork = shared.client("last-team", self.seed).finish_teamwork(&team_folder).await;
            self.record_ending(&shared, &mut load, &mut runner, backup).await?;
            for step in schedule(self.seed, &losses).take(losses.len()) {
                report_progress(step.fault.name().to_owned());
                stopped = runner.run_loss(step).await.context(step.fault.name());
                if stopped.is_err() {
                    break;
                }
            }
        }
        drop(load);
        let records = shared.recorder.records();
        let history = self.folder.join("history.ndjson");
        super::history::write(&records, &history)?;
        let mut checks = oracle::check(&records);
        bursts.iter().for_each(|burst| burst.check(&mut checks));
        match automated {
            Ok(counts) => counts.into_iter().for_each(|(what, count)| checks.count(what, count)),
            Err(error) => checks.add(automation::INVARIANT, format!("{error:#}")),
        }
        if let Err(error) = stopped {
            checks.add(12, format!("{error:#}"));
        }
        if let Err(error) = teamwork {
            checks.add(oracle::MERGES, format!("{error:#}"));
        }
        if checks.violations.is_empty() {
            self.require_checked(&checks)?;
        }
        let corrupted = shared.cluster.links.corrupted();
        Ok(EpisodeResult { faults: faults_of(&records), checks, corrupted, history })
    }

    /// Starts the customers at one site, and returns a first burst beside them.
    async fn start_customers(
        &self,
        shared: &ClientContext,
        load: &mut Load,
        faults: &[Fault],
    ) -> Result<Burst> {
        records::prepare(shared, self.seed).await?;
        // An erasure spares what seems to be hours newer than its order.
        load.add_customers(shared, self.seed, !faults.iter().any(|it| it.moves_clocks()));
        wait_for_customers(shared).await?;

        Ok(Burst::send(&shared.cluster, 0, 1).await)
    }

    /// Fails if a kind of check had nothing to check, because it would pass then.
    fn require_checked(&self, checks: &CheckResult) -> Result<()> {
        let further: &[&str] =
            if self.in_regions { &CHECKED_IN_REGIONS } else { &CHECKED_AT_ONE_SITE };

        for &what in CHECKED_ALWAYS.iter().chain(further) {
            let count = checks.checked.get(what).copied().unwrap_or(0);
            ensure!(count > 0, "nothing was checked: {what}");
        }
        Ok(())
    }

    /// Records what the cluster has after the last repair, and what its backups restore.
    async fn record_ending(
        &self,
        shared: &ClientContext,
        load: &mut Load,
        runner: &mut FaultRunner,
        backup: Option<Backup>,
    ) -> Result<()> {
        if !self.in_regions {
            records::record_kept(shared, oracle::is_kept).await.context("the records")?;
            quiet::record(shared, "the last fault", &quiet::probes_at_one_site()).await;
        }
        let explained = if self.in_regions { EXPLAINED_IN_REGIONS_MAX } else { EXPLAINED_MAX };
        record_final_state(shared, load, explained).await.context("the last look")?;
        let Some(backup) = backup else {
            regions::record_ending(shared, oracle::is_merged).await?;
            quiet::record(shared, "the last fault", &quiet::probes_in_regions()).await;
            return Ok(());
        };
        runner.backup_destroy_restore(&self.program, &self.folder).await?;
        backups::record_restores(shared, &self.folder, backup, oracle::is_restored).await
    }

    /// Returns the result of the faults, and that of the automation beside them.
    async fn automate_during(
        &self,
        shared: &ClientContext,
        faulting: impl Future<Output = Result<()>>,
    ) -> Result<(Result<()>, Result<Vec<(&'static str, usize)>>)> {
        if !self.has_automation {
            return Ok((faulting.await, Ok(Vec::new())));
        }
        let mut automation = Automation::prepare(shared, &self.folder).await?;
        let stopped = tokio::select! {
            stopped = faulting => stopped,
            never = automation.run() => match never {},
        };
        Ok(match stopped {
            Ok(()) => (Ok(()), automation.settle().await.map(Vec::from)),
            Err(error) => (Err(error), Ok(Vec::new())),
        })
    }

    async fn start_cluster(&self, services: &Services) -> Result<Cluster> {
        if self.in_regions {
            let layout = regions::layout(self.seed).with("VERDICT_JOURNAL_SEGMENT_SECONDS", "5");
            return Cluster::start_in(&self.program, &self.folder, layout).await;
        }
        let sections = [SETTINGS, backups::SETTINGS, &services.settings()].concat();
        let layout = Layout {
            seed: self.seed,
            setup: Setup { sections: sections.leak(), ..setup(self.seed) },
            stale_after_ms: STALE_AFTER_MS,
            ..Layout::near(&[Place::voter("local", "local"); NODES as usize])
        };
        Cluster::start_in(&self.program, &self.folder, layout.with_stalls(&self.folder)?).await
    }

    /// Returns the faults to use.
    fn select_faults(&self) -> Result<Vec<Fault>> {
        let can = |fault: &Fault| self.clocks || !fault.moves_clocks();
        let kinds = Fault::of_topology(self.in_regions);
        if self.only.is_empty() {
            return Ok(kinds.iter().copied().filter(can).collect());
        }
        if let Some(fault) = self.only.iter().find(|fault| !kinds.contains(fault)) {
            bail!("{}: this topology has no such fault, --list names them", fault.name());
        }
        let cannot = self.only.iter().find(|fault| !can(fault));
        if let Some(fault) = cannot {
            bail!("{}: the clock of this program cannot be moved", fault.name());
        }
        Ok(self.only.clone())
    }

    async fn run_faults(
        &self,
        kinds: &[Fault],
        shared: &ClientContext,
        runner: &mut FaultRunner,
        bursts: &mut Vec<Burst>,
        report_progress: &mut impl FnMut(String),
    ) -> Result<()> {
        if kinds.is_empty() {
            // The last checks need records.
            tokio::time::sleep(LOSS_TIME).await;
            return Ok(());
        }
        // The loss of a node shows most after all other faults, so every episode ends with one.
        let has_loss = kinds.contains(&Fault::Replace);
        let last = schedule(self.seed, &[Fault::Replace]).take(usize::from(has_loss));
        let until = Instant::now() + self.length.saturating_sub(LOSS_TIME * u32::from(has_loss));
        // A short episode must have the faults that only regions have, so these come first.
        let mut first = kinds.to_vec();
        first.retain(|fault| !Fault::ALL.contains(fault));
        let steps =
            schedule(!self.seed, &first).take(first.len()).chain(schedule(self.seed, kinds));
        let has_turn = |(done, _): &(usize, _)| *done < FAULTS_MIN || Instant::now() < until;
        for step in steps.enumerate().take_while(has_turn).map(|(_, step)| step).chain(last) {
            let begun = Instant::now();
            runner.run(step).await?;
            if self.in_regions {
                regions::wait_exchanged(&shared.cluster).await?;
            } else {
                bursts.push(Burst::send(&shared.cluster, bursts.len() as u64, 1).await);
            }
            let took = begun.elapsed().as_secs_f64();
            report_progress(format!("{:<24} {took:>5.1} s", step.fault.name()));
        }
        Ok(())
    }
}

/// Waits for a resolution and a window without a mark, so that a short episode has some to check.
async fn wait_for_customers(shared: &ClientContext) -> Result<()> {
    let is_resolved = |record: &Record| matches!(record, Record::Resolved { .. });
    let has_window = |record: &Record| match record {
        Record::Charge(charge) => charge.sum.is_some_and(|sum| !sum.is_marked),
        _ => false,
    };
    let until = Instant::now() + 3 * SETTLE_TIMEOUT;
    loop {
        let records = shared.recorder.records();
        if records.iter().any(is_resolved) && records.iter().any(has_window) {
            return Ok(());
        }
        ensure!(Instant::now() < until, "no case is resolved, or every window has a mark");
        tokio::time::sleep(4 * super::cluster::POLL_INTERVAL).await;
    }
}

/// Records the final state of all nodes once nothing changes any more.
async fn record_final_state(
    shared: &ClientContext,
    load: &mut Load,
    explained_max: usize,
) -> Result<()> {
    let ids = shared.cluster.ids();
    let until = Instant::now() + SETTLE_TIMEOUT;
    let states = loop {
        let mut states = Vec::new();
        for id in &ids {
            let answer =
                shared.cluster.ask(*id, ApiRequest::get("/v1/status?state_hash=true")).await;
            let state = answer.map_err(|error| anyhow::anyhow!("{error:?}"))?.body["state"].take();
            let hash = state["hash"].as_str().unwrap_or_default().to_owned();
            states.push((*id, state["revision"].as_u64().unwrap_or(0), hash));
        }
        if states.iter().all(|(_, revision, _)| *revision == states[0].1) {
            break states;
        }
        ensure!(Instant::now() < until, "revisions stay apart: {states:?}");
        tokio::time::sleep(super::cluster::POLL_INTERVAL).await;
    };
    let revision = states[0].1;
    for (node, revision, hash) in states {
        shared.recorder.add(Record::State { node, revision, hash });
    }
    for node in &ids {
        let entries = shared.cluster.history_with_sources(*node).await?;
        shared.recorder.add(Record::Catalogue { node: *node, entries });
        let (bodies, damaged) = disk::count_objects(&shared.cluster.dir(*node))?;
        shared.recorder.add(Record::Stored { node: *node, bodies, damaged });
    }
    load.finish_watching(revision, Duration::from_secs(30)).await;
    explain(shared, &ids, explained_max).await
}

/// Reads back decisions from the whole episode.
async fn explain(shared: &ClientContext, ids: &[u64], count_max: usize) -> Result<()> {
    let records = shared.recorder.records();
    let losses = Losses::of(&records);
    let mut made = losses.surviving_decisions(&records);
    // A learner in regions leaves without a wait for its copy.
    made.retain(|(maker, _)| ids.contains(maker) || losses.has(*maker));
    let step = made.len().div_ceil(count_max).max(1);
    let sample = made.iter().step_by(step).map(|(_, id)| *id);
    for (position, id) in sample.chain(losses.last_decisions(&records)).enumerate() {
        let target_node = ids[position % ids.len()];
        let path = format!("/v1/decisions/{id}");
        let answer = shared.cluster.ask(target_node, ApiRequest::get(&path)).await;
        let answer = answer.map_err(|error| anyhow::anyhow!("{path}: {error:?}"))?;
        let (id, status, body) = (id.to_owned(), answer.status, answer.body);
        shared.recorder.add(Record::Explained { id, status, body });
    }
    Ok(())
}

fn faults_of(records: &[Record]) -> BTreeMap<String, FaultRow> {
    let changed = records.iter().filter_map(|record| match record {
        Record::Call(call) if call.kind == Kind::Change && call.body().is_some() => {
            Some(call.end_us)
        }
        _ => None,
    });
    let mut changed: Vec<u64> = changed.collect();
    changed.sort_unstable();
    let mut faults: BTreeMap<String, FaultRow> = BTreeMap::new();
    let (mut begun, mut healed) = (0, 0);
    for record in records {
        match record {
            Record::Fault { at_us, .. } => begun = *at_us,
            Record::Healed { at_us, .. } => healed = *at_us,
            Record::Converged { name, took_ms, .. } => {
                let row = faults.entry(name.clone()).or_default();
                row.count += 1;
                row.converged_ms_max = row.converged_ms_max.max(*took_ms);
                let end = healed + took_ms * 1_000;
                row.silence_ms_max = row.silence_ms_max.max(silence_ms(&changed, begun, end));
            }
            _ => {}
        }
    }
    faults
}

/// Returns the longest time between two acknowledged changes, in milliseconds.
fn silence_ms(changed: &[u64], begun: u64, end: u64) -> u64 {
    let from = changed.partition_point(|at| *at < begun);
    let to = changed.partition_point(|at| *at <= end);
    let mut last = begun;
    let mut longest = 0;
    for at in changed.get(from..to).into_iter().flatten().chain([&end]) {
        longest = longest.max(at.saturating_sub(last));
        last = *at;
    }
    longest / 1_000
}

/// Returns the result of an episode as JSON.
#[must_use]
pub fn report(outcome: &EpisodeResult, seed: u64, history: &Path) -> Json {
    let faults = outcome.faults.iter().map(|(name, row)| json!({ "fault": name, "row": row }));
    json!({
        "seed": seed,
        "faults": faults.collect::<Vec<_>>(),
        "checked": outcome.checks.checked,
        "violations": outcome.checks.violations,
        "history": history,
    })
}
