//! Assignment from the catalogue to the response: compilation, findings, records and files.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value as Json, json};
use verdict_actors::{DecideOptions, Proposal, Runtime, RuntimeOptions};
use verdict_compiler::{CatalogueObjects, CompileOptions, check_catalogue, compile};
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, MemoryLog};
use verdict_decisions::{DecideRequest, ExplainOptions};
use verdict_rules::RuleLimits;

use crate::cluster::harness::Program;
use crate::process::{Node, write_files};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns objects by `KIND/NAME`, with a running experiment whose second arm replaces a rule set.
fn catalogue() -> Json {
    let rules = |name: &str, when: &str| {
        json!({ "rule_set": name, "flow": "pay",
            "rules": [{ "id": "r", "when": when, "then": { "outcome": "review" } }] })
    };
    json!({
        "flow/pay": { "flow": "pay", "unit": "card", "rules": ["old"], "fields": {
            "card": { "type": "symbol" }, "shop": { "type": "symbol" },
            "amount": { "type": "decimal" }, "income": { "type": "int", "sensitive": true },
        }},
        "rule_set/old": rules("old", "amount > 1000"),
        "rule_set/new": rules("new", "window_count(\"1h\", shop) >= 10"),
        "segment/paying": { ">": [{ "var": "amount" }, 0] },
        "metric/spent": { "metric": "spent", "type": "sum", "source": { "decision": "amount" } },
        "flag/banner": { "state": "ENABLED", "variants": { "on": true, "off": false },
            "defaultVariant": "off", "experiment": "e" },
        "experiment/e": { "experiment": "e", "flow": "pay", "state": "running",
            "started_at": "2020-01-01T00:00:00Z", "slices": [{ "until": 100, "weights": [50, 50] }],
            "targeting": { "$ref": "paying" }, "metrics": ["spent"], "arms": [
                { "name": "control", "weight": 50 },
                { "name": "new", "weight": 50, "variant": "on", "rules": { "old": "new" } },
        ]},
    })
}

/// Returns the catalogue with other values at some paths. Null removes a key.
fn edited(edits: &Json) -> Json {
    let mut all = catalogue();
    for (path, value) in edits.as_object().unwrap() {
        let mut steps: Vec<&str> = path.split('.').collect();
        let key = steps.pop().unwrap();
        let parent = steps.into_iter().fold(&mut all, |parent, step| match step.parse::<usize>() {
            Ok(position) => &mut parent[position],
            Err(_) => &mut parent[step],
        });
        parent[key] = value.clone();
        parent.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    }
    all
}

/// Returns a put for each object.
fn changes_of(objects: &Json) -> Vec<Change> {
    let change = |(id, body): (&String, &Json)| {
        let (kind, name) = id.split_once('/').unwrap();
        Change::put(kind.parse().unwrap(), name, body.to_string())
    };
    objects.as_object().unwrap().iter().map(change).collect()
}

fn objects_of(edits: &Json) -> CatalogueObjects {
    CatalogueObjects::default().changed(&changes_of(&edited(edits)))
}

#[test]
fn an_experiment_that_cannot_work_is_refused() {
    let failing_test = json!([{ "given": {}, "expect": { "hit": true } }]);
    let embedded = |rule: Json| {
        let body = json!({ "rule_set": "old", "flow": "pay", "rules": [rule] });
        json!({ "experiment/e.arms.1.rules": null, "rule_set/new": null,
            "experiment/e.arms.1.changes": [{ "kind": "rule_set", "name": "old", "body": body }] })
    };
    for (edits, text) in [
        (json!({ "experiment/e.unit": "user" }), "no symbol, string or int field \"user\""),
        (json!({ "experiment/e.flow": "other" }), "there is no flow other"),
        (json!({ "experiment/e.arms.1.variant": "blue" }), "unknown variant \"blue\""),
        (json!({ "metric/spent.source.field": "income" }), "is sensitive"),
        (json!({ "metric/spent.source.field": "shop" }), "is no number"),
        (json!({ "metric/spent.covariate.field": "age" }), "does not exist"),
        (json!({ "metric/spent": null }), "there is no metric spent"),
        (json!({ "segment/paying": null }), "is no segment"),
        (embedded(json!({ "id": "r", "when": "amont > 1" })), "experiment/e.arms[1].changes"),
        (
            embedded(json!({ "id": "r", "when": "amount > 1", "tests": failing_test })),
            "rules[0].tests",
        ),
        (json!({ "flow/pay.rules": [] }), "no rule set old to replace"),
        (json!({ "rule_set/new.rules.0.tests": failing_test }), "rule_set/new.rules[0].tests"),
    ] {
        let faults = check_catalogue(&objects_of(&edits), None, RuleLimits::default()).to_faults();
        assert!(faults.iter().any(|fault| fault.to_string().contains(text)), "{edits}: {faults:?}");
    }
}

