//! Filling on real nodes: restarts, new windows from all journals, and imports.

use std::path::Path;

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;

use super::support::{Layout, Place, Regions};
use crate::process::eventually;

const COUNT: &str = r#"window_count("1h", card_id)"#;
const COUNTRIES: &str = r#"window_distinct("1h", card_id, country)"#;
const DECLINED: &str = "windows.declined_1h";
const CHARGEBACKS: &str = "windows.chargebacks_90d";
const LAST_COUNTRY: &str = r#"window_last("30d", card_id, country)"#;

const FLOW: &str = "
flow: payment
fields:
  card_id: { type: string, need: required, sensitive: true }
  account: { type: string, need: optional }
  amount: { type: decimal, need: required }
  country: { type: symbol, need: optional }
rules: [payment]
";
const RULES: &str = r#"
rule_set: payment
flow: payment
rules:
  - { id: over_limit, when: amount > 5000, then: { outcome: decline } }
  - { id: count, when: 'window_count("1h", card_id) > 99', then: { outcome: review } }
  - { id: countries, when: 'window_distinct("1h", card_id, country) > 9', then: { outcome: review } }
"#;

#[test]
fn windows_are_kept_filled_and_imported_across_nodes() {
    let layout = Layout::near(&[Place::voter("eu", "a"), Place::learner("eu", "b")]);
    let cluster = Regions::start(layout);
    cluster.apply(&[("flows/payment.yaml", FLOW), ("rules/payment.yaml", RULES)]);
    for (id, amount, country) in [(1, 6000, "DE"), (2, 10, "DE"), (2, 7000, "FR"), (1, 20, "BR")] {
        let input = json!({"card_id": "a", "account": "m", "amount": amount, "country": country});
        let decision = cluster.decide(id, "payment", &json!({ "input": input }));
        if amount < 100 {
            let outcome = json!({"id": format!("back-{amount}"), "metric": "chargeback",
                "decision_id": decision["decision_id"], "value": true});
            assert_eq!(
                cluster.post(1, "/v1/outcomes", &json!({"outcomes": [outcome]})).status,
                200
            );
        }
    }
    a_restart_keeps_the_counts(&cluster);
    a_change_is_served_with_filled_windows(&cluster);
    a_challenger_has_its_windows_filled(&cluster);
    outcomes_name_their_decision_by_the_clients_id(&cluster);
    an_import_counts_once(&cluster);
    let outcome = json!({"id": "late", "request_id": "live", "metric": "note", "value": 1});
    let response = cluster.post(1, "/v1/outcomes", &json!({"outcomes": [outcome]}));
    assert_eq!(response.body["outcomes"][0]["state"], "pending", "{}", response.body);
    let outcome = json!({"id": "later", "request_id": "unknown", "metric": "note", "value": 1});
    let response = cluster.post(1, "/v1/outcomes", &json!({"outcomes": [outcome]}));
    assert_eq!(response.status, 503, "node 2 may have the id and is away: {}", response.body);
}

/// Makes a test decision, and returns whether it is partial, and the values of some windows.
fn read(cluster: &Regions, id: u64, card: &str, names: &[&str]) -> (bool, Json) {
    let body = json!({"input": {"card_id": card, "amount": 1}, "test": true});
    let decision = cluster.decide(id, "payment", &body);
    let record = cluster.record(id, &decision);
    let windows = record["windows"].as_array().unwrap();
    let value =
        |name: &&str| windows.iter().find(|it| it["name"] == **name).unwrap()["value"].clone();
    (decision["windows"]["partial"] == true, names.iter().map(value).collect())
}

/// Asserts that the first complete answer of each node has these values.
fn assert_complete(cluster: &Regions, card: &str, names: &[&str], expected: &Json) {
    for id in [1, 2] {
        let (_, values) = eventually(|| read(cluster, id, card, names), |(partial, _)| !partial);
        assert_eq!(values, *expected, "node {id}");
    }
}

fn a_restart_keeps_the_counts(cluster: &Regions) {
    assert_complete(cluster, "a", &[COUNT, COUNTRIES], &json!([4, 3]));
    cluster.kill(2);
    cluster.start_again(2);
    assert_complete(cluster, "a", &[COUNT, COUNTRIES], &json!([4, 3]));
}

fn a_change_is_served_with_filled_windows(cluster: &Regions) {
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/examples/velocity");
    crate::flows::copy(&example, &cluster.folder.path().join("catalogue"));
    cluster.apply(&[]);
    assert_complete(cluster, "a", &[DECLINED, CHARGEBACKS, LAST_COUNTRY], &json!([2, 2, "BR"]));
    for (amount, outcome) in [(30, "approve"), (31, "review")] {
        let body = json!({"input": {"merchant": "m", "amount": amount}});
        assert_eq!(cluster.decide(2, "payout", &body)["outcome"], outcome, "another flow");
    }
}

