//! The health checks.

use verdict_experiments::coverage::{Loss, LossKind, NodeCoverage};
use verdict_experiments::result::HealthCheckStatus;

use super::*;

fn winner() -> Run {
    let mut run =
        Run::new(json!({ "metrics": ["paid", "cuped"], "analysis": { "units": 10_000 } }));
    run.both(5_000, &[500, 500], &[750, 500]);
    run
}

#[test]
fn a_failed_check_blocks_the_advice_and_the_look() {
    let blocks = |words, spoil: fn(&mut Run)| {
        let mut run = winner();
        spoil(&mut run);
        run.checkpoint();
        run.advises(Action::Blocked, words);
        assert_eq!(run.history.looks(), 0);
    };
    blocks("sample ratio", |run| run.add(cell(0, 0), 600, &[60, 60]));
    blocks("11 of 10000 units saw more", |run| run.summary.health.units_in_two_arms = 11);
    blocks("from the assignment", |run| run.summary.health.exposures_unlike_assignment = 11);
    blocks("dropped 11 events", |run| run.summary.health.events_dropped = 11);
    blocks("covariate of cuped", |run| run.measure(cell(0, 1), 1, [0.0, 9.0], 100));
    blocks("shards are missing", |run| run.coverage.missing_shards = vec![7]);
    blocks("node 0 did not report", |run| run.coverage.nodes.push(NodeCoverage::default()));
    blocks("behind", |run| {
        run.coverage.at.0 = run.now.0 + HOUR_MS;
        run.coverage.nodes.push(NodeCoverage {
            reported: true,
            behind: true,
            ..Default::default()
        });
    });
}

#[test]
fn a_look_waits_for_a_node_that_lags() {
    let mut run = winner();
    run.coverage.nodes.push(NodeCoverage { reported: true, behind: true, ..Default::default() });
    for (lag_ms, action) in [(20_000, Action::Continue), (200, Action::Ship)] {
        (run.coverage.nodes[0].as_of, run.coverage.at.0) = (Some(run.now), run.now.0 + lag_ms);
        run.checkpoint();
        run.advises(action, "arm1");
    }
}

#[test]
fn small_faults_and_losses_are_reported_and_do_not_block() {
    let mut run = winner();
    run.summary.health.units_in_two_arms = 1;
    run.summary.arrivals[0].wrong_type = 3;
    run.coverage.losses.push(Loss::new(LossKind::NodeRemoved, run.now));
    run.checkpoint();
    run.advises(Action::Ship, "arm1");
    let result = run.result();
    assert_eq!(
        result.health.iter().filter(|each| each.status == HealthCheckStatus::Warning).count(),
        2
    );
    let excluded = json!([{ "cause": "values_of_wrong_type", "metric": "paid", "count": 3 }]);
    assert_eq!(json!(result.excluded), excluded);
}

#[test]
fn opposite_mismatches_of_two_slices_do_not_cancel() {
    let slices = json!([{ "until": 10, "weights": [2, 3] }, { "until": 20, "weights": [3, 2] }]);
    let mut run = Run::new(json!({ "slices": slices }));
    (0..4).for_each(|each| run.add(cell(each / 2, each as u8 % 2), 1_000, &[100]));
    run.advises(Action::Blocked, "sample ratio");
}

#[test]
fn an_early_unit_in_a_tiny_arm_is_no_mismatch() {
    let mut run = Run::new(json!({ "slices": [{ "until": 100, "weights": [99_999, 1] }] }));
    run.both(1, &[0], &[0]).add(cell(0, 0), 1_000, &[100]);
    run.advises(Action::Continue, "needs 100");
}

#[test]
fn a_metric_that_stops_blocks_until_it_returns() {
    let mut run = Run::new(json!({}));
    run.both(500, &[50], &[50]).checkpoint();
    // A pause without exposures is no silence.
    run.now.0 += 100 * HOUR_MS;
    run.both(500, &[0], &[0]).checkpoint();
    run.advises(Action::Continue, "no proven effect");
    run.both(500, &[0], &[0]).advises(Action::Blocked, "paid stopped arriving");
    run.both(500, &[150], &[150]).advises(Action::Continue, "no proven effect");
}

#[test]
fn a_daily_batch_is_no_silence() {
    let mut run = Run::new(json!({}));
    for hour in 1..100 {
        let ones = [if hour % 24 == 0 { 400 } else { 0 }];
        run.both(500, &ones, &ones).checkpoint();
        run.advises(Action::Continue, "running");
    }
}

#[test]
fn decisions_without_the_denominators_field_do_not_hide_the_numerator() {
    let mut run = Run::new(json!({ "metrics": ["ratio"] }));
    run.both(5_000, &[50], &[150]).summary.arrivals[0].wrong_type = 300;
    run.advises(Action::Ship, "better on ratio");
}

#[test]
fn a_guardrail_that_was_added_late_prevents_the_advice_to_ship() {
    let mut before = Run::new(json!({}));
    before.both(5_000, &[500], &[750]).checkpoint();
    let mut run = Run::new(json!({ "guardrails": [{ "metric": "fraud", "margin": 0.03 }] }));
    run.both(5_000, &[500, 5], &[750, 5]).checkpoint();
    run.advises(Action::Ship, "passes every guardrail.");
    run.history = before.history;
    for _ in 0..3 {
        run.advises(Action::Inconclusive, "fraud was added after the start");
        assert_eq!(run.result().health.last().unwrap().status, HealthCheckStatus::Warning);
        run.both(100, &[10, 1], &[15, 1]).checkpoint();
    }
}
