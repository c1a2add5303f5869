//! An A/A and an A/B test under load, while one node is killed and another one is destroyed.
//!
//! The clients keep their own books from the responses, and the merged result must equal them.
//! `scripts/verify-experiments` runs this test with 200,000 decisions and the release build.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};
use verdict_test_support::until_blocking;

use super::support::{change, draft, put, result_when, start};
use crate::admin::Operator;
use crate::cluster::harness::{Cluster, Program};
use crate::process::eventually;

const CLIENTS: usize = 4;
const BATCH_DECISIONS: u64 = 50;
/// Fewer than the decisions, so that some units are exposed twice.
const BATCH_UNITS: u64 = 40;
const METRICS: [&str; 4] = ["converted", "spent", "visits", "amount"];

/// The arms of one unit by experiment, and its value of each metric.
struct UnitRecord {
    arms: BTreeMap<String, String>,
    values: [u64; METRICS.len()],
}

/// Clients that send each request to the next node, and repeat what was not acknowledged.
struct Load {
    agent: ureq::Agent,
    key: String,
    urls: Vec<String>,
    revision: u64,
    requests: AtomicU64,
    batches: AtomicU64,
    /// The number of batches after which the clients end. It is set after the last fault.
    batches_max: AtomicU64,
}

impl Load {
    fn post(&self, path: &str, body: &Json) -> Result<Json, String> {
        let turn = self.requests.fetch_add(1, Ordering::Relaxed) as usize;
        let request = self.agent.post(format!("{}{path}", self.urls[turn % self.urls.len()]));
        let request = request.header("X-API-Key", &self.key);
        let request = request.header("X-Verdict-Min-Revision", self.revision.to_string());
        let mut response = request.send_json(body).map_err(|error| error.to_string())?;
        let body: Json = response.body_mut().read_json().map_err(|error| error.to_string())?;
        if response.status().is_success() { Ok(body) } else { Err(body.to_string()) }
    }

    /// Decides about the units of a batch and reports their outcomes.
    fn send_batch(&self, batch: u64) -> Result<Vec<UnitRecord>, String> {
        let unit_at = |position: u64| batch * BATCH_UNITS + position % BATCH_UNITS;
        let item =
            |unit| json!({ "input": { "card": format!("card-{unit}"), "amount": unit % 97 } });
        let items: Vec<Json> = (0..BATCH_DECISIONS).map(unit_at).map(item).collect();
        let decided = self.post("/v1/decisions/pay:batch", &json!({ "items": items }))?;
        let (mut records, mut outcomes) = (Vec::new(), Vec::new());
        for position in 0..BATCH_UNITS {
            let (unit, decision) = (unit_at(position), &decided["items"][position as usize]);
            let exposures = decision["exposures"].as_array().ok_or_else(|| decision.to_string())?;
            let text = |value: &Json| value.as_str().unwrap().to_owned();
            let arms = exposures.iter().map(|found| (text(&found["key"]), text(&found["arm"])));
            let mut random = ChaCha8Rng::seed_from_u64(unit);
            let converted =
                random.random_bool(if decision["outcome"] == "review" { 0.4 } else { 0.2 });
            let (spent, visits) = (random.random_range(0..1_000), random.random_range(0..3));
            let id = &decision["decision_id"];
            for (metric, value) in [("converted", json!(converted)), ("spent", json!(spent))] {
                outcomes.push(json!({
                    "id": format!("{metric}-{unit}"), "decision_id": id, "metric": metric, "value": value,
                }));
            }
            outcomes.extend((0..visits).map(|visit| {
                json!({
                    "id": format!("visit-{unit}-{visit}"), "unit": format!("card-{unit}"),
                    "metric": "visits", "value": 1,
                })
            }));
            let values = [u64::from(converted), spent, visits, unit % 97];
            records.push(UnitRecord { arms: arms.collect(), values });
        }
        let body = json!({ "outcomes": outcomes });
        // If no node takes the outcomes, their decisions may be lost, and the batch begins again.
        let first = self.post("/v1/outcomes", &body);
        self.urls
            .iter()
            .fold(first, |sent, _| sent.or_else(|_| self.post("/v1/outcomes", &body)))?;
        if batch.is_multiple_of(4) {
            let _repeated = self.post("/v1/outcomes", &body);
        }
        Ok(records)
    }

    fn run_client(&self) -> Vec<UnitRecord> {
        let mut records = Vec::new();
        while self.batches.load(Ordering::Relaxed) < self.batches_max.load(Ordering::Relaxed) {
            let batch = self.batches.fetch_add(1, Ordering::Relaxed);
            let _ = eventually(
                || self.send_batch(batch).map(|sent| records.extend(sent)),
                Result::is_ok,
            );
        }
        records
    }

    fn wait_for_batches(&self, count: u64) {
        let first = self.batches.load(Ordering::Relaxed);
        for batch in first..first + count {
            until_blocking("one more batch", || self.batches.load(Ordering::Relaxed) > batch);
        }
    }
}

