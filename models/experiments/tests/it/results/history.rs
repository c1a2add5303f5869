//! The size and the stability of checkpoints.

use verdict_config::definition::ExperimentState;

use super::*;

#[test]
fn a_history_stays_small_and_changes_only_with_the_data() {
    let mut run = Run::new(json!({ "analysis": { "units": 100_000 } }));
    for _ in 0..300 {
        assert!(run.both(100, &[10], &[11]).checkpoint());
    }
    let stored = run.history.encode();
    assert!(stored.len() < 8 << 10, "{}", stored.len());
    run.history = History::decode(&stored).unwrap();
    run.coverage.at = run.now;
    assert!(!run.checkpoint());
    let timeline = run.result().timeline;
    assert!(timeline.windows(2).all(|two| two[1].at.0 - two[0].at.0 <= 16 * HOUR_MS));
    assert!(History::decode(&stored.replace("\"version\":1", "\"version\":2")).is_err());

    run.design.experiment.started_at = Some(run.now);
    assert!(run.result().metrics[0].looks.is_empty());
}

#[test]
fn the_largest_experiment_fits_into_a_checkpoint() {
    let metrics: Vec<_> = (0..20).map(|metric| format!("metric{metric}")).collect();
    let members = json!({ "metrics": metrics, "analysis": { "units": 100_000 } });
    let mut run = Run::new(merged(arms(32), &members));
    (0..32).for_each(|arm| run.add(cell(0, arm), 997, &[100 + u64::from(arm); 20]));
    for (state, kib) in [(ExperimentState::Running, 320), (ExperimentState::Archived, 1_024)] {
        run.design.experiment.state = state;
        assert!(run.checkpoint());
        assert!(run.history.encode().len() < kib << 10, "{}", run.history.encode().len());
    }
}

#[test]
fn an_archived_experiment_shows_its_last_checkpoint() {
    let mut run = Run::new(json!({ "state": "stopped", "segments": { "new": true } }));
    run.both(5_000, &[500], &[750]).checkpoint();
    let before = run.result();
    run.design.experiment.state = ExperimentState::Archived;
    assert!(run.checkpoint());
    assert!(!run.both(10, &[1], &[1]).checkpoint());
    run.summary = Summary::default();
    run.design.metrics.clear();
    let after = run.result();
    assert_eq!((after.metrics, after.segments), (before.metrics, before.segments));
    assert_eq!((after.recommendation, after.timeline), (before.recommendation, before.timeline));
}
