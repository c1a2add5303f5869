//! Retries: what they see of their first attempt, what they count, and their headers.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use verdict_harness::cluster::KEY;

use crate::process::eventually;
use crate::regions::support::{Layout, Place, Regions};

const FLOW: &str = r#"
flow: pay
label: fraud
review: { queue: desk }
fields:
  card: { type: symbol, need: required }
  amount: { type: int, need: required }
  account: { type: string }
unit: account
windows:
  tries: { of: count, over: 1d, key: card }
  spent: { of: sum, over: 1d, key: card, value: amount }
  most: { of: max, over: 1d, key: card, value: amount }
  amounts: { of: distinct, over: 1d, key: card, value: amount }
  latest: { of: last, over: 1d, key: card, value: amount }
  pause: { of: since_last, over: 1d, key: card }
  reviewed: { of: count, over: 1d, key: card, where: 'outcome == "review"' }
  exactly: { of: count, over: 1d, key: card, exact: true }
  frauds: { of: count, over: 1d, key: card, where: 'label == "positive"' }
rules: [pay]
"#;
const RULES: &str = "
rule_set: pay
flow: pay
rules:
  - id: large
    when: amount >= 100
    then: { outcome: review, reason: LARGE }
";
const LABEL: &str = "
label: fraud
mature_after: 30d
silence: negative
outcomes: [{ outcome: chargeback, means: positive }]
";

fn start(layout: Layout) -> Regions {
    let cluster = Regions::start(layout);
    cluster.apply(&[
        ("flows/pay.yaml", FLOW),
        ("rules/pay.yaml", RULES),
        ("labels/fraud.yaml", LABEL),
        ("queues/desk.yaml", "queue: desk\n"),
    ]);
    cluster
}

fn payment(id: &str, card: &str, amount: u64) -> Json {
    json!({ "request_id": id, "input": { "card": card, "amount": amount, "account": id } })
}

/// Returns the window values that a node has recorded for its decision, by name.
fn windows(cluster: &Regions, node: u64, decision: &Json) -> Json {
    let id = decision["request_id"].as_str().unwrap();
    let page = cluster.get(node, &format!("/v1/records?scope=node&test=true&request_id={id}")).body;
    let windows = &page["records"][0]["windows"];
    assert!(windows["tries"].is_u64(), "{page}");
    windows.clone()
}

/// Returns a window of a card at a node, or `None` while it is partial.
fn probe(cluster: &Regions, node: u64, card: &str, window: &str) -> Option<u64> {
    let mut probe = payment(&format!("probe-{}", rand::random::<u64>()), card, 1);
    probe["test"] = json!(true);
    let decision = cluster.decide(node, "pay", &probe);
    let count = windows(cluster, node, &decision)[window].as_u64();
    count.filter(|_| decision["windows"]["partial"] == false)
}

fn tries(cluster: &Regions, node: u64, card: &str) -> Option<u64> {
    probe(cluster, node, card, "tries")
}

fn report_chargeback(cluster: &Regions, node: u64, decision: &Json) {
    let id = &decision["decision_id"];
    let outcome = json!({ "id": id, "decision_id": id, "metric": "chargeback", "value": true });
    let response = cluster.post(node, "/v1/outcomes", &json!({ "outcomes": [outcome] }));
    assert_eq!(response.body["outcomes"][0]["state"], "recorded", "{}", response.body);
}

fn three_nodes() -> Layout {
    Layout::near(&["a", "b", "c"].map(|zone| Place::voter("eu", zone)))
        .with("VERDICT_WINDOWS_EXACT_TIMEOUT_MS", "2000")
}

