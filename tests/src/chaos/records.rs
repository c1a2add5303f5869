//! Customers whose decisions get an outcome or an erasure, and the last look at the cluster's records.
//!
//! Customers have a flow of their own, so that an export of it is short. Each of them comes once.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::cluster::{Cluster, POLL_INTERVAL};
use super::history::{Kind, Record};
use super::http::ApiRequest;
use super::journals;
use super::load::ClientContext;
use super::oracle::Losses;

/// The flow of the customers.
pub const FLOW: &str = "visit";
/// The start of the sensitive values of each unit that is to be erased.
pub const ERASABLE: &str = "unmistakably-erasable";
/// Time in which the last outcomes, erasures and copies must have arrived.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(40);

/// What follows a customer's decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sequel {
    /// An outcome, whose id is that of the decision.
    Outcome,
    /// The erasure of the unit.
    Erasure,
}

/// The only decision of a customer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visit {
    /// The node that decided.
    pub node: u64,
    /// The input. Its `card` is the unit.
    pub input: Json,
    /// The response.
    pub decision: Json,
    /// Time of the response, in microseconds.
    pub end_us: u64,
    /// What the client sent next.
    pub sequel: Sequel,
    /// Time at which a node acknowledged that.
    pub acknowledged_us: Option<u64>,
}

impl Visit {
    /// Returns the unit.
    #[must_use]
    pub fn unit(&self) -> &str {
        self.input["card"].as_str().unwrap_or_default()
    }
}

/// The records of a cluster, as its nodes and its folders show them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The ids that a search of the cluster lists.
    pub listed: Vec<String>,
    /// The export of the customers' flow.
    pub exported: Vec<Json>,
    /// The responses to replays of the last decisions of destroyed nodes, by id.
    pub replays: BTreeMap<String, Json>,
    /// The number of folders with a key of each customer.
    pub keys: BTreeMap<String, usize>,
    /// The files that have [`ERASABLE`].
    pub revealing: Vec<PathBuf>,
    /// The number of compacted segments.
    pub compacted: usize,
}

/// Creates the customers' flow.
///
/// # Errors
/// The cluster does not take the change.
pub async fn prepare(shared: &ClientContext, seed: u64) -> Result<()> {
    let flow = json!({ "flow": FLOW, "unit": "card", "fields": {
        "card": { "type": "string", "sensitive": true },
        "holder": { "type": "string", "sensitive": true, "indexed": true },
    } });
    let change = json!({ "kind": "flow", "name": FLOW, "op": "put", "body": flow });
    let body = json!({ "request_id": "customers", "why": "load", "changes": [change] });
    let mut client = shared.client("customers", seed);
    client.settle(Kind::Change, &body, 20).await.map(drop).context("the flow is not taken")
}

/// Reads all pages of `/v1/decisions` or `/v1/records` for the whole cluster.
///
/// # Errors
/// The node does not return a page.
pub async fn read_all(cluster: &Cluster, node: u64, list: &str, filter: &str) -> Result<Vec<Json>> {
    let (mut items, mut cursor) = (Vec::new(), String::new());
    loop {
        let path = format!("/v1/{list}?scope=cluster&limit=1000{filter}{cursor}");
        let page = cluster.ask(node, ApiRequest::get(&path).within(Duration::from_secs(30))).await;
        let mut page = page.map_err(|error| anyhow!("node {node}, {path}: {error:?}"))?;
        ensure!(page.status == 200, "node {node}, {path}: {}", page.body);
        items.append(page.body[list].as_array_mut().context("a list")?);
        let Some(next) = page.body["next"].as_str() else { return Ok(items) };
        cursor = format!("&cursor={next}");
    }
}

/// Records what the cluster keeps once `is_kept` accepts it, or after a timeout.
///
/// # Errors
/// No search succeeds until the timeout.
pub async fn record_kept(
    shared: &ClientContext,
    is_kept: impl Fn(&[Record], &Kept) -> bool,
) -> Result<()> {
    let (records, until) = (shared.recorder.records(), Instant::now() + ARRIVAL_TIMEOUT);
    loop {
        let kept = read_kept(&shared.cluster, &records).await;
        if kept.as_ref().is_ok_and(|kept| is_kept(&records, kept)) || Instant::now() >= until {
            shared.recorder.add(Record::Kept(kept?));
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn read_kept(cluster: &Cluster, records: &[Record]) -> Result<Kept> {
    let ids = cluster.ids();
    let (oldest, newest) = ids.first().zip(ids.last()).context("a node")?;
    let listed = read_all(cluster, *newest, "decisions", "").await?;
    let listed = listed.iter().filter_map(|found| found["decision_id"].as_str());
    let exported = read_all(cluster, *oldest, "records", &format!("&flow={FLOW}")).await?;
    let mut replays = BTreeMap::new();
    let last = Losses::of(records).last_decisions(records);
    for (id, node) in last.into_iter().zip(ids.iter().cycle()) {
        let path = format!("/v1/decisions/{id}:replay");
        let replay = cluster.ask(*node, ApiRequest::post(&path, &json!({}))).await;
        replays.insert(id.to_owned(), replay.map_err(|error| anyhow!("{path}: {error:?}"))?.body);
    }
    let units = records.iter().filter_map(|record| match record {
        Record::Visit(visit) => Some(visit.unit()),
        _ => None,
    });
    let revealing = ids.iter().flat_map(|id| journals::files_with(&cluster.dir(*id), ERASABLE));
    Ok(Kept {
        listed: listed.map(str::to_owned).collect(),
        exported,
        replays,
        keys: journals::count_keys(cluster, &units.collect::<Vec<_>>()),
        revealing: revealing.collect(),
        compacted: ids.iter().map(|id| journals::count_compacted(cluster, *id)).sum(),
    })
}
