//! The command `verdict admin experiment results`.

use serde_json::json;

use super::support::{decide, draft, report, result_when, start};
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
