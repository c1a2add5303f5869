//! The demos: `scripts/demo-experiment`, which checks each part of its story itself, and a challenger
//! in the demo catalogue.

use std::net::TcpStream;
use std::process::Command;

use serde_json::json;
use verdict_tests::ports::PortBlock;

use super::support::{change, put, result_when, revision_of, send, verb};
use crate::admin::Operator;
use crate::process::VERDICT;

#[test]
#[ignore = "long: thousands of decisions"]
fn the_demo_holds_and_leaves_only_its_report() {
    let (folder, ports) = (tempfile::tempdir().unwrap(), PortBlock::claim().unwrap());
    let output =
        Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/demo-experiment"))
            .args(["--verdict", VERDICT, "--report", "report.html", "--base-port"])
            .arg(ports.first().to_string())
            .env("TMPDIR", folder.path())
            .current_dir(folder.path())
            .output()
            .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains("Every part held"), "{text}");
    assert!(!text.contains("warning"), "{text}");

    let left = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(left.collect::<Vec<_>>(), ["report.html"]);
    for node in 1..=3 {
        assert!(TcpStream::connect(("127.0.0.1", ports.first() + 10 * node)).is_err());
    }
}

#[test]
fn a_challenger_of_the_demo_s_model_is_tested_shipped_and_withdrawn() {
    let operator = Operator::new(2);
    let cluster = &operator.cluster;
    let demo = concat!(env!("CARGO_MANIFEST_DIR"), "/../../node/demo/models/message-fraud");
    std::fs::create_dir(operator.path("next")).unwrap();
    for (path, mut bytes) in verdict_cli::catalogue_dir::read_dir(demo.as_ref()).unwrap() {
        // One more byte gives the folder another hash.
        bytes.extend((path == "model.json").then_some(b' '));
        std::fs::write(operator.path("next").join(path), bytes).unwrap();
    }
    operator.run(&["model", "push", "next", "--name", "challenger"]);
    change(
        cluster,
        &[
            put(
                "metric",
                "slow",
                &json!({ "metric": "slow", "type": "mean", "source": { "decision": "latency" } }),
            ),
            put(
                "experiment",
                "e",
                &json!({ "experiment": "e", "metrics": ["slow"], "arms": [
                    { "name": "old", "weight": 50, "variant": "on" },
                    { "name": "new", "weight": 50, "variant": "next" },
                ]}),
            ),
            put(
                "flag",
                "message-model",
                &json!({
                    "state": "ENABLED", "defaultVariant": "on", "experiment": "e",
                    "variants": { "on": "message-fraud", "next": "challenger", "off": "none" },
                    "targeting": { "if": [{ "==": [{ "var": "known_contact" }, true] }, "off", null] },
                }),
            ),
        ],
    );
    let challenged = |revision| {
        let asks_challenger = |unit: &u32| {
            let body =
                json!({ "unit": format!("u{unit}"), "input": { "text": "see you at home" } });
            let decision = cluster.post(1, "/v1/decisions/message", &body, revision).unwrap().body;
            assert_eq!(decision["degraded"], json!([]), "{decision}");
            decision.to_string().contains("challenger")
        };
        (0..40).filter(asks_challenger).collect::<Vec<_>>()
    };
    let started = verb(cluster, "e", "start");
    let in_arm = challenged(started);
    let result = result_when(cluster, 0, "e", |result| result["units"] == 40);
    assert_eq!(result["arms"][1]["units"], in_arm.len());
    assert!((10..30).contains(&in_arm.len()));
    let shipped = send(cluster, 1, "/v1/experiments/e:ship", json!({ "arm": "new" }));
    assert_eq!(challenged(revision_of(&shipped)).len(), 40);
    let undone = send(cluster, 0, "/v1/rollback", json!({ "to_revision": started }));
    assert_eq!(challenged(revision_of(&undone)), in_arm);
}
