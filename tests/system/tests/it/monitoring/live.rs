//! Monitoring of live decisions.

use std::path::Path;

use serde_json::{Value as Json, json};
use verdict_harness::story::payments::Payment;
use verdict_test_support::eventually;

use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, draft, put, report, start};
use crate::rollouts::support::{install, label, pay, run};

const RISK: &str = "/v1/models/risk/monitoring";
const SECRET: i64 = 918_273_645;

fn read(cluster: &Cluster, node: usize, path: &str) -> Json {
    let response = cluster.get(node, path, 0).expect("a response");
    assert_eq!(response.status, 200, "{}", response.body);
    response.body
}

/// Returns a model's report once it has this number of labels.
fn with_labels(cluster: &Cluster, path: &str, labels: u64) -> Json {
    eventually(|| read(cluster, 0, path), |found| found["realised"]["n"] == labels)
}

fn admin(cluster: &Cluster, arguments: &[&str]) -> Json {
    let key = cluster.folder.path().join("cluster/operator.key");
    run(cluster, &[&["admin", "--key", key.to_str().unwrap()], arguments].concat())
}

fn decide(cluster: &Cluster, flow: &str, inputs: impl IntoIterator<Item = Json>) -> Vec<Json> {
    let items: Vec<Json> = inputs.into_iter().map(|input| json!({ "input": input })).collect();
    let path = format!("/v1/decisions/{flow}:batch");
    let response = cluster.post(0, &path, &json!({ "items": items }), 0).unwrap();
    response.body["items"].as_array().expect("decisions").clone()
}

fn review(cluster: &Cluster, decisions: &[Json], value: &str) {
    let outcome = |decision: &Json| {
        let id = decision["decision_id"].as_str().unwrap();
        json!({ "id": format!("{value}-{id}"), "decision_id": id, "metric": "review", "value": value })
    };
    assert_eq!(report(cluster, 0, &decisions.iter().map(outcome).collect::<Vec<_>>()).status, 200);
}

fn restart_with(cluster: &mut Cluster, signal: &str, settings: &[(&str, &str)]) {
    cluster.signal(0, signal);
    let settings: Vec<_> = settings.iter().map(|(name, value)| (*name, Path::new(value))).collect();
    cluster.restart_with(0, &settings);
}

#[test]
fn a_report_merges_the_nodes_and_names_a_missing_one() {
    let mut cluster = Cluster::up(3, &["--empty"]);
    install(&cluster, &[]);
    let monitor = json!({ "monitor": "checkout", "segments": { "abroad": { "var": "abroad" } } });
    let revision = change(&cluster, &[put("monitor", "checkout", &monitor)]);
    let share = |node: u64| pay(&cluster, node as usize, node * 200..node * 200 + 200, revision);
    let decisions: Vec<Json> = (0..3).flat_map(share).collect();
    let early = read(&cluster, 1, RISK);
    assert_eq!(
        json!([early["model"], early["requests"], early["sampled"], early["realised"]]),
        json!(["champion", 600, 600, null])
    );

    label(&cluster, 0, 0..600, &decisions);
    let found = with_labels(&cluster, RISK, 600);
    let payments = (0..600).map(Payment::numbered);
    let errors = decisions.iter().zip(payments.clone()).map(|(decision, payment)| {
        (decision["models"][0]["score"].as_f64().unwrap() - f64::from(payment.is_fraud)).abs()
    });
    let accuracy = errors.clone().filter(|error| *error < 0.5).count() as f64 / 600.0;
    let brier = errors.map(|error| error * error).sum::<f64>() / 600.0;
    for (name, expected) in [("accuracy", accuracy), ("brier", brier)] {
        assert!((found["realised"][name].as_f64().unwrap() - expected).abs() < 1e-6, "{found}");
    }
    let (abroad, count) =
        (&found["by"]["segment"]["abroad"], payments.filter(Payment::is_abroad).count());
    assert_eq!(
        [&abroad["requests"], &abroad["realised"]["n"]],
        [count; 2].map(Json::from).each_ref()
    );

    cluster.signal(2, "-TERM");
    let partial = read(&cluster, 0, RISK);
    assert_eq!(json!([partial["requests"], partial["missing_nodes"]]), json!([400, [3]]));
    assert_eq!(cluster.get(0, "/v1/models/risk/live-profile", 0).unwrap().body["code"], "VD0506");
    cluster.restart(2);
    assert_eq!(with_labels(&cluster, RISK, 600)["realised"], found["realised"]);
}

