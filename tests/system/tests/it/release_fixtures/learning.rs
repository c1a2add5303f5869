//! The test that a learning job of 38e8aa1b goes on from the middle of its rollout.

use serde_json::json;
use tempfile::TempDir;

use super::RELEASE_38E8AA1B as RELEASE;
use super::support::{decide, differences, read_json, wait_for_response, wait_for_responses};

#[test]
fn a_challenger_keeps_its_lineage_and_its_split_and_is_promoted() {
    let temporary = TempDir::new().unwrap();
    let folder = RELEASE.unpack_folder("learning", temporary.path());
    let recorded = read_json(&folder.join("recorded.json"));
    let node = RELEASE.start_unpacked(&folder, "");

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
