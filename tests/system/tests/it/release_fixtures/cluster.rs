//! Tests that a member's state folder and the archive of a released cluster open whole, and that
//! people can go on with their work. The other member is gone, so only its copy has its records.

use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};
use tempfile::TempDir;

use super::support::{
    Release, check_replay, decide, read_json, test_later_releases, wait_for_response,
};
use crate::process::{BACKUP_SECRET, Node, eventually, reserve_addresses};

const PERSON: &str = "ann@example.com";
/// The unit that a resolution has put on a list.
const LISTED_CARD: &str = "card-5";

test_later_releases!(of_c3f7ba82 = RELEASE_C3F7BA82:
    the_state_folder_has_the_work_of_people_and_the_records_of_both_members
    the_backup_in_the_archive_restores_the_same
);
test_later_releases!(long of_fc2ac888 = RELEASE_FC2AC888:
    the_state_folder_has_the_work_of_people_and_the_records_of_both_members
    the_backup_in_the_archive_restores_the_same
);
test_later_releases!(long of_38e8aa1b = RELEASE_38E8AA1B:
    the_state_folder_has_the_work_of_people_and_the_records_of_both_members
    the_backup_in_the_archive_restores_the_same
);

/// Unpacks the fixture. Returns its folder, and the settings that a node needs there.
fn unpack(release: &Release, temporary: &TempDir) -> (PathBuf, String) {
    let folder = release.unpack_folder("cluster", temporary.path());
    // Another program may listen at the address that the other member had.
    let [nobody, ..] = reserve_addresses();
    let archive = folder.join("archive");
    let store = format!("[archive]\nurl = {archive:?}\n[backup]\nsecret = {BACKUP_SECRET:?}\n");
    (folder, format!("peer_routes = {{ 2 = {nobody:?} }}\n{store}"))
}

/// Sends a request that must succeed, with the person's session.
fn send_as_person(node: &Node, recorded: &Json, path: &str, body: &Json) -> Json {
    let session = recorded["session"].as_str().unwrap();
    let headers = [("X-API-Key", session), ("Content-Type", "application/json")];
    let response = node.request("POST", path, &headers, body.to_string().as_bytes());
    assert_eq!(response.status, 200, "{path}: {response:?}");
    response.json()
}

fn check_records(release: &Release, node: &Node, recorded: &Json) {
    let responses = recorded["responses"].as_object().unwrap();
    assert_eq!(responses.len(), 28);
    for (path, response) in responses {
        wait_for_response(node, path, response);
    }
    for decision in recorded["decisions"].as_array().unwrap() {
        check_replay(node, decision["decision_id"].as_str().unwrap(), release.evaluation);
    }
    assert_eq!(node.delete("/v1/units/card-1").status, 409, "the unit has a hold");
}

fn check_cases(node: &Node, recorded: &Json) {
    let cases = recorded["responses"]["/v1/cases"]["cases"].as_array().unwrap();
    let taken = cases.iter().find(|case| case["lease"].is_object()).unwrap();
    let path = format!("/v1/cases/{}:resolve", taken["id"]);
    let resolved = send_as_person(node, recorded, &path, &json!({ "reason": "fraud" }));
    assert_eq!(resolved["reviews"][0]["lease"]["reviewer"], PERSON, "{resolved}");

    let open = cases.iter().find(|case| case["lease"].is_null()).unwrap();
    let next = send_as_person(node, recorded, "/v1/cases:next", &json!({ "queue": "desk" }));
    assert_eq!(next["case"]["id"], open["id"]);

    // A new decision opens a case, and no old decision opens one again.
    let decision = decide(node, "payment", &json!({ "card": "new", "amount": 1000 }));
    let others = cases.iter().filter(|case| *case != taken);
    let mut expected: Vec<Json> = others.map(|case| json!({ "id": case["id"] })).collect();
    expected.push(json!({ "decisions": [decision["decision_id"]] }));
    wait_for_response(node, "/v1/cases", &json!({ "cases": expected }));
}

fn check_list(node: &Node) {
    for (card, outcome) in [(LISTED_CARD, "decline"), ("card-4", "approve")] {
        let decision = decide(node, "payment", &json!({ "card": card, "amount": 1 }));
        assert_eq!(decision["outcome"], outcome, "{decision}");
    }
}

fn check_drafts(node: &Node, recorded: &Json) {
    for name in ["approved", "waiting"] {
        let path = format!("/v1/drafts/{name}");
        let content = json!({ "content": recorded["responses"][&path]["draft"]["content"] });
        let publish = format!("{path}/publish");
        if name == "waiting" {
            assert_eq!(node.post(&publish, &content).json()["code"], "VD0616");
            send_as_person(node, recorded, &format!("{path}/approve"), &content);
        }
        send_as_person(node, recorded, &publish, &content);
        let object = format!("/v1/objects/setting/{name}");
        wait_for_response(node, &object, &json!({ "body": { "limit": 1 } }));
    }
}

fn check_all(release: &Release, node: &Node, folder: &Path) {
    let recorded = read_json(&folder.join("recorded.json"));
    check_records(release, node, &recorded);
    check_cases(node, &recorded);
    check_list(node);
    check_drafts(node, &recorded);
}

fn the_state_folder_has_the_work_of_people_and_the_records_of_both_members(release: &Release) {
    let temporary = TempDir::new().unwrap();
    let (folder, settings) = unpack(release, &temporary);
    let node = release.start_unpacked(&folder, &settings);
    check_all(release, &node, &folder);
    check_own_backup(&node);
}

/// The release's backup needs no adoption. Without an id, a cluster verifies only a backup that it owns.
fn check_own_backup(node: &Node) {
    let path = "/v1/admin/backups";
    node.post(path, &json!({ "verify": true }));

    let list = eventually(|| node.get(path).json(), |list| list["job"]["done"] == true);
    assert!(list["job"]["error"].is_null(), "{list}");
    assert!(!list["backups"][0]["verified_at"].is_null(), "{list}");
    assert_eq!(list["others"], json!([]));
}

fn the_backup_in_the_archive_restores_the_same(release: &Release) {
    let temporary = TempDir::new().unwrap();
    let (folder, settings) = unpack(release, &temporary);
    std::fs::remove_dir_all(folder.join("state")).unwrap();
    let node = release.restore_unpacked(&folder, 0, &settings, None);
    // Responses name both old members as missing, until an operator accepts that.
    let losses = node.get("/v1/admin/losses").json()["losses"].take();
    assert_eq!([&losses[0]["node_id"], &losses[1]["node_id"]], [1, 2], "{losses}");
    let ids = json!({ "ids": [losses[0]["id"], losses[1]["id"]] });
    eventually(|| node.post("/v1/admin/losses/accept", &ids), |response| response.status == 200);
    check_all(release, &node, &folder);
}
