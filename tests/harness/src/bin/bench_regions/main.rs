//! The program behind `scripts/bench-regions`.

mod bursts;
mod changes;
mod decisions;

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::Parser;
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use verdict_harness::cluster::{Cluster, POLL_INTERVAL};
use verdict_harness::http::{ApiRequest, ApiResponse};
use verdict_harness::layout::Layout;
use verdict_harness::topology::{Topology, WITNESS};
use verdict_harness::{story, tally};

use decisions::Load;

/// Decisions a second while their duration is measured. The machine is far from busy at this rate.
const QUIET_RATE: u32 = 200;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The cost of distance on each topology: decisions, the lag of windows, bytes and changes.
#[derive(Parser)]
#[command(after_help = "Example: scripts/bench-regions target/release/verdict --rate 2000")]
struct Arguments {
    /// The `verdict` program.
    #[arg(value_name = "FILE")]
    verdict: PathBuf,
    /// Measure only these topologies; default: all.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = Topology::parse)]
    topology: Vec<Topology>,
    /// Decisions a second in the whole cluster while lag and bytes are measured.
    #[arg(long, value_name = "N", default_value_t = 2_000)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Number of timed changes on each topology.
    #[arg(long, value_name = "N", default_value_t = 60)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=10_000))]
    changes: u32,
    /// The nodes' `windows.exact_timeout_ms`; default: that of the program.
    #[arg(long, value_name = "MS")]
    exact_timeout_ms: Option<u64>,
    /// Measure each figure for a moment only, to see that everything works.
    #[arg(long)]
    short: bool,
    /// Print one JSON object for each topology.
    #[arg(long)]
    json: bool,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let all = arguments.topology.is_empty();
    let topologies = if all { Topology::ALL.to_vec() } else { arguments.topology.clone() };
    story::until_signal(async {
        for topology in topologies {
            let figures = measure(&arguments, topology).await.context(topology.name)?;
            let text = if arguments.json { figures.to_string() } else { describe(&figures) };
            writeln!(std::io::stdout(), "{text}")?;
        }
        Ok(())
    })
    .await
}

async fn measure(arguments: &Arguments, topology: Topology) -> Result<Json> {
    let folder = tempfile::tempdir()?;
    let mut layout = Layout { is_direct: true, ..Layout::of(topology) };
    if let Some(timeout) = arguments.exact_timeout_ms {
        layout = layout.with("VERDICT_WINDOWS_EXACT_TIMEOUT_MS", &timeout.to_string());
    }
    let cluster = Arc::new(Cluster::start_in(&arguments.verdict, folder.path(), layout).await?);
    let nodes = prepare(&cluster, topology).await?;
    let length = |seconds| Duration::from_secs(if arguments.short { 1 } else { seconds });
    let quiet = Load { nodes: &nodes, is_exact: false, rate: QUIET_RATE, length: length(4) };
    let exchanged = quiet.run(&cluster).await?;
    let exact = Load { is_exact: true, ..quiet }.run(&cluster).await?;
    let region = cluster.ids_in(cluster.place(1).context("a place")?.region);
    let bursts =
        bursts::measure(&cluster, Load { nodes: &region, is_exact: true, ..quiet }).await?;

    let before = (bytes_sent(&cluster).await?, cluster.links.carried());
    let busy = Load { rate: arguments.rate, length: length(8), ..quiet }.run(&cluster).await?;
    let after = (bytes_sent(&cluster).await?, cluster.links.carried());
    let count = busy["decisions"].as_u64().context("a count")?.max(1);

    let changes = if arguments.short { arguments.changes.min(3) } else { arguments.changes };
    Ok(json!({
        "topology": topology.name,
        "exchanged": exchanged,
        "exact": exact,
        "bursts": bursts,
        "busy": busy,
        "bytes_a_decision": {
            "batches": after.0.saturating_sub(before.0) / count,
            "between_regions": (after.1 - before.1) / count,
        },
        "changes": changes::measure(&cluster, topology, changes).await?,
    }))
}

