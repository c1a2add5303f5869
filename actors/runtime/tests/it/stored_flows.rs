//! Tests of records whose revision is no longer in the catalogue's history.

use std::sync::Arc;

use serde_json::json;
use verdict_actors::{DecisionResponse, Handle, Runtime, RuntimeOptions};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::{Catalogue, Change, Limits, MemoryLog};
use verdict_decisions::{DecideRequest, ExplainOptions};

use crate::support::{
    Node, TIMEOUT, decide, json_of, now, payment, payment_rules, propose, put, request, restart,
};

const AS_OPERATOR: ExplainOptions = ExplainOptions { may_see_sensitive: true };

/// Starts a node with a history of four entries and a journal of 128 KiB.
async fn small_node() -> Node {
    let folder = tempfile::tempdir().unwrap();
    let catalogue = Catalogue::new(Limits { history_entries_max: 4, ..Limits::default() });
    let mut options = RuntimeOptions::new(folder.path(), Arc::new(MemoryLog::new(catalogue, now)));
    (options.journal.segment_bytes, options.journal.bytes_max) = (64 << 10, 128 << 10);
    let handle = Runtime::start(options).await.unwrap().0;
    propose(&handle, "first", payment()).await.unwrap();
    Node { handle, folder }
}

async fn pay(handle: &Handle, request_id: &str) -> DecisionResponse {
    let input = json!({"card": "stolen", "amount": 2_000, "holder": "Ada"});
    let request = DecideRequest { request_id: Some(request_id.into()), ..request(input) };
    decide(handle, "payment", request).await.unwrap()
}

/// Changes the rules and the list, so that none of them would hit a payment any more.
async fn change_flow(handle: &Handle, number: u32) {
    let list = json!({"entries": [{"value": format!("other-{number}")}]});
    let changes = vec![
        put(ObjectKind::RuleSet, "payment_risk", &payment_rules(5_000 + number)),
        put(ObjectKind::List, "blocked_cards", &list),
    ];
    propose(handle, &format!("change-{number}"), changes).await.unwrap();
}

async fn trim_history(handle: &Handle, revision: u64) {
    for number in 10..15 {
        change_flow(handle, number).await;
    }
    assert!(handle.log().catalogue().at_revision(revision).is_err());
}

fn stored_files(node: &Node, extension: &str) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(node.folder.path().join("journal/flows")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
}

