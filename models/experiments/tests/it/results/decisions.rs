//! Recommendations, power and automatic allocation.

use verdict_config::Code;
use verdict_config::definition::ExperimentState;
use verdict_experiments::plan::check_power;

use super::*;

#[test]
fn without_data_the_sentence_has_the_reason() {
    Run::new(json!({ "state": "draft", "arms": [], "slices": [] }))
        .advises(Action::None, "not started");
    Run::new(json!({ "metrics": [] })).both(500, &[], &[]).advises(Action::None, "no primary");
    Run::new(json!({})).advises(Action::Continue, "0 and 0 mature units");
    Run::new(json!({})).both(99, &[1], &[98]).advises(Action::Continue, "needs 100");
}

#[test]
fn the_direction_selects_the_winner() {
    let sentence = "Ship arm1: it is better on paid (+5 pp, adjusted p <0.0001).";
    Run::new(json!({})).both(5_000, &[500], &[750]).advises(Action::Ship, sentence);
    let mut run = Run::new(json!({ "metrics": ["fraud"] }));
    run.both(5_000, &[500], &[750]).advises(Action::KeepControl, "arm1 is worse on fraud");
    let metric = &run.result().metrics[0];
    assert!(metric.arms[0].probability_best.unwrap() > 0.999);
    assert!(metric.comparisons[0].bayes.as_ref().unwrap().chance_to_win < 0.001);
}

#[test]
fn the_correction_spans_metrics_guardrails_and_arms() {
    Run::new(json!({})).both(5_000, &[500], &[600]).advises(Action::Ship, "arm1");
    let members = json!({ "metrics": ["paid", "sum"], "guardrails": [{ "metric": "fraud" }] });
    let mut run = Run::new(merged(arms(3), &members));
    run.both(5_000, &[500, 50, 50], &[600, 50, 50]).add(cell(0, 2), 5_000, &[500, 50, 50]);
    run.advises(Action::Continue, "arm1 has no proven effect");
    assert_eq!(run.primary_test().p_adjusted, run.primary_test().p_value.map(|each| each * 6.0));
}

#[test]
fn dunnetts_method_is_a_little_milder_than_bonferronis() {
    let plan =
        json!({ "analysis": { "method": "fixed", "units": 15_000, "correction": "dunnett" } });
    let mut run = Run::new(merged(arms(3), &plan));
    run.add(cell(0, 2), 5_000, &[500]);
    run.both(5_000, &[500], &[570]).checkpoint();
    let test = run.primary_test();
    assert!((1.8..1.95).contains(&(test.p_adjusted.unwrap() / test.p_value.unwrap())));
}

#[test]
fn a_guardrail_must_allow_the_winner() {
    for (margin, control, arm, action, words) in [
        (None, 100, 110, Action::Ship, "passes every guardrail"),
        (None, 100, 250, Action::KeepControl, "worse on the guardrail fraud"),
        (None, 0, 0, Action::Continue, "no value of the metric has arrived"),
        (Some(0.005), 100, 110, Action::Continue, "may lose more than 0.5 pp"),
        (Some(0.005), 1, 0, Action::Ship, "passes every guardrail"),
        (Some(0.005), 100, 250, Action::KeepControl, "loses more than 0.5 pp"),
        (Some(0.05), 100, 250, Action::Ship, "passes every guardrail"),
    ] {
        let mut run = Run::new(json!({ "guardrails": [{ "metric": "fraud", "margin": margin }] }));
        run.both(5_000, &[500, control], &[750, arm]).advises(action, words);
    }
    let guardrail = json!({ "metric": "fraud", "margin": 0.01, "method": "fixed" });
    let plan = json!({ "method": "always_valid", "units": 20_000, "margin": 0.03 });
    let mut run = Run::new(json!({ "guardrails": [guardrail], "analysis": plan }));
    run.both(5_000, &[500, 50], &[500, 50]).checkpoint();
    run.advises(Action::Continue, "waits for 20000");
    run.both(5_000, &[500, 50], &[500, 50]).checkpoint();
    run.advises(Action::Ship, "loses less than 3 pp on paid");
}

#[test]
fn a_few_rare_losses_do_not_prove_a_margin() {
    let mut run = Run::new(json!({ "guardrails": [{ "metric": "loss", "margin": 0.005 }] }));
    run.both(5_000, &[500, 3], &[750, 0]).advises(Action::Continue, "may lose more than");
    run.both(50_000, &[5_000, 30], &[7_500, 30]).advises(Action::Ship, "passes every guardrail");
}

