//! Tests of the way from shadow mode to a live flow.

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::time::HOUR_MS;
use verdict_supervision::clock;
use verdict_test_support::until_blocking;

use crate::commands::run;
use crate::process::{KEY, Node, write_files};

const FLOW: &str = "flow: payment\nmode: shadow\nlabel: fraud\nraw_rows: { ignore: [Status] }\n\
    fields:\n  card: { type: symbol, column: Card }\n  amount: { type: decimal, column: Amount }\n\
    windows:\n  seen: { of: count, over: ever, key: card }\n";
const LABEL: &str =
    "label: fraud\nmature_after: 1h\noutcomes: [{ outcome: chargeback, means: positive }]\n";
const ROWS: i64 = 600;

fn card_and_amount(number: i64) -> (String, i64) {
    (format!("c{}", number % 30), number * 37 % 100 + 1)
}

fn history() -> String {
    let mut text = "id,time,card,amount,fraud\n".to_owned();
    for number in 0..ROWS {
        let at = TimestampMs(clock::now().0 - (ROWS - number) * HOUR_MS);
        let (card, amount) = card_and_amount(number);
        text += &format!("p{number},{at},{card},{amount},{}\n", amount > 92);
    }
    text
}

fn verdict(node: &Node, words: &str) -> (Option<i32>, String) {
    let line = format!("{words} --url http://{}", node.address);
    let output = run(&node.folder, KEY, &line.split(' ').collect::<Vec<_>>());
    (output.status.code(), format!("{output:?}"))
}

fn marks(node: &Node, input: &Json) -> Json {
    let request = json!({ "input": input, "test": true });
    node.post("/v1/decisions/payment", &request).json()["degraded"].clone()
}

fn pay(node: &Node, payments: i64, factor: i64) {
    let item = |number| {
        let (card, amount) = card_and_amount(number);
        json!({ "input": { "Card": card, "Amount": format!("${}", amount * factor), "Status": "" } })
    };
    let items: Vec<Json> = (0..payments).map(item).collect();
    let response = node.post("/v1/decisions/payment:batch", &json!({ "items": items })).json();

    for decision in response["items"].as_array().unwrap() {
        assert_eq!(decision["outcome"], "approve", "{decision}");
    }
}

#[test]
fn a_flow_is_ready_with_its_history_and_the_inputs_of_its_training() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    write_files(
        folder,
        &[
            ("catalogue/flows/payment.yaml", FLOW),
            ("catalogue/labels/fraud.yaml", LABEL),
            ("past.csv", &history()),
        ],
    );
    let train = "train --catalogue catalogue --flow payment --data past.csv --label fraud --history \
                 --out catalogue/models/risk";
    let trained = run(folder, KEY, &train.split(' ').collect::<Vec<_>>());
    assert!(trained.status.success(), "{trained:?}");

    let mut node = Node::start_in(folder);
    let whole = json!({ "card": "c1", "amount": 5 });
    until_blocking("the mark", || marks(&node, &whole) == json!(["windows_young:risk"]));
    let (status, text) = verdict(&node, "readiness payment");
    assert!(status == Some(3) && text.contains("import history"), "{text}");

    let mut live = node.get("/v1/objects/flow/payment").json()["body"].take();
    live["mode"] = json!("live");
    let faults_of = |node: &Node, flow: &Json| {
        let put = json!({ "kind": "flow", "name": "payment", "op": "put", "body": flow });
        let request =
            json!({ "request_id": "live", "why": "w", "dry_run": true, "changes": [put] });
        node.post("/v1/changes", &request).json()["faults"].to_string()
    };
    let go_live = |node: &Node| faults_of(node, &live);
    assert!(go_live(&node).contains("windows_young"));

    let mut without_levels = live.clone();
    without_levels["score"] = json!({});
    assert!(faults_of(&node, &without_levels).contains("no_effect"));

    until_blocking("the alert", || {
        let listed = node.get("/v1/alerts").json();
        let mut alerts = listed["alerts"].as_array().into_iter().flatten();
        alerts.any(|alert| alert["name"] == "windows_young" && alert["severity"] == "critical")
    });

    let (status, text) = verdict(&node, "import events past.csv --flow payment --label fraud");
    assert_eq!(status, Some(0), "{text}");
    node.kill();
    let node = Node::spawn(folder, node.address.clone());
    assert_eq!(marks(&node, &whole), json!([]));
    assert_eq!(marks(&node, &json!({ "card": "c1" })), json!(["absent_input:amount"]));

    pay(&node, 100, 1);
    until_blocking("a ready flow", || verdict(&node, "readiness payment").0 == Some(0));

    assert_eq!(go_live(&node), "null");

    // The application begins to send cents.
    pay(&node, 200, 100);
    until_blocking("the other unit", || {
        let (status, text) = verdict(&node, "readiness payment");
        status == Some(3) && text.contains("other values than in training (amount)")
    });

    node.post("/v1/decisions/payment", &json!({ "input": { "card": "c1" } }));
    assert!(go_live(&node).contains("absent_input"));
}
