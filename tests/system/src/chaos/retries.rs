//! Requests that a client sends twice, each for a card of its own.
//!
//! So any count above 0 is the request's own first attempt. A retry may rightly see or count that
//! attempt after some faults, which [`certain`] leaves out.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::catalogue::put;
use super::cluster::Cluster;
use super::history::Record;
use super::http::ApiRequest;
use super::records::fetch;
use super::schedule::Fault;

/// The flow of the requests.
pub const FLOW: &str = "retried";
/// The length of a bucket of the window, in microseconds.
const BUCKET_US: u64 = 1_000_000;
/// The time after a retry in which the nodes exchange both attempts, in microseconds.
const EXCHANGE_US: u64 = 5_000_000;
/// The newest requests with two decisions that the last look counts.
const COUNTED_MAX: usize = 12;

/// An attempt that got a decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The node that received it.
    pub node: u64,
    /// Time of sending, in microseconds.
    pub begin_us: u64,
    /// Time of the response.
    pub end_us: u64,
    /// The decision's id.
    pub decision_id: String,
    /// The count of the card's earlier requests.
    pub count: u64,
    /// `windows.partial`.
    pub is_partial: bool,
}

/// A request with its two attempts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retried {
    /// The id of the request, which is also its card.
    pub request_id: String,
    /// The first attempt.
    pub first: Attempt,
    /// The retry, which began after the first attempt's response.
    pub second: Attempt,
}

/// Returns the flow and its rule.
#[must_use]
pub fn objects() -> Vec<Json> {
    let rule = json!({ "id": "seen", "when": "window_count(\"1m\", card) >= 0",
        "then": { "points": 1, "reason": "SEEN" } });
    let flow = json!({ "flow": FLOW, "rules": [FLOW], "fields": { "card": { "type": "string" } } });
    let rules = json!({ "rule_set": FLOW, "flow": FLOW, "rules": [rule] });
    vec![put("flow", FLOW, flow), put("rule_set", FLOW, rules)]
}

/// Returns whether a fault leaves the members, their files and their clocks as they are.
const fn keeps_nodes(fault: Fault) -> bool {
    matches!(
        fault,
        Fault::KillLeader
            | Fault::KillFollower
            | Fault::KillMajority
            | Fault::RestartAll
            | Fault::ColdStartAlone
            | Fault::PauseLeader
            | Fault::PauseFollower
            | Fault::IsolateLeader
            | Fault::IsolateFollower
            | Fault::MuteLeader
            | Fault::DeafLeader
            | Fault::MuteFollower
            | Fault::FlapLeader
            | Fault::Delay
            | Fault::Loss
            | Fault::Corrupt
            | Fault::Reset
            | Fault::RollbackCutOff
            | Fault::RollbackLeaderChange
            | Fault::Overload
            | Fault::LossKillLeader
            | Fault::DelayIsolateLeader
            | Fault::Rolling
            | Fault::Swallow
            | Fault::LongerRecord
    )
}

/// Returns the requests whose first attempt every member can know: its node exchanged windows, no
/// clock had moved, and the faults around it kept the nodes.
#[must_use]
pub fn certain(records: &[Record]) -> Vec<&Retried> {
    let repairs = records.iter().filter_map(|record| match record {
        Record::Healed { name, at_us } => Some((Fault::named(name), *at_us)),
        _ => None,
    });
    let repairs: Vec<(Option<Fault>, u64)> = repairs.collect();
    // A fault begins after the repair before it, and its effects end before the repair after it.
    let mut doubtful = Vec::new();
    for (index, (fault, _)) in repairs.iter().enumerate() {
        let from_us = index.checked_sub(1).map_or(0, |before| repairs[before].1);
        let next = repairs.get(index + 1).filter(|_| !fault.is_some_and(Fault::moves_clocks));
        if !fault.is_some_and(keeps_nodes) {
            doubtful.push(from_us..next.map_or(u64::MAX, |(_, at_us)| *at_us));
        }
    }
    let is_certain = |Retried { first, second, .. }: &Retried| {
        let end_us = second.end_us + EXCHANGE_US;
        !first.is_partial
            && first.end_us - first.begin_us < BUCKET_US
            && doubtful.iter().all(|it| end_us < it.start || it.end < first.begin_us)
    };
    let retried = records.iter().filter_map(|record| match record {
        Record::Retried(retried) if is_certain(retried) => Some(retried),
        _ => None,
    });
    retried.collect()
}

/// Returns the cluster's count for the newest requests with two decisions, by their ids. Both nodes
/// must still be members, because a destroyed one may take its record or its mark with it.
///
/// # Errors
/// The node does not return the counts.
pub async fn read_counts(cluster: &Cluster, records: &[Record]) -> Result<BTreeMap<String, u64>> {
    let ids = cluster.ids();
    let mut doubles = certain(records);
    doubles.retain(|Retried { first, second, .. }| {
        first.decision_id != second.decision_id
            && ids.contains(&first.node)
            && ids.contains(&second.node)
    });
    let mut counts = BTreeMap::new();
    for retried in doubles.into_iter().rev().take(COUNTED_MAX) {
        let id = &retried.request_id;
        let path = format!("/v1/decision-counts?scope=cluster&flow={FLOW}&request_id={id}");
        let counted = fetch(cluster, retried.second.node, ApiRequest::get(&path)).await?;
        counts.insert(id.clone(), counted["total"]["count"].as_u64().context("a count")?);
    }
    Ok(counts)
}