async fn drain_and_restart(node: Node) -> Node {
    node.handle.drain(TIMEOUT).await;
    restart(node).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_is_read_explained_replayed_and_exported_without_its_history() {
    let mut node = small_node().await;
    let response = pay(&node.handle, "first").await;
    let id = &response.decision_id;
    assert_eq!(json_of(&response)["rules"]["hits"], json!(["blocked", "large"]));
    let explained = node.handle.records().explain(id, AS_OPERATOR).await.unwrap();
    trim_history(&node.handle, response.revision).await;
    for _ in 0..3 {
        assert_eq!(pay(&node.handle, "first").await.json, response.json);
        assert_eq!(node.handle.records().explain(id, AS_OPERATOR).await.unwrap(), explained);
        assert!(node.handle.records().replay(id, false).await.unwrap().replayed.equal);
        let view = verdict_actors::search::View::Record;
        let page = crate::support::found(&node.handle, Default::default(), true, view).await;
        let [record] = &page[..] else { panic!("{page:?}") };
        assert_eq!(serde_json::to_vec(&record["decision"]).unwrap(), response.json);
        assert_eq!(record["input"]["holder"], "Ada");
        node = drain_and_restart(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_drops_a_flow_with_its_last_record() {
    let node = small_node().await;
    let first = pay(&node.handle, "first").await;
    trim_history(&node.handle, first.revision).await;
    // The four flows in between have no record, so the journal may drop them at any time.
    assert!(stored_files(&node, "flow").len() >= 2);
    assert!(node.handle.records().replay(&first.decision_id, false).await.unwrap().replayed.equal);
    for number in 0..1_000 {
        pay(&node.handle, &number.to_string()).await;
    }
    let last = pay(&node.handle, "last").await;
    let node = drain_and_restart(node).await;
    assert_eq!((stored_files(&node, "flow").len(), stored_files(&node, "chunk").len()), (1, 3));
    let error = node.handle.records().replay(&first.decision_id, false).await.unwrap_err();
    assert_eq!(error.code(), Code::DecisionNotFound);
    assert!(node.handle.records().replay(&last.decision_id, false).await.unwrap().replayed.equal);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_replaces_a_corrupted_flow_for_as_long_as_it_can() {
    let node = small_node().await;
    let response = pay(&node.handle, "first").await;
    change_flow(&node.handle, 1).await;
    for path in stored_files(&node, "chunk") {
        std::fs::write(path, "corrupted").unwrap();
    }
    assert!(
        node.handle.records().replay(&response.decision_id, false).await.unwrap().replayed.equal
    );
    trim_history(&node.handle, response.revision).await;
    let node = drain_and_restart(node).await;
    let error = node.handle.records().replay(&response.decision_id, false).await.unwrap_err();
    assert_eq!(error.code(), Code::StateDamaged);
    assert_eq!(pay(&node.handle, "first").await.json, response.json);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flow_that_cannot_be_stored_is_served_and_stored_later() {
    let node = small_node().await;
    std::fs::remove_dir_all(node.folder.path().join("journal/flows")).unwrap();
    change_flow(&node.handle, 1).await;
    let response = pay(&node.handle, "first").await;
    assert_eq!(json_of(&response)["outcome"], "approve");
    // This record is not compact, like those of older programs.
    let node = drain_and_restart(node).await;
    trim_history(&node.handle, response.revision).await;
    assert!(
        node.handle.records().replay(&response.decision_id, false).await.unwrap().replayed.equal
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_of_another_flow_follows_its_types_and_replays_without_it() {
    let node = small_node().await;
    let refund = |windows| {
        let fields = json!({"card": {"type": "string"}});
        put(
            ObjectKind::Flow,
            "refund",
            &json!({"flow": "refund", "fields": fields, "windows": windows}),
        )
    };
    let last = json!({"of": "last", "over": "1h", "key": "card", "flow": "payment",
        "value": "amount", "where": "listed('blocked_cards', card)"});
    propose(&node.handle, "reader", vec![refund(json!({"paid": last}))]).await.unwrap();
    let read = async |handle: &Handle| {
        let response = decide(handle, "refund", request(json!({"card": "stolen"}))).await.unwrap();
        let explained = handle.records().explain(&response.decision_id, AS_OPERATOR).await.unwrap();
        (response, json!(explained.explanation.windows[0].value))
    };
    pay(&node.handle, "first").await;
    let (response, value) = read(&node.handle).await;
    assert_eq!(value.to_string().trim_matches('"'), "2000");

    let mut changed = crate::support::payment_flow();
    changed["fields"]["amount"]["type"] = json!("float");
    let no_rules = json!({"rule_set": "payment_risk", "flow": "payment", "rules": []});
    let no_rules = put(ObjectKind::RuleSet, "payment_risk", &no_rules);
    let changes = vec![put(ObjectKind::Flow, "payment", &changed), no_rules];
    propose(&node.handle, "type", changes).await.unwrap();
    pay(&node.handle, "second").await;
    assert_eq!(read(&node.handle).await.1, json!(2000.0));

    let changes = payment().into_iter().chain([refund(json!({}))]).collect();
    propose(&node.handle, "no reader", changes).await.unwrap();
    trim_history(&node.handle, response.revision).await;
    let node = drain_and_restart(node).await;
    assert!(
        node.handle.records().replay(&response.decision_id, false).await.unwrap().replayed.equal
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn records_replay_with_their_version_of_a_patched_list() {
    let node = small_node().await;
    let entries: Vec<_> = (0..20_000).map(|it| json!({"value": format!("card-{it}")})).collect();
    let long = put(ObjectKind::List, "blocked_cards", &json!({"entries": entries}));
    propose(&node.handle, "long", vec![long]).await.unwrap();
    let mut responses = Vec::new();
    for (id, patch, hits) in [
        ("add", r#"{"add":[{"value":"STOLEN"}]}"#, json!(["blocked", "large"])),
        ("other", r#"{"remove":["card-7"]}"#, json!(["blocked", "large"])),
        ("remove", r#"{"remove":["STOLEN"]}"#, json!(["large", "velocity"])),
    ] {
        let chunks = stored_files(&node, "chunk").len();
        propose(&node.handle, id, vec![Change::patch("blocked_cards", patch)]).await.unwrap();
        assert!(stored_files(&node, "chunk").len() <= chunks + 2);
        let response = pay(&node.handle, id).await;
        assert_eq!(json_of(&response)["rules"]["hits"], hits);
        responses.push(response);
    }
    trim_history(&node.handle, responses[2].revision).await;
    let node = drain_and_restart(node).await;
    for response in responses {
        let replay = node.handle.records().replay(&response.decision_id, false).await.unwrap();
        assert!(replay.replayed.equal);
    }
}
