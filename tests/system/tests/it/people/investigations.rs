//! Aliases, backtests without the scope `sensitive`, and a reviewer's inbox.

use serde_json::{Value as Json, json};

use super::{Team, each, key, rules};
use crate::experiments::support::put;
use crate::process::eventually;

const CARD: &str = "secret-card";

#[test]
fn an_alias_finds_and_blocks_a_card_at_another_node_and_never_shows_it() {
    let team = Team::new(&["eu", "eu"], "", json!({}));
    team.put(&[key("trusted", json!({ "role": "viewer", "sensitive": true }))]);
    let id = team.pay(0, CARD, 500)["decision_id"].take();
    let path = format!("/v1/decisions/{}", id.as_str().unwrap());
    team.pay(0, CARD, 7);
    team.pay(1, CARD, 20);
    team.pay(1, "other", 20);
    let outcome = json!({ "id": "1", "unit": CARD, "metric": "chargeback", "value": 1 });
    team.ok("decider", "POST /v1/outcomes", &json!({ "outcomes": [outcome] }));
    let read = |path: &str| {
        let body = team.get("viewer", path);
        assert!(!body.to_string().contains(CARD), "{path}: {body}");
        body
    };
    let hidden = read(&path);
    assert_eq!(hidden["unit"], "[redacted]");
    let alias = hidden["unit_alias"].as_str().unwrap();
    let search = format!("/v1/decisions?scope=cluster&input=true&unit={alias}");
    assert_eq!(each(&read(&search)["decisions"], "unit_alias"), json!([alias, alias, alias]));
    let within = read(&format!("{search}&amount_min=7.01&amount_max=500"));
    assert_eq!(each(&each(&within["decisions"], "input"), "amount"), json!([20, 500]));
    assert_eq!(read("/v1/decision-counts?scope=cluster&amount_max=19")["total"]["count"], 1);
    eventually(|| read(&format!("/v1/units/{alias}")), |view| view["outcomes"][0]["unit"] == alias);
    team.refused("viewer", &format!("GET {}", &search[..search.len() - 4]), &Json::Null);

    team.wait_for_open(1);
    let rows = "/v1/cases?summaries=true";
    assert_eq!(read(rows)["summaries"][0]["input"]["amount"], 500);
    assert_eq!(team.get("ann", rows)["summaries"][0]["unit"], CARD);
    assert_eq!(team.get("trusted", &path)["input"]["card"], CARD);
    let subject = format!("decision/{}", id.as_str().unwrap());
    eventually(|| team.get("operator", "/v1/audit").to_string(), |audit| audit.contains(&subject));

    let asked = json!({ "flow": "pay", "list": "cards", "field": "card", "value": alias });
    let entry = json!({ "value": team.ok("editor", "POST /v1/trials/entry", &asked)["value"] });
    team.put(&[
        json!({ "kind": "list", "name": "cards", "op": "patch", "body": { "add": [entry] } }),
    ]);
    let listed = read("/v1/objects/list/cards")["body"]["entries"].take();
    assert_eq!(each(&listed, "value"), json!([entry["value"]]));
    let rows = read("/v1/lists/cards/rows")["rows"].take();
    assert_eq!(each(&rows, "value"), json!([entry["value"]]));
    assert_eq!(rows[0]["added"]["author"], listed[0]["qualifiers"]["author"]);
    assert_eq!(team.pay(0, CARD, 1)["outcome"], "block");

    assert_eq!(
        team.ok("operator", &format!("DELETE /v1/units/{alias}"), &Json::Null)["found"],
        true
    );
    assert_eq!(team.get("trusted", &search)["decisions"], json!([]));
}

