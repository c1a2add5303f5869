//! Bursts of parallel tries of one card against an exact window, while other cards are busy.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value as Json, json};
use tokio::task::JoinSet;
use tokio::time::Instant;
use verdict_harness::cluster::{Cluster, KEY};
use verdict_harness::http::{ApiRequest, Connection};
use verdict_harness::tally;

use crate::decisions::Load;
use crate::quantiles;

const TRIES: usize = 64;
/// A try passes if its window has fewer events.
const LIMIT: u64 = 7;
const INTERVAL: Duration = Duration::from_millis(200);

/// Sends bursts to the nodes of one region for as long as `others` runs.
pub async fn measure(cluster: &Cluster, others: Load<'_>) -> Result<Json> {
    let mut connections = Vec::new();
    for node in others.nodes.iter().cycle().take(TRIES) {
        connections.push(Connection::open(&cluster.address(*node), KEY).await?);
    }
    let bursts = send_bursts(connections, Instant::now() + others.length);
    Ok(tokio::try_join!(bursts, others.run(cluster))?.0)
}

async fn send_bursts(mut connections: Vec<Connection>, end: Instant) -> Result<Json> {
    let (mut passed, mut took_ms, mut inexact, mut wrong_unmarked) = (vec![], vec![], 0, 0);
    while Instant::now() < end {
        tokio::time::sleep(INTERVAL).await;
        let body = json!({ "input": { "card": format!("burst-{}", passed.len()), "amount": 1 } });
        let mut tries = JoinSet::new();
        for connection in connections.drain(..) {
            tries.spawn(try_once(connection, body.clone()));
        }
        let (mut passes, mut marks) = (0, 0);
        for tried in tries.join_all().await {
            let (connection, decision, took) = tried?;
            connections.push(connection);
            took_ms.push(took.as_secs_f64() * 1_000.0);
            passes +=
                u64::from(tally::value(&decision, "window_count").context("a count")? < LIMIT);
            marks += u64::from(tally::is_marked(&decision, "windows_inexact"));
        }
        inexact += marks;
        wrong_unmarked += u64::from(passes != LIMIT && marks == 0);
        passed.push(passes);
    }
    ensure!(wrong_unmarked == 0, "{wrong_unmarked} bursts broke the limit without a mark");
    Ok(json!({
        "count": passed.len(),
        "held": passed.iter().filter(|passes| **passes == LIMIT).count(),
        "passed_max": passed.iter().max(),
        "tries": took_ms.len(),
        "inexact": inexact,
        "took_ms": quantiles(took_ms),
    }))
}

async fn try_once(mut connection: Connection, body: Json) -> Result<(Connection, Json, Duration)> {
    let sent = Instant::now();
    let response = connection.ask(&ApiRequest::post(&tally::path(true), &body)).await?;
    ensure!(response.status == 200, "a try failed: {}", response.body);
    Ok((connection, response.body, sent.elapsed()))
}
