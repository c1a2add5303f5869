//! The readers of a resolution, which need no set-up, and cases in a backup.

use serde_json::{Value as Json, json};

use super::{Team, each, send};
use crate::experiments::support::{draft, put, result_when, verb};
use crate::process::eventually;

/// Makes a payment, and returns each card and label that `features` reads from an export, sorted.
fn read_exported_labels(team: &Team) -> Vec<String> {
    let folder = team.cluster.folder.path();
    team.pay(0, "c", 1);
    team.text("operator", "export-decisions --cluster --flow pay --out past.jsonl");

    let command = "features --catalogue live --flow pay --data past.jsonl --out rows.jsonl";
    let output = crate::commands::run(folder, "operator", &Vec::from_iter(command.split(' ')));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let rows = std::fs::read_to_string(folder.join("rows.jsonl")).unwrap();
    let rows = rows.lines().map(|line| serde_json::from_str::<Json>(line).unwrap());
    let mut labels: Vec<_> = rows.map(|row| format!("{} {}", row["card"], row["label"])).collect();
    labels.sort();
    labels
}

#[test]
fn windows_monitoring_and_experiments_follow_a_resolution_and_a_queue_restarts_no_window() {
    let team = Team::new(&["eu", "eu"], "", json!(null));
    let mut flow = team.get("viewer", "/v1/objects/flow/pay")["body"].take();
    let mut label = team.get("viewer", "/v1/objects/label/fraud")["body"].take();
    let window =
        json!({ "of": "count", "over": "1d", "key": "card", "where": "label == \"positive\"" });
    (flow["windows"], label["mature_after"]) = (json!({ "frauds": window }), json!("1s"));
    let mut experiment = draft("e");
    experiment["metrics"] = json!(["frauds"]);
    let metric = json!({ "metric": "frauds", "type": "sum", "source": { "label": "fraud" } });
    team.put(&[
        put("flow", "pay", &flow),
        put("label", "fraud", &label),
        put("metric", "frauds", &metric),
        put("experiment", "e", &experiment),
    ]);
    verb(&team.cluster, "e", "start");
    let frauds = || {
        let view = team.get("operator", "/v1/units/a");
        view["windows"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["value"].clone())
            .next()
            .unwrap_or_default()
    };
    let id = team.pay(0, "a", 500)["decision_id"].clone();
    let chargeback = json!({ "outcomes": [{ "id": "c", "decision_id": id, "metric": "chargeback", "value": true }] });
    team.ok("decider", "POST /v1/outcomes", &chargeback);
    eventually(frauds, |count| *count == 1);

    flow["review"] = json!({ "queue": "desk" });
    team.put(&[put("flow", "pay", &flow)]);
    assert_eq!((frauds(), &team.pay(1, "a", 500)["degraded"]), (json!(1), &json!([])));
    team.wait_for_open(1);
    let case = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"].take();
    assert_eq!(case["decisions"].as_array().map(Vec::len), Some(1), "only the one since the queue");
    team.ok(
        "ann",
        &format!("POST /v1/cases/{}:resolve", case["id"]),
        &json!({ "reason": "fraud" }),
    );
    let expect_frauds = |count: u32| {
        eventually(frauds, |seen| *seen == count);
        result_when(&team.cluster, 0, "e", |result| {
            let sums = (0..2).filter_map(|arm| result["metrics"][0]["arms"][arm]["sum"].as_f64());
            sums.sum::<f64>() == f64::from(count)
        });
        eventually(
            || team.get("viewer", "/v1/flows/pay/monitoring"),
            |report| report["labels"]["counts"]["positive"] == count,
        );
    };
    expect_frauds(2);

    // Only a backfill gives this window the resolution.
    flow["windows"]["lost"] = json!({
        "of": "sum", "value": "amount", "over": "2d", "key": "card", "where": "label == \"positive\"",
    });
    team.put(&[put("flow", "pay", &flow)]);
    let expect_lost = |amount: u32| {
        for node in 0..2 {
            let probe = json!({ "input": { "card": "a", "amount": 1 }, "test": true });
            let read = || {
                let made =
                    team.send(node, "decider", "POST /v1/decisions/pay", &probe).unwrap().body;
                let path = format!("/v1/decisions/{}", made["decision_id"].as_str().unwrap());
                let windows = team.get("operator", &path)["windows"].take();
                let mut windows = windows.as_array().unwrap().iter();
                let lost = windows.find(|window| window["name"] == "windows.lost");
                (made["degraded"].clone(), lost.map(|window| window["value"].clone()))
            };
            eventually(read, |read| *read == (json!([]), Some(json!(amount))));
        }
    };
    expect_lost(1_000);

    let reopen = format!("POST /v1/cases/{}:reopen", case["id"]);
    let reopened = team.ok("bo", &reopen, &json!({ "reason": "wrong key" }));
    expect_frauds(1);
    expect_lost(500);

    // The reopened payment matures without a dispute, as does the later one of the card b.
    team.pay(0, "b", 1);
    team.text("operator", "export live");
    let has_matured = |labels: &Vec<String>| labels[2] == r#""b" 0"#;
    let exported = eventually(|| read_exported_labels(&team), has_matured);
    assert_eq!(exported[..2], [r#""a" 0"#, r#""a" 1"#], "{exported:?}");

    team.text("ann", &format!("cases take {}", reopened["case"]["id"]));
    team.text("ann", &format!("cases resolve {} fraud", reopened["case"]["id"]));
    expect_frauds(2);
    expect_lost(1_000);
}

#[test]
fn a_backup_has_the_cases_with_their_reviews() {
    let mut team = Team::new(&["eu"], "", json!({}));
    for card in ["a", "b"] {
        team.pay(0, card, 500);
    }
    team.wait_for_open(2);
    let id = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"]["id"].clone();
    let resolved =
        team.ok("ann", &format!("POST /v1/cases/{id}:resolve"), &json!({ "reason": "fraud" }));
    team.text("operator", "backup saved.tar");
    team.cluster.signal(0, "-KILL");
    std::fs::remove_dir_all(team.cluster.nodes[0].dir.join("data")).unwrap();
    let restore = ["restore", "saved.tar", "--config", "node-1/node.toml"];
    let output = crate::commands::run(team.cluster.folder.path(), "", &restore);
    assert!(output.status.success(), "{output:?}");
    team.cluster.restart(0);

    let read = |line| {
        send(&team.cluster.agent, &team.cluster.nodes[0].http, "ann", line, &json!({}))
            .unwrap()
            .body
    };
    assert_eq!(read("GET /v1/streams/resolutions")["items"], json!([resolved]));
    team.pay(0, "c", 100_000);
    team.wait_for_open(2);
    // The old cluster may have used further numbers.
    assert_eq!(each(&read("GET /v1/cases?queue=desk")["cases"], "id")[0], 1_000_001);
}

#[test]
fn a_command_reads_only_its_own_flow_from_an_export() {
    let team = Team::new(&["eu"], "", json!(null));
    let fields = json!({ "amount": { "type": "int" } });
    team.put(&[put("flow", "refund", &json!({ "flow": "refund", "fields": fields }))]);
    team.pay(0, "a", 5);
    team.ok("decider", "POST /v1/decisions/refund", &json!({ "input": { "amount": 5 } }));

    team.text("operator", "export live");
    team.text("operator", "export-decisions --out past.jsonl");
    let command = "features --catalogue live --flow refund --data past.jsonl --out rows.jsonl";
    let arguments = Vec::from_iter(command.split(' '));
    let output = crate::commands::run(team.cluster.folder.path(), "operator", &arguments);

    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(notes.contains("1 decisions of other flows are left out (pay)"), "{notes}");

    let rows = std::fs::read_to_string(team.cluster.folder.path().join("rows.jsonl")).unwrap();
    assert_eq!(rows.lines().count(), 1, "{rows}");
}

#[test]
fn commands_name_the_rules_that_a_flag_or_an_allow_rule_overrides() {
    let team = Team::new(&["eu"], "", json!(null));
    let flag = |state| json!({ "state": state, "variants": { "on": true, "off": false }, "defaultVariant": "off" });
    let rules = json!({ "rule_set": "limits", "flow": "pay", "rules": [
        { "id": "large", "when": "amount > 100", "then": { "outcome": "decline" } },
        { "id": "new", "flag": "strict", "when": "amount > 10", "then": { "outcome": "decline" } },
        { "id": "trusted", "when": "listed('cards', card)", "then": { "allow": true } },
    ]});
    team.put(&[put("flag", "strict", &flag("ENABLED")), put("rule_set", "limits", &rules)]);

    team.text("operator", "admin list add cards friend --expires 30d");
    let entries = team.get("viewer", "/v1/objects/list/cards")["body"]["entries"].clone();
    assert!(entries[0]["expires"].is_string(), "{entries}");

    let decision = team.pay(0, "friend", 500);
    let explained =
        team.text("operator", &format!("explain {}", decision["decision_id"].as_str().unwrap()));
    assert!(explained.contains("rule:large: an allow rule overrides its decline"), "{explained}");
    assert!(explained.contains("new: its flag has switched it off"), "{explained}");

    let changes = [put("flag", "strict", &flag("DISABLED"))];
    let change = json!({ "request_id": "disable", "why": "a test", "changes": changes });
    team.ok("operator", "POST /v1/changes", &change);
    assert_eq!(team.pay(0, "stranger", 50)["outcome"], "approve");
}
