//! The checks of experiments, metrics and labels.

use serde_json::Value as Json;
use verdict_config::definition::ExperimentDefinition;
use verdict_config::flags::Percent;
use verdict_config::{ObjectType, TimestampMs};

fn example(row: ObjectType, members: &str) -> Json {
    let mut value: Json = serde_json::from_str(row.properties().example.1).unwrap();
    let members: serde_json::Map<_, _> = serde_json::from_str(&format!("{{{members}}}")).unwrap();
    value.as_object_mut().unwrap().extend(members);
    value
}

/// Each line has the path of the only fault, and the members that cause it in the kind's example.
fn check(row: ObjectType, lines: &str) {
    for (path, members) in lines.lines().map(|line| line.trim().split_once(' ').unwrap()) {
        let faults =
            row.parse(row.properties().example.0, &example(row, members)).expect_err(members);
        assert_eq!(
            faults.iter().map(|fault| &*fault.path).collect::<Vec<_>>(),
            [path],
            "{members}"
        );
    }
}

#[test]
fn a_metric_has_only_the_options_of_its_type() {
    let lines = r#"cap "cap":5
        winsorize "winsorize":0.99
        winsorize "type":"sum","winsorize":1
        quantile "quantile":0.5
        quantile "type":"quantile"
        denominator "denominator":{"decision":"outcome"}
        denominator "type":"ratio"
        window "type":"duration"
        window "window":"0s"
        covariate "type":"quantile","quantile":0.5,"covariate":{"field":"age"}
        covariate "covariate":{}
        covariate.outcome "source":{"decision":"latency"},"covariate":{"window":"7d"}
        source "source":{"outcome":"a","label":"b"}
        source.field "source":{"decision":"latency","field":"amount"}
        source.values "source":{"outcome":"a","values":[[]]}"#;
    check(ObjectType::Metric, lines);
}

#[test]
fn a_label_can_have_both_values_and_uses_every_entry() {
    let lines = r#"outcomes "outcomes":[]
        silence "silence":"unknown"
        outcomes[1] "outcomes":[{"outcome":"a","means":"positive"},{"outcome":"a","means":"negative"}]"#;
    check(ObjectType::Label, lines);
}

#[test]
fn the_faults_of_an_experiment_have_their_paths() {
    let lines = r#"arms "weights_total":99
        arms "arms":[{"name":"a","weight":100}]
        arms[1] "arms":[{"name":"a","weight":50},{"name":"a","weight":50}]
        flow "arms":[{"name":"a","weight":50},{"name":"b","weight":50,"rules":{"x":"y"}}]
        allocation "allocation":0.0001
        slices[0] "slices":[{"until":5,"weights":[1]}]
        layer.until "layer":{"name":"l","from":5,"until":5}
        forced[0].unit_hash "forced":[{"unit_hash":"card-7","arm":"new"}]
        guardrails[0].method "guardrails":[{"metric":"m","method":"fixed"}]
        analysis.units "analysis":{"method":"group_sequential"}
        analysis.alpha "analysis":{"alpha":0}
        automatic.until "automatic":{"every":"1h","step":5,"until":100,"floor":5}
        automatic.floor "allocation":5,"automatic":{"every":"1h","step":5,"until":100,"floor":51}"#;
    check(ObjectType::Experiment, lines);
}

#[test]
fn an_older_file_does_not_undo_an_automatic_update() {
    let members = r#""allocation":5,"automatic":{"every":"1h","step":5,"until":100,"floor":5}"#;
    let file = example(ObjectType::Experiment, members);
    let mut stored = ExperimentDefinition::from_put("new-checkout", &file, None).unwrap();
    stored.started_at = Some(TimestampMs(1));
    stored.open_allocation();
    stored.open_slice(Percent::new(10.0).unwrap(), vec![1, 9]).unwrap();
    assert_eq!(ExperimentDefinition::from_put("new-checkout", &file, Some(&stored)), Ok(stored));
}
