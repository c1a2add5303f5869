//! The last look at windows, outcomes and the experiment, after the load has stopped.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value as Json, json};
use tokio::task::JoinSet;
use tokio::time::Instant;
use verdict_harness::tally;

use super::{Card, EXPERIMENT, Ending, Reading, ask, card_name};
use crate::chaos::cluster::Cluster;
use crate::chaos::history::Record;
use crate::chaos::http::ApiRequest;
use crate::chaos::load::ClientContext;

/// Time in which the last batches, doubles and outcomes must have arrived.
const MERGE_TIMEOUT: Duration = Duration::from_secs(40);
/// Decisions that are read back at once.
const READS_MAX: usize = 32;

/// Records the state of all nodes once `is_merged` accepts it, or after a timeout.
///
/// # Errors
/// A node does not respond.
pub async fn record_ending(
    shared: &ClientContext,
    is_merged: impl Fn(&[Record], &Ending) -> bool,
) -> Result<()> {
    let (records, until) = (shared.recorder.records(), Instant::now() + MERGE_TIMEOUT);
    loop {
        let ending = Ending {
            windows: read_windows(&shared.cluster, &records).await?,
            decisions: read_decisions(&shared.cluster, &records).await?,
            results: read_results(&shared.cluster).await?,
        };
        if is_merged(&records, &ending) || Instant::now() >= until {
            shared.recorder.add(Record::Ending(ending));
            return Ok(());
        }
    }
}

async fn read_windows(cluster: &Cluster, records: &[Record]) -> Result<Vec<(u64, Card, Reading)>> {
    let cards = records.iter().filter_map(|record| match record {
        Record::Payment(payment) => Some(payment.card),
        _ => None,
    });
    let cards: Vec<Card> = cards.collect::<BTreeSet<_>>().into_iter().collect();
    let mut windows = Vec::new();
    for cards in cards.chunk_by(|one, other| one.is_exact == other.is_exact) {
        let path = format!("{}:batch", tally::path(cards[0].is_exact));
        let items: Vec<Json> = cards.iter().map(|card| tally::probe(&card_name(*card))).collect();
        let body = json!({ "items": items });
        for node in cluster.ids() {
            let decided = ask(cluster, node, ApiRequest::post(&path, &body)).await?;
            for (index, card) in cards.iter().enumerate() {
                let item = &decided["items"][index];
                windows.push((node, *card, Reading::of(item).with_context(|| item.to_string())?));
            }
        }
    }
    Ok(windows)
}

/// Reads each decision that got an outcome, through a node of another region.
async fn read_decisions(
    cluster: &Arc<Cluster>,
    records: &[Record],
) -> Result<Vec<(String, Result<usize, String>)>> {
    let (mut regions, mut reported) = (HashMap::new(), Vec::new());
    for record in records {
        match record {
            Record::Payment(payment) => {
                if let Ok(reading) = &payment.reply {
                    regions.entry(&reading.decision_id).or_insert(&payment.region);
                }
            }
            Record::Report(report) => reported.push(&report.decision_id),
            _ => {}
        }
    }
    let (mut reads, mut decisions) = (JoinSet::new(), Vec::new());
    for (index, id) in reported.into_iter().enumerate() {
        let near = cluster.ids_in(regions.get(id).context("a decision's region")?);
        let others: Vec<u64> = cluster.ids().into_iter().filter(|id| !near.contains(id)).collect();
        let (cluster, id, node) = (Arc::clone(cluster), id.clone(), others[index % others.len()]);
        reads.spawn(async move {
            let path = format!("/v1/decisions/{id}");
            let read = ask(&cluster, node, ApiRequest::get(&path)).await;
            let outcomes = read.map(|body| body["observed"].as_array().map_or(0, Vec::len));
            (id, outcomes.map_err(|error| error.to_string()))
        });
        if reads.len() == READS_MAX {
            decisions.extend(reads.join_next().await.transpose()?);
        }
    }
    decisions.extend(reads.join_all().await);
    Ok(decisions)
}

async fn read_results(cluster: &Arc<Cluster>) -> Result<Vec<(u64, u64, u64)>> {
    let mut reads = JoinSet::new();
    for node in cluster.ids() {
        let cluster = Arc::clone(cluster);
        reads.spawn(async move {
            let path = format!("/v1/experiments/{EXPERIMENT}/results");
            let result = ask(&cluster, node, ApiRequest::get(&path)).await?;
            let arms = result["metrics"][0]["arms"].as_array().into_iter().flatten();
            let outcomes: f64 = arms.filter_map(|arm| arm["sum"].as_f64()).sum();
            Ok((node, result["units"].as_u64().context("units")?, outcomes as u64))
        });
    }
    reads.join_all().await.into_iter().collect()
}