/// Creates the flows. Returns the nodes that serve them, once their windows are complete.
async fn prepare(cluster: &Cluster, topology: Topology) -> Result<Vec<u64>> {
    let mut regions: Vec<&str> = topology.places.iter().map(|place| place.region).collect();
    regions.retain(|region| *region != WITNESS);
    regions.sort_unstable();
    regions.dedup();
    let mut changes = [tally::changes(false), tally::changes(true)].concat();
    for flow in changes.iter_mut().filter(|change| change["kind"] == "flow") {
        flow["body"]["regions"] = json!(regions);
    }
    let body = json!({ "request_id": "flows", "why": "a benchmark", "changes": changes });
    let changed = ask(cluster, 1, ApiRequest::post("/v1/changes", &body)).await?;
    let revision = changed.body["revision"].as_u64().context("a revision")?;
    let nodes: Vec<u64> = regions.iter().flat_map(|region| cluster.ids_in(region)).collect();
    let (path, probe, until) = (tally::path(true), tally::probe("none"), Instant::now() + TIMEOUT);
    for &node in &nodes {
        loop {
            let request = ApiRequest::post(&path, &probe).at_least(revision);
            let decision = ask(cluster, node, request).await.map(|response| response.body);
            if decision.as_ref().is_ok_and(|decision| decision["degraded"] == json!([])) {
                break;
            }
            ensure!(Instant::now() < until, "node {node} stays degraded: {decision:?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(nodes)
}

/// Sends a request that must succeed.
async fn ask(cluster: &Cluster, node: u64, request: ApiRequest<'_>) -> Result<ApiResponse> {
    let path = request.path;
    let response = cluster.ask(node, request.within(TIMEOUT)).await;
    let response = response.map_err(|error| anyhow!("node {node}, {path}: {error:?}"))?;
    ensure!(response.status == 200, "node {node}, {path}: {}", response.body);
    Ok(response)
}

/// Returns the sum of `verdict_windows_bytes_sent_total` over all nodes.
async fn bytes_sent(cluster: &Cluster) -> Result<u64> {
    let mut sum = 0.0;
    for node in cluster.ids() {
        let metrics = ask(cluster, node, ApiRequest::get("/metrics")).await?.bytes;
        let text = String::from_utf8_lossy(&metrics);
        for line in text.lines().filter(|it| it.starts_with("verdict_windows_bytes_sent_total")) {
            sum += line.rsplit(' ').next().context("a value")?.parse::<f64>()?;
        }
    }
    Ok(sum as u64)
}

/// Returns the median and the 99th percentile by nearest rank, with two decimals.
fn quantiles(mut values: Vec<f64>) -> Json {
    values.sort_by(f64::total_cmp);
    let at = |percent: usize| {
        let value = values.get((values.len() * percent).div_ceil(100).saturating_sub(1))?;
        Some((value * 100.0).round() / 100.0)
    };
    json!({ "p50": at(50), "p99": at(99) })
}

fn describe(figures: &Json) -> String {
    let pair = |value: &Json| format!("p50 {} ms, p99 {} ms", value["p50"], value["p99"]);
    let load = |name: &str| {
        let load = &figures[name];
        let (count, rate) = (&load["decisions"], &load["rate"]);
        let marks = format!("{} inexact, {} partial", load["inexact"], load["partial"]);
        format!("{} ({count} at {rate} a second, {marks})", pair(&load["took_ms"]))
    };
    let (bytes, changes) = (&figures["bytes_a_decision"], &figures["changes"]);
    let bursts = &figures["bursts"];
    [
        format!("== {}", figures["topology"].as_str().unwrap_or_default()),
        format!("decisions, exchanged windows  {}", load("exchanged")),
        format!("decisions, exact windows      {}", load("exact")),
        format!(
            "bursts of 64 tries            {}; exactly 7 passed in {} of {}, at most {} \
             ({} of {} tries inexact)",
            pair(&bursts["took_ms"]),
            bursts["held"],
            bursts["count"],
            bursts["passed_max"],
            bursts["inexact"],
            bursts["tries"]
        ),
        format!("decisions under load          {}", load("busy")),
        format!("windows lag under load        {}", pair(&figures["busy"]["lag_ms"])),
        format!(
            "bytes a decision              {} in batches to all members, {} on the links between \
             regions",
            bytes["batches"], bytes["between_regions"]
        ),
        format!(
            "change to the last node       {} ({} changes, target for p50: {} ms)",
            pair(&changes["served_ms"]),
            changes["count"],
            changes["target_ms"]
        ),
    ]
    .join("\n")
}
