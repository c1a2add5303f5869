//! Payments in three regions, whose responses show exactly which earlier payments a node counted.
//!
//! The n-th payment of a card has the amount 4^n. So the n-th digit of a window's sum in base 4 is
//! the number of times that this payment is in the window. A lost payment and a doubled one cannot
//! cancel each other, as they would in a count.

mod ending;
mod payers;

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use verdict_harness::layout::Layout;
use verdict_harness::setup::Setup;
use verdict_harness::tally;
use verdict_harness::topology::Topology;

use super::cluster::{Cluster, POLL_INTERVAL, STALE_AFTER_MS};
use super::fault_runner::CONVERGE_TIMEOUT;
use super::history::Kind;
use super::http::ApiRequest;
use super::load::ClientContext;
use super::quiet::open_losses;
use super::schedule::setup;
pub use ending::record_ending;
pub use payers::Payers;

/// The topology of an episode.
pub const TOPOLOGY: Topology = Topology::THREE_REGIONS;
/// The default of `windows.partial_after_ms`.
pub const PARTIAL_AFTER_MS: u64 = 2_000;
/// The experiment in which each payment of the exchanged flow is a unit.
const EXPERIMENT: &str = "homes";
/// The metric of the outcomes. Each has the value 1.
const METRIC: &str = "reported";

/// A key of the windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Card {
    /// Whether it pays in the flow with exact windows.
    pub is_exact: bool,
    /// Its number.
    pub number: u64,
}

/// The windows in a response.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    /// The decision's id.
    pub decision_id: String,
    /// The sum of the amounts.
    pub sum: u64,
    /// The count of payments.
    pub count: u64,
    /// `windows.lag_ms`.
    pub lag_ms: u64,
    /// Whether both `windows.partial` and `degraded` say so.
    pub is_partial: bool,
    /// Whether `degraded` has `windows_inexact`.
    pub is_inexact: bool,
}

impl Reading {
    fn of(decision: &Json) -> Option<Self> {
        Some(Self {
            decision_id: decision["decision_id"].as_str()?.to_owned(),
            sum: tally::value(decision, "window_sum")?,
            count: tally::value(decision, "window_count")?,
            lag_ms: decision["windows"]["lag_ms"].as_u64()?,
            is_partial: decision["windows"]["partial"].as_bool()?
                && tally::is_marked(decision, "windows_partial"),
            is_inexact: tally::is_marked(decision, "windows_inexact"),
        })
    }

    /// Returns how many times the sum has the payment at a position.
    #[must_use]
    pub const fn times(&self, position: u8) -> u64 {
        (self.sum >> (2 * position)) & 3
    }
}

/// One attempt of a payment, or a test decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payment {
    /// The card.
    pub card: Card,
    /// The position among the card's payments, below 30; `None` for a test decision.
    pub position: Option<u8>,
    /// The node that received it.
    pub node: u64,
    /// The node's region.
    pub region: String,
    /// Time of sending, in microseconds.
    pub begin_us: u64,
    /// Time of the response.
    pub end_us: u64,
    /// The windows in the response, or the reason why there are none.
    pub reply: Result<Reading, String>,
}

/// An outcome that a client has reported, perhaps at several nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The decision. It is also the outcome's id.
    pub decision_id: String,
    /// Whether a node acknowledged it.
    pub is_acknowledged: bool,
}

/// The state of all nodes after the last repair.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ending {
    /// The windows of each card, at each node.
    pub windows: Vec<(u64, Card, Reading)>,
    /// Decisions that were read from another region, with their number of outcomes or an error.
    pub decisions: Vec<(String, Result<usize, String>)>,
    /// The experiment's result at each node: node, units, outcomes.
    pub results: Vec<(u64, u64, u64)>,
}

fn card_name(card: Card) -> String {
    format!("card-{}", card.number)
}

/// Returns whether a node is one of the topology. Others join and leave with their journals.
#[must_use]
pub fn is_permanent(node: u64) -> bool {
    node <= TOPOLOGY.places.len() as u64
}

/// Returns the layout of an episode.
#[must_use]
pub fn layout(seed: u64) -> Layout {
    let mut layout = Layout { seed, stale_after_ms: STALE_AFTER_MS, ..Layout::of(TOPOLOGY) };
    layout.setup = Setup { network: TOPOLOGY.network(), ..setup(seed) };
    // Six nodes share one machine. With the default timeout, fewer responses would be exact.
    layout.with("VERDICT_WINDOWS_EXACT_TIMEOUT_MS", "200")
}

/// Creates the flows, and starts the experiment. Returns the revision that has all of it.
///
/// # Errors
/// The cluster does not take the changes.
pub async fn prepare(shared: &ClientContext, seed: u64) -> Result<u64> {
    let metric = json!({ "metric": METRIC, "type": "sum", "source": { "outcome": METRIC } });
    let arms = json!([{ "name": "control", "weight": 50 }, { "name": "same", "weight": 50 }]);
    let experiment = json!({
        "experiment": EXPERIMENT, "flow": tally::flow(false), "metrics": [METRIC], "arms": arms,
    });
    let mut changes = [tally::changes(false), tally::changes(true)].concat();
    changes.push(json!({ "kind": "metric", "name": METRIC, "op": "put", "body": metric }));
    changes
        .push(json!({ "kind": "experiment", "name": EXPERIMENT, "op": "put", "body": experiment }));
    let body = json!({ "request_id": "payments", "why": "load", "changes": changes });
    let mut client = shared.client("payments", seed);
    let node = client.settle(Kind::Change, &body, 20).await.context("the flows are not taken")?;
    let path = format!("/v1/experiments/{EXPERIMENT}:start");
    let body = json!({ "request_id": "start", "why": "load" });
    let started = ask(&shared.cluster, node, ApiRequest::post(&path, &body)).await?;
    started["revision"].as_u64().context("a revision")
}

/// Sends a request that must succeed, and returns its body.
async fn ask(cluster: &Cluster, node: u64, request: ApiRequest<'_>) -> Result<Json> {
    let path = request.path;
    let response = cluster.ask(node, request.within(Duration::from_secs(30))).await;
    let response = response.map_err(|error| anyhow!("node {node}, {path}: {error:?}"))?;
    ensure!(response.status == 200, "node {node}, {path}: {}", response.body);
    Ok(response.body)
}

/// Waits until every node reports that it has all windows up to now.
///
/// # Errors
/// A node's lag does not end, or its windows stay partial although no loss is open.
pub async fn wait_exchanged(cluster: &Cluster) -> Result<()> {
    let (since, path, body) = (Instant::now(), tally::path(false), tally::probe("none"));
    for node in cluster.ids() {
        loop {
            let waited = since.elapsed();
            let decision = ask(cluster, node, ApiRequest::post(&path, &body)).await;
            let reading = decision.as_ref().ok().and_then(Reading::of);
            if let Some(reading) = reading
                && Duration::from_millis(reading.lag_ms) < waited
                && (!reading.is_partial
                    || open_losses(cluster).await.is_ok_and(|ids| !ids.is_empty()))
            {
                break;
            }
            ensure!(
                waited < CONVERGE_TIMEOUT,
                "the windows of node {node} stay behind: {:?}",
                decision.map(|decision| decision["windows"].to_string())
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}
