//! The test that a learning job of a release goes on from the middle of its rollout.

use serde_json::json;
use tempfile::TempDir;

use super::support::{
    Release, decide, differences, read_json, test_later_releases, wait_for_response,
    wait_for_responses,
};

test_later_releases!(of_38e8aa1b = RELEASE_38E8AA1B:
    a_challenger_keeps_its_lineage_and_its_split_and_is_promoted
);
test_later_releases!(long of_fc2ac888 = RELEASE_FC2AC888:
    a_challenger_keeps_its_lineage_and_its_split_and_is_promoted
);

fn a_challenger_keeps_its_lineage_and_its_split_and_is_promoted(release: &Release) {
    let temporary = TempDir::new().unwrap();
    let folder = release.unpack_folder("learning", temporary.path());
    let recorded = read_json(&folder.join("recorded.json"));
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
    wait_for_response(&node, "/v1/learning/jobs/risk-v2", &json!({ "phase": "promoted" }));
}
