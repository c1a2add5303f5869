//! Checks of what nodes report over time: invariants 2, 4 and 7, and the observations for 6 and 12.

use std::collections::{BTreeMap, HashSet};

use super::CheckResult;
use crate::chaos::cluster::STALE_AFTER_MS;
use crate::chaos::history::{Call, Kind, Record, Reply};

/// Tolerance for a late stale mark, in milliseconds. It covers a busy process and requests in
/// progress.
const STALE_LATE_MS: u64 = 1_500;

/// Further tolerance in a region that is cut off. A leader there sends heartbeats to its neighbours
/// for one more lease of the profile `wan`.
const LEASE_MS: u64 = 3_000;

pub fn check(calls: &[&Call], records: &[Record], checks: &mut CheckResult) {
    revisions(calls, checks);
    stale_marks(calls, records, checks);
    for record in records {
        if let Record::Converged { name, failure, took_ms } = record {
            checks.count("convergences", 1);
            if let Some(failure) = failure {
                checks.add(12, format!("after {name}, in {took_ms} ms: {failure}"));
            }
        }
        if let Record::Stored { node, bodies, damaged } = record {
            checks.count("large bodies in stores", usize::try_from(*bodies).unwrap_or(usize::MAX));
            for hash in damaged {
                checks.add(6, format!("node {node} has another content under {hash}"));
            }
        }
        if let Record::Restored { failure: Some(failure), .. } = record {
            checks.add(12, format!("the backup is no cluster again: {failure}"));
        }
    }
}

/// Returns the revision that a node served for a call, if the response shows it. `asked` contains
/// the request ids of earlier decisions.
fn served<'a>(call: &'a Call, seen_requests: &mut HashSet<&'a str>) -> Option<u64> {
    match call.kind {
        // The response to a change contains the change's revision. For a retry that is an old one.
        Kind::Change | Kind::Rollback => None,
        // A retry of a decision returns the old result, even if the first response was lost.
        Kind::Decision if !seen_requests.insert(call.request_id()) => None,
        Kind::Decision => call.body()?["revision"].as_u64(),
        Kind::Flags | Kind::Read | Kind::Status => call.revision(),
    }
}

/// Checks each node: a later request never gets an older revision than the node reported before.
fn revisions(calls: &[&Call], checks: &mut CheckResult) {
    let mut by_node: BTreeMap<u64, Vec<&Call>> = BTreeMap::new();
    for call in calls {
        by_node.entry(call.node).or_default().push(call);
    }
    for (node, calls) in by_node {
        // Revisions that the node reported, by time. The response to a change is such a report too.
        let mut reported: Vec<(u64, u64)> =
            calls.iter().filter_map(|call| Some((call.end_us, call.revision()?))).collect();
        reported.sort_unstable();
        let (mut newest, mut position, mut seen_requests) = (0, 0, HashSet::new());
        for call in calls {
            while let Some((_, revision)) =
                reported.get(position).filter(|(end, _)| *end < call.begin_us)
            {
                newest = newest.max(*revision);
                position += 1;
            }
            let Some(revision) = served(call, &mut seen_requests) else { continue };
            if call.min_revision.is_some_and(|wanted| revision < wanted) {
                let wanted = call.min_revision;
                let what = format!("node {node} was asked for {wanted:?}, and answered {revision}");
                checks.add(4, what);
            }
            checks.count("revisions of nodes in time", 1);
            if revision < newest {
                let invariant = match call.kind {
                    Kind::Decision | Kind::Flags => 4,
                    _ => 2,
                };
                let what = format!(
                    "node {node} had reported revision {newest}, and answered {:?} at {} us under {revision}",
                    call.kind, call.begin_us
                );
                checks.add(invariant, what);
            }
        }
    }
}

/// Checks that a node without a majority continues and marks its responses.
fn stale_marks(calls: &[&Call], records: &[Record], checks: &mut CheckResult) {
    // A retry of a decision returns the old result with its old mark.
    let mut seen_requests: HashSet<(u64, &str)> = HashSet::new();
    let mut first: Vec<&Call> = Vec::with_capacity(calls.len());
    for call in calls {
        if call.kind != Kind::Decision || seen_requests.insert((call.node, call.request_id())) {
            first.push(call);
        }
    }
    let mut since: Option<(&[u64], u64)> = None;
    for record in records {
        match record {
            Record::Fault { isolated, at_us, .. } => since = Some((isolated, *at_us)),
            Record::Healed { at_us, .. } => {
                let Some((isolated, begun)) = since.take() else { continue };
                let lease_ms = if isolated.len() > 1 { LEASE_MS } else { 0 };
                let due = begun + (STALE_AFTER_MS + STALE_LATE_MS + lease_ms) * 1_000;
                let cut_off = first.iter().filter(|call| {
                    let within = call.begin_us > due && call.end_us < *at_us;
                    isolated.contains(&call.node) && within
                });
                cut_off.for_each(|call| cut_off_answer(call, checks));
            }
            _ => {}
        }
    }
}

fn cut_off_answer(call: &Call, checks: &mut CheckResult) {
    let node = call.node;
    match (&call.reply, call.kind) {
        (Reply::Ok { body, .. }, Kind::Decision) => {
            checks.count("answers without a majority", 1);
            if body["stale"] != true {
                let what = format!("node {node} has no majority and does not say so: {body}");
                checks.add(7, what);
            }
        }
        (Reply::Ok { .. }, Kind::Flags | Kind::Status) if !call.stale => {
            let what = format!("node {node} has no majority, and flags or status do not say so");
            checks.add(7, what);
        }
        (Reply::Ok { .. }, Kind::Read) => {
            checks.add(7, format!("node {node} has no majority and reads linearizably"));
        }
        (Reply::Refused { status, code, .. }, Kind::Decision | Kind::Flags)
            // The node is busy, or the request needs a revision that the node cannot have.
            if *status != 429 && !(*status == 412 && call.min_revision.is_some()) =>
        {
            let what =
                format!("node {node} has no majority and refuses to decide: {status} {code}");
            checks.add(7, what);
        }
        (Reply::Unknown { detail }, Kind::Decision | Kind::Flags) => {
            checks.add(7, format!("node {node} has no majority and does not answer: {detail}"));
        }
        _ => {}
    }
}
