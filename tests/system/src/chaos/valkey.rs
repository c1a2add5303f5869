//! An episode whose windows are in Valkey. It checks invariants 22 and 36, and the exact limit, invariant 31.

mod servers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use verdict_harness::layout::Layout;
use verdict_harness::topology::Place;

use super::bursts::Burst;
use super::cluster::Cluster;
use super::episode::{Episode, EpisodeResult, FaultRow};
use super::history::{Kind, Record, Recorder};
use super::load::{ClientContext, Load};
use super::oracle::windows::Kill;
use super::oracle::{self, CheckResult};
use super::records::{self, Kept};
use super::schedule::episode_seed;
use super::services::Services;
use super::{quiet, retries, windows};
use servers::{SERVERS, Servers, wait};

/// The time for which the load meets a fault.
const HOLD: Duration = Duration::from_millis(1_500);
/// The time for which the node of a lost zone stays away, so that the holder of its replica sends for it.
const ZONE_HOLD: Duration = Duration::from_secs(4);
/// Payments without a mark that end a fault.
const CLEAN_PAYMENTS: usize = 20;
const FAULTS: [&str; 7] = [
    "kill-primary",
    "kill-primary-and-node",
    "lose-zone",
    "total-loss",
    "pause-primary",
    "move-slots",
    "switch-store",
];

async fn choose_store(shared: &ClientContext, store: &str, choice: u64) -> Result<()> {
    let mut changes = [windows::objects(), retries::objects()].concat();
    for flow in changes.iter_mut().filter(|change| change["kind"] == "flow") {
        flow["body"]["window_store"] = json!(store);
    }
    let body =
        json!({ "request_id": format!("{store}-{choice}"), "why": "load", "changes": changes });
    shared
        .client("store", choice)
        .settle(Kind::Change, &body, 20)
        .await
        .map(drop)
        .context("the store is not taken")
}

async fn wait_for_clean_payments(shared: &ClientContext) -> Result<()> {
    let before = shared.recorder.records().len();
    let is_clean = |record: &&Record| matches!(record, Record::Charge(it) if it.sum.is_some_and(|sum| !sum.is_marked));
    let are_clean = async || {
        shared.recorder.records()[before..].iter().rev().take_while(is_clean).count()
            >= CLEAN_PAYMENTS
    };
    wait("payments have no mark", are_clean).await
}

fn kill_node(shared: &ClientContext, node: u64) -> Kill {
    let begin_us = shared.recorder.now_us();
    shared.cluster.kill(node);
    Kill { node, time: begin_us..shared.recorder.now_us() }
}

async fn perform(
    fault: &str,
    choice: u64,
    shared: &ClientContext,
    servers: &mut Servers,
    kills: &mut Vec<Kill>,
) -> Result<()> {
    let mut primaries = servers.primaries();
    ensure!(primaries.len() == 3, "the primaries are {primaries:?}");
    primaries.rotate_left(choice as usize % 3);
    let primary = primaries[0];
    let node = choice / 3 % 3 + 1;
    match fault {
        "total-loss" => {
            (0..SERVERS).for_each(|server| servers.kill(server));
            for server in 0..SERVERS {
                servers.spawn(server).await?;
            }
        }
        "pause-primary" => drop(servers.ask(primary, "client pause 1500")),
        "move-slots" => {
            let [from, to] =
                [primary, primaries[1]].map(|server| servers.ask(server, "cluster myid"));
            let (address, from, to) = (&servers.addresses()[0], from.trim(), to.trim());
            let words = format!(
                "--cluster reshard {address} --cluster-from {from} --cluster-to {to} --cluster-slots 300 --cluster-yes"
            );
            ensure!(servers.ask(primary, &words).contains("Moving slot"), "no slot moves");
        }
        "switch-store" => {
            choose_store(shared, "embedded", choice).await?;
            wait_for_clean_payments(shared).await?;
            choose_store(shared, "valkey", choice).await?;
        }
        _ => {
            // The replica misses the last writes, so that the failover loses some.
            servers.ask(primary, "acl setuser default -psync -sync");
            servers.ask(primary, "client kill type replica");
            tokio::time::sleep(HOLD).await;
            servers.kill(primary);
            if fault == "kill-primary-and-node" {
                kills.push(kill_node(shared, node));
                shared.cluster.restart(node).await?;
            }
            if fault == "lose-zone" {
                kills.push(kill_node(shared, node));
            }
            wait("a replica takes over", async || servers.primaries().len() == 3).await?;
            if fault == "lose-zone" {
                tokio::time::sleep(ZONE_HOLD).await;
                shared.cluster.restart(node).await?;
            }
            wait_for_clean_payments(shared).await?;
            servers.spawn(primary).await?;
        }
    }
    servers.wait_whole().await
}

