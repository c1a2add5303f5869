use verdict_drift::{Bin, DriftReport, FeatureDrift};

use super::*;

fn column(live_shares: [f64; 2], absent: [f64; 2]) -> FeatureDrift {
    let distance = (live_shares[0] - 0.5).abs();
    let bin = |current| Bin { label: String::new(), reference: 0.5, current };
    FeatureDrift {
        name: "x".to_owned(),
        n_current: (500.0 * (1.0 - absent[1])) as u64,
        missing_reference: absent[0],
        missing_current: absent[1],
        distance,
        drifted: distance > 0.1,
        bins: live_shares.map(bin).to_vec(),
        ..FeatureDrift::default()
    }
}

fn flow_with(column: FeatureDrift, role: InputRole) -> FlowFacts {
    let drift = DriftReport { rows_current: 500, features: vec![column], ..DriftReport::default() };
    let model = ModelMonitoring { drift: Some(drift), ..ModelMonitoring::default() };
    FlowFacts {
        decisions: 500,
        shadow_decisions: 500,
        declines: 5,
        inputs: compare_inputs(&model, &[("x", role)]),
        models: vec![model],
        ..FlowFacts::default()
    }
}

fn failed(facts: &FlowFacts) -> Vec<String> {
    let failed = facts.checks().into_iter().filter(|check| check.result == ReadinessResult::Failed);
    failed.map(|check| check.check).collect()
}

#[test]
fn only_differences_of_a_broken_integration_fail() {
    use InputRole::{Growing, LongCount, Request, Time, Window};
    use InputState::{Absent, Alike, Different, Emptier, Expected, Shifted};
    const SAME: [f64; 2] = [0.5, 0.5];
    const HIGHER: [f64; 2] = [0.0, 1.0];
    const LOWER: [f64; 2] = [1.0, 0.0];
    const WHOLE: [f64; 2] = [0.0, 0.0];

    for (role, values, absent, state) in [
        (Request, SAME, [0.0, 0.01], Alike),
        (Request, [0.3, 0.7], WHOLE, Shifted),
        (Request, HIGHER, WHOLE, Different),
        (Request, SAME, [0.0, 0.1], Absent),
        (Request, SAME, [0.6, 1.0], Absent),
        (Time, LOWER, WHOLE, Expected),
        (Time, SAME, [0.0, 1.0], Absent),
        (Growing, HIGHER, WHOLE, Expected),
        (LongCount, HIGHER, WHOLE, Expected),
        (LongCount, LOWER, WHOLE, Emptier),
        (Window, LOWER, [0.3, 0.9], Shifted),
        (Window, SAME, [0.3, 1.0], Absent),
    ] {
        let facts = flow_with(column(values, absent), role);
        assert_eq!(facts.inputs[0].state, state, "{role:?} {values:?} {absent:?}");
        assert_eq!(failed(&facts).is_empty(), state >= Shifted, "{state:?}");
    }
}

#[test]
fn each_missing_part_fails_its_own_check() {
    let healthy = || flow_with(column([0.5, 0.5], [0.0, 0.0]), InputRole::Request);
    assert_eq!(failed(&FlowFacts::default()), ["traffic"]);
    assert_eq!(failed(&FlowFacts { reviews: 300, ..healthy() }), ["outcomes"]);

    let requests = Measures { requests: 600, errors: 100, ..Measures::default() };
    assert_eq!(failed(&FlowFacts { requests, ..healthy() }), ["requests"]);

    let young_models = vec![("risk".to_owned(), TimestampMs(0))];
    assert_eq!(failed(&FlowFacts { young_models, ..healthy() }), ["history"]);

    let mut facts = healthy();
    facts.models.push(ModelMonitoring::default());
    assert!(failed(&facts).is_empty(), "a model that nobody gets holds nothing back");
    facts.models.remove(0);
    assert_eq!(failed(&facts), ["inputs"]);
}

#[test]
fn a_flow_without_a_model_and_with_little_shadow_traffic_gets_warnings() {
    let facts = FlowFacts { decisions: 500, shadow_decisions: 5, ..FlowFacts::default() };

    let warnings =
        facts.checks().into_iter().filter(|check| check.result == ReadinessResult::Warning);
    assert_eq!(Vec::from_iter(warnings.map(|check| check.check)), ["traffic", "labels", "model"]);
}
