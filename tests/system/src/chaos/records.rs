//! Customers whose decisions get an outcome or an erasure, and the last look at the cluster's records.
//!
//! Customers have a flow of their own, so that an export of it is short. Each of them comes once.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::cases::{self, Followed};
use super::catalogue::put;
use super::cluster::{Cluster, POLL_INTERVAL};
use super::history::{Kind, Record};
use super::http::ApiRequest;
use super::journals;
use super::load::ClientContext;
use super::oracle::{Losses, visits};
use super::{retries, windows};

/// The flow of the customers.
pub const FLOW: &str = "visit";
/// The start of the sensitive values of each unit that is to be erased.
pub const ERASABLE: &str = "unmistakably-erasable";
/// Time in which the last outcomes, erasures and copies must have arrived.
pub const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(40);
/// The newest erased units for which the last look searches.
const SOUGHT_MAX: usize = 12;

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

    /// Returns the id of the decision.
    #[must_use]
    pub fn id(&self) -> &str {
        self.decision["decision_id"].as_str().unwrap_or_default()
    }

    /// Returns whether a node has acknowledged the erasure of the unit.
    #[must_use]
    pub fn is_erased(&self) -> bool {
        self.sequel == Sequel::Erasure && self.acknowledged_us.is_some()
    }
}

/// A search for an erased unit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sought {
    /// The node that searched.
    pub node: u64,
    /// The parameter with its value.
    pub filter: String,
    /// The number of decisions.
    pub found: usize,
}

/// The records of a cluster, as its nodes and its folders show them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Kept {
    /// The ids that a search of the cluster lists.
    pub listed: Vec<String>,
    /// The nodes that this search names in `missing`.
    pub missing: BTreeSet<u64>,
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
    /// The open and the resolved cases.
    pub cases: Vec<Json>,
    /// The searches for erased units.
    pub sought: Vec<Sought>,
    /// The inputs in the records of the flow with the window.
    pub charged: Vec<Json>,
    /// The counts of some requests that were decided twice, by their ids.
    pub doubles: BTreeMap<String, u64>,
    /// The merchants whose owners are listed.
    pub merchants: Vec<super::screening::Merchant>,
    /// What has reached the streams, the webhook and the list.
    pub followed: Followed,
}

/// Returns the input of a customer. `is_doubtful` makes the decision `review`.
#[must_use]
pub fn input(mark: &str, number: u64, is_doubtful: bool) -> Json {
    let (card, holder) = (format!("{mark}-card-{number}"), format!("{mark}-holder-{number}"));
    json!({ "card": card, "holder": holder, "amount": u8::from(is_doubtful) })
}

/// Returns whether an input is of a unit that a client may erase.
#[must_use]
pub fn is_erasable(input: &Json) -> bool {
    input["card"].as_str().is_some_and(|card| card.starts_with(ERASABLE))
}

/// Creates the flows of an episode at one site.
///
/// # Errors
/// The cluster does not take the change.
pub async fn prepare(shared: &ClientContext, seed: u64) -> Result<()> {
    let flow = json!({ "flow": FLOW, "unit": "card", "rules": [FLOW], "label": cases::LABEL,
        "review": { "queue": cases::QUEUE }, "fields": {
        "card": { "type": "string", "sensitive": true },
        "holder": { "type": "string", "sensitive": true, "indexed": true },
        "amount": { "type": "int" },
    } });
    let own = vec![put("flow", FLOW, flow)];
    let changes = [own, cases::objects(), windows::objects(), retries::objects()].concat();
    let body = json!({ "request_id": "customers", "why": "load", "changes": changes });
    let mut client = shared.client("customers", seed);
    client.settle(Kind::Change, &body, 20).await.map(drop).context("the flow is not taken")
}

/// Sends a request that must succeed, and returns its body.
///
/// # Errors
/// The node refuses it, or does not respond.
pub async fn fetch(cluster: &Cluster, node: u64, request: ApiRequest<'_>) -> Result<Json> {
    let path = request.path;
    let response = cluster.ask(node, request.within(Duration::from_secs(30))).await;
    let response = response.map_err(|error| anyhow!("node {node}, {path}: {error:?}"))?;
    ensure!(response.status / 100 == 2, "node {node}, {path}: {}", response.body);
    Ok(response.body)
}

/// Reads all pages of `/v1/decisions` or `/v1/records` for the whole cluster.
///
/// # Errors
/// The node does not return a page.
pub async fn read_all(cluster: &Cluster, node: u64, list: &str, filter: &str) -> Result<Vec<Json>> {
    Ok(search(cluster, node, list, filter).await?.0)
}

/// Returns the items of all pages, and the nodes in their `missing`.
async fn search(
    cluster: &Cluster,
    node: u64,
    list: &str,
    filter: &str,
) -> Result<(Vec<Json>, BTreeSet<u64>)> {
    let (mut items, mut cursor, mut missing) = (Vec::new(), String::new(), BTreeSet::new());
    loop {
        let path = format!("/v1/{list}?scope=cluster&limit=1000{filter}{cursor}");
        let mut page = fetch(cluster, node, ApiRequest::get(&path)).await?;
        items.append(page[list].as_array_mut().context("a list")?);
        missing.extend(page["missing"].as_array().into_iter().flatten().filter_map(Json::as_u64));
        let Some(next) = page["next"].as_str() else { return Ok((items, missing)) };
        cursor = format!("&cursor={next}");
    }
}