#[test]
fn an_experiment_that_may_have_no_effect_is_reported() {
    let findings_of = |edits: &Json| -> Vec<String> {
        let report = check_catalogue(&objects_of(edits), None, RuleLimits::default());
        assert_eq!(report.to_faults(), [], "{edits}");
        let findings = report.findings.into_iter().filter(|found| found.kind == "ineffective");
        findings.map(|found| found.message).collect()
    };
    assert_eq!(findings_of(&json!({})), [""; 0]);
    let levels = json!({ "medium": 1, "high": 2, "critical": 3 });
    let hidden_levels = json!({ "experiment/e.arms.1.levels": levels,
        "flow/pay.score.segments": [{ "name": "big", "when": "amount > 9", "levels": levels }] });
    let dependent = json!({ "state": "ENABLED", "variants": { "on": true },
        "prerequisites": [{ "flag": "banner", "variant": "on" }] });
    let draft = json!({ "experiment": "d", "flow": "pay", "arms": [{ "name": "a", "weight": 50 },
        { "name": "b", "weight": 50, "models": { "fraud": "none" } }] });
    for (edits, text) in [
        (
            json!({ "experiment/d": catalogue()["experiment/e"], "experiment/d.experiment": "d" }),
            "collides with d",
        ),
        (json!({ "flag/banner": null }), "no flag names it"),
        (json!({ "flag/banner.off": "off" }), "is switched off"),
        (json!({ "flag/banner.targeting.if": [{ "var": "x" }, "on", "off"] }), "always gives"),
        (json!({ "flag/banner.targeting.fractional": [["on", 1], ["off", 1]] }), "always gives"),
        (json!({ "flag/other": dependent }), "is a prerequisite"),
        (hidden_levels, "(big) keep their own levels"),
        (json!({ "flow/pay.unit": null }), "has no unit"),
        (json!({ "experiment/e.unit": "income" }), "erase both"),
        (json!({ "experiment/e.segments.rich.var": "income" }), "is sensitive"),
        (json!({ "experiment/e.segments.dutch.var": "contry" }), "always null"),
        (json!({ "experiment/e.unit": "user", "experiment/e.state": "paused" }), "\"user\""),
        (json!({ "experiment/d": draft }), "cannot start"),
        (json!({ "experiment/d": draft, "experiment/e.salt": "d" }), "the same salt"),
    ] {
        let findings = findings_of(&edits);
        assert!(findings.iter().any(|found| found.contains(text)), "{edits}: {findings:?}");
    }
}

