//! Tests of the demo's records in a real process: stored flows, and the export.

use std::path::Path;

use serde_json::{Value as Json, json};
use verdict_decisions::decision::REDACTED;

use crate::commands::run;
use crate::flows::{copy, decided};
use crate::process::{KEY, Node, VIEWER_KEY, eventually};

fn start_demo(folder: &Path) -> Node {
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/demo"), &folder.join("catalogue"));
    let node = Node::start_in(folder);
    eventually(|| node.get("/v1/status").json(), |status| status["flows"][2] == "payment");
    node
}

fn payment(account: &str) -> Json {
    json!({"amount": 90, "currency": "EUR", "account_id": account, "card_id": "tok-1", "channel": "online"})
}

/// Runs the export, and returns its exit status and its lines.
fn export(node: &Node, key: &str, since: &str) -> (Option<i32>, Vec<Json>) {
    let arguments = ["export-decisions", "--url", &node.address, "--since", since, "--out", "all"];
    let output = run(&node.folder, key, &arguments);
    assert!(output.stdout.starts_with(b"Wrote "), "{output:?}");
    let text = std::fs::read_to_string(node.folder.join("all"));
    let text = text.unwrap_or_else(|error| panic!("{error}: {output:?}"));
    (output.status.code(), text.lines().map(|line| line.parse().expect("JSON")).collect())
}

#[test]
fn the_journal_alone_explains_the_decisions_of_each_demo_flow() {
    let (before, after) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut node = start_demo(before.path());
    let responses = [
        decided(&node, "payment", &payment("acc-1")),
        decided(&node, "message", &json!({"text": "You won a prize, act now", "sender": "x"})),
        decided(&node, "merchant_onboarding", &json!({"name": "Star", "description": "casino"})),
    ];
    let path =
        |response: &Json| format!("/v1/decisions/{}", response["decision_id"].as_str().unwrap());
    let explanations = responses.each_ref().map(|response| node.get(&path(response)).json());
    node.kill();

    // The other node has the journal, but neither the history nor the models.
    crate::process::write_files(&after.path().join("catalogue"), crate::fixture::FILES);
    Node::start_in(after.path()).terminate();
    let journal = after.path().join("data/journal");
    std::fs::remove_dir_all(&journal).unwrap();
    copy(&before.path().join("data/journal"), &journal);
    let mut node = Node::start_in(after.path());
    for (response, mut expected) in responses.iter().zip(explanations) {
        let mut explanation = node.get(&path(response)).json();
        assert_eq!(&explanation["decision"], response, "{explanation}");
        let (models, models_before) = (explanation["models"].take(), expected["models"].take());
        assert_eq!(models[0]["unavailable"].is_string(), models_before[0].is_object(), "{models}");
        // Each cluster has aliases of its own.
        for name in ["unit_alias", "aliases"] {
            assert_eq!(explanation[name].take().is_null(), expected[name].take().is_null());
        }
        assert_eq!(explanation, expected);
        let replay = node.post(&format!("{}:replay", path(response)), &json!({})).json();
        assert_eq!(replay["equal"], true, "{replay}");
    }
    // The node's own journal is lost, if it ran long enough to note it.
    let accept_and_export = || {
        for loss in node.get("/v1/admin/losses").json()["losses"].as_array().unwrap() {
            assert_eq!(loss["part"], "the whole journal", "{loss}");
            node.post("/v1/admin/losses/accept", &json!({ "ids": [loss["id"]] }));
        }
        export(&node, KEY, "2020-01-01")
    };
    let (_, lines) = eventually(accept_and_export, |(status, _)| *status == Some(0));
    assert!(lines.iter().rev().map(|line| &line["decision"]).eq(&responses), "{lines:?}");

    // Records that cannot be read are never left out in silence.
    node.kill();
    std::fs::remove_dir_all(journal.join("flows")).unwrap();
    assert_eq!(export(&Node::start_in(after.path()), KEY, "2020-01-01"), (Some(3), Vec::new()));
}

#[test]
fn an_export_has_each_decision_once_and_protects_sensitive_fields() {
    let folder = tempfile::tempdir().unwrap();
    let node = start_demo(folder.path());
    // The export needs two pages for them.
    let accounts: Vec<String> = (0..1_020).map(|number| format!("acc-{number}")).collect();
    let pay = |account: &String| {
        node.post("/v1/decisions/payment", &json!({"input": payment(account)})).json()
    };
    let responses: Vec<Json> = accounts.iter().map(pay).collect();
    let outcome = json!({"id": "o", "decision_id": responses[1_019]["decision_id"], "metric": "fraud", "value": 1});
    assert_eq!(node.post("/v1/outcomes", &json!({"outcomes": [outcome]})).status, 200);
    assert!(node.delete("/v1/units/acc-1018").status < 300);

    let (_, lines) = export(&node, KEY, "2020-01-01");
    assert!(lines.iter().rev().map(|line| &line["decision"]).eq(&responses));
    assert_eq!((&lines[0]["input"], &lines[0]["unit"]), (&payment("acc-1019"), &json!("acc-1019")));
    assert_eq!(lines[0]["observed"][0]["metric"], "fraud");
    assert_eq!(lines[1]["erased"], true);
    assert!(!lines[1].to_string().contains("acc-"), "{}", lines[1]);

    let (_, lines) = export(&node, VIEWER_KEY, "2020-01-01");
    assert_eq!(lines[0]["input"]["card_id"], REDACTED);
    let text = Json::from(lines).to_string();
    assert!(!text.contains("acc-") && !text.contains("tok-"));
    assert_eq!(export(&node, KEY, "2999-01-01"), (Some(0), Vec::new()));
}