/// Returns the ids that a search of the cluster lists, and the nodes in its `missing`.
///
/// # Errors
/// The node does not return a page.
pub async fn list_decisions(cluster: &Cluster, node: u64) -> Result<(Vec<String>, BTreeSet<u64>)> {
    let (listed, missing) = search(cluster, node, "decisions", "").await?;
    let ids = listed.iter().filter_map(|found| found["decision_id"].as_str());
    Ok((ids.map(str::to_owned).collect(), missing))
}

/// Searches for a customer by the unit, and by the indexed field.
///
/// # Errors
/// The node does not return a page.
pub async fn seek(cluster: &Cluster, node: u64, input: &Json) -> Result<Vec<Sought>> {
    let mut sought = Vec::new();
    for (parameter, field) in [("unit", "card"), ("field.holder", "holder")] {
        let filter = format!("{parameter}={}", input[field].as_str().unwrap_or_default());
        let found = read_all(cluster, node, "decisions", &format!("&flow={FLOW}&{filter}")).await?;
        sought.push(Sought { node, filter, found: found.len() });
    }
    Ok(sought)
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
        // A slow look may have begun long before the timeout.
        let is_last = Instant::now() >= until;
        let kept = read_ending(shared, &records).await;
        if is_last || kept.as_ref().is_ok_and(|kept| is_kept(&records, kept)) {
            shared.recorder.add(Record::Kept(Box::new(kept?)));
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Reads the decisions, the customers' records and the cases, and searches for the last erased units.
///
/// # Errors
/// A node does not return them.
pub async fn read_kept(cluster: &Cluster, records: &[Record]) -> Result<Kept> {
    let ids = cluster.ids();
    let (oldest, newest) = ids.first().zip(ids.last()).context("a node")?;
    let (listed, missing) = list_decisions(cluster, *newest).await?;
    let exported = read_all(cluster, *oldest, "records", &format!("&flow={FLOW}")).await?;
    let erased: Vec<&Visit> = visits(records).filter(|visit| visit.is_erased()).collect();
    let mut sought = Vec::new();
    for (visit, node) in erased.into_iter().rev().take(SOUGHT_MAX).zip(ids.iter().cycle()) {
        sought.extend(seek(cluster, *node, &visit.input).await?);
    }
    let cases = cases::read_cases(cluster, *newest).await?;
    Ok(Kept { listed, missing, exported, cases, sought, ..Kept::default() })
}

/// Checks invariant 32: the aliases that one node gives find their decisions at another.
async fn follow_aliases(cluster: &Cluster) -> Result<()> {
    let ids = cluster.ids();
    let path = format!("/v1/decisions?scope=cluster&input=true&flow={FLOW}&limit={SOUGHT_MAX}");
    let page = fetch(cluster, *ids.last().context("a node")?, ApiRequest::get(&path)).await?;
    let rows = page["decisions"].as_array().context("a list")?.iter();
    let lasting = rows.filter(|row| row["erased"] == false && !is_erasable(&row["input"]));
    for (row, node) in lasting.zip(&ids) {
        let (unit, holder) = row["unit_alias"]
            .as_str()
            .zip(row["aliases"]["holder"].as_str())
            .context("invariant 32: an alias")?;
        let filter = format!("&flow={FLOW}&unit={unit}&field.holder={holder}");
        let found = read_all(cluster, *node, "decisions", &filter).await?;
        let id = &row["decision_id"];
        ensure!(
            found.iter().any(|it| it["decision_id"] == *id),
            "invariant 32: no alias finds {id} at node {node}"
        );
    }
    Ok(())
}

/// Reads all that the oracle checks of the episode's own cluster.
async fn read_ending(shared: &ClientContext, records: &[Record]) -> Result<Kept> {
    let (cluster, ids) = (&*shared.cluster, shared.cluster.ids());
    let kept = read_kept(cluster, records).await?;
    follow_aliases(cluster).await?;
    let mut replays = BTreeMap::new();
    let last = Losses::of(records).last_decisions(records);
    for (id, node) in last.into_iter().zip(ids.iter().cycle()) {
        let path = format!("/v1/decisions/{id}:replay");
        let replay = cluster.ask(*node, ApiRequest::post(&path, &json!({}))).await;
        replays.insert(id.to_owned(), replay.map_err(|error| anyhow!("{path}: {error:?}"))?.body);
    }
    let mut charged = Vec::new();
    for flow in [windows::FLOW, windows::LONG_FLOW] {
        let filter = format!("&flow={flow}");
        charged
            .extend(read_all(cluster, *ids.first().context("a node")?, "records", &filter).await?);
    }
    let followed = cases::read_followed(shared, &kept.cases, &kept.exported).await?;
    let merchants =
        super::screening::read_merchants(cluster, *ids.first().context("a node")?).await?;
    let doubles = retries::read_counts(cluster, records).await?;
    let units: Vec<&str> = visits(records).map(Visit::unit).collect();
    let revealing = ids.iter().flat_map(|id| journals::files_with(&cluster.dir(*id), ERASABLE));
    Ok(Kept {
        replays,
        keys: journals::count_keys(cluster, &units),
        revealing: revealing.collect(),
        compacted: ids.iter().map(|id| journals::count_compacted(cluster, *id)).sum(),
        charged: charged.into_iter().map(|mut record| record["input"].take()).collect(),
        doubles,
        merchants,
        followed,
        ..kept
    })
}
