//! Tests of triggers on hourly windows.

use verdict_config::definition::TriggerKind::*;
use verdict_config::time::DurationMs;
use verdict_drift::Baseline;
use verdict_stats::random::SeededRandom;

use super::*;
use crate::report::{self, ModelHealth, MonitoredWindow};

#[derive(Default)]
struct Model {
    definition: TriggerDefinition,
    report: ModelMonitoring,
    state: TriggerState,
    significant: Vec<String>,
    drifted: Vec<String>,
    is_frozen: bool,
    learns_classes: bool,
}

impl Model {
    fn new(accuracy: f64, rows: u64) -> Self {
        let baseline = Some(Baseline {
            rows,
            accuracy: Some(accuracy),
            brier: Some(0.1),
            ..Baseline::default()
        });
        let report = ModelMonitoring { content_hash: "a".into(), baseline, ..Default::default() };
        Self { report, ..Self::default() }
    }

    /// Runs hours with `n` rows of a realised and an estimated accuracy. Returns what fired.
    fn run(&mut self, hours: u32, n: u64, accuracies: [Option<f64>; 2]) -> Vec<TriggerKind> {
        let mut window = MonitoredWindow::default();
        [window.measures.realised, window.measures.estimated] = accuracies
            .map(|it| Some(report::Performance { n, accuracy: it?, ..Default::default() }));
        let Self { definition, report, state, significant, drifted, is_frozen, learns_classes } =
            self;
        let records = (0..hours).filter_map(|_| {
            report.coverage.until.0 += DAY_MS / 24;
            report.windows.push(window.clone());
            report.windows.drain(..report.windows.len().saturating_sub(48));
            report.health = ModelHealth { drifted: drifted.clone(), ..ModelHealth::new(report, 2) };
            state.update(&Situation {
                definition,
                report,
                significant,
                is_frozen: *is_frozen,
                learns_classes: *learns_classes,
            })
        });
        records.flat_map(|record| record.reasons).map(|reason| reason.trigger).collect()
    }

    fn labelled(&mut self, hours: u32, accuracy: f64) -> Vec<TriggerKind> {
        self.run(hours, 5_000, [Some(accuracy), None])
    }
}

#[test]
fn a_loss_is_recorded_once_until_labels_show_a_recovery() {
    let mut model = Model::new(0.9, 10_000);
    assert_eq!(model.labelled(9, 0.86), []);
    assert_eq!(model.labelled(99, 0.8), [Performance]);
    model.labelled(9, 0.86);
    model.run(99, 5_000, [None, Some(0.9)]);
    model.report.coverage.missing_nodes.push(3);
    model.labelled(9, 0.9);
    assert!(model.labelled(1, 0.8).is_empty() && model.state.retraining.recommended);
    model.report.coverage.missing_nodes.clear();
    assert!(model.labelled(1, 0.9).is_empty() && !model.state.retraining.recommended);
    assert_eq!(model.labelled(1, 0.8), [Performance]);
}

#[test]
fn drift_fires_only_together_with_a_loss() {
    let mut model = Model::new(0.9, 10_000);
    assert_eq!(model.run(9, 5_000, [None, Some(0.7)]), []);
    model.drifted.push("amount".into());
    assert_eq!(model.run(9, 5_000, [None, Some(0.9)]), []);
    assert_eq!(model.run(99, 5_000, [None, Some(0.86)]), [DriftWithLoss]);
}

#[test]
fn routine_triggers_fire_once_for_each_cause() {
    let mut model = Model::new(0.9, 10_000);
    model.report.labels_total = 5_000;
    assert_eq!(model.labelled(200, 0.9), [DataVolume]);
    model.significant.push("fresh".into());
    assert_eq!(model.labelled(24 * 100, 0.9), [Statistics, Age]);
    (model.report.content_hash, model.report.labels_total) = ("b".into(), 4_999);
    assert!(model.labelled(1, 0.9).is_empty() && !model.state.retraining.recommended);
    model.definition.every = Some(DurationMs(7 * DAY_MS));
    assert_eq!(model.labelled(24 * 14, 0.9), [Schedule, Schedule]);
    assert!(model.state.retraining.records[3].at.to_string().starts_with("1970-04-20T00:00"));
    model.definition.off.push(Schedule);
    assert_eq!(model.labelled(24 * 14, 0.9), []);
}

#[test]
fn a_classifier_that_learns_fires_after_a_hundred_labels_and_again_as_they_grow() {
    let mut model = Model { learns_classes: true, ..Model::new(0.9, 10_000) };
    for (labels, hours, fires) in [
        (99, 1, false),
        (480, 1, true),
        (700, 1, false),
        (1_129, 1, true),
        (1_229, 1, false),
        (1_229, 24, true),
        (1_329, 24, true),
    ] {
        model.report.labels_total = labels;
        assert_eq!(model.labelled(hours, 0.9) == [DataVolume], fires, "{labels}");
    }
}

#[test]
fn freeze_cool_down_and_budget_hold_records_but_routine_never_delays_a_loss() {
    let mut model = Model::new(0.9, 10_000);
    model.definition.every = Some(DurationMs(1_000));
    for (is_frozen, hours, fired, obstacle) in [
        (true, 9, 0, TriggerObstacle::Freeze),
        (false, 24, 1, TriggerObstacle::CoolDown),
        (false, 2, 1, TriggerObstacle::Budget),
    ] {
        model.is_frozen = is_frozen;
        assert_eq!(model.labelled(hours, 0.9).len(), fired);
        assert_eq!(model.state.retraining.held_by, Some(obstacle));
    }
    assert_eq!(model.labelled(1, 0.7), [Performance, Schedule]);
    model.labelled(48, 0.9);
    assert_eq!(model.labelled(48, 0.7), []);
    assert_eq!(model.state.retraining.waiting, [Performance, Schedule]);
}

#[test]
fn a_quiet_month_fires_nothing_despite_drift_and_a_small_baseline() {
    for seed in 0..200 {
        let mut random = SeededRandom::new(seed, 0);
        let mut draw = |n| (0..n).filter(|_| random.unit() < 0.9).count() as f64 / f64::from(n);
        let mut model = Model::new(draw(300), 300);
        model.drifted.push("amount".into());
        for _ in 0..720 {
            assert_eq!(model.run(1, 100, [Some(draw(100)), None]), [], "seed {seed}");
        }
    }
}

#[test]
fn a_loss_of_average_precision_counts_only_for_a_rare_label() {
    let has_loss = |positives: u64| {
        let counts = [("positive".to_owned(), positives), ("negative".to_owned(), 30_000)].into();
        let realised =
            report::Performance { n: 30_000, average_precision: Some(0.3), ..Default::default() };
        let total = report::Measures {
            realised: Some(realised),
            labels: Some(report::LabelMeasures { counts, ..Default::default() }),
            ..Default::default()
        };
        let baseline =
            Baseline { rows: 30_000, average_precision: Some(0.7), ..Baseline::default() };
        let windows = vec![MonitoredWindow { measures: total.clone(), ..Default::default() }];
        let report =
            ModelMonitoring { total, windows, baseline: Some(baseline), ..Default::default() };
        ModelHealth::new(&report, 2).losses.iter().any(|loss| loss.exceeds(0.05, false))
    };
    assert_eq!([300, 3_000].map(has_loss), [true, false]);
}
