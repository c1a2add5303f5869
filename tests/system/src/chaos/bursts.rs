//! Parallel tries of one card at all nodes, and invariant 31: exactly the limit passes.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value as Json, json};
use tokio::task::JoinSet;
use verdict_harness::tally;

use super::cluster::Cluster;
use super::http::ApiRequest;
use super::oracle::CheckResult;
use super::retries;

const EXACT_LIMIT: u8 = 31;
const TRIES: usize = 64;
const LIMIT: u64 = 7;

/// The responses to the tries of one card. A try without a response is `null`.
pub struct Burst(Vec<Json>);

impl Burst {
    /// Tries a new card in parallel, and sends each try to `copies` nodes.
    pub async fn send(cluster: &Arc<Cluster>, card: u64, copies: usize) -> Self {
        let nodes = cluster.ids().into_iter().cycle().take(copies * TRIES);

        let mut tries = JoinSet::new();
        for (attempt, node) in nodes.enumerate() {
            let cluster = Arc::clone(cluster);
            let request_id = format!("burst-{card}-{}", attempt / copies);
            let body =
                json!({ "request_id": request_id, "input": { "card": format!("burst-{card}") } });
            let path = format!("/v1/decisions/{}", retries::FLOW);
            tries.spawn(async move {
                let response = cluster.ask(node, ApiRequest::post(&path, &body)).await;
                response.map_or(Json::Null, |response| response.body)
            });
        }
        Self(tries.join_all().await)
    }

    /// Checks that at most the limit passes without a mark, and exactly the limit if no try has one.
    pub fn check(&self, checks: &mut CheckResult) {
        let unmarked: Vec<&Json> = self.0.iter().filter(|decision| is_unmarked(decision)).collect();
        checks.count("parallel tries", unmarked.len());

        let is_complete =
            self.0.iter().all(|decision| is_unmarked(decision) || is_late_retry(decision));
        checks.count("exact limits", is_complete.into());

        let passed = unmarked
            .iter()
            .filter(|decision| count_in(decision).is_some_and(|count| count < LIMIT));
        let passed: BTreeSet<String> =
            passed.map(|decision| decision["request_id"].to_string()).collect();
        let count = passed.len() as u64;
        if count > LIMIT || (is_complete && count < LIMIT) {
            checks.add(EXACT_LIMIT, format!("{passed:?} pass a limit of {LIMIT}"));
        }
    }
}

fn count_in(decision: &Json) -> Option<u64> {
    tally::value(decision, "window")
}

fn is_unmarked(decision: &Json) -> bool {
    decision["degraded"] == json!([]) || decision["degraded"] == json!(["decided_again"])
}

/// A try that finds its first attempt in the buckets is partial, and that attempt has the request's place.
fn is_late_retry(decision: &Json) -> bool {
    decision["degraded"] == json!(["windows_partial"]) && count_in(decision) >= Some(LIMIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violates(counts: &[u64], marked: &[u64]) -> bool {
        let unmarked = counts.iter().map(|count| (count, json!([])));
        let marked = marked.iter().map(|count| (count, json!(["windows_inexact"])));
        let decisions = unmarked.chain(marked).enumerate().map(|(id, (count, degraded))| {
            let reason = json!({ "evidence": { "values": { "window_count": count } } });
            json!({ "request_id": id, "degraded": degraded, "reasons": [reason] })
        });

        let mut checks = CheckResult::default();
        Burst(decisions.collect()).check(&mut checks);
        !checks.counts.is_empty()
    }

    #[test]
    fn only_a_mark_excuses_another_number_than_the_limit() {
        assert!(!violates(&[0, 1, 2, 3, 4, 5, 6, 7], &[]));
        assert!(violates(&[0, 1, 2, 3, 4, 5, 6, 6], &[]));
        assert!(violates(&[0, 1, 2, 3, 4, 5, 7, 8], &[]));
        assert!(!violates(&[0, 1, 2, 3, 4, 5, 7, 8], &[0, 0]));
        assert!(violates(&[0, 1, 2, 3, 4, 5, 6, 6], &[0]));
    }
}