#[test]
fn a_frozen_window_shows_drift_and_no_sensitive_value() {
    let mut cluster = Cluster::up(1, &["--empty"]);
    install(&cluster, &["nan"]);
    let mut flow = read(&cluster, 0, "/v1/objects/flow/checkout")["body"].clone();
    flow["fields"]["distance"]["sensitive"] = true.into();
    change(&cluster, &[put("flow", "checkout", &flow)]);
    let input = |amount: u64| json!({ "card": "c", "amount": amount, "distance": SECRET, "abroad": amount % 2 });
    review(&cluster, &decide(&cluster, "checkout", (0..300).map(input)), "good");
    assert_eq!(with_labels(&cluster, RISK, 300)["detections"], json!([]));
    admin(&cluster, &["monitor", "risk", "--freeze-reference", "--why", "a calm hour"]);
    let entry = read(&cluster, 0, "/v1/history?kind=profile")["entries"][0].clone();
    assert_eq!(entry["why"], "a calm hour");

    review(&cluster, &decide(&cluster, "checkout", (200..500).map(input)), "fraud");
    with_labels(&cluster, RISK, 600);
    let rows = json!({ "rows": [{ "amount": 950, "distance": SECRET, "abroad": 0 }] });
    for model in ["risk", "nan"] {
        cluster.post(0, &format!("/v1/models/{model}:infer"), &rows, 0).unwrap();
    }
    let page = cluster.folder.path().join("risk.html");
    let found = admin(&cluster, &["monitor", "risk", "--out", page.to_str().unwrap()]);
    let drifted = |list: &str| -> Json {
        found["drift"][list]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| json!([one["name"], one["drifted"]]))
            .collect()
    };
    assert_eq!(drifted("features"), json!([["amount", true], ["abroad", false]]));
    assert_eq!(
        json!([found["drift_alarm"], found["health"]["drifted"][0]]),
        json!(["drift", "amount"])
    );
    assert!(drifted("signals").as_array().unwrap().contains(&json!(["label", true])), "{found}");
    assert_eq!(
        json!([
            found["cache_hits"],
            found["by"]["flow"][":infer"]["requests"],
            found["baseline"]["rows"]
        ]),
        json!([100, 1, 300])
    );
    assert_eq!(found["detections"][0]["flow"], "checkout");
    assert_eq!(read(&cluster, 0, "/v1/models/nan/monitoring")["nan"], 1);

    // A key for another flow sees nothing of this one.
    change(
        &cluster,
        &[put("flow", "other", &json!({ "flow": "other", "fields": { "a": { "type": "int" } } }))],
    );
    let digest = hex::encode(verdict_cluster::keys::digest("a-key-for-the-other-flow-only"));
    change(
        &cluster,
        &[put("key", "other", &json!({ "role": "viewer", "hash": digest, "flows": ["other"] }))],
    );
    cluster.key = "a-key-for-the-other-flow-only".to_owned();
    let (limited, all) = (read(&cluster, 0, RISK), read(&cluster, 0, "/v1/monitoring"));
    assert_eq!(
        json!([limited["requests"], limited["drift"], limited["detections"], all["models"]]),
        json!([0, null, [], {}])
    );
    for path in ["/v1/flows/checkout/monitoring", "/v1/models/risk/monitoring?flow=checkout"] {
        assert_eq!(cluster.get(0, path, 0).unwrap().status, 403);
    }

    cluster.signal(0, "-TERM");
    let files = std::fs::read_dir(cluster.nodes[0].dir.join("data/monitoring")).unwrap();
    let files = files.map(|file| file.unwrap().path()).chain([page]);
    let mut bytes: Vec<u8> = files.flat_map(|file| std::fs::read(file).unwrap()).collect();
    bytes.extend(format!("{found}{entry}").bytes());
    let has = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
    assert!(
        has(&950f64.to_le_bytes()) && has(b"&lt;svg"),
        "the search finds what is not sensitive"
    );
    assert!(!has(&(SECRET as f64).to_le_bytes()) && !has(SECRET.to_string().as_bytes()));
}