#[test]
fn a_fixed_test_looks_once() {
    let mut run = Run::new(json!({ "analysis": { "method": "fixed", "units": 4_000 } }));
    run.both(1_000, &[100], &[300]).checkpoint();
    run.advises(Action::Continue, "waits for 4000");
    let mut stopped = run.clone();
    stopped.design.experiment.state = ExperimentState::Stopped;
    stopped.checkpoint();
    stopped.advises(Action::Inconclusive, "ended without proof");
    run.both(1_000, &[300], &[100]).advises(Action::Continue, "next checkpoint");
    run.checkpoint();
    run.both(9_000, &[900], &[5_000]).checkpoint();
    run.advises(Action::Inconclusive, "at look 1");
    run.advises(Action::Inconclusive, "the present data favour it");
}

#[test]
fn an_early_stop_waits_for_maturity_and_allows_for_peeking() {
    let mut run =
        Run::new(json!({ "state": "stopped", "analysis": { "units": 20_000, "looks": 2 } }));
    run.both(4_000, &[400], &[470]).expose(cell(0, 0), 1);
    run.checkpoint();
    run.advises(Action::Continue, "mature");
    run.measure(cell(0, 0), 0, [0.0, 0.0], 1);
    run.checkpoint();
    assert!(run.result().metrics[0].comparisons[0].p_value.unwrap() < 0.02);
    run.advises(Action::Inconclusive, "ended without proof");
}

#[test]
fn a_stop_keeps_the_interval_of_table_and_chart() {
    for (planned, ones, action) in [
        (10_000, 125, Action::Ship),
        (10_000, 60, Action::Inconclusive),
        (4_000, 60, Action::Inconclusive),
    ] {
        let mut run = Run::new(json!({ "analysis": { "units": planned } }));
        run.both(500, &[50], &[ones]).checkpoint();
        let running = run.primary_test().ci.unwrap();

        run.design.experiment.state = ExperimentState::Stopped;
        run.checkpoint();
        run.advises(action, "");
        assert_eq!(run.primary_test().ci, Some(running));
        let charted = run.result().timeline.pop().unwrap().intervals;
        assert_eq!(charted, [Some(running.map(|end| end as f32))]);
    }
}

#[test]
fn a_test_of_a_flow_guards_declines_and_reviews() {
    // The ones of each arm are those of fraud, declines and reviews.
    let judged = |without: Json, control: [u64; 3], arm: [u64; 3]| {
        let members = json!({ "flow": "pay", "metrics": ["fraud"], "without_guardrails": without });
        let mut run = Run::new(members);
        let metrics = run.design.metrics.len();
        run.both(1_000, &control[..metrics], &arm[..metrics]);
        run.summary.arrivals.iter_mut().for_each(|arrivals| arrivals.count += 1);
        run
    };

    judged(json!([]), [200, 0, 0], [0, 1_000, 0]).advises(Action::KeepControl, "decline_rate");
    judged(json!([]), [200, 9, 50], [0, 9, 400]).advises(Action::KeepControl, "review_rate");
    judged(json!([]), [200, 100, 0], [0, 160, 0]).advises(Action::Continue, "decline_rate");
    judged(json!([]), [200, 100, 0], [0, 130, 0]).advises(Action::Ship, "every guardrail");
    judged(json!(["review_rate"]), [200, 9, 50], [0, 9, 400]).advises(Action::Ship, "fraud");
}

#[test]
fn a_test_of_a_flag_guards_declines_once_a_flow_decides_with_it() {
    let mut unread = Run::new(json!({ "metrics": ["fraud"] }));
    unread.both(1_000, &[200], &[0]).advises(Action::Ship, "fraud");
    let result = unread.result();
    assert_eq!((result.metrics.len(), result.excluded.len()), (1, 0));
    assert!(result.health.iter().all(|check| !check.detail.contains("decline_rate")));

    let mut read = Run::new(json!({ "metrics": ["fraud"] }));
    read.both(1_000, &[200, 0, 0], &[0, 1_000, 0]).advises(Action::KeepControl, "decline_rate");
}

#[test]
fn a_crossed_bound_stays_and_a_reversal_is_named() {
    let mut run = Run::new(json!({ "analysis": { "units": 10_000 } }));
    run.both(2_000, &[200], &[350]).checkpoint();
    run.both(3_000, &[500], &[300]).checkpoint();
    run.advises(Action::Ship, "though the present estimate is -1 pp");
}

#[test]
fn segments_have_their_own_correction_and_never_decide() {
    let mut run = Run::new(json!({ "segments": { "new": true, "empty": false } }));
    for (arm, ones) in [(0, 50), (1, 200)] {
        run.add(CellKey { segment: Some(0), ..cell(0, arm) }, 1_000, &[ones]);
    }
    run.both(5_000, &[500], &[500]).advises(Action::Continue, "no proven effect");
    let comparison = &run.result().segments[0].metrics[0].comparisons[0];
    assert_eq!(comparison.p_adjusted.unwrap(), comparison.p_value.unwrap() * 2.0);
    assert_eq!(comparison.test, None);
}

