//! A test in which one of three nodes is destroyed under load, folder and all.

use std::collections::HashMap;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Instant;

use serde_json::{Value as Json, json};
use verdict_harness::setup::{Setup, setup};
use verdict_test_support::{until, until_some};
use verdict_tests::chaos::catalogue;
use verdict_tests::chaos::cluster::Cluster;
use verdict_tests::chaos::http::ApiRequest;
use verdict_tests::chaos::journals::{COPY_LAG, count_compacted, wait_copied};
use verdict_tests::chaos::records::read_all;

use crate::process::VERDICT;

/// The first leader.
const LOST: u64 = 1;
const OTHERS: [u64; 2] = [2, 3];
/// Decisions of the lost node that each other node explains and replays.
const EXPLAINED_MAX: usize = 10;

/// A decision that must survive.
struct Paid {
    decision: Json,
    has_outcome: bool,
}

/// Returns the body of a successful response.
async fn ask(cluster: &Cluster, node: u64, request: ApiRequest<'_>) -> Option<Json> {
    cluster.ask(node, request).await.ok().filter(|it| it.status == 200).map(|it| it.body)
}

/// Pays at a node until the loss, and reports outcomes at all nodes in turn.
async fn pay(
    cluster: &Cluster,
    node: u64,
    revision: u64,
    lost_at: &OnceLock<Instant>,
) -> Vec<Paid> {
    let mut answered = Vec::new();
    for turn in (0_u64..).take_while(|_| lost_at.get().is_none()) {
        let input = json!({ "card": format!("card-{}", turn % 12), "amount": turn });
        let body = json!({ "request_id": format!("{node}-{turn}"), "input": input });
        let request = ApiRequest::post("/v1/decisions/pay", &body).at_least(revision);
        let Some(decision) = ask(cluster, node, request).await else { continue };
        let (at, id) = (Instant::now(), &decision["decision_id"]);
        let outcome = json!({ "id": id, "decision_id": id, "metric": "chargeback", "value": 1 });
        let outcomes = json!({ "outcomes": [outcome] });
        let has_outcome = turn.is_multiple_of(2)
            && ask(cluster, 1 + turn % 3, ApiRequest::post("/v1/outcomes", &outcomes))
                .await
                .is_some()
            && lost_at.get().is_none();
        answered.push((at, Paid { decision, has_outcome }));
    }
    let lost_at = *lost_at.get().unwrap();
    answered.retain(|(at, paid)| node != LOST || paid.has_outcome || *at + COPY_LAG < lost_at);
    answered.into_iter().map(|(_, paid)| paid).collect()
}

/// Checks that a node finds all decisions with their outcomes, and explains and replays the lost ones.
async fn check_found(cluster: &Cluster, node: u64, [lost, second, third]: [&[Paid]; 3]) {
    // The first reads may still wait for the lost node.
    let records = until_some("an export of the cluster", async || {
        read_all(cluster, node, "records", "").await.ok()
    })
    .await;
    let records: HashMap<&Json, &Json> = records.iter().map(|it| (&it["decision"], it)).collect();
    let listed = read_all(cluster, node, "decisions", "").await.unwrap();
    assert_eq!(listed.len(), records.len());
    for Paid { decision, has_outcome } in lost.iter().chain(second).chain(third) {
        let record = records.get(decision).unwrap_or_else(|| panic!("{node} lacks {decision}"));
        assert!(!has_outcome || record["observed"][0]["metric"] == "chargeback", "{record}");
    }
    for Paid { decision, has_outcome } in
        lost.iter().rev().step_by(lost.len().div_ceil(EXPLAINED_MAX))
    {
        let path = format!("/v1/decisions/{}", decision["decision_id"].as_str().unwrap());
        let explained = cluster.ask(node, ApiRequest::get(&path)).await.unwrap().body;
        assert_eq!(&explained["decision"], decision, "{explained}");
        let hits = explained["hits"].as_array().unwrap();
        assert!(hits.iter().any(|hit| hit["id"] == "epoch"), "{explained}");
        assert!(!has_outcome || explained["observed"][0].is_object(), "{explained}");
        let path = format!("{path}:replay");
        let replayed = cluster.ask(node, ApiRequest::post(&path, &json!({}))).await.unwrap().body;
        assert_eq!(replayed["equal"], true, "{replayed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: loses a node under load"]
async fn the_others_find_explain_and_replay_the_decisions_of_a_destroyed_node() {
    let folder = tempfile::tempdir().unwrap();
    let setup = Setup { network: "lan", sections: "[journal]\nsegment_seconds = 1\n", ..setup(1) };
    let cluster =
        &Cluster::start_with(Path::new(VERDICT), folder.path(), 3, 1, setup).await.unwrap();
    let first = json!({ "request_id": "first", "why": "a test", "changes": catalogue::first() });
    let change = async || ask(cluster, LOST, ApiRequest::post("/v1/changes", &first)).await;
    let revision = until_some("the flow", change).await["revision"].as_u64().unwrap();

    let lost_at = &OnceLock::new();
    let destroy = async {
        until("a compacted segment", || count_compacted(cluster, LOST) > 0).await;
        wait_copied(cluster).await.unwrap();
        lost_at.set(Instant::now()).unwrap();
        cluster.remove_node(LOST);
        std::fs::remove_dir_all(cluster.dir(LOST).join("data")).unwrap();
    };
    let [one, two, three] = [LOST, 2, 3].map(|node| pay(cluster, node, revision, lost_at));
    let ((), lost, second, third) = tokio::join!(destroy, one, two, three);
    assert!(lost.iter().any(|paid| paid.has_outcome), "{} decisions, no outcome", lost.len());

    for node in OTHERS {
        check_found(cluster, node, [&lost, &second, &third]).await;
    }
    // After the removal, one node owns the lost journal, and the other one has its copy.
    cluster.change_member(LOST, "remove").await.unwrap();
    wait_copied(cluster).await.unwrap();
    for node in OTHERS {
        check_found(cluster, node, [&lost, &second, &third]).await;
    }
}