#[test]
fn drift_covers_windows_and_features_unless_they_are_sensitive() {
    let cluster = Cluster::up(1, &["--empty"]);
    install(&cluster, &[]);
    let flow = json!({
        "flow": "computed",
        "fields": {
            "card": { "type": "symbol" }, "paid": { "type": "int" },
            "home": { "type": "int", "sensitive": true },
        },
        "windows": { "abroad": { "of": "count", "over": "1h", "key": "card" } },
        "features": { "amount": "paid * 2", "distance": "home + 1" },
        "models": read(&cluster, 0, "/v1/objects/flow/checkout")["body"]["models"],
    });
    change(&cluster, &[put("flow", "computed", &flow)]);
    let send = |cards: u64, shift: u64| {
        let input = |at: u64| json!({ "card": at.to_string(), "paid": at + shift, "home": SECRET });
        decide(&cluster, "computed", (0..cards).map(input));
    };
    let with_rows = |rows| eventually(|| read(&cluster, 0, RISK), |it| it["sampled"] == rows);
    send(100, 0);
    send(300, 0);
    with_rows(400);
    admin(&cluster, &["monitor", "risk", "--freeze-reference"]);
    send(300, 500);
    let found = with_rows(700);
    let features = found["drift"]["features"].as_array().unwrap().iter();
    let mut drifted =
        Vec::from_iter(features.map(|it| format!("{} {}", it["name"], it["drifted"])));
    drifted.sort();
    assert_eq!(drifted, [r#""abroad" true"#, r#""amount" true"#], "{found}");
}

#[test]
fn arms_have_their_own_measures_and_embeddings_drift() {
    let cluster = Cluster::up(1, &["--empty"]);
    start(&cluster, &draft("limit"));
    let inputs = (0..60).map(|card| json!({ "card": card.to_string(), "amount": 1 }));
    let decisions = decide(&cluster, "pay", inputs);
    let strict = decisions.iter().filter(|one| one["experiment"]["arm"] == "strict").count();
    let arms = &read(&cluster, 0, "/v1/flows/pay/monitoring")["by"]["arm"];
    assert_eq!(arms["limit/strict"]["outcomes"], json!({ "review": strict }));
    assert_eq!(arms["limit/control"]["outcomes"], json!({ "approve": 60 - strict }));

    let encoders =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../models/training/tests/fixtures/encoders");
    run(&cluster, &["model", "push", &format!("{encoders}/bert_embedding"), "--name", "text"]);
    let embed = |words: &str| {
        let rows: Json = (0..150).map(|at| json!({ "text": format!("{words} {at}") })).collect();
        cluster.post(0, "/v1/models/text:infer", &json!({ "rows": rows }), 0).unwrap();
        let drift = &read(&cluster, 0, "/v1/models/text/monitoring")["drift"];
        let mut signals = drift["signals"].as_array().unwrap().iter();
        signals.find(|signal| signal["name"] == "embedding").map(|signal| signal["drifted"] == true)
    };
    assert_eq!(embed("the cat"), None);
    admin(&cluster, &["monitor", "text", "--freeze-reference"]);
    assert_eq!([embed("the cat"), embed("money bank loan is a")], [Some(false), Some(true)]);
}

/// Starts a node with the flow `pay`, its rules, its costs and three flags.
fn node_with_rules() -> Cluster {
    let cluster = Cluster::up(1, &["--empty"]);
    let rule = |id: &str, when: &str, then: Json| json!({ "id": id, "when": when, "then": then });
    let rules = json!({ "rule_set": "limits", "flow": "pay", "rules": [
        rule("large", "amount >= 100", json!({ "points": 600 })),
        rule("huge", "amount >= 1000", json!({ "outcome": "decline" })),
        rule("trusted", "amount == 7777", json!({ "allow": true })),
        rule("young", "age < 18", json!({ "points": 10 })),
    ] });
    let flow = json!({
        "flow": "pay", "label": "fraud", "rules": ["limits"], "switches": { "flow": "switch" },
        "fields": { "amount": { "type": "int" }, "age": { "type": "int", "need": "optional" } },
    });
    let label = json!({ "label": "fraud", "mature_after": "0s", "silence": "unknown", "outcomes": [
        { "outcome": "review", "values": ["fraud"], "means": "positive" },
        { "outcome": "review", "values": ["good"], "means": "negative" },
    ] });
    let monitor = json!({ "monitor": "pay", "costs": {
        "amount": "amount",
        "positive": { "approve": { "per_amount": 1 }, "review": { "fixed": 2 } },
        "negative": { "review": { "fixed": 2 }, "decline": { "per_amount": 0.1 } },
    } });
    let flag = json!({ "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": "on" });
    change(&cluster, &["switch", "asked", "forgotten"].map(|key| put("flag", key, &flag)));
    change(
        &cluster,
        &[
            put("label", "fraud", &label),
            put("flow", "pay", &flow),
            put("rule_set", "limits", &rules),
            put("monitor", "pay", &monitor),
        ],
    );
    cluster
}

fn spend(cluster: &Cluster, amounts: &[i64]) -> Vec<Json> {
    decide(cluster, "pay", amounts.iter().map(|amount| json!({ "amount": amount })))
}

#[test]
fn rules_have_hits_precision_and_money_and_flags_have_callers() {
    let (cluster, path) = (node_with_rules(), "/v1/flows/pay/monitoring");
    let decisions = spend(&cluster, &[200, 5, 1_000, 7_777]);
    decide(&cluster, "pay", [json!({ "amount": "none" })]);
    cluster.post(0, "/v1/decisions/pay", &json!({ "input": { "amount": 200 }, "test": true }), 0);
    review(&cluster, &decisions, "good");
    with_labels(&cluster, path, 4);
    review(&cluster, &decisions[..1], "fraud");
    let found =
        eventually(|| read(&cluster, 0, path), |found| found["labels"]["counts"]["positive"] == 1);
    assert_eq!(
        json!([found["requests"], found["errors"], found["realised"]["n"]]),
        json!([5, 1, 4])
    );
    let names = ["hits", "decisive_hits", "overrides", "unknowns", "precision", "cost", "saved"];
    let row = |rule: &str| json!(names.map(|name| &found["rules"][rule][name]));
    assert_eq!(row("large"), json!([3, 2, 0, 0, 1.0 / 3.0, 104.0, 96.0]));
    assert_eq!(row("huge"), json!([2, 1, 1, 0, 0.0, 102.0, -102.0]));
    assert_eq!(row("trusted"), json!([1, 1, 0, 0, 0.0, 2.0, -2.0]));
    assert_eq!(row("young"), json!([0, 0, 0, 4, null, null, null]));

    for flag in ["/switch", "/switch", "/absent", ""] {
        cluster.post(0, &format!("/ofrep/v1/evaluate/flags{flag}"), &json!({}), 0).unwrap();
    }
    let flags = &admin(&cluster, &["monitor", "--flags"])["flags"];
    let callers = flags["switch"]["callers"].as_object().unwrap().iter();
    let callers: Json =
        callers.map(|(name, counts)| json!([name.split(':').next(), counts["on"]])).collect();
    assert_eq!(callers, json!([["bulk", 1], ["flow", 4], ["key", 2]]));
    assert!(flags["absent"].is_null() && flags["forgotten"]["last_asked"].is_string());
}

#[test]
fn sampling_and_restarts_cause_no_false_finding() {
    let mut cluster = node_with_rules();
    let folder = cluster.folder.path().join("export").display().to_string();
    run(&cluster, &["export", &folder]);
    let check = |cluster: &Cluster| run(cluster, &["check", &folder, "--unused-after", "0s"]);
    let since = check(&cluster)["watched_since"].clone();
    restart_with(&mut cluster, "-TERM", &[("VERDICT_MONITORING_SAMPLES_PER_SECOND", "1")]);
    spend(&cluster, &[[5; 1_000].as_slice(), &[7_777]].concat());
    cluster.post(0, "/ofrep/v1/evaluate/flags/asked", &json!({}), 0).unwrap();
    restart_with(&mut cluster, "-TERM", &[]);
    let flow = read(&cluster, 0, "/v1/flows/pay/monitoring");
    assert!(flow["requests"] == 1_001 && flow["sampled"].as_u64() < Some(500), "{flow}");

    let checked = check(&cluster);
    assert_eq!(checked["watched_since"], since);
    let findings = checked["findings"].as_array().unwrap().iter();
    let never =
        findings.filter(|found| found["message"].as_str().unwrap().contains("the watch began"));
    let never: Json =
        never.map(|found| json!([found["kind"], found["object"]["name"], found["path"]])).collect();
    assert_eq!(
        never,
        json!([["unused_rule", "limits", "rules[3]"], ["unused_flag", "forgotten", ""]])
    );
    assert_eq!(read(&cluster, 0, "/v1/monitoring")["unused"], json!([]));

    // A crash may have lost a hit, so the watch begins again. A corrupted file stops nothing.
    std::fs::write(cluster.nodes[0].dir.join("data/monitoring/window-1.bin"), "VDMO....").unwrap();
    restart_with(&mut cluster, "-KILL", &[]);
    let after = read(&cluster, 0, "/v1/monitoring");
    assert_ne!(after["watched_since"], since);
    assert_eq!(after["dropped"], json!({ "crashes": 1, "unreadable_files": 1 }));
    assert_eq!(after["flows"]["pay"]["requests"], 1_001);
    restart_with(&mut cluster, "-TERM", &[("VERDICT_MONITORING_ENABLED", "false")]);
    assert_eq!(check(&cluster)["watched_since"], Json::Null);
}

#[test]
fn a_decline_counts_only_with_an_outcome_and_a_misspelt_label_is_reported() {
    let (cluster, path) = (node_with_rules(), "/v1/flows/pay/monitoring");
    let label = json!({ "label": "fraud", "mature_after": "0s", "outcomes": [
        { "outcome": "review", "values": ["fraud"], "means": "positive" }] });
    change(&cluster, &[put("label", "fraud", &label)]);
    // The monitor has followed the new label once it counts silence.
    let approve = || {
        spend(&cluster, &[5]);
        read(&cluster, 0, path)
    };
    eventually(approve, |found| found["realised"]["n"].as_u64() > Some(0));
    let declines = spend(&cluster, &[1_000, 2_000]);
    let found =
        eventually(|| read(&cluster, 0, path), |it| it["dropped"]["declined_without_label"] == 2);
    assert_eq!(found["rules"]["huge"]["precision"], Json::Null);
    for (value, unread) in [("Fraud", json!(["review"])), ("fraud", json!([]))] {
        let id = &declines[0]["decision_id"];
        let outcome = json!({ "id": value, "decision_id": id, "metric": "review", "value": value });
        assert_eq!(report(&cluster, 0, &[outcome]).body["unread"], unread);
    }
    eventually(|| read(&cluster, 0, path), |found| found["rules"]["huge"]["precision"] == 1.0);
}
