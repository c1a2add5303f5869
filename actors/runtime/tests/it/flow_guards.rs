//! Tests of a flow's protection while its catalogue changes: models that fit, tests that pass,
//! windows with a known age.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_actors::RuntimeError;
use verdict_config::model::{ColumnKind, ModelColumn};
use verdict_config::{Code, Fault, ObjectKind};
use verdict_consensus::Change;
use verdict_decisions::ExplainOptions;
use verdict_inference::ModelLoader;

use crate::models::{TestLoader, model_object};
use crate::support::{Node, decide, json_of, node, propose, put, request, restart, until};

fn loader() -> Option<Arc<dyn ModelLoader>> {
    Some(Arc::new(TestLoader))
}

/// Returns a model with the column `amount` and, if given, a second column.
fn model(name: &str, column: Option<(&str, ColumnKind)>) -> Change {
    let mut object = model_object(name);
    if let Some((name, kind)) = column {
        object.manifest.columns.push(ModelColumn { name: name.into(), kind });
    }
    put(ObjectKind::Model, name, &serde_json::to_value(&object).unwrap())
}

fn alias(name: &str, model: &str) -> Change {
    put(ObjectKind::Alias, name, &json!({ "model": model }))
}

fn flag(variants: &Json, rollout: Option<&str>) -> Change {
    let mut body = json!({"state": "ENABLED", "variants": variants, "defaultVariant": "on"});
    if let Some(variant) = rollout {
        body["rollout"] = json!({"variant": variant, "percent": 0.001});
    }
    put(ObjectKind::Flag, "risk-model", &body)
}

fn flow() -> Change {
    let body = json!({
        "flow": "scored",
        "fields": {"amount": {"type": "float"}, "mcc": {"type": "symbol"}},
        "models": {"risk": {"model": {"flag": "risk-model"}, "label": "bad"}},
        "on_failure": {"model": "rules_only"},
    });
    put(ObjectKind::Flow, "scored", &body)
}

async fn scored() -> Node {
    let first = vec![
        model("risk", None),
        model("coded", Some(("mcc", ColumnKind::Number))),
        model("foreign", Some(("postcode", ColumnKind::Text))),
        alias("champion", "risk"),
        flag(&json!({"on": "risk", "next": "champion"}), Some("next")),
        flow(),
    ];
    node(loader(), first).await
}

