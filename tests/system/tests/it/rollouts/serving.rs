//! The traffic of a rollout. Each rollout is frozen and moved by hand, so no verdict interferes.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::flags::murmur3;
use verdict_journal::{Journal, JournalOptions, RolloutSample};

use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, put, revision_of, send};
use crate::process::eventually;

#[path = "serving/faults.rs"]
mod faults;
#[path = "serving/flags.rs"]
mod flags;
#[path = "serving/split.rs"]
mod split;

/// A frozen rollout.
struct Run {
    key: String,
    id: u64,
    /// The revision of its last step.
    revision: u64,
}

impl Run {
    /// Puts a rollout and takes it to its first step.
    fn begin(cluster: &Cluster, rollout: &Json) -> Self {
        let key = rollout["rollout"].as_str().unwrap().to_owned();
        let revision = change(cluster, &[put("rollout", &key, rollout)]);
        let mut run = Self { key, id: 0, revision };
        let state = run.verb(cluster, "freeze", json!({}));
        run.id = state["run"].as_u64().unwrap();
        if state["traffic"].is_null() {
            run.verb(cluster, "force", json!({}));
        }
        run
    }

    /// Applies a verb, and returns the state.
    fn verb(&mut self, cluster: &Cluster, verb: &str, body: Json) -> Json {
        let path = format!("/v1/rollouts/{}:{verb}", self.key);
        self.revision = revision_of(&send(cluster, 0, &path, body));
        let path = format!("/v1/objects/rollout_state/{}", self.key);
        cluster.get(0, &path, self.revision).unwrap().body["body"].take()
    }

    /// Returns the arm by the documented formula.
    fn arm(&self, percent: u64, unit: &str) -> &'static str {
        let hash = murmur3(format!("{}/canary/{unit}", self.id).as_bytes());
        match (u64::from(hash) * 100) >> 32 {
            position if position < percent => "canary",
            position if position >= 100 - percent => "control",
            _ => "rest",
        }
    }

    /// Returns a card that is in an arm from 5 percent on.
    fn card(&self, arm: &str) -> String {
        (0..10_000).map(|n| format!("card-{n}")).find(|card| self.arm(5, card) == arm).unwrap()
    }

    fn decide(&self, cluster: &Cluster, flow: &str, request: &Json) -> Json {
        let path = format!("/v1/decisions/{flow}");
        let response = cluster.post(0, &path, request, self.revision).unwrap();
        assert_eq!(response.status, 200, "{}", response.body);
        response.body
    }

    /// Waits until the challenger decides a test of a canary unit.
    fn wait_for_canary(&self, cluster: &Cluster, flow: &str, mut request: Json) {
        (request["test"], request["unit"]) = (true.into(), self.card("canary").into());
        eventually(|| self.decide(cluster, flow, &request), |it| mark(it).is_none());
    }
}

/// Returns the mark of a decision that the champion made for a unit of the canary.
fn mark(decision: &Json) -> Option<&str> {
    let mut degraded = decision["degraded"].as_array()?.iter().filter_map(Json::as_str);
    degraded.find(|entry| entry.starts_with("challenger_"))
}

fn assert_replays(cluster: &Cluster, decision: &Json) {
    let path = format!("/v1/decisions/{}", decision["decision_id"].as_str().unwrap());
    let replayed = cluster.post(0, &format!("{path}:replay"), &json!({}), 0).unwrap().body;
    assert_eq!(replayed["equal"], true, "{replayed}");
    assert_eq!(cluster.get(0, &path, 0).unwrap().body["outcome"], decision["outcome"]);
}

/// Kills the first node, and returns the samples of decisions from its journal.
fn samples<const N: usize>(cluster: &Cluster, of: [&Json; N]) -> [Option<RolloutSample>; N] {
    cluster.signal(0, "-KILL");
    let folder = cluster.nodes[0].dir.join("data/journal");
    let clock = Arc::new(verdict_supervision::clock::now);
    let (journal, _) = Journal::open(&folder, JournalOptions::default(), 1, clock).unwrap();
    of.map(|decision| {
        let id = decision["decision_id"].as_str().unwrap().parse().unwrap();
        journal.sample_of(id).unwrap().map(|(_, sample)| sample)
    })
}

/// Starts one node. `settings` continues the section `cluster`.
fn one_node(settings: &str) -> Cluster {
    let mut cluster = Cluster::bare();
    cluster.add(1, settings);
    cluster
}

/// Returns the value of a Prometheus series of the first node.
fn counter(cluster: &Cluster, series: &str) -> u64 {
    let request = cluster.agent.get(format!("{}/metrics", cluster.nodes[0].http));
    let response = request.header("x-api-key", &cluster.key).call();
    let text = response.unwrap().body_mut().read_to_string().unwrap();
    text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok()).unwrap_or(0)
}
