//! The windows of `docs/examples/velocity` on real nodes: conditions, labels, the last value and
//! another flow.

use std::path::Path;

use serde_json::{Value as Json, json};

use super::support::{Layout, Place, Regions};
use crate::process::eventually;

const DECLINED: &str = "windows.declined_1h";
const CHARGEBACKS: &str = "windows.chargebacks_90d";
const LAST_COUNTRY: &str = r#"window_last("30d", card_id, country)"#;

#[test]
fn the_example_counts_declines_labels_last_values_and_another_flow() {
    let cluster =
        Regions::start(Layout::near(&[Place::voter("eu", "a"), Place::learner("eu", "b")]));
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/examples/velocity");
    crate::flows::copy(&example, &cluster.folder.path().join("catalogue"));
    cluster.apply(&[]);
    for id in [1, 2] {
        eventually(|| probe(&cluster, id, "none")["windows"]["partial"].clone(), |it| *it == false);
    }
    declined_tries_block_a_card(&cluster);
    another_country_is_challenged(&cluster);
    let payout = a_payout_reads_payments(&cluster);
    chargebacks_count_once(&cluster);
    the_counted_flow_changes(&cluster, &payout);
}

fn pay(cluster: &Regions, id: u64, input: Json) -> Json {
    cluster.decide(id, "payment", &json!({ "input": input }))
}

/// Makes a test decision, which reads the windows of a card and adds nothing.
fn probe(cluster: &Regions, id: u64, card: &str) -> Json {
    cluster.decide(id, "payment", &json!({"input": {"card_id": card, "amount": 1}, "test": true}))
}

/// Returns the value that a decision read, from its explanation.
fn value_in(cluster: &Regions, id: u64, decision: &Json, window: &str) -> Json {
    let record = cluster.record(id, decision);
    let windows = record["windows"].as_array().unwrap_or_else(|| panic!("{record}"));
    windows.iter().find(|it| it["name"] == window).unwrap()["value"].clone()
}

/// Waits until both nodes have a value for a card.
fn wait_for(cluster: &Regions, card: &str, window: &str, expected: &Json) {
    for id in [1, 2] {
        let read = || value_in(cluster, id, &probe(cluster, id, card), window);
        eventually(read, |value| value == expected);
    }
}

fn declined_tries_block_a_card(cluster: &Regions) {
    for (id, amount, outcome) in
        [(1, 6000, "decline"), (2, 10, "approve"), (2, 7000, "decline"), (1, 8000, "decline")]
    {
        assert_eq!(pay(cluster, id, json!({"card_id": "a", "amount": amount}))["outcome"], outcome);
    }
    wait_for(cluster, "a", DECLINED, &json!(3));
    assert_eq!(pay(cluster, 2, json!({"card_id": "a", "amount": 1}))["outcome"], "block");
}

fn another_country_is_challenged(cluster: &Regions) {
    let pay_in = |id, country: &str| {
        let decision = pay(cluster, id, json!({"card_id": "b", "amount": 1, "country": country}));
        wait_for(cluster, "b", LAST_COUNTRY, &json!(country));
        decision["outcome"].clone()
    };
    assert_eq!(pay_in(1, "DE"), "approve");
    assert_eq!(pay_in(2, "DE"), "approve");
    assert_eq!(pay_in(2, "BR"), "challenge");
    assert_eq!(pay_in(1, "BR"), "approve");

    // The requests of a batch share their time.
    let items = ["DE", "BR", "BR", "US"]
        .map(|country| json!({"input": {"card_id": "e", "amount": 1, "country": country}}));
    let batch = cluster.decide(1, "payment:batch", &json!({ "items": items }));
    let outcomes: Vec<&Json> = (0..4).map(|item| &batch["items"][item]["outcome"]).collect();
    assert_eq!(outcomes, ["approve", "challenge", "approve", "challenge"]);
}

fn payout(cluster: &Regions, amount: u32) -> Json {
    cluster.decide(1, "payout", &json!({"input": {"merchant": "m", "amount": amount}}))
}

fn a_payout_reads_payments(cluster: &Regions) -> Json {
    for (id, amount) in [(1, 100), (1, 9000), (2, 50)] {
        pay(cluster, id, json!({"card_id": "c", "account": "m", "amount": amount}));
    }
    eventually(|| payout(cluster, 150)["outcome"].clone(), |outcome| *outcome == "approve");
    let decision = payout(cluster, 151);
    assert_eq!(decision["outcome"], "review", "neither the decline nor payouts count");
    decision
}

fn chargebacks_count_once(cluster: &Regions) {
    let paid = [1, 2].map(|id| pay(cluster, id, json!({"card_id": "d", "amount": 20})));
    let report = |id: u64, outcome: &str, decision: &Json| {
        let outcome = json!({"id": outcome, "decision_id": decision["decision_id"],
            "metric": "chargeback", "value": true});
        let response = cluster.post(id, "/v1/outcomes", &json!({"outcomes": [outcome]}));
        assert_eq!(response.status, 200, "{}", response.body);
    };
    // A retry at each node, and a second report of the same chargeback.
    for (id, outcome) in [(1, "first"), (1, "first"), (2, "first"), (2, "again")] {
        report(id, outcome, &paid[1]);
    }
    assert_eq!(value_in(cluster, 2, &probe(cluster, 2, "d"), CHARGEBACKS), 1);
    cluster.kill(2);
    cluster.start_again(2);
    report(2, "first", &paid[1]);
    report(2, "after a restart", &paid[1]);
    assert_eq!(value_in(cluster, 2, &probe(cluster, 2, "d"), CHARGEBACKS), 1);
    assert_eq!(value_in(cluster, 2, &probe(cluster, 2, "b"), LAST_COUNTRY).as_str(), Some("BR"));
    report(2, "second", &paid[0]);
    wait_for(cluster, "d", CHARGEBACKS, &json!(2));
    assert_eq!(pay(cluster, 2, json!({"card_id": "d", "amount": 20}))["outcome"], "review");

    let of_unit = json!({"id": "u", "unit": "d", "metric": "chargeback", "value": true});
    let refused = cluster.post(1, "/v1/outcomes", &json!({"outcomes": [of_unit]}));
    assert_eq!(refused.body["faults"][0]["path"], "outcomes[0].decision_id", "{}", refused.body);
}

fn the_counted_flow_changes(cluster: &Regions, old_payout: &Json) {
    let stored =
        |name: &str| cluster.get(1, &format!("/v1/objects/flow/{name}")).body["body"].clone();
    let mut payment = stored("payment");
    payment["fields"]["account"]["type"] = json!("int");
    let refused = cluster.put(1, "flow", "payment", &payment);
    assert!(refused.body.to_string().contains("give both one type"), "{}", refused.body);
    let delete = |kind| json!({"kind": kind, "name": "payment", "op": "delete"});
    let change = json!({"request_id": "delete", "why": "a test",
        "changes": [delete("flow"), delete("rule_set")]});
    let refused = cluster.post(1, "/v1/changes", &change);
    assert!(
        refused.status == 422 && refused.body.to_string().contains("payout"),
        "{}",
        refused.body
    );

    let mut changed = stored("payout");
    changed["windows"]["received_7d"]["over"] = json!("1d");
    assert_eq!(cluster.put(1, "flow", "payout", &changed).status, 200);
    let path = format!("/v1/decisions/{}:replay", old_payout["decision_id"].as_str().unwrap());
    let replayed = cluster.post(1, &path, &Json::Null);
    assert_eq!(replayed.body["equal"], true, "{}", replayed.body);
}
