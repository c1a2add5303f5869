//! Tests with faults injected into the decision path, which no valid rule can cause.

use std::sync::{Arc, Barrier};
use std::time::Duration;

use serde_json::json;
use verdict_config::definition::Outcome;
use verdict_config::{Code, ObjectKind};
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, MemoryLog};
use verdict_decisions::{DecideRequest, Session};

use crate::{DecideOptions, Proposal, Runtime, RuntimeOptions};

/// The point at which a test meets a decision in its rules: first to see it, then to let it go on.
static IN_RULES: Barrier = Barrier::new(2);

/// Panics or waits for special units.
pub(crate) fn fault_in_rules(session: &Session) {
    let unit = session.unit().map(|unit| unit.to_string());
    assert!(unit.as_deref() != Some("panic-in-rules"), "deliberate");

    if unit.as_deref() == Some("wait-in-rules") {
        IN_RULES.wait();
        IN_RULES.wait();
    }
}

fn change(kind: ObjectKind, name: &str, body: &serde_json::Value) -> Change {
    Change::put(kind, name, body.to_string().into_bytes())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_in_a_rule_costs_one_request_a_coded_error_and_a_counted_restart() {
    let folder = tempfile::tempdir().unwrap();
    let log = MemoryLog::new(Catalogue::default(), verdict_supervision::clock::now);
    let options = RuntimeOptions::new(folder.path(), Arc::new(log));
    let (handle, _) = Runtime::start(options).await.unwrap();
    let fields = json!({"x": {"type": "int"}});
    let review = json!({"rules": "review"});
    let changes = vec![
        change(ObjectKind::Flow, "refuses", &json!({"flow": "refuses", "fields": fields})),
        change(
            ObjectKind::Flow,
            "reviews",
            &json!({"flow": "reviews", "fields": fields, "on_failure": review}),
        ),
    ];
    let change_set = ChangeSet::new("first", "a test", changes);
    handle.changes().propose(Proposal { change_set, author: Author::named("test") }).await.unwrap();
    let ask = |flow: &'static str, unit: &str| {
        let request = DecideRequest { unit: Some(unit.to_owned()), ..DecideRequest::default() };
        let handle = handle.clone();
        async move { handle.decide(flow, request, DecideOptions::within(Duration::from_secs(20))).await }
    };
    for _ in 0..20 {
        let panicked = ask("refuses", "panic-in-rules").await.unwrap_err();
        assert_eq!(panicked.code(), Code::Internal);
        assert!(!panicked.to_string().contains("deliberate"), "panics tell clients nothing");
        assert!(ask("refuses", "calm").await.is_ok());
    }
    let answer = ask("reviews", "panic-in-rules").await.unwrap();
    assert_eq!(answer.outcome, verdict_config::definition::Outcome::Review);
    let counted = async {
        while handle.tree().restarts_total() < 21 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), counted).await.unwrap();
    let tree = handle.tree();
    let failed = tree.children[0].children.iter().find(|worker| worker.restarts > 0).unwrap();
    assert_eq!(failed.last_panic.as_deref(), Some("deliberate"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_decisions_and_tests_leave_nothing_in_a_window() {
    let folder = tempfile::tempdir().unwrap();
    let log = MemoryLog::new(Catalogue::default(), verdict_supervision::clock::now);
    let options = RuntimeOptions::new(folder.path(), Arc::new(log));
    let (handle, _) = Runtime::start(options).await.unwrap();
    let flow = json!({"flow": "pay", "fields": {"card": {"type": "int"}}, "rules": ["limits"]});
    let when = "window_count(\"1h\", card) >= 3";
    let rule = json!({"id": "tries", "when": when, "then": {"outcome": "decline", "reason": "R"}});
    let rules = json!({"rule_set": "limits", "flow": "pay", "rules": [rule]});
    let changes =
        vec![change(ObjectKind::Flow, "pay", &flow), change(ObjectKind::RuleSet, "limits", &rules)];
    let change_set = ChangeSet::new("first", "a test", changes);
    handle.changes().propose(Proposal { change_set, author: Author::named("test") }).await.unwrap();
    let ask = |unit: &str, test: bool| {
        let (input, unit) =
            ([("card".to_owned(), json!(1))].into_iter().collect(), unit.to_owned());
        let request = DecideRequest { input, unit: Some(unit), test, ..DecideRequest::default() };
        handle.decide("pay", request, DecideOptions::within(Duration::from_secs(20)))
    };
    for _ in 0..3 {
        ask("panic-in-rules", false).await.unwrap_err();
        ask("calm", true).await.unwrap();
    }
    let mut approved = 0;
    for response in futures::future::join_all((0..16).map(|_| ask("calm", false))).await {
        let decision: serde_json::Value = serde_json::from_slice(&response.unwrap().json).unwrap();
        assert_eq!(decision["degraded"], json!([]));
        approved += u32::from(decision["outcome"] == "approve");
    }
    assert_eq!(approved, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_decision_counts_once_before_and_after_its_record() {
    let folder = tempfile::tempdir().unwrap();
    let log = MemoryLog::new(Catalogue::default(), verdict_supervision::clock::now);
    let mut options = RuntimeOptions::new(folder.path(), Arc::new(log));
    options.rules_workers = 2;
    let (handle, _) = Runtime::start(options).await.unwrap();

    let fields = json!({"ip": {"type": "int"}, "card": {"type": "int"}, "amount": {"type": "int"}});
    let flow = json!({"flow": "pay", "fields": fields, "rules": ["limits"]});
    let when = r#"window_distinct("1h", ip, card) == 1 && window_sum("1h", ip, amount) == 5
        && window_max("1h", ip, amount) == 5 && window_count("1h", ip) == 1"#;
    let rule = json!({"id": "once", "when": when, "then": {"outcome": "decline", "reason": "R"}});
    let rules = json!({"rule_set": "limits", "flow": "pay", "rules": [rule]});
    let changes =
        vec![change(ObjectKind::Flow, "pay", &flow), change(ObjectKind::RuleSet, "limits", &rules)];
    let change_set = ChangeSet::new("first", "a test", changes);
    handle.changes().propose(Proposal { change_set, author: Author::named("test") }).await.unwrap();

    let decide = |unit: &str, test: bool| {
        let input = json!({"ip": 1, "card": 2, "amount": 5}).as_object().unwrap().clone();
        let request =
            DecideRequest { input, unit: Some(unit.to_owned()), test, ..DecideRequest::default() };
        let handle = handle.clone();
        async move {
            let options = DecideOptions::within(Duration::from_secs(60));
            handle.decide("pay", request, options).await.map(|response| response.outcome).ok()
        }
    };
    let runtime = tokio::runtime::Handle::current();
    let slow = decide("wait-in-rules", false);
    let slow = std::thread::spawn(move || runtime.block_on(slow));

    IN_RULES.wait();
    let while_running = decide("calm", true).await;
    IN_RULES.wait();

    assert_eq!(slow.join().unwrap(), Some(Outcome::Approve));
    assert_eq!(while_running, Some(Outcome::Decline));
    assert_eq!(decide("calm", true).await, Some(Outcome::Decline));
}