#[test]
fn a_change_compiles_to_the_same_state_as_a_restart_and_keeps_what_it_can() {
    let options = CompileOptions { limits: RuleLimits::default(), check: false };
    let before = compile(&objects_of(&json!({})), None, options).state.unwrap();
    assert_eq!(before.experiments.fields_of("pay")[0].slot, 2);
    for (edits, keeps_flow_and_design) in [
        (json!({ "experiment/e.allocation": 10 }), (true, false)),
        (json!({ "experiment/e.state": "paused" }), (true, false)),
        (json!({ "experiment/e.state": "stopped" }), (false, false)),
        (json!({ "metric/spent.source": { "outcome": "paid" } }), (true, false)),
        (json!({ "rule_set/new.rules.0.when": "amount > 1" }), (false, true)),
    ] {
        let [after, restarted] = [Some(&before), None]
            .map(|previous| compile(&objects_of(&edits), previous, options).state.unwrap());
        let (flow, design) = (&after.flows["pay"].flow, &after.experiments.designs["e"]);
        assert_eq!(after.experiments, restarted.experiments);
        assert_eq!(after.flags.content_hash(), restarted.flags.content_hash());
        assert_eq!(flow.content_hash(), restarted.flows["pay"].flow.content_hash());
        let keeps_flow = Arc::ptr_eq(flow, &before.flows["pay"].flow);
        let keeps_design = Arc::ptr_eq(design, &before.experiments.designs["e"]);
        assert_eq!((keeps_flow, keeps_design), keeps_flow_and_design, "{edits}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn windows_count_all_arms_and_records_outlive_their_experiment() {
    let folder = tempfile::tempdir().unwrap();
    let start = async || {
        let log = MemoryLog::new(Catalogue::default(), verdict_supervision::clock::now);
        Runtime::start(RuntimeOptions::new(folder.path(), Arc::new(log))).await.unwrap().0
    };
    let handle = start().await;
    let change_set = ChangeSet::new("first", "a test", changes_of(&catalogue()));
    handle.changes().propose(Proposal { change_set, author: Author::named("test") }).await.unwrap();
    let (mut explanations, mut cases) = (Vec::new(), BTreeSet::new());
    for number in 0..20 {
        let input = json!({ "card": format!("card-{number}"), "shop": "s", "amount": 5 });
        let input = input.as_object().unwrap().clone();
        let request = DecideRequest { input, ..DecideRequest::default() };
        let response = handle.decide("pay", request, DecideOptions::within(TIMEOUT)).await.unwrap();
        let decision: Json = serde_json::from_slice(&response.json).unwrap();
        let is_new = decision["experiment"]["arm"] == "new";
        assert_eq!(decision["rules"]["sets"], json!([if is_new { "new@1" } else { "old@1" }]));
        assert_eq!(decision["outcome"] == "review", is_new && number >= 10, "{decision}");
        cases.insert((is_new, number >= 10));
        let id = response.decision_id;
        explanations
            .push((handle.records().explain(&id, ExplainOptions::default()).await.unwrap(), id));
    }
    assert_eq!(cases.len(), 4);
    handle.drain(TIMEOUT).await;
    drop(handle);
    // The new log has neither objects nor history.
    let handle = start().await;
    for (explanation, id) in explanations {
        assert_eq!(
            handle.records().explain(&id, ExplainOptions::default()).await.unwrap(),
            explanation
        );
        assert_eq!(handle.records().replay(&id, false).await.unwrap().replayed.differences, []);
    }
    handle.drain(TIMEOUT).await;
}

#[test]
fn a_folder_gives_the_same_arms_offline_in_decisions_and_by_ofrep() {
    let all = edited(&json!({ "experiment/e.started_at": null, "experiment/e.slices": null }));
    let folder = tempfile::tempdir().unwrap();
    for (path, body) in [
        ("flows/pay.yaml", &all["flow/pay"]),
        ("rules/old.yaml", &all["rule_set/old"]),
        ("rules/new.yaml", &all["rule_set/new"]),
        ("segments/paying.json", &all["segment/paying"]),
        ("metrics/spent.yaml", &all["metric/spent"]),
        ("experiments/e.yaml", &all["experiment/e"]),
        ("flags/all.flagd.json", &json!({ "flags": { "banner": all["flag/banner"] } })),
    ] {
        write_files(&folder.path().join("catalogue"), &[(path, &body.to_string())]);
    }
    let rows: String = (0..20).map(|number| format!("card-{number},5\n")).collect();
    write_files(folder.path(), &[("rows.csv", &format!("card,amount\n{rows}"))]);
    let run = |line: &str| -> Json {
        let mut command = Program::current().command();
        let output = command.current_dir(folder.path()).args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    };
    run("check catalogue --json");
    let offline = run("decide --catalogue catalogue --flow pay --data rows.csv --json");
    let file = std::fs::read_to_string(folder.path().join("catalogue/experiments/e.yaml"));
    assert_eq!(file.unwrap(), all["experiment/e"].to_string(), "an offline run starts nothing");

    let node = Node::start_in(folder.path());
    let is_new = |number: &u32| {
        let card = format!("card-{number}");
        let input = json!({ "input": { "card": card, "amount": 5 } });
        let context = json!({ "context": { "targetingKey": card, "amount": 5 } });
        let is_new = node.post("/v1/decisions/pay", &input).json()["experiment"]["arm"] == "new";
        assert_eq!(node.post("/ofrep/v1/evaluate/flags/banner", &context).json()["value"], is_new);
        is_new
    };
    let count = (0..20).filter(is_new).count();
    assert_eq!(offline["arms"], json!({ "e/control": 20 - count, "e/new": count }));
}