#[test]
fn a_request_with_two_decisions_reads_the_same_windows_and_counts_once() {
    let cluster = start(three_nodes());
    for node in [1, 2, 3] {
        eventually(|| tries(&cluster, node, "none"), |tries| *tries == Some(0));
    }
    // Both payments are in one bucket of node 3, whose maximum and last value hide the earlier one.
    cluster.decide(3, "pay", &payment("earlier", "c", 5));
    let first = cluster.decide(3, "pay", &payment("announced", "c", 300));
    let read = windows(&cluster, 3, &first);
    assert_eq!(json!([read["tries"], read["most"], read["reviewed"]]), json!([1, 5, 0]), "{read}");
    eventually(|| tries(&cluster, 2, "c"), |tries| *tries == Some(2));

    cluster.cut_off(&[3]);
    let reused = cluster.post(2, "/v1/decisions/pay", &payment("announced", "other", 1));
    assert_eq!(reused.body["code"], "VD0405", "{}", reused.body);
    let retry = cluster.decide(2, "pay", &payment("announced", "c", 300));
    assert_ne!(retry["decision_id"], first["decision_id"]);
    assert_eq!(windows(&cluster, 2, &retry), read);
    let [_, double] = [3, 2].map(|node| cluster.decide(node, "pay", &payment("unknown", "d", 100)));
    // The client has only the later decisions. Node 2 cannot know yet that this one is a double.
    report_chargeback(&cluster, 2, &double);
    cluster.links.heal();
    report_chargeback(&cluster, 2, &retry);

    let totals = || {
        let counts = cluster.get(1, "/v1/decision-counts?scope=cluster&flow=pay").body;
        let total = &counts["total"];
        json!([total["count"], total["amount"].as_f64(), total["labels"]["positive"]["count"]])
    };
    eventually(totals, |totals| *totals == json!([3, 405.0, 2]));
    let listed = |list: &str, filter: &str| {
        let page = cluster.get(1, &format!("/v1/{list}?scope=cluster&flow=pay{filter}")).body;
        page[list].as_array().unwrap().len()
    };
    assert_eq!([listed("decisions", ""), listed("records", "")], [3, 3]);
    assert_eq!(listed("decisions", "&request_id=unknown"), 2);
    // Node 3 has the label by now, so a count of 1 is not the double's own.
    for node in [3, 2] {
        eventually(|| probe(&cluster, node, "d", "frauds"), |frauds| *frauds == Some(1));
    }

    // The cases of a journal open in its order, so these two come after all others.
    for node in [2, 3] {
        cluster.decide(node, "pay", &payment(&format!("last-{node}"), "e", 100));
    }
    let sizes = || -> Vec<usize> {
        let page = cluster.get(1, "/v1/cases?queue=desk").body;
        let cases = page["cases"].as_array().into_iter().flatten();
        cases.map(|case| case["decisions"].as_array().unwrap().len()).collect()
    };
    assert_eq!(eventually(sizes, |sizes| sizes.len() >= 4), [1; 4]);

    a_restarted_node_subtracts_the_first_attempt(&cluster);
}

fn a_restarted_node_subtracts_the_first_attempt(cluster: &Regions) {
    cluster.decide(3, "pay", &payment("before", "f", 5));
    cluster.decide(3, "pay", &payment("forgotten", "f", 7));
    eventually(|| tries(cluster, 2, "f"), |tries| *tries == Some(2));
    cluster.kill(3);
    cluster.stop(2);
    cluster.start_again(2);
    let retry = cluster.decide(2, "pay", &payment("forgotten", "f", 7));
    let read = windows(cluster, 2, &retry);
    assert_eq!(json!([read["tries"], read["spent"], read["exactly"]]), json!([1, 5, 1]), "{read}");
}

