//! The time from a change at the leader until the last node serves it.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value as Json, json};
use tokio::task::JoinSet;
use tokio::time::Instant;
use verdict_harness::cluster::Cluster;
use verdict_harness::distance::Distance;
use verdict_harness::http::ApiRequest;
use verdict_harness::topology::Topology;

use crate::{TIMEOUT, ask, quantiles};

/// Time that the target allows beyond one and a half round trips.
const ALLOWANCE: Duration = Duration::from_millis(50);

/// Times changes, one after the other. The time begins when the request leaves for the leader, so
/// it is a little longer than the time from the leader's acceptance.
pub async fn measure(cluster: &Arc<Cluster>, topology: Topology, count: u32) -> Result<Json> {
    let is_distant = topology.network() == "wan";
    let round_trip = if is_distant { Distance::REGIONS.round_trip() } else { Duration::ZERO };
    let leader = cluster.leader().await.context("a leader")?;
    let status = ask(cluster, leader, ApiRequest::get("/v1/status")).await?;
    let mut revision = status.revision.context("a revision")?;
    let mut served_ms = Vec::new();
    for number in 0..count {
        revision += 1;
        let mut waits = JoinSet::new();
        for node in cluster.ids() {
            waits.spawn(wait_served(Arc::clone(cluster), node, revision));
        }
        // The acknowledgements of the last change arrive meanwhile, so each change is on its own.
        tokio::time::sleep(round_trip / 2 + Duration::from_millis(30)).await;
        let flag =
            json!({ "state": "ENABLED", "variants": { "now": number }, "defaultVariant": "now" });
        let change = json!({ "kind": "flag", "name": "timed", "op": "put", "body": flag });
        let id = format!("timed-{number}");
        let body = json!({ "request_id": id, "why": "a benchmark", "changes": [change] });
        let sent = Instant::now();
        let changed = ask(cluster, leader, ApiRequest::post("/v1/changes", &body)).await?;
        ensure!(changed.body["revision"] == revision, "another change came between");
        let mut last = sent;
        for served in waits.join_all().await {
            last = last.max(served?);
        }
        served_ms.push((last - sent).as_secs_f64() * 1_000.0);
    }
    let target_ms = (round_trip * 3 / 2 + ALLOWANCE).as_millis() as u64;
    Ok(json!({ "count": count, "served_ms": quantiles(served_ms), "target_ms": target_ms }))
}

/// Returns the time at which a node serves a revision. The node holds the request until then.
async fn wait_served(cluster: Arc<Cluster>, node: u64, revision: u64) -> Result<Instant> {
    let (until, body) = (Instant::now() + TIMEOUT, json!({ "context": {} }));
    loop {
        let request = ApiRequest::post("/ofrep/v1/evaluate/flags/timed", &body).at_least(revision);
        match ask(&cluster, node, request).await {
            Ok(_) => return Ok(Instant::now()),
            Err(error) => ensure!(Instant::now() < until, "revision {revision}: {error}"),
        }
    }
}