fn refused(result: Result<impl std::fmt::Debug, RuntimeError>) -> Vec<Fault> {
    let error = result.unwrap_err();
    let faults = error.faults();
    assert!(!faults.is_empty(), "{error:?}");
    faults
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_model_that_a_flag_can_return_and_that_does_not_fit_is_refused() {
    let node = scored().await;
    let handle = &node.handle;
    let variants = json!({"on": "risk", "next": "coded"});
    let misfit = |faults: &[Fault], words: &[&str]| {
        let all = format!("{faults:?}");
        assert!(faults.iter().any(|fault| fault.code == Code::ModelInput), "{all}");
        for word in ["risk-model", "next"].iter().chain(words) {
            assert!(all.contains(word), "{word}: {all}");
        }
    };
    // The flag changes.
    let changed = propose(handle, "flag", vec![flag(&variants, Some("next"))]).await;
    misfit(&refused(changed), &["coded", "mcc"]);
    // A misfit that the flag cannot select is a finding. It then blocks a rollout to the variant.
    propose(handle, "unused", vec![flag(&variants, None)]).await.unwrap();
    let changed = propose(handle, "rollout", vec![flag(&variants, Some("next"))]).await;
    misfit(&refused(changed), &["coded", "mcc"]);
    let champion = json!({"on": "risk", "next": "champion"});
    propose(handle, "back", vec![flag(&champion, Some("next"))]).await.unwrap();
    // The alias moves, and the model behind it changes.
    let moved = propose(handle, "alias", vec![alias("champion", "foreign")]).await;
    misfit(&refused(moved), &["postcode"]);
    let changed = propose(handle, "model", vec![model("risk", Some(("mcc", ColumnKind::Number)))]);
    misfit(&refused(changed.await), &["mcc"]);
    // Models that fit are accepted.
    propose(handle, "fits", vec![alias("champion", "risk")]).await.unwrap();
    let answer = decide(handle, "scored", request(json!({"amount": 100.0}))).await.unwrap();
    assert_eq!(json_of(&answer)["degraded"], json!([]));
}

fn tested(outcome: &str, models: Json) -> Change {
    let body = json!({
        "flow": "scored",
        "fields": {"amount": {"type": "float"}, "mcc": {"type": "symbol"}},
        "models": {"risk": {"model": {"flag": "risk-model"}, "label": "bad", "points_per_logit": 200.0,
            "points_max": 1000}},
        "tests": [{"description": "A large amount", "input": {"amount": 990}, "models": models,
            "expect": {"outcome": outcome, "level": "critical"}}],
    });
    put(ObjectKind::Flow, "scored", &body)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_red_test_of_a_flow_blocks_its_publication() {
    let node = scored().await;
    let handle = &node.handle;
    let unclear = refused(propose(handle, "red", vec![tested("approve", json!({}))]).await);
    assert_eq!(unclear[0].code, Code::FlowTestFailed);
    for part in ["A large amount", "expected outcome approve, got decline", "990"] {
        assert!(unclear[0].message.contains(part), "{part}: {}", unclear[0].message);
    }
    // The real model returns 0.99. A model result that the test provides takes precedence.
    let proposed = propose(handle, "green", vec![tested("decline", json!({}))]).await.unwrap();
    assert_eq!((proposed.check.tests_run(), proposed.check.tests_failed()), (1, 0));
    let given = tested("decline", json!({"risk": 0.01}));
    assert_eq!(refused(propose(handle, "given", vec![given]).await)[0].code, Code::FlowTestFailed);
    // A kill switch is for emergencies. A failing test does not block it, and it blocks no later
    // change.
    let mut killed = flag(&json!({"on": "risk", "off": "none"}), None);
    let mut body: Json = serde_json::from_slice(killed.body.as_deref().unwrap()).unwrap();
    body["off"] = json!("off");
    killed = put(ObjectKind::Flag, "risk-model", &body);
    propose(handle, "kill", vec![killed]).await.unwrap();
    propose(handle, "again", vec![tested("decline", json!({"risk": 0.99}))]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_with_a_date_in_the_future_is_refused() {
    let edition = |date: &str| {
        let list = json!({"entries": [{"value": "a"}], "published": date});
        vec![put(ObjectKind::List, "names", &list)]
    };
    let node = node(None, edition("2020-01-01")).await;

    let faults = refused(propose(&node.handle, "future", edition("2999-01-01")).await);
    assert!(faults[0].message.contains("is in the future"), "{faults:?}");
    propose(&node.handle, "later", edition("2020-01-02")).await.unwrap();
}

fn velocity(windows: &[&str]) -> Vec<Change> {
    let flow = json!({
        "flow": "cards",
        "fields": {"card": {"type": "symbol"}, "amount": {"type": "decimal"}},
        "rules": ["velocity"],
    });
    let rule = |(at, window): (usize, &&str)| json!({"id": format!("r{at}"), "when": format!("{window} > 1000000"), "then": {"points": 1}});
    let rules: Vec<Json> = windows.iter().enumerate().map(rule).collect();
    let set = json!({"rule_set": "velocity", "flow": "cards", "rules": rules});
    vec![put(ObjectKind::Flow, "cards", &flow), put(ObjectKind::RuleSet, "velocity", &set)]
}

const COUNT: &str = "window_count(\"1h\", card)";
const SUM: &str = "window_sum(\"1h\", card, amount)";
const MAX: &str = "window_max(\"1h\", card, amount)";

async fn windows_of(handle: &verdict_actors::Handle, ahead_ms: i64) -> (Json, Json) {
    let mut request = request(json!({"card": "c1", "amount": 5}));
    if ahead_ms > 0 {
        let now = json_of(&decide(handle, "cards", request.clone()).await.unwrap());
        let now: verdict_config::TimestampMs =
            serde_json::from_value(now["as_of"].clone()).unwrap();
        request.as_of = Some(verdict_config::TimestampMs(now.0 + ahead_ms));
        request.test = true;
    }
    let answer = json_of(&decide(handle, "cards", request).await.unwrap());
    (answer["degraded"].clone(), answer["windows"].clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_from_the_future_do_not_pass_a_limit() {
    let flow = json!({"flow": "cards", "fields": {"card": {"type": "symbol"}}, "rules": ["limit"]});
    let rule =
        json!({"id": "limit", "when": format!("{COUNT} >= 3"), "then": {"outcome": "decline"}});
    let set = json!({"rule_set": "limit", "flow": "cards", "rules": [rule]});
    let objects =
        vec![put(ObjectKind::Flow, "cards", &flow), put(ObjectKind::RuleSet, "limit", &set)];
    let node = node(None, objects).await;

    for (hours, outcome) in
        [(2, "approve"), (4, "approve"), (6, "approve"), (8, "decline"), (0, "decline")]
    {
        let ahead = verdict_supervision::clock::now().0 + hours * 3_600_000;
        let mut request = request(json!({"card": "c1"}));
        request.as_of = (hours > 0).then_some(verdict_config::TimestampMs(ahead));

        let response = json_of(&decide(&node.handle, "cards", request).await.unwrap());
        assert_eq!((&response["outcome"], &response["degraded"]), (&json!(outcome), &json!([])));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_window_that_a_change_adds_is_partial_until_it_is_as_old_as_it_is_long() {
    let node = node(None, velocity(&[COUNT])).await;
    let complete = (json!([]), json!({"lag_ms": 0, "partial": false}));
    let partial = (json!(["windows_partial"]), json!({"lag_ms": 0, "partial": true}));
    for _ in 0..3 {
        assert_eq!(windows_of(&node.handle, 0).await, complete, "a flow begins with its windows");
    }
    let added = propose(&node.handle, "sum", velocity(&[COUNT, SUM])).await.unwrap();
    let findings = &added.check.findings;
    assert!(findings.iter().any(|found| found.kind == "windows_partial"), "{findings:?}");
    assert_eq!(windows_of(&node.handle, 0).await, partial);
    let recorded = decide(&node.handle, "cards", request(json!({"card": "c1"}))).await.unwrap();
    let replayed =
        node.handle.records().replay(&recorded.decision_id, false).await.unwrap().replayed;
    assert!(replayed.equal, "{:?}", replayed.differences);
    assert_eq!(windows_of(&node.handle, 3_600_001).await, complete, "an hour later");
    // The maximum uses the same series as the sum, so it has the same age.
    let shared = propose(&node.handle, "max", velocity(&[COUNT, SUM, MAX])).await.unwrap();
    assert!(shared.check.findings.iter().all(|found| found.kind != "windows_partial"));
    // A restart keeps the start times, so no window becomes new.
    node.handle.drain(std::time::Duration::from_secs(5)).await;
    let node = restart(node).await;
    assert_eq!(windows_of(&node.handle, 0).await, partial);
    assert_eq!(windows_of(&node.handle, 3_600_001).await, complete);
    propose(&node.handle, "less", velocity(&[COUNT])).await.unwrap();
    assert_eq!(windows_of(&node.handle, 0).await, complete);
    propose(&node.handle, "more", velocity(&[COUNT, MAX])).await.unwrap();
    assert_eq!(windows_of(&node.handle, 0).await, partial, "it did not count meanwhile");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_past_window_is_partial_after_newer_requests_replaced_its_events() {
    let node = node(None, velocity(&[COUNT])).await;
    let now =
        json_of(&decide(&node.handle, "cards", request(json!({"card": "c0"}))).await.unwrap());
    let now: verdict_config::TimestampMs = serde_json::from_value(now["as_of"].clone()).unwrap();
    let counted = async |card: &str, hours_ago: i64| {
        let mut request = request(json!({"card": card}));
        request.as_of = Some(verdict_config::TimestampMs(now.0 - hours_ago * 3_600_000));
        let answer = decide(&node.handle, "cards", request).await.unwrap();
        let explained = node
            .handle
            .records()
            .explain(&answer.decision_id, ExplainOptions::default())
            .await
            .unwrap();
        let answer = json_of(&answer);
        let value = serde_json::to_value(&explained.explanation.windows[0].value).unwrap();
        (value, answer["degraded"].clone())
    };
    for earlier in 0..3 {
        assert_eq!(counted("c1", 48).await, (json!(earlier), json!([])));
    }
    assert_eq!(counted("c1", 0).await, (json!(0), json!([])), "two days later");
    assert_eq!(counted("c1", 48).await, (json!(0), json!(["windows_partial"])));
    assert_eq!(counted("c1", 0).await, (json!(1), json!([])));
    assert_eq!(counted("c2", 48).await, (json!(0), json!([])), "another key has lost nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_out_of_order_counts_the_later_ones_or_is_partial() {
    let node = node(None, velocity(&[COUNT])).await;
    let now = verdict_supervision::clock::now();
    let counted = async |card: &str, minutes_ago: i64| {
        let mut request = request(json!({"card": card}));
        request.as_of = Some(verdict_config::TimestampMs(now.0 - minutes_ago * 60_000));
        let response = decide(&node.handle, "cards", request).await.unwrap();

        let records = node.handle.records();
        let explained = records.explain(&response.decision_id, ExplainOptions::default()).await;
        let value = serde_json::to_value(&explained.unwrap().explanation.windows[0].value).unwrap();
        (value, json_of(&response)["degraded"].clone())
    };

    for minutes_ago in 0..6 {
        assert_eq!(counted("live", minutes_ago).await, (json!(minutes_ago), json!([])));
    }
    assert_eq!(counted("old", 30).await, (json!(0), json!([])));
    assert_eq!(counted("old", 35).await, (json!(0), json!(["windows_partial"])));
    assert_eq!(counted("old", 25).await, (json!(2), json!([])), "it is in order again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_window_is_partial_after_the_type_of_its_key_changes() {
    let with_card = |card_type: &str| {
        let mut changes = velocity(&[COUNT]);
        let flow = json!({
            "flow": "cards",
            "fields": {"card": {"type": card_type}, "amount": {"type": "decimal"}},
            "rules": ["velocity"],
        });
        changes[0] = put(ObjectKind::Flow, "cards", &flow);
        changes
    };
    let node = node(None, with_card("symbol")).await;
    assert_eq!(windows_of(&node.handle, 0).await.0, json!([]));
    propose(&node.handle, "text", with_card("string")).await.unwrap();
    assert_eq!(windows_of(&node.handle, 0).await.0, json!([]), "texts are counted alike");
    let why = verdict_config::accepted::add_to_reason("a test", &["refuses_requests"]);
    let change_set = verdict_consensus::ChangeSet::new("number", why, with_card("int"));
    let author = verdict_consensus::Author::named("test");
    node.handle.changes().propose(verdict_actors::Proposal { change_set, author }).await.unwrap();
    let answer = decide(&node.handle, "cards", request(json!({"card": 1}))).await.unwrap();
    assert_eq!(json_of(&answer)["degraded"], json!(["windows_partial"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_request_counts_earlier_requests_with_the_same_key() {
    let node = node(None, velocity(&[COUNT])).await;
    let requests: Vec<_> = (0..120)
        .map(|item| Ok(request(json!({"card": format!("c{}", item % 3), "amount": item}))))
        .collect();
    let options = verdict_actors::DecideOptions::within(std::time::Duration::from_secs(30));
    let answers = node.handle.decide_batch("cards", requests, options).await.unwrap();
    assert_eq!(answers.len(), 120);
    for (item, answer) in answers.iter().enumerate() {
        let id = &answer.as_ref().unwrap().decision_id;
        let explained = node.handle.records().explain(id, ExplainOptions::default()).await.unwrap();
        let value = serde_json::to_value(&explained.explanation.windows[0].value).unwrap();
        assert_eq!(value, json!(item / 3), "item {item}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn windows_of_a_folder_without_ages_are_complete() {
    let node = node(None, velocity(&[COUNT, SUM])).await;
    windows_of(&node.handle, 0).await;
    node.handle.drain(std::time::Duration::from_secs(5)).await;
    // An older program leaves no such file.
    let since = node.folder.path().join("journal/windows.since");
    std::fs::remove_file(&since).unwrap();
    let node = restart(node).await;
    assert_eq!(windows_of(&node.handle, 0).await.0, json!([]));
    node.handle.drain(std::time::Duration::from_secs(5)).await;
    std::fs::write(&since, "{").unwrap();
    let node = restart(node).await;
    assert_eq!(windows_of(&node.handle, 0).await.0, json!(["windows_partial"]), "lost, so young");
    until("the file to be written again", || {
        std::fs::read_to_string(&since).is_ok_and(|text| text.contains("cards"))
    })
    .await;
}
