//! Tests of outcomes that are taken item by item, and of files whose rows are out of order.

use serde_json::{Value as Json, json};

use crate::commands::run;
use crate::experiments::support::{change, put, report};
use crate::process::write_files;
use crate::rollouts::controller::shop::Shop;

/// Returns a chargeback with further fields.
fn chargeback(id: &str, fields: Json) -> Json {
    let mut outcome = json!({ "id": id, "metric": "chargeback", "value": true });
    for (name, value) in fields.as_object().expect("fields") {
        outcome[name] = value.clone();
    }
    outcome
}

fn column(list: &Json, field: &str) -> Json {
    list.as_array().expect("a list").iter().map(|item| item[field].clone()).collect()
}

#[test]
fn a_partial_report_records_the_valid_outcomes_and_names_the_others() {
    let cluster = Shop::open(&["eu", "eu"], "").cluster;
    let revision = change(&cluster, &[put("list", "other", &json!({ "entries": [] }))]);
    let decide = |node: usize| {
        let input = json!({ "card": "a", "country": "DE", "amount": 5 });
        let body = json!({ "input": input, "request_id": format!("order-{node}") });
        let decided = cluster.post(node, "/v1/decisions/pay", &body, revision).expect("a response");
        decided.body["decision_id"].as_str().expect("an id").to_owned()
    };
    let ids = [decide(0), decide(1)];
    // The same node, at a time long ago.
    let never_made = |node: usize| format!("00{}", &ids[node][2..]);
    let outcomes = [
        chargeback("here", json!({ "request_id": "order-0", "at": 1_769_860_800 })),
        chargeback("unknown", json!({ "request_id": "order-9" })),
        chargeback("there", json!({ "decision_id": ids[1] })),
        chargeback("not-there", json!({ "decision_id": never_made(1) })),
        chargeback("not-here", json!({ "decision_id": never_made(0) })),
        chargeback("milliseconds", json!({ "unit": "a", "at": 1_769_860_800_000_i64 })),
        json!(null),
        chargeback("misspelt", json!({ "unti": "a" })),
        chargeback("list", json!({ "unit": "a", "value": [1] })),
        chargeback("of-unit", json!({ "unit": "a" })),
    ];
    let whole = report(&cluster, 0, &outcomes[..2]);
    assert_eq!((whole.status, &whole.body["code"]), (400, &json!("VD0408")), "{}", whole.body);
    let detail = report(&cluster, 0, &outcomes[5..6]).body["detail"].to_string();
    assert!(detail.contains("outcomes[0].at: "), "{detail}");

    let send = |outcomes: &[Json]| {
        let body = json!({ "outcomes": outcomes });
        let response = cluster.post(0, "/v1/outcomes?partial=true", &body, 0).expect("a response");
        assert_eq!(response.status, 200, "{}", response.body);
        response.body
    };
    for state in ["recorded", "repeated"] {
        let body = send(&outcomes);
        assert_eq!(column(&body["outcomes"], "id"), json!(["here", "there", "of-unit"]), "{body}");
        assert_eq!(column(&body["outcomes"], "state"), json!([state, state, state]), "{body}");
        let refused = &body["refused"];
        assert_eq!(column(refused, "index"), json!([1, 3, 4, 5, 6, 7, 8]), "{body}");
        let codes = json!(["VD0404", "VD0404", "VD0404", "VD0408", "VD0408", "VD0408", "VD0408"]);
        assert_eq!(column(refused, "code"), codes, "{body}");
        for (position, field) in [(0, "request_id"), (1, "decision_id"), (3, "at"), (6, "value")] {
            let message = refused[position]["message"].as_str().expect("a message");
            assert!(message.starts_with(&format!("{field}: ")), "{message}");
        }
    }
    // Both spellings of a time are one outcome.
    let as_text = json!({ "request_id": "order-0", "at": "2026-01-31T12:00:00Z" });
    let body = send(&[chargeback("here", as_text)]);
    assert_eq!(body["outcomes"][0]["state"], "repeated");
    assert_eq!(body["refused"], json!([]));
    assert!(report(&cluster, 0, &outcomes[..1]).body.get("refused").is_none());

    // Only the member that is away could say that it lacks an id.
    cluster.signal(1, "-KILL");
    let body = send(&[outcomes[1].clone(), chargeback("later", json!({ "unit": "b" }))]);
    assert_eq!(column(&body["outcomes"], "id"), json!(["later"]), "{body}");
    assert_eq!(column(&body["refused"], "code"), json!(["VD0609"]), "{body}");
    assert_eq!(body["refused"][0]["retryable"], true);
}

#[test]
fn decide_fills_windows_in_any_order_of_rows_and_keeps_that_order() {
    let folder = tempfile::tempdir().expect("a folder");
    let flow = "flow: pay\nfields:\n  card: { type: symbol }\nrules: [pay]\n\
        windows:\n  day: { of: count, over: 1d, key: card }\n";
    let rules = "rule_set: pay\nflow: pay\nrules:\n  \
        - { id: busy, when: windows.day >= 2, then: { outcome: decline } }\n";
    let files = [("catalogue/flows/pay.yaml", flow), ("catalogue/rules/pay.yaml", rules)];
    write_files(folder.path(), &files);
    let command = "decide --catalogue catalogue --flow pay --data rows.csv --out out.jsonl";
    let arguments: Vec<&str> = command.split(' ').collect();
    for hours in [[1, 2, 3, 4], [4, 3, 2, 1], [3, 1, 4, 2]] {
        let times = hours.map(|hour| format!("2020-01-05T0{hour}:00:00Z"));
        let table = format!("card,as_of\na,{}\n", times.join("\na,"));
        write_files(folder.path(), &[("rows.csv", table.as_str())]);
        let output = run(folder.path(), "", &arguments);
        assert!(output.status.success(), "{output:?}");
        let path = folder.path().join("out.jsonl");
        let text = std::fs::read_to_string(&path).expect("the decisions");
        std::fs::remove_file(&path).expect("the file is removed");
        assert_eq!(text.lines().count(), hours.len());
        for (position, line) in text.lines().enumerate() {
            let row: Json = serde_json::from_str(line).expect("JSON");
            let outcome = if hours[position] > 2 { "decline" } else { "approve" };
            assert_eq!(row["record"]["as_of"], times[position], "{hours:?}");
            assert_eq!(row["decision"]["outcome"], outcome, "{hours:?}");
        }
    }
}
