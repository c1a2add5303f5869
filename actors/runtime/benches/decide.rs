//! Benchmark of one decision inside the node: a payment flow of 30 rules with windows and lists, no
//! model, journal mode `async`. The target is p50 25 us, p99 100 us.
//!
//! A copy of the flow is in five experiments, and its decisions write their events to the journal.
//! The target is 1.1 times the cost without experiments. Two further copies are in rollouts: a canary of
//! 50 percent, and shadow for all units.

#![allow(clippy::print_stdout, reason = "a test or a benchmark fails by panicking, and prints")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stderr, reason = "a benchmark")]

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use criterion::Criterion;
use serde_json::{Value as Json, json};
use verdict_actors::{DecideOptions, Handle, Proposal, Runtime, RuntimeOptions};
use verdict_config::definition::{RolloutAction, Transition};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, Log, MemoryLog, rollouts};
use verdict_decisions::DecideRequest;

#[allow(clippy::disallowed_methods, reason = "of a measurement")]
fn now() -> TimestampMs {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    TimestampMs(i64::try_from(since.as_millis()).unwrap_or(0))
}

/// The flow without experiments, its copy with five, and the copies in rollouts.
const FLOWS: [&str; 4] = ["shadow", "canary", "payment", "exposed"];

fn flow(name: &str) -> Json {
    let mut fields = serde_json::Map::new();
    for (name, kind) in [
        ("card", "symbol"),
        ("amount", "decimal"),
        ("country", "symbol"),
        ("merchant", "symbol"),
        ("device", "symbol"),
        ("note", "string"),
        ("age_days", "int"),
        ("distance_km", "float"),
    ] {
        fields.insert(name.into(), json!({"type": kind}));
    }
    json!({"flow": name, "unit": "card", "fields": fields, "rules": [name]})
}

fn rules(name: &str, flow: &str) -> Json {
    let mut rules = vec![
        json!({"id": "fast", "when": "window_count(\"1h\", card) > 100000", "then": {"outcome": "review"}}),
        json!({"id": "spent", "when": "window_sum(\"24h\", card, amount) > 100000000", "then": {"points": 300}}),
        json!({"id": "spread", "when": "window_distinct(\"24h\", device, card) > 50", "then": {"points": 200}}),
        json!({"id": "words", "when": "keywords(\"words\", note)", "then": {"points": 100}}),
        json!({"id": "countries", "when": "listed(\"countries\", country)", "then": {"points": 100}}),
    ];
    for number in 0..25 {
        let when = match number % 3 {
            0 => format!("amount > {} && age_days < 30", number * 100),
            1 => format!("distance_km > {}.5 && country != \"NL\"", number * 50),
            _ => format!("merchant == \"m{number}\""),
        };
        rules.push(json!({"id": format!("r{number}"), "when": when, "then": {"points": 5}}));
    }
    json!({"rule_set": name, "flow": flow, "rules": rules})
}

/// Returns five experiments that all units are in. No arm changes the work of the rules.
fn experiments() -> [Json; 5] {
    let mut all = ["levels", "rules", "layered", "segmented", "plain"].map(|key| {
        json!({"experiment": key, "flow": "exposed", "state": "running", "metrics": ["spent"],
            "started_at": now(), "slices": [{"until": 100, "weights": [50, 50]}],
            "arms": [{"name": "control", "weight": 50}, {"name": "treatment", "weight": 50}]})
    });
    all[0]["arms"][1]["levels"] = json!({"medium": 310, "high": 610, "critical": 860});
    all[1]["arms"][1]["rules"] = json!({"exposed": "copy"});
    all[2]["layer"] = json!({"name": "checkout", "from": 0, "until": 100});
    all[3]["segments"] = json!({"dutch": {"==": [{"var": "country"}, "NL"]}});
    all
}

/// Puts a rollout of thresholds, and forces its first step.
async fn roll_out(handle: &Handle, log: &MemoryLog, flow: &str, step: Json) {
    let propose = async |verb: &str, changes| {
        let change_set = ChangeSet::new(format!("{verb}-{flow}"), "a bench", changes);
        handle
            .changes()
            .propose(Proposal { change_set, author: Author::named("bench") })
            .await
            .expect(verb);
    };
    let levels = json!({"medium": 310, "high": 610, "critical": 860});
    let body = json!({"rollout": flow, "flow": flow, "levels": levels, "steps": [step]});
    propose("put", vec![Change::put(ObjectKind::Rollout, flow, body.to_string())]).await;
    let catalogue = log.catalogue();
    let mut force = Transition::automatic(RolloutAction::Force, "a bench", now());
    force.by = "bench".to_owned();
    let first = rollouts::begin(&catalogue, flow, force.at).unwrap();
    let next = first.after(&serde_json::from_value(body).unwrap(), force).unwrap();
    propose("force", rollouts::plan(&catalogue, flow, next).unwrap()).await;
}

fn list(values: impl Iterator<Item = String>) -> Json {
    json!({"entries": values.map(|value| json!({"value": value})).collect::<Vec<_>>()})
}

