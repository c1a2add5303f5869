//! Caps that could erase a metric, hide harm or change what a metric measures.

use super::*;

/// Returns a run whose arm wins on the primary metric. Each arm has 5,000 units, with these values
/// of the guardrail and their numbers. The other units have the value `usual`.
fn guarded(guardrail: Json, usual: f64, arms: [&[(f64, u64)]; 2]) -> Run {
    let mut run = Run::new(json!({ "guardrails": [guardrail] }));
    run.both(5_000, &[1_250], &[2_000]);
    for (arm, values) in (0..).zip(arms) {
        let others = 5_000 - values.iter().map(|(_, units)| units).sum::<u64>();
        for &(value, units) in values.iter().chain(&[(usual, others)]) {
            run.measure(cell(0, arm), 1, [value, 0.0], units);
        }
    }
    run
}

#[test]
fn rare_losses_are_not_capped_at_the_usual_value() {
    for usual in [0.0, 1.0] {
        let run =
            guarded(json!({ "metric": "capped_loss" }), usual, [&[(100.0, 6)], &[(100.0, 65)]]);
        assert_eq!(run.result().metrics[1].winsorized_at, Some(100.0));
        run.advises(Action::KeepControl, "worse on the guardrail capped_loss");
    }
}

#[test]
fn harm_above_the_cap_counts_and_one_outlier_does_not() {
    let control: &[_] = &[(1.0, 500)];
    let harmful: &[_] = &[(1.0, 440), (100.0, 60)];
    let outlier: &[_] = &[(1.0, 499), (1e9, 1)];
    for (metric, winsorized_at) in [("capped_loss", Some(1.0)), ("cut_loss", None)] {
        for (margin, action) in [(None, Action::KeepControl), (Some(1.0), Action::Continue)] {
            let guardrail = json!({ "metric": metric, "margin": margin });
            let run = guarded(guardrail.clone(), 0.0, [control, harmful]);
            assert_eq!(run.result().metrics[1].winsorized_at, winsorized_at);
            run.advises(action, metric);
            guarded(guardrail, 0.0, [control, outlier]).advises(Action::Ship, "passes");
        }
    }
}

#[test]
fn a_guardrail_whose_arms_are_at_its_cap_does_not_pass() {
    let run = guarded(json!({ "metric": "capped_median" }), 1.0, [&[], &[]]);
    run.advises(Action::Continue, "at the metric's `cap`");
}

#[test]
fn a_quantile_at_its_cap_proves_no_margin() {
    let guardrail = json!({ "metric": "capped_median", "margin": 0.5 });
    let run = guarded(guardrail, 100.0, [&[], &[(0.89, 2_490), (0.9, 2_510)]]);
    run.advises(Action::Continue, "a quantile is at the metric's `cap`");
}

#[test]
fn a_busy_unit_keeps_its_ratio() {
    for (name, winsorized_at) in [("capped_ratio", Some(2.0)), ("cut_ratio", None)] {
        let mut run = Run::new(json!({ "metrics": [name] }));
        for (arm, busy) in [(0, 10.0), (1, 1_000.0)] {
            run.expose(cell(0, arm), 1_000);
            for (attempts, units) in [(2.0, 500), (4.0, 450), (busy, 50)] {
                run.measure(cell(0, arm), 0, [attempts / 2.0, attempts], units);
            }
        }
        let metric = &run.result().metrics[0];
        assert_eq!(metric.winsorized_at, winsorized_at);
        for arm in &metric.arms {
            assert!((arm.value.unwrap() - 0.5).abs() < 1e-12, "{arm:?}");
        }
        run.advises(Action::Continue, "running");
    }
}
