//! The command `verdict admin experiment results`.

use serde_json::json;

use super::support::{change, decide, draft, put, report, result_when, start};
use crate::admin::Operator;
use crate::cluster::harness::{Cluster, Program};

#[test]
fn the_command_shows_a_result_and_writes_its_files() {
    let cluster = Cluster::up(1, &["--empty"]);
    let operator = Operator { key: cluster.folder.path().join("cluster/operator.key"), cluster };
    let cluster = &operator.cluster;
    let revision = start(cluster, &draft("e"));
    let converts = |unit: &u64| {
        let is_strict = decide(cluster, 0, *unit, revision)["experiment"]["arm"] == "strict";
        is_strict != unit.is_multiple_of(5)
    };
    let outcome = |unit| {
        let unit = format!("card-{unit}");
        json!({ "id": unit, "unit": unit, "metric": "converted", "value": true })
    };
    let outcomes: Vec<_> = (0..260).filter(converts).map(outcome).collect();
    assert_eq!(report(cluster, 0, &outcomes).status, 200);
    let served = result_when(cluster, 0, "e", |result| {
        let sum = |arm: usize| result["metrics"][0]["arms"][arm]["sum"].as_f64().unwrap_or(0.0);
        result["units"] == 260 && sum(0) + sum(1) == outcomes.len() as f64
    });

    let shown = operator.run(&["experiment", "results", "e", "--svg", "e.svg", "--html", "e.html"]);
    assert_eq!(shown["metrics"], served["metrics"]);
    let read = |name| std::fs::read_to_string(operator.path(name)).unwrap();
    assert!(read("e.svg").contains("<circle") && read("e.html").contains(&read("e.svg")));

    let mut command = Program::current().command();
    command.args(["admin", "--key"]).arg(&operator.key).args(["experiment", "results", "e"]);
    let text = String::from_utf8(command.output().unwrap().stdout).unwrap();
    assert!(text.contains("·│·") && text.contains('●'), "{text}");
    assert!(text.lines().last().unwrap().starts_with("Ship strict: it is better"), "{text}");
    assert_ne!(operator.run_with(&operator.key, &["experiment", "results", "other"]).code, Some(0));
}

#[test]
fn a_guardrail_that_is_newer_than_its_outcomes_is_named_before_any_checkpoint() {
    let cluster = Cluster::up(1, &["--empty"]);
    decide(&cluster, 0, 0, start(&cluster, &draft("e")));
    result_when(&cluster, 0, "e", |result| result["units"] == 1);
    let loss = json!({ "metric": "loss", "type": "sum", "source": { "outcome": "loss" } });
    let mut experiment = cluster.get(0, "/v1/objects/experiment/e", 0).unwrap().body["body"].take();
    experiment["guardrails"] = json!([{ "metric": "loss" }]);
    change(&cluster, &[put("metric", "loss", &loss), put("experiment", "e", &experiment)]);
    let result =
        result_when(&cluster, 0, "e", |result| result["metrics"][1]["arms"][0].is_object());
    let health = result["health"].to_string();
    assert!(
        health.contains("loss was added after") && !health.contains("converted was"),
        "{health}"
    );
}