async fn start(folder: &std::path::Path) -> Handle {
    let log = Arc::new(MemoryLog::new(Catalogue::default(), now));
    let options = RuntimeOptions::new(folder, Arc::clone(&log) as Arc<dyn Log>);
    let (handle, _) = Runtime::start(options).await.expect("a runtime");
    let put = |kind, name: &str, body: &Json| Change::put(kind, name, body.to_string());
    let metric = json!({"metric": "spent", "type": "sum", "source": {"decision": "amount"}});
    let mut changes = vec![
        put(ObjectKind::Metric, "spent", &metric),
        put(ObjectKind::RuleSet, "copy", &rules("copy", "exposed")),
        put(ObjectKind::List, "words", &list((0..500).map(|n| format!("word{n}")))),
        put(ObjectKind::List, "countries", &list((0..50).map(|n| format!("C{n}")))),
    ];
    for name in FLOWS {
        changes.push(put(ObjectKind::Flow, name, &flow(name)));
        changes.push(put(ObjectKind::RuleSet, name, &rules(name, name)));
    }
    for body in experiments() {
        changes.push(put(ObjectKind::Experiment, body["experiment"].as_str().unwrap(), &body));
    }
    let change_set = ChangeSet::new("bench", "a bench", changes);
    let proposal = Proposal { change_set, author: Author::named("bench") };
    handle.changes().propose(proposal).await.expect("a catalogue");
    roll_out(&handle, &log, "canary", json!({"share": 50})).await;
    roll_out(&handle, &log, "shadow", json!({"share": 100, "shadow": true})).await;
    handle
}

fn request(number: u64) -> DecideRequest {
    let Json::Object(input) = json!({
        "card": format!("card-{}", number % 5_000),
        "amount": format!("{}.25", number % 900),
        "country": "NL",
        "merchant": format!("m{}", number % 40),
        "device": format!("d{}", number % 7_000),
        "note": "two tickets for the museum and a word42 to remember",
        "age_days": 400,
        "distance_km": 3.5
    }) else {
        unreachable!("an object")
    };
    DecideRequest { input, ..DecideRequest::default() }
}

async fn decide(handle: &Handle, flow: &str, number: u64) -> Duration {
    let request = request(number);
    let options = DecideOptions::within(Duration::from_secs(10));
    let started = Instant::now();
    handle.decide(flow, request, options).await.expect("a decision");
    started.elapsed()
}

/// Measures decisions in a row, in a task of the runtime, as a request handler runs.
fn times(
    runtime: &tokio::runtime::Runtime,
    handle: &Handle,
    flow: &'static str,
    numbers: Range<u64>,
) -> Vec<Duration> {
    let handle = handle.clone();
    let task = runtime.spawn(async move {
        let mut times = Vec::new();
        for number in numbers {
            times.push(decide(&handle, flow, number).await);
        }
        times
    });
    runtime.block_on(task).expect("no panic")
}

/// Measures the flows in alternating blocks, so that other load on the machine affects all alike.
fn compare(runtime: &tokio::runtime::Runtime, handle: &Handle, blocks: u64) -> [Vec<Duration>; 4] {
    const BLOCK: u64 = 250;
    let mut all = FLOWS.map(|_| Vec::new());
    for block in 0..blocks {
        for (flow, all) in FLOWS.into_iter().zip(&mut all) {
            let events = handle.experiments().events_end();
            all.extend(times(runtime, handle, flow, block * BLOCK..(block + 1) * BLOCK));
            assert_eq!(
                handle.experiments().events_end() > events,
                flow == "exposed",
                "events of {flow}"
            );
        }
    }
    all
}

/// Prints the quantiles of a flow, and returns its median and its sum.
fn report(flow: &str, mut all: Vec<Duration>) -> (Duration, Duration) {
    all.sort_unstable();
    let [p50, p90, p99, p999] =
        [500, 900, 990, 999].map(|part| all[(all.len() - 1) * part / 1_000]);
    eprintln!("decide {flow}: p50 {p50:?} p90 {p90:?} p99 {p99:?} p99.9 {p999:?}");
    (p50, all.iter().sum())
}

fn main() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    let folder = tempfile::tempdir().expect("a folder");
    let handle = runtime.block_on(start(folder.path()));
    // `cargo test` only checks that the benchmark runs.
    let blocks = if std::env::args().any(|argument| argument == "--bench") { 200 } else { 6 };
    compare(&runtime, &handle, blocks * 2 / 5);
    let [shadow, canary, none, five] = compare(&runtime, &handle, blocks);
    for (flow, times) in [("shadow", shadow), ("canary", canary)] {
        report(flow, times);
        let status =
            handle.rollouts().overlay_status(flow).filter(|it| it.ready).expect("an overlay");
        eprintln!("  {} fallbacks, {} dropped runs", status.fallbacks, status.shadow_dropped);
    }
    let (none, five) = (report("payment", none), report("exposed", five));
    let (median, mean) = (five.0.div_duration_f64(none.0), five.1.div_duration_f64(none.1));
    eprintln!("five experiments over none: p50 {median:.3} mean {mean:.3}");
    let mut criterion = Criterion::default().configure_from_args();
    for flow in FLOWS {
        criterion.bench_function(&format!("decide/{flow}"), |bench| {
            bench.iter_custom(|count| times(&runtime, &handle, flow, 0..count).into_iter().sum());
        });
    }
    criterion.final_summary();
    runtime.block_on(handle.drain(Duration::from_secs(10)));
}
