//! Invariants 20, 21 and 33: each `review` decision has one case, each resolution has its effects,
//! each stream has every item, and an assigned case waits for its reviewer.

use std::collections::{HashMap, HashSet};

use serde_json::Value as Json;

use super::{CheckResult, Losses, visits};
use crate::chaos::cases::{Followed, RESOLUTION, decisions_of, is_listing, key_of};
use crate::chaos::history::Record;
use crate::chaos::records::{Kept, Sequel, is_erasable};

const CASES: u8 = 20;
const STREAMS: u8 = 21;
const ASSIGNMENTS: u8 = 33;

/// Returns the exported records that no client wants to erase, by id.
fn lasting(kept: &Kept) -> HashMap<String, &Json> {
    let stays = |record: &&Json| record["erased"] != true && !is_erasable(&record["input"]);
    kept.exported.iter().filter(stays).map(|record| (key_of("decisions", record), record)).collect()
}

fn observed(record: &Json) -> impl Iterator<Item = &Json> {
    record["observed"].as_array().into_iter().flatten()
}

/// Checks that the `review` decisions of the records and those of the cases are the same.
pub fn check_opened(kept: &Kept, checks: &mut CheckResult) {
    let mut counts: HashMap<&str, usize> = HashMap::new();
    for id in kept.cases.iter().flat_map(decisions_of) {
        *counts.entry(id).or_default() += 1;
    }
    for (id, record) in lasting(kept) {
        let expected = usize::from(record["decision"]["outcome"] == "review");
        checks.count("decisions in cases", expected);
        let count = counts.get(id.as_str()).copied().unwrap_or(0);
        if count != expected {
            let outcome = &record["decision"]["outcome"];
            checks.add(CASES, format!("decision {id} is {outcome}, and is in {count} cases"));
        }
    }
}

pub fn check(records: &[Record], kept: &Kept, checks: &mut CheckResult) {
    check_opened(kept, checks);
    let lasting = lasting(kept);
    let resolved: Vec<&Json> = kept.cases.iter().filter(|it| it["state"] == "resolved").collect();
    for record in records {
        let Record::Resolved { case } = record else { continue };
        let is_same = |it: &&Json| it["id"] == case["id"] && it["reviews"] == case["reviews"];
        let must_stay = decisions_of(case).any(|id| lasting.contains_key(id));
        if must_stay && !resolved.iter().any(is_same) {
            checks
                .add(CASES, format!("the acknowledged resolution of case {} is lost", case["id"]));
        }
    }
    for record in records {
        let Record::Assigned { case } = record else { continue };
        let waits = |it: &Json| it["id"] == case["id"] && it["assignee"] == case["assignee"];
        let must_stay = decisions_of(case).any(|id| lasting.contains_key(id));
        checks.count("assignments", usize::from(must_stay));
        if must_stay && !kept.cases.iter().any(waits) {
            checks.add(ASSIGNMENTS, format!("case {} has not waited for its reviewer", case["id"]));
        }
    }
    for case in resolved {
        check_resolution(case, &lasting, &kept.followed, checks);
    }
    check_streams(records, kept, checks);
}

fn check_resolution(
    case: &Json,
    lasting: &HashMap<String, &Json>,
    followed: &Followed,
    checks: &mut CheckResult,
) {
    let number = &case["id"];
    checks.count("resolutions", 1);
    if !number.as_u64().is_some_and(|number| followed.delivered.contains(&number)) {
        checks.add(CASES, format!("the resolution of case {number} has not reached the webhook"));
    }
    // A destroyed node may have taken the record with it.
    for (id, record) in decisions_of(case).filter_map(|id| lasting.get_key_value(id)) {
        let labels = observed(record).filter(|outcome| outcome["metric"] == RESOLUTION).count();
        if labels != 1 {
            checks.add(
                CASES,
                format!("decision {id} of the resolved case {number} has {labels} labels"),
            );
        }
        checks.count("listed units", usize::from(is_listing(case)));
        if is_listing(case) && !followed.blocked.contains(id) {
            checks.add(CASES, format!("the resolution of case {number} has not reached the list"));
        }
    }
}

/// Only the loss of a node is a reason for `has_gap`, and the gap has only that node's items.
fn check_streams(records: &[Record], kept: &Kept, checks: &mut CheckResult) {
    let losses = Losses::of(records);
    let streams = &kept.followed.streams;
    for (name, stream) in streams {
        if let Some(at_us) = stream.gap_us.filter(|at_us| !losses.has_any_before(*at_us)) {
            checks.add(
                STREAMS,
                format!("the stream of {name} has a gap at {at_us} us, before any loss"),
            );
        }
    }
    let of_destroyed = visits(records).filter(|visit| losses.has(visit.node));
    let of_destroyed: HashSet<&str> = of_destroyed.map(|visit| visit.id()).collect();
    let mut require = |name: &str, key: String, decision: &str| {
        checks.count("streamed items", 1);
        let stream = streams.get(name);
        let is_read = stream.is_some_and(|stream| stream.items.contains(&key));
        let has_gap = stream.is_some_and(|stream| stream.gap_us.is_some());
        let is_excused = has_gap && of_destroyed.contains(decision);
        if !is_read && !is_excused {
            checks.add(STREAMS, format!("the stream of {name} has skipped {key}"));
        }
    };
    let lasting = lasting(kept);
    for visit in visits(records).filter(|visit| visit.sequel == Sequel::Outcome) {
        let Some(record) = lasting.get(visit.id()) else { continue };
        require("decisions", visit.id().to_owned(), visit.id());
        for outcome in observed(record) {
            require("outcomes", key_of("outcomes", outcome), visit.id());
        }
    }
    for case in kept.cases.iter().filter(|case| case["state"] == "resolved") {
        require("resolutions", key_of("resolutions", case), "");
    }
}
