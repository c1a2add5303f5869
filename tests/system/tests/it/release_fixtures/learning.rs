//! The test that a learning job of a release goes on from the middle of its rollout.

use serde_json::{Value as Json, json};
use tempfile::TempDir;

use super::support::{
    Release, decide, differences, read_json, test_later_releases, wait_for_response,
    wait_for_responses,
};

const JOB: &str = "/v1/learning/jobs/risk-v2";

test_later_releases!(of_38e8aa1b = RELEASE_38E8AA1B:
    a_challenger_keeps_its_lineage_and_its_split_and_is_promoted
);
test_later_releases!(long of_fc2ac888 = RELEASE_FC2AC888:
    a_challenger_keeps_its_lineage_and_its_split_and_is_promoted
);

/// Removes the values that fc2ac888 added to its responses for older clients. It did not store them.
fn remove_unstored_defaults(responses: &mut Json) {
    let remove = |object: &mut Json, field: &str| {
        object.as_object_mut().unwrap().remove(field).unwrap();
    };

    for field in ["recent_rows", "replay"] {
        let job = &mut responses[JOB]["job"];
        remove(&mut job["definition"]["data"], field);
        remove(&mut job["result"]["manifest"]["query"]["data"], field);

        let version = &mut responses["/v1/lineage/risk-v2"]["versions"][0];
        remove(&mut version["manifest"]["query"]["data"], field);
    }
    remove(&mut responses[JOB]["job"]["definition"]["gates"], "gain_min");
}

fn a_challenger_keeps_its_lineage_and_its_split_and_is_promoted(release: &Release) {
    let temporary = TempDir::new().unwrap();
    let folder = release.unpack_folder("learning", temporary.path());
    let mut recorded = read_json(&folder.join("recorded.json"));
    if release.commit == "fc2ac888" {
        remove_unstored_defaults(&mut recorded["responses"]);
    }

    let node = release.start_unpacked(&folder, "");
    wait_for_responses(&node, &recorded["responses"]);
    wait_for_response(&node, "/v1/rollouts/risk-v2", &json!({ "nodes": [{ "ready": true }] }));

    let payments = recorded["payments"].as_array().unwrap();
    assert!(payments.iter().any(|payment| payment["decision"]["exposures"][0]["arm"] == "canary"));
    for payment in payments {
        let decision = decide(&node, "checkout", &payment["input"]);
        for field in ["outcome", "risk", "exposures", "degraded"] {
            assert_eq!(differences(field, &payment["decision"][field], &decision[field]), [""; 0]);
        }
    }

    let forced =
        node.post("/v1/rollouts/risk-v2:force", &json!({ "request_id": "on", "why": "test" }));
    assert_eq!(forced.status, 200, "{forced:?}");
    wait_for_response(&node, "/v1/objects/alias/risk", &json!({ "body": { "model": "risk-v2" } }));
    wait_for_response(&node, JOB, &json!({ "phase": "promoted" }));
}
