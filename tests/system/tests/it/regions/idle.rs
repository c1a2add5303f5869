//! The work of members that decide nothing, and their return to work.

use std::time::Instant;

use serde_json::{Value as Json, json};

use super::support::{Layout, Place, Regions};
use crate::process::eventually;

const MEMBERS: [u64; 3] = [1, 2, 3];
const FLOW: &str =
    "flow: pay\nfields:\n  card: { type: symbol, need: required }\nrules: [limits]\n";

/// The most requests a second of an idle member, without those of Raft.
const REQUESTS_MAX: f64 = 10.0;
/// The most runs of duties a second, as the mean of the members. The leader has more than the others.
const DUTY_RUNS_MAX: f64 = 20.0;
/// The length of a sample, in runs of a duty that has a period of one second.
const SAMPLE_TICKS: f64 = 10.0;

/// The work of one member: in total, or in a second.
#[derive(Debug)]
struct Work {
    requests: f64,
    duty_runs: f64,
}

fn read_work(cluster: &Regions, member: u64) -> Work {
    Work {
        requests: cluster.metric(member, "verdict_peer_requests_total"),
        duty_runs: cluster.metric(member, "verdict_duty_runs_total"),
    }
}

/// Returns the work of each member in a second. A busy machine only makes it less.
fn sample_rates(cluster: &Regions) -> Vec<Work> {
    let started = Instant::now();
    let before = MEMBERS.map(|member| read_work(cluster, member));

    let read_ticks = || cluster.metric(1, "verdict_duty_runs_total{duty=\"status_metrics\"");
    let first_tick = read_ticks();
    eventually(read_ticks, |ticks| *ticks >= first_tick + SAMPLE_TICKS);

    let after = MEMBERS.map(|member| read_work(cluster, member));
    let seconds = started.elapsed().as_secs_f64();
    std::iter::zip(before, after)
        .map(|(before, after)| Work {
            requests: (after.requests - before.requests) / seconds,
            duty_runs: (after.duty_runs - before.duty_runs) / seconds,
        })
        .collect()
}

fn are_idle(rates: &[Work]) -> bool {
    let duty_runs = rates.iter().map(|rate| rate.duty_runs).sum::<f64>() / rates.len() as f64;

    duty_runs <= DUTY_RUNS_MAX && rates.iter().all(|rate| rate.requests <= REQUESTS_MAX)
}

fn apply_window(cluster: &Regions, window: &str) {
    let rules = format!(
        "rule_set: limits\nflow: pay\nrules:\n  - id: again\n    when: {window} >= 1\n    \
         then: {{ outcome: decline, reason: AGAIN }}\n"
    );
    cluster.apply(&[("flows/pay.yaml", FLOW), ("rules/limits.yaml", &rules)]);
}

/// Makes a test decision, which counts nothing.
fn probe(cluster: &Regions, member: u64) -> Json {
    cluster.decide(member, "pay", &json!({ "input": { "card": "one" }, "test": true }))
}

fn wait_for_unmarked_declines(cluster: &Regions) {
    for member in MEMBERS {
        eventually(
            || probe(cluster, member),
            |decision| decision["outcome"] == "decline" && decision["degraded"] == json!([]),
        );
    }
}

#[test]
fn idle_members_do_little_and_their_windows_stay_complete() {
    let places = ["a", "b", "c"].map(|zone| Place::voter("eu", zone));
    // A pause of the machine must mark no decision. These settings only slow the claims of homes.
    let layout = Layout::near(&places)
        .with("VERDICT_WINDOWS_PARTIAL_AFTER_MS", "8000")
        .with("VERDICT_WINDOWS_EXACT_TIMEOUT_MS", "2000");
    let cluster = Regions::start(layout);
    apply_window(&cluster, r#"window_count("1h", card)"#);

    let rates = eventually(|| sample_rates(&cluster), |rates| are_idle(rates));
    assert!(rates.iter().all(|rate| rate.requests > 0.0), "no request is counted: {rates:?}");

    for member in MEMBERS {
        assert_eq!(probe(&cluster, member)["degraded"], json!([]), "node {member}");
    }

    cluster.decide(1, "pay", &json!({ "input": { "card": "one" } }));
    wait_for_unmarked_declines(&cluster);

    // The word `exact` keeps the counts.
    apply_window(&cluster, r#"window_count("1h", card, exact)"#);
    wait_for_unmarked_declines(&cluster);
}
