//! The view of a unit and its hold, in real processes.

use serde_json::{Value as Json, json};
use verdict_decisions::decision::REDACTED;

use crate::cluster::harness::{Cluster, read_response};
use crate::commands::run;
use crate::process::{KEY, Node, VIEWER_KEY, eventually};

const FLOW: &str = "flow: pay
unit: card
fields:
  card: { type: symbol, need: required, max_chars: 64, sensitive: true }
  device: { type: symbol, max_chars: 64, sensitive: true, indexed: true }
  cents: { type: int, sensitive: true }
rules: [pay]
";

const RULES: &str = r#"rule_set: pay
flow: pay
rules:
  - id: often
    category: fraud
    severity: low
    when: window_count("1h", device) > 100 || window_sum("1h", card, cents) > 1000
    then: { points: 10, reason: OFTEN }
"#;

const UNIT: &str = "карта 1/2";
const PATH: &str = "/v1/units/%D0%BA%D0%B0%D1%80%D1%82%D0%B0%201%2F2";

fn window(view: &Json, function: &str) -> Json {
    let mut windows = view["windows"].as_array().expect("windows").iter();
    let found = windows.find(|it| it["window"].as_str().unwrap().starts_with(function));
    found.unwrap_or_else(|| panic!("{view}"))["value"].clone()
}

