//! Decisions at a steady rate, over connections that stay open.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};
use tokio::task::JoinSet;
use tokio::time::Instant;
use verdict_harness::cluster::{Cluster, KEY};
use verdict_harness::http::{ApiRequest, Connection};
use verdict_harness::tally;

use crate::quantiles;

/// Connections to each node. A slow response delays only its own connection.
const CONNECTIONS: usize = 8;
/// Cards to draw from. Most decisions have a new one, so batches can hardly combine events.
const CARDS: u32 = 100_000;

/// Decisions that are spread evenly over some nodes.
#[derive(Clone, Copy)]
pub struct Load<'a> {
    pub nodes: &'a [u64],
    pub is_exact: bool,
    /// Decisions a second at all nodes together.
    pub rate: u32,
    pub length: Duration,
}

struct Sample {
    took_ms: f64,
    lag_ms: f64,
    is_inexact: bool,
    is_partial: bool,
}

/// The times of one connection's requests.
struct Schedule {
    first: Instant,
    interval: Duration,
    end: Instant,
}

impl Load<'_> {
    /// Returns the figures of the load. `rate` is the rate that the cluster reached.
    pub async fn run(self, cluster: &Cluster) -> Result<Json> {
        let mut connections = Vec::new();
        for node in self.nodes.iter().cycle().take(self.nodes.len() * CONNECTIONS) {
            connections.push(Connection::open(&cluster.address(*node), KEY).await?);
        }
        let (begun, gap) = (Instant::now(), Duration::from_secs(1) / self.rate);
        let (interval, end) = (gap * u32::try_from(connections.len())?, begun + self.length);
        let mut clients = JoinSet::new();
        for (number, connection) in (0..).zip(connections) {
            let schedule = Schedule { first: begun + gap * number, interval, end };
            let name = format!("{}-{number}", std::time::UNIX_EPOCH.elapsed()?.as_nanos());
            clients.spawn(decide(connection, self.is_exact, schedule, name));
        }
        let mut samples = Vec::new();
        for client in clients.join_all().await {
            samples.extend(client?);
        }
        Ok(json!({
            "decisions": samples.len(),
            "rate": (samples.len() as f64 / begun.elapsed().max(self.length).as_secs_f64()) as u64,
            "took_ms": quantiles(samples.iter().map(|sample| sample.took_ms).collect()),
            "lag_ms": quantiles(samples.iter().map(|sample| sample.lag_ms).collect()),
            "inexact": samples.iter().filter(|sample| sample.is_inexact).count(),
            "partial": samples.iter().filter(|sample| sample.is_partial).count(),
        }))
    }
}

/// Sends one connection's decisions. Each has a `request_id`, which batches carry too.
async fn decide(
    mut connection: Connection,
    is_exact: bool,
    schedule: Schedule,
    name: String,
) -> Result<Vec<Sample>> {
    let seed = name.bytes().fold(0, |seed: u64, byte| seed.wrapping_mul(31) ^ u64::from(byte));
    let (mut rng, path) = (ChaCha8Rng::seed_from_u64(seed), tally::path(is_exact));
    let (mut due, mut samples) = (schedule.first, Vec::new());
    while due.max(Instant::now()) < schedule.end {
        tokio::time::sleep_until(due).await;
        due += schedule.interval;
        let card = format!("card-{}", rng.random_range(0..CARDS));
        let input = json!({ "card": card, "amount": rng.random_range(1..1_000) });
        let body = json!({ "request_id": format!("{name}-{}", samples.len()), "input": input });
        let sent = Instant::now();
        let response = connection.ask(&ApiRequest::post(&path, &body)).await?;
        let (took, decision) = (sent.elapsed(), response.body);
        ensure!(response.status == 200, "a decision failed: {decision}");
        samples.push(Sample {
            took_ms: took.as_secs_f64() * 1_000.0,
            lag_ms: decision["windows"]["lag_ms"].as_f64().context("a lag")?,
            is_inexact: tally::is_marked(&decision, "windows_inexact"),
            is_partial: tally::is_marked(&decision, "windows_partial"),
        });
    }
    Ok(samples)
}