fn planned(units: u64) -> Run {
    Run::new(
        json!({ "analysis": { "method": "fixed", "units": units, "baseline": 0.1, "effect": 0.01 } }),
    )
}

#[test]
fn the_start_refuses_too_little_power() {
    // statsmodels gives 14,744 an arm, from the arcsine of the rates.
    let needed = check_power(&planned(29_490).design).unwrap().units_needed.unwrap();
    assert!(needed.abs_diff(2 * 14_744) < 20, "{needed}");
    let fault = check_power(&planned(10_000).design).unwrap_err();
    assert_eq!(fault.code, Code::ExperimentUnderpowered);
    assert!(fault.message.contains(&needed.to_string()));
    assert!(check_power(&Run::new(json!({})).design).unwrap().sentence.contains("analysis.effect"));
}

#[test]
fn power_is_for_the_planned_effect() {
    for (control, arm) in [(1_548, 1_548), (1_348, 1_748)] {
        let progress = planned(29_490).both(14_744, &[control], &[arm]).result().progress;
        assert!((progress.power_reached.unwrap() - 0.8).abs() < 0.002);
    }
}

#[test]
fn days_to_go_include_the_window() {
    let mut run = planned(48_000);
    let mut days = Vec::new();
    for _ in 0..3 * 24 {
        run.both(500, &[], &[]).checkpoint();
        days.push(run.result().progress.days_to_go.unwrap());
    }
    assert!((days[23] - 3.0).abs() < 0.01 && (days[71] - 1.0).abs() < 0.01, "{days:?}");
}

#[test]
fn thompson_sampling_keeps_the_floor_and_obeys_guardrails() {
    let automatic = json!({ "every": "1h", "step": 10, "until": 35, "floor": 5 });
    let members = json!({ "automatic": automatic, "guardrails": [{ "metric": "fraud" }] });
    let mut run = Run::new(merged(arms(3), &members));
    assert!(matches!(run.open_slice(), Err(Wait::TooFewUnits(_))));
    run.both(5_000, &[500, 50], &[500, 50]);
    assert!(matches!(run.open_slice(), Err(Wait::Blocked(_))));
    let mut harmful = run.clone();
    harmful.add(cell(0, 2), 5_000, &[900, 500]);
    assert_eq!(harmful.open_slice().unwrap(), [47_500, 47_500, 5_000]);
    run.add(cell(0, 2), 5_000, &[900, 50]);
    for _ in 0..3 {
        assert_eq!(run.open_slice().unwrap(), [5_000, 5_000, 90_000]);
    }
    assert_eq!(run.open_slice(), Err(Wait::Complete));
    assert_eq!(run.design.experiment.slices[3].until.positions(), 35_000);
}

#[test]
fn an_erased_unit_does_not_hold_back_the_result_of_a_stop() {
    let mut run =
        Run::new(json!({ "state": "stopped", "analysis": { "units": 20_000, "looks": 2 } }));
    run.both(4_000, &[400], &[700]).expose(cell(0, 0), 1);
    run.summary.health.units_erased = 1;
    run.checkpoint();
    run.advises(Action::Continue, "Wait until all units are mature");
    run.now.0 += 48 * HOUR_MS;
    run.checkpoint();
    run.advises(Action::Ship, "better on paid");
}

#[test]
fn nobody_is_told_to_wait_for_units_that_cannot_come() {
    let mut run = Run::new(json!({ "until": "2026-01-02", "analysis": { "units": 20_000 } }));
    run.both(500, &[50], &[50]).advises(Action::Continue, "Keep the experiment running");
    run.now.0 += 24 * HOUR_MS;
    run.advises(Action::Continue, "its period is over");
    assert_eq!(run.result().progress.days_to_go, None);
    Run::new(json!({ "allocation": 0 })).advises(Action::Continue, "its allocation is 0");
}

#[test]
fn proof_of_the_opposite_overrules_a_look() {
    let mut run = Run::new(json!({ "analysis": { "units": 4_000 } }));
    run.both(2_000, &[200], &[350]).checkpoint();
    run.advises(Action::Ship, "at look 1");
    run.both(3_000, &[900], &[300]).advises(Action::KeepControl, "worse on paid");

    for margin in [None, Some(0.02)] {
        let guardrail = json!({ "metric": "fraud", "method": "fixed", "margin": margin });
        let mut run =
            Run::new(json!({ "guardrails": [guardrail], "analysis": { "units": 4_000 } }));
        run.both(2_000, &[200, 20], &[350, 20]).checkpoint();
        run.advises(Action::Ship, "passes every guardrail");
        run.both(2_000, &[200, 20], &[350, 400]).advises(Action::KeepControl, "guardrail fraud");
    }
}