#[test]
fn a_unit_is_shown_held_released_and_erased() {
    let node = Node::start(&[("flows/pay.yaml", FLOW), ("rules/pay.yaml", RULES)]);
    eventually(|| node.get("/v1/status").json(), |status| status["flows"][0] == "pay");
    let payments =
        [(UNIT, "phone-1"), ("other-card", "phone-1"), ("third", "phone-2"), (UNIT, "phone-1")];
    let ids = payments.map(|(card, device)| {
        let input = json!({"input": {"card": card, "device": device, "cents": 7}});
        node.post("/v1/decisions/pay", &input).json()["decision_id"].clone()
    });
    let outcomes = json!({"outcomes": [
        {"id": "a", "decision_id": ids[0], "metric": "chargeback", "value": true},
        {"id": "b", "unit": UNIT, "metric": "complaint", "value": 1},
    ]});
    assert_eq!(node.post("/v1/outcomes", &outcomes).status, 200);

    let with_linked = format!("{PATH}?linked=true");
    assert!(!node.get(PATH).json().to_string().contains("other-card"));
    let view = node.get(&with_linked).json();
    let count = |view: &Json, list: &str| view[list].as_array().map(Vec::len);
    assert_eq!((count(&view, "decisions"), count(&view, "outcomes")), (Some(2), Some(2)), "{view}");
    assert_eq!(view["decisions"][0]["decision_id"], ids[3]);
    assert_eq!((window(&view, "window_count"), window(&view, "window_sum")), (json!(3), json!(14)));
    let shared = &view["linked"][0];
    assert_eq!((&shared["value"], count(shared, "units")), (&json!("phone-1"), Some(1)), "{view}");
    assert_eq!(shared["units"][0]["unit"], "other-card");
    let first = node.get(&format!("{PATH}?limit=1")).json();
    let second = node.get(&format!("{PATH}?cursor={}", first["next"].as_str().unwrap())).json();
    assert_eq!((&second["decisions"][0]["decision_id"], &second["next"]), (&ids[0], &Json::Null));

    let seen = node.request("GET", &with_linked, &[("X-API-Key", VIEWER_KEY)], b"").json();
    assert!(!seen.to_string().contains("phone-") && !seen.to_string().contains("other-card"));
    assert_eq!(
        (window(&seen, "window_count"), window(&seen, "window_sum")),
        (json!(3), json!(REDACTED))
    );
    assert_eq!(seen["linked"][0]["units"][0]["decision_id"], ids[1]);

    // A mistyped unit gets a hold only on purpose.
    let mistyped = json!({"unit": "thrid", "reason": "case 17", "until": "2999-01-01T00:00:00Z"});
    assert_eq!(node.post("/v1/holds", &mistyped).json()["faults"][0]["code"], "VD0618");
    let hold_mistyped = |options: &[&str]| {
        let line = ["decisions", "--url", &node.address, "hold", "thrid", "--for=2w", "--reason=r"];
        run(&node.folder, KEY, &[&line[..], options].concat()).status.code()
    };
    assert_eq!(hold_mistyped(&[]), Some(3));
    let months = run(&node.folder, KEY, &["decisions", "hold", UNIT, "--for=6m", "--reason=r"]);
    assert!(String::from_utf8_lossy(&months.stderr).contains("not months"), "{months:?}");
    assert_eq!(hold_mistyped(&["--accept=unit_unknown", "--why=w", "--dry-run"]), Some(0));
    assert_eq!(count(&node.get("/v1/holds").json(), "holds"), Some(0));

    let hold = json!({"unit": UNIT, "reason": "case 17", "until": "2999-01-01T00:00:00Z"});
    assert_eq!(node.post("/v1/holds", &hold).status, 200);
    let refused = node.delete(PATH).json();
    let detail = refused["detail"].as_str().unwrap_or_default();
    assert_eq!(refused["code"], "VD0413", "{refused}");
    assert!(detail.contains("case 17") && detail.contains("2999-01-01"), "{detail}");
    let held = node.get(PATH).json();
    assert_eq!((&held["hold"]["active"], &held["decisions"]), (&json!(true), &view["decisions"]));

    let shorter = json!({"unit": UNIT, "reason": "dispute", "until": "2998-01-01T00:00:00Z"});
    assert_eq!(node.post("/v1/holds", &shorter).json()["faults"][0]["code"], "VD0104");

    // Of two holds at the same time, the longer one stays.
    for number in 0..10 {
        let unit = format!("card-in-parallel-{number}");
        let place = |reason: &str, until: &str| {
            let hold =
                json!({"unit": unit, "reason": reason, "until": until, "accept": ["unit_unknown"]});
            node.post("/v1/holds", &hold).json()
        };
        std::thread::scope(|scope| {
            scope.spawn(|| place("investigation", "2999-01-01T00:00:00Z"));
            scope.spawn(|| place("dispute", "2998-01-01T00:00:00Z"));
        });

        let listed = node.get(&format!("/v1/holds?unit={unit}")).json();
        assert_eq!(listed["holds"][0]["reason"], "investigation");
        let release = ["decisions", "--url", &node.address, "release", &unit];
        assert!(run(&node.folder, KEY, &release).status.success());
    }

    let shorten =
        ["decisions", "--url", &node.address, "hold", UNIT, "--for=2w", "--reason=appeal"];
    assert_eq!(run(&node.folder, KEY, &shorten).status.code(), Some(3));

    let commands: [&[&str]; 4] = [
        &["release", UNIT],
        &["hold", UNIT, "--for", "2w", "--reason", "appeal"],
        &["unit", UNIT],
        &["release", UNIT],
    ];
    for command in commands {
        let arguments = [&["decisions", "--url", node.address.as_str()], command].concat();
        let output = run(&node.folder, KEY, &arguments);
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(node.delete(PATH).json()["found"], true);
    let erased = node.get(PATH).json();
    assert_eq!((count(&erased, "decisions"), count(&erased, "outcomes")), (Some(0), Some(0)));
    assert_eq!(count(&node.get("/v1/units/other-card?linked=true").json(), "linked"), Some(0));
    let history = node.get("/v1/history?kind=hold").json();
    assert_eq!(history["entries"][2]["name"], view["unit_hash"], "{history}");
    let written = history.to_string() + &node.log();
    assert!(!written.contains("карта") && !written.contains("%D0%BA"), "{written}");
}

#[test]
fn an_erasure_names_each_flow_whose_long_windows_it_cannot_reach() {
    let flow = |name: &str, unit: Option<&str>, over: &str| {
        let windows = json!({"payments": {"of": "count", "over": over, "key": "card"}});
        let fields = json!({"card": {"type": "string"}});
        json!({"flow": name, "unit": unit, "fields": fields, "windows": windows}).to_string()
    };
    let node = Node::start(&[
        ("flows/kept.yaml", &flow("kept", None, "365d")),
        ("flows/named.yaml", &flow("named", Some("card"), "365d")),
        ("flows/short.yaml", &flow("short", None, "1h")),
    ]);
    eventually(|| node.get("/v1/status").json(), |status| status["flows"][2] == "short");

    let erased = node.delete(PATH).json();
    assert_eq!(erased["warnings"].as_array().map(Vec::len), Some(1), "{erased}");
    assert!(erased["warnings"][0].as_str().unwrap().contains("flow kept has no `unit`"));

    let changes = [("kept", "365d"), ("short", "1h")].map(|(name, over)| {
        let body: Json = serde_json::from_str(&flow(name, Some("card"), over)).unwrap();
        json!({"kind": "flow", "name": name, "op": "put", "body": body})
    });
    let changes = json!({"request_id": "unit", "why": "erasures", "changes": changes});
    assert_eq!(node.post("/v1/changes", &changes).status, 200);

    let warnings = || node.delete(PATH).json()["warnings"].to_string();
    let warned = eventually(warnings, |text| !text.contains("has no"));
    assert!(warned.contains("flow kept changed") && !warned.contains("named"), "{warned}");
    assert!(warned.contains("flow short changed"), "{warned}");
    assert!(warned.contains("are not erased") && warned.contains("rollback"), "{warned}");

    let changes =
        ["kept", "named"].map(|name| json!({"kind": "flow", "name": name, "op": "delete"}));
    let changes = json!({"request_id": "delete", "why": "erasures", "changes": changes});
    assert_eq!(node.post("/v1/changes", &changes).status, 200);

    let warned = eventually(warnings, |text| !text.contains("flow kept changed"));
    assert!(warned.contains("earlier version of the flow kept"), "{warned}");
    assert!(!warned.contains("named"), "{warned}");
}

#[test]
fn an_erased_card_stays_out_of_a_backfill_whatever_unit_its_decisions_had() {
    let node = Node::start(&[]);
    let put_flow = |unit: Option<&str>, over: &str| {
        let windows = json!({"payments": {"of": "count", "over": over, "key": "card"}});
        let fields = json!({"card": {"type": "string", "sensitive": true}});
        let body = json!({"flow": "pay", "unit": unit, "fields": fields, "windows": windows});
        let change = json!({"kind": "flow", "name": "pay", "op": "put", "body": body});
        let changes = json!({"request_id": over, "why": "erasures", "changes": [change]});
        eventually(|| node.post("/v1/changes", &changes).status, |status| *status == 200);
    };
    let decide = |request: Json| {
        let decision = node.post("/v1/decisions/pay", &request).json();
        format!("/v1/decisions/{}", decision["decision_id"].as_str().unwrap())
    };
    let count = |card: &str| {
        let path = decide(json!({"input": {"card": card}, "test": true}));
        node.get(&path).json()["windows"][0]["value"].clone()
    };

    put_flow(None, "200d");
    let without_unit = decide(json!({"input": {"card": "card-gone"}}));
    decide(json!({"input": {"card": "card-gone"}, "unit": "customer-7"}));
    let kept = decide(json!({"input": {"card": "card-kept"}}));

    put_flow(Some("card"), "300d");
    eventually(|| count("card-gone"), |count| *count == 2);
    assert_eq!(node.delete("/v1/units/card-gone").status, 200);
    eventually(|| node.get(&without_unit).json().to_string(), |text| !text.contains("card-gone"));
    assert!(node.get(&kept).json().to_string().contains("card-kept"));

    put_flow(Some("card"), "365d");
    eventually(|| count("card-kept"), |count| *count == 1);
    assert_eq!(count("card-gone"), 0);
}

#[test]
fn any_node_shows_a_unit_and_respects_its_hold() {
    let cluster = Cluster::up(2, &[]);
    let payment = json!({"input":
        {"amount": 12, "currency": "EUR", "account_id": "acc-1", "card_id": "card-1"}});
    for node in 0..2 {
        assert_eq!(cluster.post(node, "/v1/decisions/payment", &payment, 1).unwrap().status, 200);
    }
    let hold = json!({"unit": "acc-1", "reason": "case 17", "until": "2999-01-01T00:00:00Z"});
    assert_eq!(cluster.post(0, "/v1/holds", &hold, 0).unwrap().status, 200);
    let request = cluster.agent.delete(format!("{}/v1/units/acc-1", cluster.nodes[1].http));
    let refused = read_response(request.header("X-API-Key", &cluster.key).call()).unwrap();
    assert_eq!((refused.status, &refused.body["code"]), (409, &json!("VD0413")));

    let read = || cluster.get(1, "/v1/units/acc-1", 0).unwrap().body;
    let view = eventually(read, |view| view["missing"] == json!([]));
    assert_eq!(view["decisions"].as_array().map(Vec::len), Some(2), "{view}");
    assert_eq!(view["hold"]["reason"], "case 17");
    assert!(view["windows"][0]["key"]["hash"].is_string(), "{view}");
}