fn start_experiments(cluster: &Cluster) -> u64 {
    let metric = |name: &str, kind: &str, source: Json| {
        put("metric", name, &json!({ "metric": name, "type": kind, "source": source }))
    };
    change(
        cluster,
        &[
            metric("spent", "sum", json!({ "outcome": "spent" })),
            metric("visits", "count", json!({ "outcome": "visits" })),
            metric("amount", "mean", json!({ "decision": "amount" })),
        ],
    );
    let [mut equal, mut unequal] = [draft("aa"), draft("ab")];
    (equal["metrics"], unequal["metrics"]) = (json!(METRICS), json!(METRICS));
    equal["arms"][1] = json!({ "name": "same", "weight": 50 });
    start(cluster, &equal);
    start(cluster, &unequal)
}

/// Kills and restarts the second node, then destroys and replaces the first, which began as leader.
fn inject_faults(operator: &mut Operator, load: &Load, batches: u64) {
    load.wait_for_batches(batches / 5);
    operator.cluster.signal(1, "-KILL");
    load.wait_for_batches(batches / 10);
    operator.cluster.restart(1);
    load.wait_for_batches(batches / 5);
    operator.cluster.signal(0, "-KILL");
    std::fs::remove_dir_all(&operator.cluster.nodes[0].dir).unwrap();
    load.wait_for_batches(batches / 10);
    let replace = || operator.run_with(&operator.key, &["members", "replace", "1"]).stdout;
    let issued = eventually(
        || replace().parse::<Json>().unwrap_or_default(),
        |issued| issued["token"].is_string(),
    );
    operator.cluster.add(4, &format!("join = {}\n", issued["token"]));
    load.wait_for_batches(batches / 5);
}

/// Returns count, sum and sum of squares of each metric and arm: the result's, then the clients'.
fn sums(result: &Json, records: &[UnitRecord]) -> (Vec<Json>, Vec<Json>) {
    let key = result["experiment"].as_str().unwrap();
    let cells = (0..METRICS.len()).flat_map(|metric| [(metric, 0), (metric, 1)]);
    let both = |(metric, arm): (usize, usize)| {
        let found = &result["metrics"][metric]["arms"][arm];
        let of_arm = records.iter().filter(|record| found["arm"] == record.arms[key]);
        let [n, sum, squares] = [0, 1, 2].map(|power| {
            of_arm.clone().map(|record| record.values[metric].pow(power)).sum::<u64>()
        });
        (
            json!([found["n"], found["sum"], found["sum_squares"]]),
            json!([n, sum as f64, squares as f64]),
        )
    };
    cells.map(both).unzip()
}

fn is_settled(result: &Json) -> bool {
    let coverage = &result["coverage"];
    let is_current =
        |node: &Json| node["reported"] == true && node["behind"] == false && node["backlog"] == 0;
    coverage["nodes"].as_array().is_some_and(|nodes| nodes.iter().all(is_current))
        && coverage["missing_shards"] == json!([])
        && coverage["moving_shards"] == json!([])
}

#[test]
#[ignore = "long: thousands of decisions"]
fn no_outcome_is_lost_or_counted_twice_when_nodes_die() {
    let decisions =
        std::env::var("EXPERIMENT_DECISIONS").map_or(6_000, |text| text.parse().unwrap());
    let program = std::env::var_os("EXPERIMENT_PROGRAM")
        .map_or_else(Program::current, |path| Program { path: path.into() });
    let cluster = Cluster::up_with(program, 3, &["--empty"]);
    let load = std::sync::Arc::new(Load {
        agent: cluster.agent.clone(),
        key: cluster.key.clone(),
        urls: (1..=4).map(|place| format!("http://127.0.0.1:{}", cluster.port(place))).collect(),
        revision: start_experiments(&cluster),
        requests: AtomicU64::new(0),
        batches: AtomicU64::new(0),
        batches_max: AtomicU64::new(u64::MAX),
    });
    let mut operator =
        Operator { key: cluster.folder.path().join("cluster/operator.key"), cluster };
    let clients = [(); CLIENTS].map(|()| {
        let load = std::sync::Arc::clone(&load);
        std::thread::spawn(move || load.run_client())
    });
    inject_faults(&mut operator, &load, decisions / BATCH_DECISIONS);
    load.batches_max.store(decisions / BATCH_DECISIONS, Ordering::Relaxed);
    let records: Vec<_> = clients.into_iter().flat_map(|client| client.join().unwrap()).collect();

    for (key, action) in [("aa", "continue"), ("ab", "ship")] {
        for node in 1..=3 {
            let result = result_when(&operator.cluster, node, key, is_settled);
            let (merged, expected) = sums(&result, &records);
            let (coverage, excluded) = (&result["coverage"], &result["excluded"]);
            assert_eq!(merged, expected, "{key}: {coverage} {excluded}");
            assert_eq!(result["units"], records.len());
            assert_eq!(result["recommendation"]["action"], action, "{}", result["recommendation"]);
            assert_eq!(coverage["losses"][0]["node_id"], 1, "the lost disk is named: {coverage}");
            println!(
                "{key}: {} units, equal to the records. {}",
                records.len(),
                result["recommendation"]["sentence"]
            );
        }
    }
}
