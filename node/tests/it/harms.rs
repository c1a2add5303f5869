//! Tests of the refusal of known harm, and of its acceptance by name.

use std::path::Path;
use std::process::Command;

use serde_json::{Value as Json, json};
use verdict_config::Code;
use verdict_config::definition::ListDefinition;
use verdict_node::folder_sync::{FolderSync, Synced};

use crate::gateway::{Reply, World, payment, write};

const SPARE: &str = "rule_set: spare\nflow: payment\nrules: []\n";
const JOIN_FLOW: &str = "flow: join\nrules: [join]\nfields: { name: { type: string } }\n";
const JOIN_RULES: &str = "rule_set: join\nflow: join\nrules:
- id: listed
  when: name_match(\"un\", name) >= 0.7
  then: { outcome: review }
";

fn put(kind: &str, name: &str, body: &Json) -> Json {
    let change = json!({ "kind": kind, "name": name, "op": "put", "body": body });
    json!({ "why": "a test", "changes": [change] })
}

async fn send(world: &World, mut request: Json) -> Reply {
    request["request_id"] = json!(format!("r{}", world.handle.log().catalogue().revision()));
    world.post("/v1/changes", request).await
}

async fn stored(world: &World, id: &str) -> Json {
    world.get(&format!("/v1/objects/{id}")).await.json()["body"].take()
}

/// Asserts that a change and its dry run fail because of a finding, and then applies the change.
async fn accept_refused(world: &World, mut request: Json, finding: &str) -> Json {
    request["accept"] = json!(["another"]);
    for dry_run in [true, false] {
        request["dry_run"] = json!(dry_run);
        let refused = send(world, request.clone()).await;
        let fault = &refused.json()["faults"][0];
        assert_eq!(fault["code"], "VD0618", "{}", refused.text);
        assert!(fault["message"].as_str().unwrap().starts_with(finding), "{fault}");
    }

    request["accept"] = json!([finding]);
    let applied = send(world, request).await.json();
    assert_eq!(applied["findings"][0]["finding"], finding, "{applied}");
    applied
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flow_that_refuses_todays_requests_needs_an_acceptance_and_its_rollback_none() {
    let world = World::start(|_| {}).await;
    assert_eq!(world.post("/v1/decisions/payment", payment(5.0)).await.status, 200);
    let lenient = stored(&world, "flow/payment").await;
    let mut strict = lenient.clone();
    strict["fields"]["device"] = json!({ "type": "string", "need": "required" });

    let applied = accept_refused(&world, put("flow", "payment", &strict), "refuses_requests").await;
    let entry = world.get("/v1/history?limit=1").await.json()["entries"][0].take();
    assert_eq!(entry["why"], "a test [accepts refuses_requests]");

    assert_eq!(send(&world, put("flow", "payment", &lenient)).await.status, 200);
    let rollback = json!({ "request_id": "back", "why": "w", "to_revision": applied["revision"] });
    let restored = world.post("/v1/rollback", rollback).await.json();
    assert_eq!(restored["findings"][0]["finding"], "refuses_requests", "{restored}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_int_that_a_window_converts_from_yen_must_say_whether_it_has_cents() {
    let world = World::start(|_| {}).await;
    let symbol = json!({ "type": "symbol" });
    let mut flow = json!({
        "flow": "payout",
        "fields": { "card": symbol, "currency": symbol, "amount": { "type": "int" } },
        "windows": { "paid": { "of": "sum", "over": "1d", "key": "card", "value": "amount" } },
        "record": { "reporting_currency": "EUR", "rates": { "JPY": 0.0061 } },
    });
    let refused = send(&world, put("flow", "payout", &flow)).await;
    assert!(refused.text.contains("minor_units_unknown: "), "{}", refused.text);

    flow["record"]["minor_units"] = json!(true);
    let applied = send(&world, put("flow", "payout", &flow)).await;
    assert_eq!(applied.status, 200, "{}", applied.text);

    flow["record"]["minor_units"].take();
    flow["fields"]["amount"]["type"] = json!("decimal");
    accept_refused(&world, put("flow", "payout", &flow), "minor_units_changed").await;
    flow["record"]["minor_units"] = json!(true);
    accept_refused(&world, put("flow", "payout", &flow), "minor_units_changed").await;

    flow["rules"] = json!(["payout"]);
    for (code, is_refused) in [("JPY", true), ("EUR", false)] {
        let when = format!("currency == '{code}' && windows.paid + amount > 300000");
        let rule = json!({ "id": "limit", "when": when, "then": { "outcome": "decline" } });
        let rules = json!({ "rule_set": "payout", "flow": "payout", "rules": [rule] });
        let mut request = put("rule_set", "payout", &rules);
        request["changes"] =
            json!([request["changes"][0], put("flow", "payout", &flow)["changes"][0]]);

        let reply = send(&world, request).await;
        assert_eq!(reply.text.contains("limit_currency: "), is_refused, "{}", reply.text);
        assert_eq!(reply.status != 200, is_refused, "{}", reply.text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_change_that_introduces_a_harm_is_refused() {
    let world = World::start(|_| {}).await;
    let spare = json!({ "rule_set": "spare", "flow": "payment", "rules": [] });
    accept_refused(&world, put("rule_set", "spare", &spare), "unused").await;

    let mut rules = stored(&world, "rule_set/payment").await;
    rules["rules"][0]["flag"] = json!("gate");
    rules["rules"][0]["tests"] = json!([]);
    accept_refused(&world, put("rule_set", "payment", &rules), "flag_missing").await;

    rules["rules"][0]["when"] = json!("amount > 6000");
    let edited = send(&world, put("rule_set", "payment", &rules)).await;
    assert_eq!(edited.status, 200, "{}", edited.text);

    let flag = json!({ "state": "ENABLED", "variants": { "on": true }, "defaultVariant": "on" });
    assert_eq!(send(&world, put("flag", "gate", &flag)).await.status, 200);
    let deletion = json!({ "kind": "flag", "name": "gate", "op": "delete" });
    accept_refused(&world, json!({ "why": "w", "changes": [deletion] }), "flag_missing").await;

    // This is how the console disables a rule.
    rules["rules"][0]["when"] = json!("false && (amount > 6000)");
    rules["rules"][0]["flag"] = Json::Null;
    let disabled = send(&world, put("rule_set", "payment", &rules)).await;
    assert_eq!(disabled.status, 200, "{}", disabled.text);

    rules["rules"][0]["when"] = json!("amount > 6000 && amount < 10");
    accept_refused(&world, put("rule_set", "payment", &rules), "dead").await;

    let mut flow = stored(&world, "flow/payment").await;
    flow["score"]["outcomes"] = json!({ "high": "decline", "critical": "approve" });
    flow["tests"] = json!([]);
    accept_refused(&world, put("flow", "payment", &flow), "outcomes_inverted").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_keeps_the_flag_that_turns_it_off() {
    let world = World::start(|_| {}).await;
    let plain = stored(&world, "rule_set/payment").await;
    let with_rule = |flag: Json| {
        let mut rules = plain.clone();
        let rule =
            json!({ "id": "new", "when": "amount == 7", "flag": flag, "then": { "points": 1 } });
        rules["rules"].as_array_mut().unwrap().push(rule);
        put("rule_set", "payment", &rules)
    };

    for (field, value, is_off) in
        [("off", "off", true), ("state", "DISABLED", true), ("state", "ENABLED", false)]
    {
        let mut flag = json!({ "state": "ENABLED", "variants": { "on": true, "off": false },
            "defaultVariant": "on" });
        flag[field] = json!(value);
        let key = format!("gate-{}", value.to_lowercase());
        for request in [put("flag", &key, &flag), with_rule(json!(key))] {
            let applied = send(&world, request).await;
            assert_eq!(applied.status, 200, "{}", applied.text);
        }

        if is_off {
            accept_refused(&world, with_rule(Json::Null), "flag_missing").await;
        } else {
            assert_eq!(send(&world, with_rule(Json::Null)).await.status, 200);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_arm_whose_edit_was_overridden_after_the_stop_is_not_shipped() {
    let world = World::start(|_| {}).await;
    let plain = stored(&world, "rule_set/payment").await;
    let with_rule = |name: &str, when: &str| {
        let mut rules = plain.clone();
        let rule = json!({ "id": "tuned", "when": when, "then": { "points": 1 } });
        rules["rules"].as_array_mut().unwrap().push(rule);
        rules["rule_set"] = json!(name);
        put("rule_set", name, &rules)
    };
    assert_eq!(send(&world, with_rule("payment", "amount == 7")).await.status, 200);

    let arm = json!({ "name": "strict", "weight": 50, "rules": { "payment": "copy" } });
    let mut experiment = json!({ "experiment": "e", "flow": "payment", "state": "running",
        "arms": [{ "name": "control", "weight": 50 }, arm] });
    let mut start = put("experiment", "e", &experiment);
    let copying = with_rule("copy", "amount == 8")["changes"][0].take();
    start["changes"].as_array_mut().unwrap().push(copying);

    experiment["state"] = json!("stopped");
    for request in [start, put("experiment", "e", &experiment), with_rule("payment", "amount == 9")]
    {
        let applied = send(&world, request).await;
        assert_eq!(applied.status, 200, "{}", applied.text);
    }

    experiment["state"] = json!("shipped");
    experiment["shipped_arm"] = json!("strict");
    accept_refused(&world, put("experiment", "e", &experiment), "overridden_arm").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tested_rules_neither_take_back_a_published_rule_nor_change_in_the_test() {
    let world = World::start(|_| {}).await;
    let mut stale = stored(&world, "rule_set/payment").await;
    let mut published = stale.clone();
    let attack = json!({ "id": "attack", "when": "amount == 7", "then": { "outcome": "block" } });
    published["rules"].as_array_mut().unwrap().push(attack.clone());
    assert_eq!(send(&world, put("rule_set", "payment", &published)).await.status, 200);

    stale["rules"][0]["when"] = json!("amount > 4000");
    let rollout = json!({ "rollout": "r", "flow": "payment", "draft": true,
        "changes": [{ "kind": "rule_set", "name": "payment", "body": stale }] });
    accept_refused(&world, put("rollout", "r", &rollout), "stale_rules").await;

    let mut copy = stale.clone();
    copy["rule_set"] = json!("copy");
    let arm = json!({ "name": "strict", "weight": 50, "rules": { "payment": "copy" } });
    let experiment = json!({ "experiment": "e", "flow": "payment", "state": "running",
        "arms": [{ "name": "control", "weight": 50 }, arm] });
    let mut start = put("experiment", "e", &experiment);
    let copying = put("rule_set", "copy", &copy)["changes"][0].take();
    start["changes"].as_array_mut().unwrap().push(copying);
    accept_refused(&world, start, "stale_rules").await;

    copy["rules"].as_array_mut().unwrap().push(attack);
    accept_refused(&world, put("rule_set", "copy", &copy), "arm_changed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolled_back_rule_returns_neither_in_a_rollout_nor_in_a_spare_rule_set() {
    let world = World::start(|_| {}).await;
    let good = world.handle.log().catalogue().revision();
    let mut rule = json!({ "id": "bad", "when": "amount == 7", "then": { "outcome": "block" } });
    let mut harmful = stored(&world, "rule_set/payment").await;
    harmful["rules"].as_array_mut().unwrap().push(rule.clone());
    assert_eq!(send(&world, put("rule_set", "payment", &harmful)).await.status, 200);
    let rollback = json!({ "request_id": "back", "why": "incident", "to_revision": good });
    assert_eq!(world.post("/v1/rollback", rollback).await.status, 200);

    let rollout = json!({ "rollout": "r", "flow": "payment",
        "changes": [{ "kind": "rule_set", "name": "payment", "body": harmful }] });
    let refused = send(&world, put("rollout", "r", &rollout)).await;
    assert!(refused.text.contains("the rule bad returns"), "{}", refused.text);

    rule["id"] = json!("renamed");
    let spare = json!({ "rule_set": "spare", "flow": "payment", "rules": [rule] });
    accept_refused(&world, put("rule_set", "spare", &spare), "unused").await;

    let mut flow = stored(&world, "flow/payment").await;
    flow["rules"] = json!(["payment", "spare"]);
    accept_refused(&world, put("flow", "payment", &flow), "withdrawn_challenger").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_challenger_takes_back_no_published_change_of_its_flow() {
    let world = World::start(|_| {}).await;
    let stale = stored(&world, "flow/payment").await;
    let mut published = stale.clone();
    published["fields"]["basket_size"] = json!({ "type": "int" });
    assert_eq!(send(&world, put("flow", "payment", &published)).await.status, 200);

    let roll_out = |mut flow: Json| {
        flow["description"] = json!("The challenger's own edit");
        let rollout = json!({ "rollout": "r", "flow": "payment", "draft": true,
            "changes": [{ "kind": "flow", "name": "payment", "body": flow }] });
        put("rollout", "r", &rollout)
    };
    let current = send(&world, roll_out(published)).await;
    assert_eq!(current.status, 200, "{}", current.text);
    accept_refused(&world, roll_out(stale), "stale_rules").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flow_keeps_its_marks_and_the_records_that_its_label_needs() {
    let world = World::start(|_| {}).await;
    let label = json!({ "label": "fraud", "mature_after": "60d", "outcomes": [
        { "outcome": "chargeback", "means": "positive" },
    ] });
    let mut flow = stored(&world, "flow/payment").await;
    flow["label"] = json!("fraud");
    flow["fields"]["card"]["sensitive"] = json!(true);
    for request in [put("label", "fraud", &label), put("flow", "payment", &flow)] {
        let applied = send(&world, request).await;
        assert_eq!(applied.status, 200, "{}", applied.text);
    }

    flow["fields"]["card"]["sensitive"] = json!(false);
    accept_refused(&world, put("flow", "payment", &flow), "sensitive_removed").await;
    flow["record"] = json!({ "keep_days": 30 });
    accept_refused(&world, put("flow", "payment", &flow), "retention_below_label").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watched_folder_accepts_a_finding_in_its_own_file() {
    let world = World::start(|_| {}).await;
    let catalogue = world.folder.path().join("catalogue");
    let watch = || {
        let memory = world.folder.path().join("memory.json");
        FolderSync::new(catalogue.clone(), memory, world.handle.clone())
    };
    let refusal = |synced: Synced| match synced {
        Synced::Refused(faults) => faults[0].code,
        other => panic!("{other:?}"),
    };
    let mut folder = watch();
    folder.synchronise().await.unwrap();

    write(&catalogue, "rule/spare.yaml", SPARE);
    assert_eq!(refusal(folder.synchronise().await.unwrap()), Code::FileUnread);

    // A node that starts with such a file goes on with the others.
    let mut folder = watch();
    write(&catalogue, "rules/spare.yaml", SPARE);
    assert_eq!(refusal(folder.synchronise().await.unwrap()), Code::HarmNotAccepted);

    write(&catalogue, "verdict-folder.yaml", "accept: { unused: for the sale }\n");
    let synced = folder.synchronise().await.unwrap();
    assert!(matches!(synced, Synced::Applied { .. }), "{synced:?}");
    let history = world.get("/v1/history?limit=1").await.text;
    assert!(history.contains("for the sale [accepts unused]"), "{history}");
}

fn exit_status(folder: &Path, line: &str) -> Option<i32> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.args(line.split(' ')).current_dir(folder).output().unwrap().status.code()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watched_folder_takes_each_import_of_a_day() {
    let world = World::start(|_| {}).await;
    let catalogue = world.folder.path().join("catalogue");
    let memory = world.folder.path().join("memory.json");
    let mut folder = FolderSync::new(catalogue.clone(), memory, world.handle.clone());
    let import = |id: u32, name: &str| {
        let row = format!("{id},\"{name}\",\"individual\",\"DEMO\"{}\n", ",-0-".repeat(8));
        write(world.folder.path(), "sdn.csv", &row);
        write(world.folder.path(), "alt.csv", &format!("{id},1,\"aka\",\"FOX, Red\",-0-\n"));
        let line =
            "import sanctions sdn.csv alt.csv --published 2026-02-02 --out catalogue/lists/un.csv";

        // Nothing orders these files, and each lacks the person of the one before.
        assert_eq!(exit_status(world.folder.path(), line) == Some(0), id == 1);
        assert_eq!(exit_status(world.folder.path(), &format!("{line} --allow-shrink")), Some(0));

        // A further import of the day keeps the acceptance, which the node has not seen yet.
        assert_eq!(exit_status(world.folder.path(), line), Some(0));
    };

    write(&catalogue, "lists/un.yaml", "managed_by: publisher\n");
    for (id, name) in [(1, "VESTRAKOV, Orlan"), (2, "QUENBY, Adaro")] {
        import(id, name);
        let synced = folder.synchronise().await.unwrap();
        assert!(matches!(synced, Synced::Applied { .. }), "{synced:?}");

        // An approval policy relies on the checksum.
        let list: ListDefinition = serde_json::from_value(stored(&world, "list/un").await).unwrap();
        assert_eq!(list.entries.get(0).unwrap().qualifiers["id"], id.to_string());
        assert_eq!(list.checksum, Some(list.compute_checksum()));
    }

    // An edition waits for no other file.
    write(&catalogue, "rules/spare.yaml", "rules: [");
    for (id, name) in [(3, "OKONDA, Lumi"), (4, "MARWITZ, Ilse")] {
        import(id, name);
        assert!(matches!(folder.synchronise().await.unwrap(), Synced::Refused(_)));
        let list = stored(&world, "list/un").await;
        assert_eq!(list["entries"][0]["qualifiers"]["id"], id.to_string());
    }
    std::fs::remove_file(catalogue.join("rules/spare.yaml")).unwrap();
    let synced = folder.synchronise().await.unwrap();
    assert!(!matches!(synced, Synced::Refused(_)), "{synced:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_export_does_not_make_a_sanctions_rule_fail_open() {
    let world = World::start(|_| {}).await;
    let catalogue = world.folder.path().join("catalogue");
    let memory = world.folder.path().join("memory.json");
    let mut folder = FolderSync::new(catalogue.clone(), memory, world.handle.clone());

    let lock = r#"{ "cluster": "c", "revision": 1, "objects": { "rule_set/join": "hash" } }"#;
    write(&catalogue, "verdict-folder.lock", lock);
    write(&catalogue, "lists/un.csv", "value\nOrlan Vestrakov\n");
    write(&catalogue, "flows/join.yaml", JOIN_FLOW);
    write(&catalogue, "rules/join.yaml", &format!("{JOIN_RULES}  unknown: no_match\n"));
    assert_eq!(exit_status(&catalogue, "check ."), Some(3));
    let Synced::Refused(faults) = folder.synchronise().await.unwrap() else { panic!("applied") };
    assert!(faults[0].message.starts_with("exported_default"), "{faults:?}");

    write(&catalogue, "rules/join.yaml", JOIN_RULES);
    let synced = folder.synchronise().await.unwrap();
    assert!(matches!(synced, Synced::Applied { .. }), "{synced:?}");
}

#[test]
fn check_and_test_fail_for_a_rule_file_that_never_runs() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    assert_eq!(exit_status(folder, "test ."), Some(3));

    write(folder, "flows/payment.yaml", "flow: payment\nfields: { amount: { type: int } }\n");
    write(folder, "deploy.sh", "");
    for (path, finding) in [("rules/spare.yaml", "unused"), ("rule/spare.yaml", "file_unread")] {
        write(folder, path, SPARE);
        for command in ["check .", "test ."] {
            assert_eq!(exit_status(folder, command), Some(3), "{command} with {path}");
            let accepting = format!("{command} --accept {finding}");
            assert_eq!(exit_status(folder, &accepting), Some(2), "it needs a reason");
            assert_eq!(exit_status(folder, &format!("{accepting} --why later")), Some(0));
        }
        std::fs::remove_file(folder.join(path)).unwrap();
    }
}
