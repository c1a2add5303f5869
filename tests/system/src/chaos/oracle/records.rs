//! Invariants 17 and 18: no single disk loses a decision or an outcome, and an erased unit is gone.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde_json::Value as Json;

use super::{CheckResult, calls};
use crate::chaos::cases::RESOLUTION;
use crate::chaos::history::{Kind, Record};
use crate::chaos::journals::{COPY_LAG, COPY_LAG_MAX};
use crate::chaos::records::{Kept, Sequel, Visit};

/// The newest surviving decisions of a destroyed node that are explained and replayed.
const LAST_MAX: usize = 8;

/// The loss of a node, in microseconds.
struct Loss {
    at_us: u64,
    /// The decisions that it answered before this time must survive.
    copied_us: u64,
}

/// The destroyed nodes of a history.
pub struct Losses(BTreeMap<u64, Loss>);

/// Returns the time up to which a node has last reported its records as copied.
fn reported_copied_us(records: &[Record], reporter: u64) -> Option<u64> {
    records.iter().rev().find_map(|record| match record {
        &Record::CopyLag { node, at_us, lag_ms } if node == reporter => {
            Some(at_us.saturating_sub(lag_ms.saturating_mul(1_000)))
        }
        _ => None,
    })
}

impl Losses {
    /// Finds the destroyed nodes. A node's last second ends with the sending of the last change that it
    /// acknowledged: until then it could reach another member, and the machine did not stall. If the
    /// node reported a longer lag of its copy, that counts, up to [`COPY_LAG_MAX`].
    #[must_use]
    pub fn of(records: &[Record]) -> Self {
        let mut changes = calls(records);
        changes.retain(|call| call.kind == Kind::Change && call.body().is_some());
        let loss = |record: &Record| {
            let &Record::Destroyed { node, at_us } = record else { return None };
            let last = changes.iter().rfind(|call| call.node == node && call.end_us < at_us);
            let reached_us = last.map_or(0, |call| call.begin_us);
            let [usual_us, oldest_us] = [COPY_LAG, COPY_LAG_MAX]
                .map(|lag| reached_us.saturating_sub(lag.as_micros() as u64));
            let copied_us = reported_copied_us(records, node).unwrap_or(usual_us);
            let copied_us = copied_us.clamp(oldest_us, usual_us);
            Some((node, Loss { at_us, copied_us }))
        };
        Self(records.iter().filter_map(loss).collect())
    }

    /// Returns whether a node was destroyed.
    #[must_use]
    pub fn has(&self, node: u64) -> bool {
        self.0.contains_key(&node)
    }

    pub(super) fn has_before(&self, node: u64, at_us: u64) -> bool {
        self.0.get(&node).is_some_and(|loss| loss.at_us < at_us)
    }

    pub(super) fn has_any_before(&self, at_us: u64) -> bool {
        self.0.values().any(|loss| loss.at_us < at_us)
    }

    pub(super) fn must_survive(&self, node: u64, answered_us: u64) -> bool {
        self.0.get(&node).is_none_or(|loss| answered_us < loss.copied_us)
    }

    /// Returns the node and the id of each payment that must survive, oldest first.
    #[must_use]
    pub fn surviving_decisions<'a>(&self, records: &'a [Record]) -> Vec<(u64, &'a str)> {
        let mut decided = calls(records);
        decided.retain(|it| it.kind == Kind::Decision && self.must_survive(it.node, it.end_us));
        let made = decided.into_iter();
        let made = made.filter_map(|it| Some((it.node, it.body()?["decision_id"].as_str()?)));
        // A retry has the id of its first response.
        let mut seen = HashSet::new();
        made.filter(|(_, id)| seen.insert(*id)).collect()
    }

    /// Returns the ids of the newest such payments of each destroyed node.
    #[must_use]
    pub fn last_decisions<'a>(&self, records: &'a [Record]) -> Vec<&'a str> {
        let (made, mut last) = (self.surviving_decisions(records), Vec::new());
        for node in self.0.keys() {
            let own = made.iter().rev().filter(|(maker, _)| maker == node);
            last.extend(own.take(LAST_MAX).map(|(_, id)| *id));
        }
        last
    }
}

