//! The numbers against SciPy and statsmodels (`scripts/fixtures/results.py`), and extreme inputs.

use verdict_experiments::report;

use super::*;

fn fixture() -> Json {
    serde_json::from_str(include_str!("../../fixtures/results.json")).unwrap()
}

/// Compares all numbers that `expected` has.
#[track_caller]
fn assert_close(found: &Json, expected: &Json, tolerance: f64) {
    match expected {
        Json::Object(members) => {
            members.iter().for_each(|(name, each)| assert_close(&found[name], each, tolerance));
        }
        Json::Array(items) => {
            (0..items.len()).for_each(|at| assert_close(&found[at], &items[at], tolerance));
        }
        _ => {
            let ratio = found.as_f64().unwrap() / expected.as_f64().unwrap();
            assert!((ratio - 1.0).abs() <= tolerance, "{found} is not {expected}");
        }
    }
}

/// Returns the result of the fixture's units, with these weights in the second slice.
fn result(metrics: &[&str], weights: [u32; 2]) -> Json {
    let slices = json!([{ "until": 10, "weights": [1, 1] }, { "until": 30, "weights": weights }]);
    let mut run = Run::new(json!({ "metrics": metrics, "slices": slices }));
    for unit in 0..3_000_u32 {
        let late = u32::from(unit >= 1_000);
        let arm = u32::from(unit % (2 + 3 * late) > 0);
        let x = 1 + unit * 7 % 13;
        let y = unit * 37 % 101 + 3 * x + 2 * arm + 20 * late;
        run.expose(cell(late, arm as u8), 1);
        for (metric, name) in metrics.iter().enumerate() {
            let y = if *name == "paid" { u32::from(y > 90) } else { y };
            run.measure(cell(late, arm as u8), metric, [y.into(), x.into()], 1);
        }
    }
    json!(run.result())
}

#[test]
fn one_set_of_weights_gives_the_plain_tests() {
    let found = result(&["paid", "sum", "cuped"], [50, 50]);
    assert_eq!(found["weighted"], false);
    for metric in 0..3 {
        assert_close(
            &found["metrics"][metric]["comparisons"][0],
            &fixture()["plain"][metric],
            1e-9,
        );
    }
    assert_close(&found["metrics"][1]["arms"], &fixture()["sums"], 0.0);
    assert_close(&result(&["ratio"], [1, 1])["metrics"][0]["arms"], &fixture()["ratio"], 1e-9);
}

#[test]
fn unlike_weights_give_weighted_least_squares_with_robust_errors() {
    let found = result(&["sum", "median"], [20, 80]);
    assert_close(&found["metrics"][0]["arms"], &fixture()["weighted"], 1e-9);
    assert_close(&found["metrics"][1]["arms"], &fixture()["weighted_median"], 1e-9);
    assert_eq!(found["metrics"][0]["arms"][1]["slices"][1]["n"], 1_600);
    assert_eq!(found["arms"][1]["expected"], 2_100.0);
    assert_close(&found["srm"]["p_value"], &json!(1), 1e-6);
}

#[test]
fn a_look_uses_its_real_fraction() {
    let mut run = Run::new(json!({ "analysis": { "units": 10_000, "looks": 3 } }));
    run.both(2_500, &[250], &[270]).checkpoint();
    run.both(1_500, &[150], &[210]).checkpoint();
    assert_close(&json!(run.result().metrics[0].looks[1].bound), &fixture()["second_bound"], 1e-6);
    assert_close(&json!(run.primary_test().p_value), &fixture()["repeated_p"], 1e-3);
}

#[test]
fn the_always_valid_interval_equals_growthbooks() {
    let mut run = Run::new(json!({}));
    run.add(cell(0, 0), 10_000, &[1_000]);
    run.add(cell(0, 1), 10_050, &[1_100]);
    let expected = json!({ "p_value": 0.564_997_5, "ci": [-0.004_070_77, 0.022_976_24] });
    assert_close(&json!(run.result().metrics[0].comparisons[0].anytime), &expected, 2e-6);
    assert_close(&json!(run.primary_test()), &expected, 2e-6);
}

#[test]
fn a_slice_without_the_arm_is_left_out_of_its_comparison() {
    let slices = json!([{ "until": 10, "weights": [1, 1] }, { "until": 30, "weights": [1, 0] }]);
    let mut run = Run::new(json!({ "slices": slices }));
    run.both(1_000, &[100], &[100]).add(cell(1, 0), 4_000, &[2_000]);
    let comparison = &run.result().metrics[0].comparisons[0];
    assert_eq!((comparison.estimate, comparison.n_control), (Some(0.0), 1_000));
}

#[test]
fn winsorisation_caps_an_outlier() {
    let mut run = Run::new(json!({ "metrics": ["capped"] }));
    run.both(999, &[99], &[99]).expose(cell(0, 1), 1);
    run.measure(cell(0, 1), 0, [1e9, 0.0], 1);
    let metric = &run.result().metrics[0];
    assert_eq!((metric.winsorized_at, metric.arms[1].value), (Some(1.0), Some(0.1)));
}

#[test]
fn extreme_counts_give_numbers_or_reasons() {
    let huge = 1_000_000_000_000;
    let cases = [(0, 0), (1, 1), (500, 0), (500, 500), (500, 250), (huge, huge / 10)];
    let metrics = ["paid", "sum", "ratio", "cuped", "capped", "median"];
    let plans = [json!({ "effect": 0.01 }), json!({ "units": 600, "correction": "dunnett" })];
    for (control, arm) in cases.into_iter().flat_map(|control| cases.map(|arm| (control, arm))) {
        for plan in &plans {
            let mut run = Run::new(json!({ "metrics": metrics, "analysis": plan }));
            run.add(cell(0, 0), control.0, &[control.1; 6]);
            run.add(cell(0, 1), arm.0, &[arm.1; 6]);
            run.checkpoint();
            let result = run.result();
            // JSON has no NaN and no infinity, so neither survives this.
            assert_eq!(serde_json::from_value::<ExperimentResult>(json!(result)).unwrap(), result);
            assert_eq!(History::decode(&run.history.encode()).unwrap(), run.history);
            for each in result.metrics.iter().flat_map(|metric| &metric.comparisons) {
                assert!(each.p_value.and(each.relative).is_some() || each.reason.is_some());
                let test = each.test.as_ref().unwrap();
                assert_ne!(test.p_value.is_some(), test.reason.is_some());
            }
            assert!(!report::html(&result).contains("NaN"));
        }
    }
}
