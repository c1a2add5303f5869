//! The look for marks, alerts and refusals that outlast their fault.
//!
//! The operator does one thing only: accept the losses that the cluster names.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use verdict_harness::tally;

use super::cluster::Cluster;
use super::history::Record;
use super::http::ApiRequest;
use super::load::ClientContext;
use super::records::{self, fetch};
use super::{catalogue, retries, screening, windows};

/// An alert about backups may last until the next scheduled one, two minutes after an election.
const QUIET_TIMEOUT: Duration = Duration::from_secs(180);
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Decisions of each flow at each node in one look. An alert about their marks ends with clean traffic.
const DECISIONS: usize = 10;
/// Replicas of other members' journals that one node may hold. Zones can force a second one.
const REPLICAS_MAX: usize = 2;
/// Prefixes of the alerts that judge the models of `--automation`, whose payments drift on purpose.
const MODEL_ALERTS: [&str; 7] =
    ["rollout_", "learning_", "drift", "data_quality", "estimate", "performance_", "retrain_"];
/// The alerts with such a prefix that report a stuck controller.
const CONTROLLER_ALERTS: [&str; 2] = ["rollout_blocked", "rollout_harm_continues"];

/// A flow of an episode, with an input that opens no case.
pub struct Probe {
    flow: &'static str,
    input: Json,
}

/// Returns the probes of an episode at one site.
#[must_use]
pub fn probes_at_one_site() -> Vec<Probe> {
    let mut probes = probes_of_payers();
    probes.extend([
        Probe { flow: catalogue::FLOW, input: json!({ "card": "quiet", "amount": 1 }) },
        Probe { flow: records::FLOW, input: records::input("quiet", 0, false) },
        Probe { flow: screening::NAME, input: json!({ "name": "quiet customer" }) },
    ]);
    probes
}

/// Returns the probes of the flows that an episode with Valkey has too.
#[must_use]
pub fn probes_of_payers() -> Vec<Probe> {
    vec![
        Probe { flow: windows::FLOW, input: windows::input(0, 0) },
        Probe { flow: windows::LONG_FLOW, input: windows::input(0, 0) },
        Probe { flow: retries::FLOW, input: json!({ "card": "quiet" }) },
    ]
}

/// Returns the probes of an episode in regions.
#[must_use]
pub fn probes_in_regions() -> Vec<Probe> {
    let flows = [catalogue::FLOW, tally::flow(false), tally::flow(true)];
    flows.map(|flow| Probe { flow, input: json!({ "card": "quiet", "amount": 1 }) }).into()
}

/// Returns the ids of the losses that no operator has accepted.
///
/// # Errors
/// The leader does not list them.
pub async fn open_losses(cluster: &Cluster) -> Result<Vec<Json>> {
    let leader = cluster.leader().await.context("no leader is seen")?;
    let list = fetch(cluster, leader, ApiRequest::get("/v1/admin/losses")).await?;

    let losses = list["losses"].as_array().context("losses")?;
    let open = losses.iter().filter(|loss| loss["accepted_by"].is_null());
    Ok(open.map(|loss| loss["id"].clone()).collect())
}

/// Accepts all open losses.
///
/// # Errors
/// The leader refuses.
pub async fn accept_losses(cluster: &Cluster) -> Result<()> {
    let ids = open_losses(cluster).await?;
    if ids.is_empty() {
        return Ok(());
    }

    let leader = cluster.leader().await.context("no leader is seen")?;
    let body = json!({ "ids": ids, "why": "a fault of the schedule" });
    fetch(cluster, leader, ApiRequest::post("/v1/admin/losses/accept", &body)).await.map(drop)
}

/// Waits until the cluster is quiet, and records what is left at the timeout.
pub async fn record(shared: &ClientContext, after: &str, probes: &[Probe]) {
    let until = Instant::now() + QUIET_TIMEOUT;

    let mut result = look(&shared.cluster, probes).await;
    while result.is_err() && Instant::now() < until {
        tokio::time::sleep(LOOK_INTERVAL).await;
        result = look(&shared.cluster, probes).await;
    }

    let clean_reads = result.map_err(|error| format!("{error:#}"));
    shared.recorder.add(Record::Quiet { after: after.to_owned(), clean_reads });
}

/// Returns the number of decisions that have read a window without a mark.
async fn look(cluster: &Cluster, probes: &[Probe]) -> Result<usize> {
    accept_losses(cluster).await?;

    let mut clean_reads = 0;
    for node in cluster.ids() {
        for probe in probes {
            clean_reads += decide(cluster, node, probe).await?;
        }
        check_service(cluster, node).await?;
    }

    check_alerts(cluster).await?;
    check_replicas(cluster).await?;
    Ok(clean_reads)
}

async fn decide(cluster: &Cluster, node: u64, probe: &Probe) -> Result<usize> {
    let path = format!("/v1/decisions/{}:batch", probe.flow);
    let body = json!({ "items": vec![json!({ "input": probe.input }); DECISIONS] });
    let response = fetch(cluster, node, ApiRequest::post(&path, &body)).await?;

    let decisions = response["items"].as_array().context("items")?;
    for decision in decisions {
        let is_clean = decision["degraded"] == json!([]) && decision["stale"] != true;
        ensure!(is_clean, "node {node} marks or refuses a decision: {decision}");
    }
    Ok(decisions.iter().filter(|decision| decision["windows"]["lag_ms"].is_u64()).count())
}

async fn check_service(cluster: &Cluster, node: u64) -> Result<()> {
    for path in ["/healthz", "/readyz"] {
        fetch(cluster, node, ApiRequest::get(path)).await?;
    }

    let page = fetch(cluster, node, ApiRequest::get("/v1/decisions?scope=cluster&limit=1")).await?;
    ensure!(page["missing"] == json!([]), "a search at node {node} lacks {}", page["missing"]);
    Ok(())
}

async fn check_alerts(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader().await.context("no leader is seen")?;
    let mut response = fetch(cluster, leader, ApiRequest::get("/v1/alerts")).await?;

    let alerts = response["alerts"].as_array_mut().context("alerts")?;
    alerts.retain(|alert| {
        let name = alert["name"].as_str().unwrap_or_default();
        CONTROLLER_ALERTS.contains(&name)
            || !MODEL_ALERTS.iter().any(|prefix| name.starts_with(prefix))
    });
    ensure!(alerts.is_empty(), "alerts still fire: {}", json!(alerts));
    Ok(())
}

async fn check_replicas(cluster: &Cluster) -> Result<()> {
    let mut held: BTreeMap<u64, usize> = BTreeMap::new();
    for node in cluster.ids() {
        let status = fetch(cluster, node, ApiRequest::get("/v1/status")).await?;
        let holder = status["runtime"]["journal"]["copy"]["holder"].as_u64();
        let holder = holder.with_context(|| format!("node {node} has no replica"))?;
        *held.entry(holder).or_default() += 1;
    }

    let is_even = held.values().all(|count| *count <= REPLICAS_MAX);
    ensure!(is_even, "replicas pile up, by holder: {held:?}");
    Ok(())
}