#[test]
fn a_backtest_of_an_export_has_the_blocks_of_its_time_and_a_viewer_gets_no_hash_of_them() {
    let team = Team::new(&["eu"], "", json!({}));
    let folder = team.cluster.folder.path();
    let block = json!({ "add": [{ "value": CARD }] });
    team.pay(0, CARD, 1);
    team.put(&[json!({ "kind": "list", "name": "cards", "op": "patch", "body": block })]);
    team.pay(0, CARD, 2);

    assert!(!team.text("viewer", "export-decisions").contains("list_results"));
    team.text("operator", "export-decisions --out past.jsonl");
    team.text("operator", "export live");
    let command = "backtest --catalogue live --flow pay --data past.jsonl --json";
    let output = crate::commands::run(folder, "operator", &Vec::from_iter(command.split(' ')));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let report: Json = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&report["decisions"], &report["changed"]), (&json!(2), &json!(0)), "{report}");

    let mut set = rules(100);
    set["rules"][1]["when"] = r#"listed("cards", card.lower())"#.into();
    let other_entries = json!({ "entries": [{ "value": "example.org" }] });
    for changes in [
        vec![put("rule_set", "limits", &set)],
        vec![put("rule_set", "limits", &rules(100)), put("list", "cards", &other_entries)],
    ] {
        team.put_accepting(&changes, &["withdrawn_challenger"]);
        team.text("operator", "export live");
        let refused = crate::commands::run(folder, "operator", &Vec::from_iter(command.split(' ')));
        assert!(!refused.status.success());
        assert!(format!("{refused:?}").contains("only for the same call"), "{refused:?}");
    }
}

#[test]
fn a_backtest_needs_the_scope_only_for_a_change_that_could_reveal_a_value() {
    let team = Team::new(&["eu"], "", json!({}));
    let with_rule = |when: &str| {
        let mut set = rules(100);
        set["rules"][0]["when"] = when.into();
        put("rule_set", "limits", &set)
    };
    let with_flow = |edit: fn(&mut Json)| {
        let mut flow = team.get("viewer", "/v1/objects/flow/pay")["body"].take();
        edit(&mut flow);
        put("flow", "pay", &flow)
    };
    let guess = json!({ "entries": [{ "value": CARD }] });
    let changes = [
        (with_rule("amount > 50"), true),
        (with_rule(r#"window_distinct("1h", country, card) > 1"#), true),
        (with_flow(|flow| flow["score"]["base"] = 300.into()), true),
        (put("list", "unread", &guess), true),
        (put("list", "cards", &guess), false),
        (with_rule(r#"card == "a""#), false),
        (with_flow(|flow| flow["fields"]["card"]["max_chars"] = 5.into()), false),
        (with_flow(|flow| flow["features"] = json!({ "guess": "card == 'a'" })), false),
        (
            with_flow(
                |flow| flow["score"]["segments"] = json!([{ "name": "a", "when": "card == 'a'", "levels": { "medium": 1, "high": 2, "critical": 3 } }]),
            ),
            false,
        ),
    ];
    for (change, is_harmless) in changes {
        let order = json!({ "flow": "pay", "changes": [change] });
        let response = team.send(0, "drafter", "POST /v1/backtests", &order).unwrap();
        let code = if is_harmless { Json::Null } else { json!("VD0802") };
        assert_eq!(response.body["code"], code, "{order}: {}", response.body);
    }
}

#[test]
fn an_assigned_case_goes_to_its_reviewer_first_and_to_nobody_else() {
    let team = Team::new(&["eu"], "", json!({}));
    let paid = [900, 600, 300].map(|amount| team.pay(0, &format!("card-{amount}"), amount));
    team.wait_for_open(3);
    let ids = |key, query: &str| each(&team.get(key, &format!("/v1/cases?{query}"))["cases"], "id");
    assert_eq!(
        ids("viewer", &format!("decisions={}", paid[1]["decision_id"].as_str().unwrap())),
        json!([2])
    );
    team.ok("releaser", "POST /v1/cases/1:assign", &json!({ "to": "absent" }));
    team.ok("releaser", "POST /v1/cases/3:assign", &json!({ "to": "Ann" }));
    assert_eq!(ids("ann", "only=mine"), json!([3]));
    assert_eq!(ids("ann", "only=free"), json!([2]));
    assert_eq!(ids("ann", "only=overdue"), json!([]));
    let next = |key| team.ok(key, "POST /v1/cases:next", &json!({}))["case"]["id"].take();
    assert_eq!(json!(["ann", "bo", "bo"].map(next)), json!([3, 2, null]));
    team.ok("ann", "POST /v1/cases/3:escalate", &json!({}));
    assert_eq!(ids("bo", "only=escalated"), json!([3]));
    assert_eq!(
        team.refused("releaser", "POST /v1/cases/3:assign", &json!({ "to": "ann" })),
        "VD0415"
    );
    assert_eq!(next("bo"), 3);
}