/// Runs every fault at least once.
///
/// # Errors
/// A server does not start, or marks do not end.
pub async fn run(episode: &Episode, report: impl Fn(String)) -> Result<EpisodeResult> {
    std::fs::create_dir_all(&episode.folder)?;
    let mut servers = Servers::start(&episode.folder).await?;
    let urls: Vec<String> =
        servers.addresses().iter().map(|address| format!("redis://{address}")).collect();
    let layout = Layout::near(&[Place::voter("local", "local"); 3])
        .with("VERDICT_WINDOWS_VALKEY", &json!(urls).to_string())
        .with("VERDICT_WINDOWS_VALKEY_TIMEOUT_MS", "900")
        .with("VERDICT_JOURNAL_SEGMENT_SECONDS", "5");
    let shared = ClientContext {
        cluster: Arc::new(Cluster::start_in(&episode.program, &episode.folder, layout).await?),
        recorder: Recorder::default(),
        knowledge: Arc::default(),
        services: Arc::new(Services::start().await?),
    };
    choose_store(&shared, "valkey", episode.seed).await?;
    let mut load = Load::start(&shared, episode.seed, 0);
    load.add_payers(&shared, episode.seed);
    wait_for_clean_payments(&shared).await?;
    let mut checks = CheckResult::default();
    let mut faults: BTreeMap<String, FaultRow> = BTreeMap::new();
    let mut kills = Vec::new();
    let until = Instant::now() + episode.length;
    let has_turn = |(turn, _): &(usize, _)| *turn < FAULTS.len() || Instant::now() < until;
    for (turn, fault) in FAULTS.into_iter().cycle().enumerate().take_while(has_turn) {
        report(fault.to_owned());
        let choice = episode_seed(episode.seed, turn as u64 + 1);
        perform(fault, choice, &shared, &mut servers, &mut kills).await?;
        let repaired = Instant::now();
        wait_for_clean_payments(&shared).await?;
        let row = faults.entry(fault.to_owned()).or_default();
        row.count += 1;
        row.converged_ms_max = row.converged_ms_max.max(repaired.elapsed().as_millis() as u64);
        Burst::send(&shared.cluster, choice, 2).await.check(&mut checks);
    }
    load.stop().await;
    let mut kept = Kept::default();
    for flow in [windows::FLOW, windows::LONG_FLOW] {
        let found =
            records::read_all(&shared.cluster, 1, "records", &format!("&flow={flow}")).await?;
        kept.charged.extend(found.into_iter().map(|mut record| record["input"].take()));
    }
    quiet::record(&shared, "the last fault", &quiet::probes_of_payers()).await;

    let records = shared.recorder.records();
    oracle::alarms::check(&records, &mut checks);
    oracle::windows::check(&records, &kept, Some(&kills), &mut checks);
    ensure!(checks.checked.get("exact limits") > Some(&0), "every parallel try had a mark");
    let history = episode.folder.join("history.ndjson");
    super::history::write(&records, &history)?;
    Ok(EpisodeResult { faults, checks, corrupted: 0, history })
}
