//! The customers' cases, the effects of their resolutions, and the streams.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::catalogue::put;
use super::cluster::Cluster;
use super::http::ApiRequest;
use super::load::ClientContext;
use super::records::{FLOW, fetch};

/// The queue of the customers' flow.
pub const QUEUE: &str = "desk";
/// The list to which some resolutions add their unit.
pub const LIST: &str = "fraudsters";
/// The label of the customers' flow.
pub const LABEL: &str = "abuse";
/// The metric of the outcome that labels the decisions of a resolved case.
pub const RESOLUTION: &str = "verdict:resolution";
/// The names of the streams.
pub const STREAMS: [&str; 3] = ["decisions", "outcomes", "resolutions"];
/// The most cases that a node lists.
const LISTED_MAX: usize = 1_000;

/// What a client has read from a stream, with one cursor across all nodes and faults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    /// The [keys](key_of) of the items.
    pub items: BTreeSet<String>,
    /// The time of the first page with `has_gap`, in microseconds.
    pub gap_us: Option<u64>,
}

/// What has reached the receivers outside the journals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Followed {
    /// The streams, by name.
    pub streams: BTreeMap<String, Stream>,
    /// The cases whose resolution has reached the webhook.
    pub delivered: BTreeSet<u64>,
    /// The decisions whose unit a rule finds in the list.
    pub blocked: BTreeSet<String>,
}

/// Returns the objects that the customers' flow needs for its cases.
#[must_use]
pub fn objects() -> Vec<Json> {
    let listed = format!("listed({LIST:?}, card)");
    let rules = json!([
        { "id": "doubtful", "when": "amount > 0", "then": { "outcome": "review" } },
        { "id": "listed", "when": listed, "then": { "outcome": "block" } },
    ]);
    let label = json!({ "label": LABEL, "mature_after": "30d", "silence": "negative",
        "outcomes": [{ "outcome": "chargeback", "means": "positive" }] });
    vec![
        put("rule_set", FLOW, json!({ "rule_set": FLOW, "flow": FLOW, "rules": rules })),
        put("queue", QUEUE, json!({ "queue": QUEUE, "lease": "10s", "lists": [LIST] })),
        put("list", LIST, json!({ "entries": [] })),
        put("label", LABEL, label),
    ]
}

/// Returns the text by which the oracle knows an item of a stream.
#[must_use]
pub fn key_of(stream: &str, item: &Json) -> String {
    let key = if stream == "decisions" { &item["decision"]["decision_id"] } else { &item["id"] };
    key.as_str().map_or_else(|| key.to_string(), str::to_owned)
}

/// Returns the ids of a case's decisions.
pub fn decisions_of(case: &Json) -> impl Iterator<Item = &str> {
    case["decisions"].as_array().into_iter().flatten().filter_map(Json::as_str)
}

/// Returns whether the resolution of a case adds its unit to the list.
#[must_use]
pub fn is_listing(case: &Json) -> bool {
    case["reviews"][0]["list"].is_object()
}

/// Returns the path of a stream's next page.
#[must_use]
pub fn stream_path(stream: &str, cursor: Option<&str>) -> String {
    let cursor = cursor.map(|cursor| format!("&cursor={cursor}")).unwrap_or_default();
    format!("/v1/streams/{stream}?flow={FLOW}&limit=500{cursor}")
}

/// Reads all open and resolved cases at a node.
///
/// # Errors
/// The node does not return them.
pub async fn read_cases(cluster: &Cluster, node: u64) -> Result<Vec<Json>> {
    let path = format!("/v1/cases?queue={QUEUE}&limit={LISTED_MAX}");
    let mut open = fetch(cluster, node, ApiRequest::get(&path)).await?;
    let mut cases = std::mem::take(open["cases"].as_array_mut().context("cases")?);
    ensure!(cases.len() < LISTED_MAX, "more cases are open than a node lists");
    let mut path = stream_path("resolutions", None);
    loop {
        let mut page = fetch(cluster, node, ApiRequest::get(&path)).await?;
        cases.append(page["items"].as_array_mut().context("items")?);
        if page["more"] != true {
            return Ok(cases);
        }
        path = stream_path("resolutions", page["cursor"].as_str());
    }
}

/// Returns what has reached the receivers. A test decision shows whether a unit is in the list.
///
/// # Errors
/// The node does not decide.
pub async fn read_followed(
    shared: &ClientContext,
    cases: &[Json],
    exported: &[Json],
) -> Result<Followed> {
    let node = *shared.cluster.ids().last().context("a node")?;
    let listing = cases.iter().filter(|case| is_listing(case));
    let listing: BTreeSet<&str> = listing.flat_map(decisions_of).collect();
    let path = format!("/v1/decisions/{FLOW}");
    let mut blocked = BTreeSet::new();
    for record in exported.iter().filter(|record| record["erased"] != true) {
        let id = key_of("decisions", record);
        if !listing.contains(id.as_str()) || super::records::is_erasable(&record["input"]) {
            continue;
        }
        let probe = json!({ "test": true, "input": record["input"] });
        let decision = fetch(&shared.cluster, node, ApiRequest::post(&path, &probe)).await?;
        if decision["outcome"] == "block" {
            blocked.insert(id);
        }
    }
    let streams = shared.knowledge.streams.lock().clone();
    let delivered = shared.services.state.lock().delivered.clone();
    Ok(Followed { streams, delivered, blocked })
}