fn a_challenger_has_its_windows_filled(cluster: &Regions) {
    let rule = json!({"id": "all", "when": r#"window_sum("2h", card_id, amount) == 13030"#,
        "then": {"outcome": "block"}});
    let mut set = cluster.get(1, "/v1/objects/rule_set/payment").body["body"].clone();
    set["rules"].as_array_mut().unwrap().push(rule);
    let rollout = json!({"rollout": "sum", "flow": "payment", "steps": [{"share": 50, "duration_max": "90d"}],
        "changes": [{"kind": "rule_set", "name": "payment", "body": set}]});
    let response = cluster.put(1, "rollout", "sum", &rollout);
    assert_eq!(response.status, 200, "{}", response.body);
    // The flow has no unit, so each decision draws its arm.
    let body = json!({"input": {"card_id": "a", "amount": 1}, "test": true});
    eventually(|| cluster.decide(2, "payment", &body), |decision| decision["outcome"] == "block");
    cluster.admin(&["rollout", "abort", "sum", "--why", "the test goes on"]);
    cluster.wait_newest_served();
}

fn outcomes_name_their_decision_by_the_clients_id(cluster: &Regions) {
    let import = |id, kind: &str, text: &str| {
        std::fs::write(cluster.folder.path().join("ids.csv"), text).unwrap();
        let words = ["--json", "import", kind, "ids.csv", "--flow", "payment", "--id", "tx"];
        serde_json::from_slice::<Json>(&cluster.command(id, &words).unwrap().stdout).unwrap()
    };
    // Two files that number their rows can each have the id 7.
    let events = "tx,time,card_id\nold,2018-04-01,c\n7,2018-04-01,c\n";
    assert_eq!(import(2, "events", events)["imported"], 2);
    assert_eq!(import(2, "events", "tx,time,card_id\n7,2018-04-02,d\n")["imported"], 1);
    let body = json!({"request_id": "live", "input": {"card_id": "c", "amount": 1}});
    cluster.decide(2, "payment", &body);
    for (id, imported) in [(1, 2), (2, 0)] {
        let report = import(id, "outcomes", "tx,remark\nold,a\nnone,b\n7,c\nlive,d\n");
        let counts = ["imported", "repeated", "rejected", "unknown"].map(|it| report[it].clone());
        assert_eq!(counts, [imported, 2 - imported, 2, 1], "{report}");
        assert_eq!([&report["faults"][0]["line"], &report["faults"][1]["line"]], [3, 4]);
    }
    eventually(|| read(cluster, 1, "c", &[CHARGEBACKS]), |found| found.1 == json!([2]));
}

fn an_import_counts_once(cluster: &Regions) {
    let since = std::time::UNIX_EPOCH.elapsed().unwrap();
    let at = TimestampMs(i64::try_from(since.as_millis()).unwrap() - 600_000);
    let text = format!(
        "as_of,card_id,amount,outcome,label,colour\n{at},b,1,decline,1,red\n{at},b,1,decline,1,red\n\
         {at},b,much,approve,,red\nyesterday,b,1,approve,,red\n{at},b,2,approve,0,red\n"
    );
    std::fs::write(cluster.folder.path().join("past.csv"), text).unwrap();
    let words = ["--json", "import", "events", "past.csv", "--flow", "payment"];
    for (id, imported) in [(1, 3), (2, 0), (1, 0)] {
        let output = cluster.command(id, &words).unwrap();
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        let report: Json = serde_json::from_slice(&output.stdout).unwrap();
        let counts = ["imported", "repeated", "rejected"].map(|name| report[name].clone());
        assert_eq!(counts, [imported, 3 - imported, 2], "{report}");
        assert_eq!(report["ignored_columns"], json!(["colour"]));
        assert_eq!([&report["faults"][0]["line"], &report["faults"][1]["line"]], [4, 5]);
    }
    let respelt = format!("amount;as_of;card_id;remark\n1,00;{};b;checked\n", at.0);
    std::fs::write(cluster.folder.path().join("again.csv"), respelt).unwrap();
    let again = ["--json", "import", "events", "again.csv", "--flow", "payment"];
    let report: Json = serde_json::from_slice(&cluster.command(2, &again).unwrap().stdout).unwrap();
    assert_eq!([&report["imported"], &report["repeated"]], [0, 1], "{report}");
    let values = || read(cluster, 2, "b", &[DECLINED, CHARGEBACKS]);
    eventually(values, |found| *found == (false, json!([2, 2])));

    cluster.kill(2);
    let output = cluster.command(1, &words[1..]).unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && errors.contains("node 2"), "{errors}");
}
