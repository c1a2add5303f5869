//! Flags of challengers by OFREP.

use std::io::{BufRead, BufReader};

use serde_json::{Value as Json, json};

use super::{Run, one_node};
use crate::experiments::support::{change, put};
use crate::process::eventually;

const FLAGS: &str = "/ofrep/v1/evaluate/flags";

#[test]
fn two_rollouts_split_their_flags_by_the_targeting_key() {
    let cluster = one_node("");
    let context = |key: &str| json!({ "context": { "targetingKey": key } });
    let evaluate = |path: &str, key: &str| cluster.post(0, path, &context(key), 0).unwrap().body;
    let flag = json!({ "state": "ENABLED", "variants": { "on": true, "off": false },
        "defaultVariant": "off" });
    change(&cluster, &["a", "b"].map(|key| put("flag", key, &flag)));
    let mut runs = ["a", "b"].map(|key| {
        let steps = [json!({ "share": 50, "samples_min": 0 })];
        let rollout = json!({ "rollout": key, "flags": { key: "on" }, "steps": steps });
        let (run, path) = (Run::begin(&cluster, &rollout), format!("{FLAGS}/{key}"));
        eventually(|| evaluate(&path, &run.card("canary")), |it| it["value"] == true);
        assert_eq!(evaluate(&path, "")["value"], false);
        run
    });
    for key in (0..60).map(|number| format!("user-{number}")) {
        let all: Json = evaluate(FLAGS, &key);
        for (position, run) in runs.iter().enumerate() {
            assert_eq!(all["flags"][position]["value"], run.arm(50, &key) == "canary");
        }
    }

    let (http, body) = (&cluster.nodes[0].http, context(&runs[0].card("canary")).to_string());
    let fetch = |tag: &str| {
        let request = cluster.agent.post(format!("{http}{FLAGS}")).content_type("application/json");
        request.header("x-api-key", &cluster.key).header("if-none-match", tag).send(&body).unwrap()
    };
    let tag = fetch("\"none\"").headers()["etag"].to_str().unwrap().to_owned();
    assert_eq!(fetch(&tag).status(), 304);
    let stream = cluster.agent.get(format!("{http}/ofrep/v1/events")).header("last-event-id", "0");
    let stream = stream.header("x-api-key", &cluster.key).call().unwrap().into_body();
    let lines = BufReader::new(stream.into_reader()).lines().map(Result::unwrap);
    let mut events = lines.filter(|line| line.contains("refetchEvaluation"));
    let first = events.next().unwrap();
    runs[0].verb(&cluster, "abort", json!({}));
    assert_ne!(events.next().unwrap(), first);
    assert_eq!(fetch(&tag).status(), 200);
    assert_eq!(evaluate(FLAGS, &runs[0].card("canary"))["flags"][0]["value"], false);
}
