//! Windows over labels while an outcome waits for the stopped node of its decision.

use serde_json::{Value as Json, json};

use super::support::{Layout, Place, Regions};
use crate::process::eventually;

const PAY: &str = r#"flow: pay
label: fraud
fields:
  card: { type: symbol }
windows:
  frauds: { of: count, over: 1d, key: card, where: 'label == "positive"' }
"#;
const LOGIN: &str = "flow: login
fields:
  card: { type: symbol }
windows:
  tries: { of: count, over: 1d, key: card }
";
const LABEL: &str =
    "label: fraud\nmature_after: 2d\noutcomes: [{ outcome: chargeback, means: positive }]\n";

fn probe(cluster: &Regions, node: u64, flow: &str) -> Json {
    cluster.decide(node, flow, &json!({ "input": { "card": "one" }, "test": true }))
}

fn wait_for_marks(cluster: &Regions, node: u64, flow: &str, marks: &[&str]) -> Json {
    eventually(|| probe(cluster, node, flow), |decision| decision["degraded"] == json!(marks))
}

fn report_pending(cluster: &Regions, decision: &Json, metric: &str) {
    let id = &decision["decision_id"];
    let outcome = json!({ "id": metric, "decision_id": id, "metric": metric, "value": true });

    let response = cluster.post(1, "/v1/outcomes", &json!({ "outcomes": [outcome] }));
    assert_eq!(response.body["outcomes"][0]["state"], "pending", "{}", response.body);
}

#[test]
fn a_pending_label_marks_its_windows_on_every_node_until_it_counts() {
    // Two outboxes take an outcome, so one of the three running nodes depends on batches.
    let mut places = Vec::from(["a", "b", "c"].map(|zone| Place::voter("eu", zone)));
    places.push(Place::learner("eu", "d"));

    // No lag may cause the marks.
    let layout = Layout::near(&places).with("VERDICT_WINDOWS_PARTIAL_AFTER_MS", "60000");
    let cluster = Regions::start(layout);
    cluster.apply(&[
        ("flows/pay.yaml", PAY),
        ("flows/login.yaml", LOGIN),
        ("labels/fraud.yaml", LABEL),
    ]);
    for node in [1, 2, 3, 4] {
        wait_for_marks(&cluster, node, "pay", &[]);
    }

    let payment = cluster.decide(4, "pay", &json!({ "input": { "card": "one" } }));
    cluster.stop(4);
    report_pending(&cluster, &payment, "delivered");
    assert_eq!(probe(&cluster, 1, "pay")["degraded"], json!([]), "no label reads this outcome");

    report_pending(&cluster, &payment, "chargeback");
    assert_eq!(probe(&cluster, 1, "pay")["degraded"], json!(["windows_partial"]));
    for node in [1, 2, 3] {
        wait_for_marks(&cluster, node, "pay", &["windows_partial"]);
        wait_for_marks(&cluster, node, "login", &[]);
    }

    cluster.start_again(4);
    for node in [4, 3, 2, 1] {
        let first_unmarked = wait_for_marks(&cluster, node, "pay", &[]);
        assert_eq!(cluster.record(node, &first_unmarked)["windows"][0]["value"], 1, "node {node}");
    }
}
