//! Test of the second copy with real processes: its lag, erasures, and the heir of a destroyed node.

use std::path::PathBuf;
use std::time::Instant;

use serde_json::{Value as Json, json};

use crate::cluster::harness::{Cluster, read_response};
use crate::process::eventually;

fn pay(cluster: &Cluster, node: usize, unit: &str, test: bool) -> String {
    let input = json!({ "amount": 12, "currency": "EUR", "account_id": unit, "card_id": unit });
    let body = json!({ "input": input, "test": test });
    let decided = cluster.post(node, "/v1/decisions/payment", &body, 1).expect("an answer");
    assert_eq!(decided.status, 200, "{}", decided.body);
    decided.body["decision_id"].as_str().expect("an id").to_owned()
}

/// Returns the payments of a card in the last hour, as a node counts them.
fn count(cluster: &Cluster, node: usize, unit: &str) -> Option<u64> {
    let path = format!("/v1/decisions/{}", pay(cluster, node, unit, true));
    let record = cluster.get(node, &path, 0)?.body;
    let is_count = |window: &&Json| window["name"] == r#"window_count("1h", card_id)"#;
    record["windows"].as_array()?.iter().find(is_count)?["value"].as_u64()
}

/// Waits until a node's copy has all that it wrote before this call. Returns the holder's position.
fn wait_for_holder(cluster: &Cluster, node: usize) -> usize {
    let since = Instant::now();
    let read = || {
        let waited = since.elapsed().as_millis() as u64;
        let status = cluster.get(node, "/v1/status", 0).expect("an answer").body;
        (waited, status["runtime"]["journal"]["copy"].clone())
    };
    let (_, copy) = eventually(read, |(waited, copy)| {
        copy["complete"] == true && copy["lag_ms"].as_u64().is_some_and(|lag| lag < *waited)
    });
    cluster.nodes.iter().position(|node| copy["holder"] == node.id).expect("a member")
}

/// Returns the folders of the third node's journal below a folder of each node.
fn folders(cluster: &Cluster, kind: &str) -> Vec<PathBuf> {
    let folders = cluster.nodes.iter().map(|node| node.dir.join("data").join(kind));
    let entries = folders.filter_map(|folder| folder.read_dir().ok()).flatten().flatten();
    entries.map(|entry| entry.path()).filter(|it| it.to_string_lossy().ends_with("0003")).collect()
}

#[test]
fn a_destroyed_node_leaves_its_records_and_counts_but_no_erased_key() {
    let mut cluster = Cluster::up(3, &[]);
    let erase = |cluster: &Cluster, unit: &str| {
        let request = cluster.agent.delete(format!("{}/v1/units/{unit}", cluster.nodes[1].http));
        let answer = read_response(request.header("X-API-Key", &cluster.key).call())?;
        Some((answer.status, answer.body["found"] == true))
    };
    let replay = |cluster: &Cluster, node: usize, id: &str| {
        let answer = cluster.post(node, &format!("/v1/decisions/{id}:replay"), &json!(null), 0)?;
        Some((answer.status, answer.body["equal"] == true))
    };
    let ids = ["kept", "kept", "early", "late"].map(|unit| pay(&cluster, 2, unit, false));
    let counted = count(&cluster, 2, "kept");
    assert!(counted >= Some(2), "{counted:?}");
    assert_eq!(erase(&cluster, "early"), Some((200, true)));
    // A later decision of an erased unit has a new key, which the copy must keep.
    let again = pay(&cluster, 2, "early", false);
    assert_ne!(wait_for_holder(&cluster, 2), 2);
    eventually(|| count(&cluster, 0, "kept"), |seen| *seen == counted);

    cluster.signal(2, "-KILL");
    std::fs::remove_dir_all(cluster.nodes[2].dir.join("data")).expect("its folder");
    let replace = json!({ "request_id": "replace", "why": "its disk is gone" });
    let token = || {
        let answer = cluster.post(0, "/v1/admin/members/3:replace", &replace, 0)?;
        answer.body["token"].as_str().map(str::to_owned)
    };
    let token = eventually(token, Option::is_some).expect("a token");
    // Only the copy has this key.
    assert_eq!(erase(&cluster, "late"), Some((202, true)));
    cluster.add(4, &format!("join = {token:?}"));

    // One member inherits the journal, and one other has its copy.
    let places = || (folders(&cluster, "inherited"), folders(&cluster, "copies"));
    eventually(places, |(inherited, copies)| {
        inherited.len() == 1 && copies.len() == 1 && copies[0].join("complete").exists()
    });
    for id in [&ids[0], &ids[1], &again] {
        eventually(|| replay(&cluster, 3, id), |seen| *seen == Some((200, true)));
    }
    for id in &ids[2..] {
        eventually(|| replay(&cluster, 3, id), |seen| *seen == Some((410, false)));
    }
    eventually(|| count(&cluster, 3, "kept"), |seen| *seen == counted);
}
