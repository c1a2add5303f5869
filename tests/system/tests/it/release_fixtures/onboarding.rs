//! Tests that the sanctions list, dismissal, monitored merchants and patched list of a release still work.

use serde_json::{Value as Json, json};
use tempfile::TempDir;

use super::support::{
    Release, check_replay, differences, read_json, test_later_releases, wait_for_responses,
};
use crate::process::{BACKUP_SECRET, Node, eventually};

const SCREENINGS: &str = "/v1/screenings/onboarding";

test_later_releases!(of_38e8aa1b = RELEASE_38E8AA1B:
    merchants_keep_their_dismissals_and_stay_monitored
    the_backup_restores_dismissals_and_lists
);
test_later_releases!(long of_fc2ac888 = RELEASE_FC2AC888:
    merchants_keep_their_dismissals_and_stay_monitored
    the_backup_restores_dismissals_and_lists
);

fn check_units(node: &Node, recorded: &Json) {
    for unit in ["dismissed", "ended", "found"] {
        let notes = || node.post(&format!("{SCREENINGS}/unit"), &json!({ "unit": unit })).json();
        eventually(|| differences(unit, &recorded["units"][unit], &notes()), Vec::is_empty);
    }
}

fn check_applications(node: &Node) {
    for (merchant, owner, iban, expected) in [
        ("dismissed", "Orlan Vestrakov", "DE99", "approve"),
        ("new", "Orlan Vestrakov", "DE99", "review"),
        ("new", "Nobody Known", "DE01", "decline"),
        // A patch has removed one account and added one, and a resolution has added the last.
        ("new", "Nobody Known", "DE02", "approve"),
        ("new", "Nobody Known", "DE03", "decline"),
        ("new", "Nobody Known", "de 04", "decline"),
    ] {
        let parties = json!([{ "name": owner, "type": "person" }]);
        let input = json!({ "merchant": merchant, "parties": parties, "iban": iban });
        let request = json!({ "input": input, "test": true });

        let decision = node.post("/v1/decisions/onboarding", &request).json();
        assert_eq!(decision["outcome"], expected, "{input}: {decision}");
    }
}

/// The first screening takes the hits of earlier cases on file, and opens no case for them.
fn check_files(node: &Node) {
    for (unit, state) in [("terminated", "confirmed"), ("found", "open")] {
        let read = || node.post(&format!("{SCREENINGS}/file"), &json!({ "unit": unit })).json();
        let file = eventually(read, |file| file["notes"]["carried"].is_array());

        assert_eq!(file["hits"][0]["state"], state, "{file}");
        assert_eq!(file["cases"], json!([file["hits"][0]["case"]]), "{file}");
    }
}

/// Lists the owner of two merchants. Only one of them is still monitored.
fn check_monitoring(node: &Node) {
    let patch = json!({ "add": [{ "value": "Adaro Quenby", "qualifiers": { "id": "103" } }] });
    let change = json!({ "kind": "list", "name": "sanctions", "op": "patch", "body": patch });
    let changed = node
        .post("/v1/changes", &json!({ "request_id": "new", "why": "test", "changes": [change] }));
    assert_eq!(changed.status, 200, "{changed:?}");

    let screening = eventually(
        || node.get(SCREENINGS).json()["screenings"][0].take(),
        |newest| newest["lists"][0]["entries"] == 3 && newest["finished_at"].is_string(),
    );
    assert_eq!(differences("hits", &json!([{ "entry_id": "103" }]), &screening["hits"]), [""; 0]);

    let open_cases = || node.get("/v1/cases").json()["cases"].as_array().map(Vec::len);
    eventually(open_cases, |count| *count == Some(2));
}

fn merchants_keep_their_dismissals_and_stay_monitored(release: &Release) {
    let temporary = TempDir::new().unwrap();
    let folder = release.unpack_folder("onboarding", temporary.path());
    let recorded = read_json(&folder.join("recorded.json"));
    let node = release.start_unpacked(&folder, "");

    // An upgrade from 38e8aa1b adds a screening of its own.
    let mut responses = recorded["responses"].clone();
    let reports = responses.as_object_mut().unwrap().remove(SCREENINGS).unwrap();
    let next = reports["screenings"][0]["number"].as_u64().unwrap() + 1;
    responses[format!("{SCREENINGS}?before={next}")] = reports;
    wait_for_responses(&node, &responses);
    for decision in recorded["decisions"].as_array().unwrap() {
        check_replay(&node, decision["decision_id"].as_str().unwrap(), release.evaluation);
    }
    assert_eq!(node.delete("/v1/units/monitored").status, 409, "the flow has `legal_days`");

    check_units(&node, &recorded);
    check_applications(&node);
    check_files(&node);
    check_monitoring(&node);
}

fn the_backup_restores_dismissals_and_lists(release: &Release) {
    let temporary = TempDir::new().unwrap();
    let folder = release.unpack_folder("onboarding", temporary.path());
    std::fs::remove_dir_all(folder.join("state")).unwrap();

    let settings = format!(
        "[backup]\nsecret = {BACKUP_SECRET:?}\n[archive]\nurl = {:?}\n",
        folder.join("archive")
    );
    let node = release.restore_unpacked(&folder, 0, &settings, None);

    check_units(&node, &read_json(&folder.join("recorded.json")));
    check_applications(&node);
}