pub fn check(records: &[Record], kept: &Kept, checks: &mut CheckResult) {
    let (losses, mut listed) = (Losses::of(records), HashSet::new());
    for id in &kept.listed {
        if !listed.insert(id.as_str()) {
            checks.add(17, format!("a search of the cluster lists decision {id} twice"));
        }
    }
    for (node, id) in losses.surviving_decisions(records) {
        checks.count("decisions found", 1);
        checks.count("decisions of destroyed nodes", usize::from(losses.has(node)));
        if !listed.contains(id) {
            checks.add(17, format!("a search of the cluster lacks decision {id} of node {node}"));
        }
    }
    for call in calls(records).into_iter().filter(|call| call.kind == Kind::Decision) {
        let id = call.body().and_then(|body| body["decision_id"].as_str());
        let Some(id) = id.filter(|id| losses.has(call.node) && !listed.contains(id)) else {
            continue;
        };
        checks.count("lost decisions", 1);
        if !kept.missing.contains(&call.node) {
            checks
                .add(25, format!("decision {id} is lost, and no search names node {}", call.node));
        }
    }
    for (id, replay) in kept.replays.iter().filter(|(_, replay)| replay["equal"] != true) {
        checks.add(17, format!("decision {id} of a destroyed node is replayed as {replay}"));
    }
    for file in &kept.revealing {
        checks.add(18, format!("{} has a sensitive value in clear text", file.display()));
    }
    checks.count("compacted segments", kept.compacted);
    let exported: HashMap<&Json, &Json> =
        kept.exported.iter().map(|record| (&record["decision"]["decision_id"], record)).collect();
    for record in records {
        let Record::Visit(visit) = record else { continue };
        let found = exported.get(&visit.decision["decision_id"]).copied();
        let keys = kept.keys.get(visit.unit()).copied().unwrap_or(0);
        check_decision(visit, found, &losses, checks);
        match visit.sequel {
            Sequel::Outcome => found.into_iter().for_each(|it| check_kept(visit, it, keys, checks)),
            Sequel::Erasure => check_erased(visit, found, keys, checks),
        }
    }
}

fn check_decision(visit: &Visit, found: Option<&Json>, losses: &Losses, checks: &mut CheckResult) {
    let (id, node) = (&visit.decision["decision_id"], visit.node);
    // An outcome that arrives after the loss cannot bring back a decision of the last second.
    let was_alive = |at_us: u64| losses.0.get(&node).is_none_or(|loss| at_us < loss.at_us);
    let has_outcome =
        visit.sequel == Sequel::Outcome && visit.acknowledged_us.is_some_and(was_alive);
    match found {
        None if has_outcome || losses.must_survive(node, visit.end_us) => {
            checks.add(17, format!("an export of the cluster lacks decision {id} of node {node}"));
        }
        Some(record) if record["decision"] != visit.decision => {
            checks.add(17, format!("decision {id} was answered other than it is exported"));
        }
        None | Some(_) => {}
    }
}

fn check_kept(visit: &Visit, record: &Json, keys: usize, checks: &mut CheckResult) {
    let id = &visit.decision["decision_id"];
    let observed = record["observed"].as_array().into_iter().flatten();
    let observed = observed.filter(|outcome| outcome["metric"] != RESOLUTION).count();
    let least = usize::from(visit.acknowledged_us.is_some());
    checks.count("acknowledged outcomes", least);
    if !(least..=1).contains(&observed) {
        checks.add(17, format!("decision {id} of node {} has {observed} outcomes", visit.node));
    }
    if record["input"] != visit.input {
        checks.add(17, format!("decision {id} has the input {}", record["input"]));
    }
    checks.count("keys in two places", 1);
    if keys < 2 {
        checks.add(17, format!("{keys} folders have the key of {}", visit.unit()));
    }
}

fn check_erased(visit: &Visit, found: Option<&Json>, keys: usize, checks: &mut CheckResult) {
    if visit.acknowledged_us.is_none() {
        return;
    }
    checks.count("erased units", 1);
    let is_readable =
        |record: &&Json| record["erased"] != true || record["input"]["holder"].is_string();
    if let Some(record) = found.filter(is_readable) {
        checks.add(18, format!("{} is erased, and is exported as {record}", visit.unit()));
    }
    if keys > 0 {
        checks.add(18, format!("{} is erased, and {keys} folders have its key", visit.unit()));
    }
}

#[cfg(test)]
mod tests;
