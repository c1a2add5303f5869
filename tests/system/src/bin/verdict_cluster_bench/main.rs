//! Benchmarks of a cluster, reported as ratios that a person can check in one run.
//!
//! Each subcommand starts three real nodes on loopback with separate state folders, measures, and
//! stops them. `commits` sends the same writes to three members of etcd for comparison. Both get
//! equal numbers of writers, equal keys and value sizes, and one request at a time per writer. Both
//! use TLS between members and plain text to clients.
//!
//! The benchmark sends etcd's own protocol, gRPC over HTTP/2, through the existing HTTP client. One
//! message of two fields behind a five-byte prefix needs no code generator.

#![allow(clippy::print_stdout, reason = "a program whose product is its output")]

mod cluster;
mod commits;
mod etcd;
mod failover;
mod hostile;
mod http;
mod memory_and_restart;
mod propagation;
mod serving;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use serde_json::{Value as Json, json};

#[derive(Parser)]
#[command(name = "verdict-cluster-bench", about = "Measures a cluster of three nodes")]
struct Command {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    measure: Measure,
}

/// Options of all measurements.
#[derive(Args, Clone)]
pub struct Common {
    /// Path of the `verdict` program. The default is the one next to this program.
    #[arg(long, global = true)]
    verdict: Option<PathBuf>,
    /// Folder of all state. It is emptied first and removed at the end.
    #[arg(long, global = true, default_value = "cluster-bench-state")]
    dir: PathBuf,
    /// Base port. Node N uses ports from this one plus 10 N.
    #[arg(long, global = true, default_value_t = 17_700)]
    base_port: u16,
    /// Prints only JSON.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Subcommand)]
enum Measure {
    /// Measures durable commits per second and their latency, compared with etcd.
    Commits(commits::Commits),
    /// Measures the time from a change until the last node uses it.
    Visible(propagation::Propagation),
    /// Measures the time from a leader's death to the next accepted write.
    Failover(failover::Failover),
    /// Measures the memory of idle nodes with many flags, and the time until a restarted node is
    /// ready.
    Filled(memory_and_restart::MemoryAndRestart),
    /// Measures decisions per second of processor time, when idle and while this or another cluster
    /// applies changes.
    Serving(serving::Serving),
    /// Runs hostile clients against the admin actors while an operator sends requests. Not part of
    /// `all`.
    Hostile(hostile::Hostile),
    /// Runs all measurements with their defaults.
    All,
}

fn main() -> Result<()> {
    // One thread, because the measured processes need the other cores.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let command = Command::parse();
    let common = &command.common;
    let result = runtime.block_on(async {
        match command.measure {
            Measure::Commits(commits) => commits.run(common).await,
            Measure::Visible(visible) => visible.run(common).await,
            Measure::Failover(failover) => failover.run(common).await,
            Measure::Filled(filled) => filled.run(common).await,
            Measure::Serving(serving) => serving.run(common).await,
            Measure::Hostile(hostile) => hostile.run(common).await,
            Measure::All => Ok(json!([
                commits::Commits::default().run(common).await?,
                propagation::Propagation::default().run(common).await?,
                failover::Failover::default().run(common).await?,
                memory_and_restart::MemoryAndRestart::default().run(common).await?,
                serving::Serving::default().run(common).await?,
            ])),
        }
    })?;
    if common.json {
        println!("{result}");
    }
    Ok(())
}

/// Returns quantiles of latencies in milliseconds.
pub fn quantiles(mut latencies_ms: Vec<f64>) -> Json {
    latencies_ms.sort_by(f64::total_cmp);
    let quantile = |q: f64| {
        let rank = (latencies_ms.len() as f64 * q).ceil() as usize;
        let value = latencies_ms.get(rank.saturating_sub(1)).copied().unwrap_or_default();
        (value * 1_000.0).round() / 1_000.0
    };
    json!({"n": latencies_ms.len(), "p50": quantile(0.50), "p90": quantile(0.90), "p99": quantile(0.99), "max": quantile(1.0)})
}