#[test]
fn a_double_that_differs_raises_an_alert_and_its_outcome_survives_a_crash() {
    let cluster = start(three_nodes());
    for node in [1, 2, 3] {
        eventually(|| tries(&cluster, node, "none"), |tries| *tries == Some(0));
    }
    cluster.cut_off(&[3]);
    let first = cluster.decide(3, "pay", &payment("reused", "c", 1));
    let double = cluster.decide(2, "pay", &payment("reused", "c", 2));
    report_chargeback(&cluster, 2, &double);
    cluster.links.heal();
    eventually(|| cluster.metric(2, "verdict_window_doubles_total"), |doubles| *doubles == 1.0);
    cluster.kill(2);
    cluster.start_again(2);

    let labelled = || {
        let counts = cluster.get(1, "/v1/decision-counts?scope=cluster&flow=pay").body;
        json!([counts["total"]["count"], counts["total"]["labels"]["positive"]["count"]])
    };
    eventually(labelled, |counts| *counts == json!([1, 1]));
    assert_eq!(cluster.record(1, &double)["double_of"], first["decision_id"]);
    let alerts = || cluster.get(1, "/v1/alerts").body.to_string();
    let alerts = eventually(alerts, |alerts| alerts.contains("doubles_differ"));
    let ids = [&first, &double].map(|decision| decision["decision_id"].as_str().unwrap());
    assert!(
        ids.iter().all(|id| alerts.contains(id)) && alerts.contains("inputs differ"),
        "{alerts}"
    );
}

#[test]
fn a_retry_that_overtakes_the_batch_is_no_earlier_event_at_its_home() {
    let layout = three_nodes()
        .with("VERDICT_WINDOWS_BATCH_INTERVAL_MS", "1000")
        .with("VERDICT_WINDOWS_REMOTE_BATCH_INTERVAL_MS", "1000")
        .with("VERDICT_WINDOWS_PARTIAL_AFTER_MS", "10000");
    let cluster = start(layout);
    for node in [1, 2, 3] {
        eventually(|| tries(&cluster, node, "none"), |tries| *tries == Some(0));
    }
    // The home is the first node, the second, or neither.
    let (mut cards, mut homes) = (0_u32.., BTreeSet::new());
    let decide_twice = || {
        let card = format!("card-{}", cards.next().unwrap());
        let [first, retry] =
            [1, 2].map(|node| cluster.decide(node, "pay", &payment(&card, &card, 1)));
        if first["decision_id"] != retry["decision_id"] {
            assert_eq!(windows(&cluster, 2, &retry)["exactly"], 0, "{retry}");
            let found =
                cluster.post(1, "/v1/admin/windows", &json!({ "flow": "pay", "key": card }));
            let parts = found.body["windows"].as_array().unwrap();
            homes.extend(parts.iter().find_map(|window| window["home"].as_u64()));
        }
        homes.len()
    };
    eventually(decide_twice, |homes| *homes == 3);
}

#[test]
fn an_idempotency_key_is_a_request_id_and_a_repeated_response_is_marked() {
    let cluster = start(Layout::near(&[Place::voter("eu", "a")]));
    let post = |path: &str, key: &str, body: &Json| {
        let mut response = ureq::post(format!("http://{}/v1/decisions/{path}", cluster.address(1)))
            .header("X-API-Key", KEY)
            .header("Content-Type", "application/json")
            .header("Idempotency-Key", key)
            .send(body.to_string())
            .unwrap();
        let marks = ["Idempotent-Replayed", "X-Verdict-Warning"]
            .map(|name| response.headers().contains_key(name));
        let body: Json =
            serde_json::from_str(&response.body_mut().read_to_string().unwrap()).unwrap();
        (body, marks)
    };
    let unnamed = json!({ "input": { "card": "c", "amount": 1, "account": "order-1" } });
    let (first, marks) = post("pay", "order-1", &unnamed);
    assert_eq!((&first["request_id"], marks), (&json!("order-1"), [false, false]));
    assert_eq!(post("pay", "order-1", &unnamed), (first.clone(), [true, false]));
    // The id in the body is the same request, and wins over another key.
    assert_eq!(post("pay", "random", &payment("order-1", "c", 1)), (first, [true, true]));

    let batch = json!({ "items": [unnamed, payment("own", "c", 1)] });
    let (items, marks) = post("pay:batch", "file", &batch);
    let ids = [0, 1].map(|position| &items["items"][position]["request_id"]);
    assert_eq!((ids, marks), ([&json!("file:0"), &json!("own")], [false, false]));
    assert_eq!(post("pay:batch", "file", &batch), (items, [true, false]));
    assert_eq!(tries(&cluster, 1, "c"), Some(3));
}
