//! A month in which the controller, monitoring, the drift alarm and the triggers see the same requests.

use std::collections::BTreeMap;

use serde_json::json;
use verdict_config::TimestampMs;
use verdict_config::definition::{TriggerDefinition, TriggerKind};
use verdict_config::model::{
    ColumnKind, ModelColumn, ModelManifest, ModelRow, ModelTask, ModelValue,
};
use verdict_config::settings::MonitoringSettings;
use verdict_drift::stream::{Detector, Method};
use verdict_drift::{Baseline, LiveRow, Profile, Reference, Severity};
use verdict_monitoring::report::{ModelHealth, ModelMonitoring};
use verdict_monitoring::triggers::{Situation, TriggerState};
use verdict_monitoring::{
    Counts, Gathered, Label, ModelKey, Query, ReportScope, ReportedModel, Scale, Summary, Target,
    Usage, Windows,
};
use verdict_rollouts::evidence::{Arm, Sample};
use verdict_stats::metrics::auc;
use verdict_stats::random::SeededRandom;

use super::cluster::{Cluster, MINUTE_MS};
use super::traffic::{CHAMPION_AUC, PREVALENCE, score, separation};

const HOUR_MS: i64 = 60 * MINUTE_MS;
const COLUMNS: usize = 5;
const REFERENCE_ROWS: usize = 2_000;

/// The events of one month.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Month {
    pub controller_acted: bool,
    pub trigger_fired: bool,
    pub drift_alarmed: bool,
    pub drift_warned: bool,
    pub stream_detected: bool,
}

struct Request {
    row: ModelRow,
    score: f64,
    label: bool,
}

impl Request {
    /// Draws a request whose inputs are shifted by this many standard deviations.
    fn draw(random: &mut SeededRandom, shift: f64) -> Self {
        let (label, separation) = (random.unit() < PREVALENCE, separation(CHAMPION_AUC));
        let mut inputs: [f64; COLUMNS] = std::array::from_fn(|_| random.normal() + shift);
        let score = score(separation, label, inputs[0]);
        inputs[0] += separation * f64::from(label);
        Self { row: inputs.map(ModelValue::Number).into(), score, label }
    }

    fn target(&self) -> Target {
        Target::Binary { predicted: self.score >= 0.5, actual: self.label }
    }
}

/// Draws the reference and the baseline, so that their own sampling error counts.
fn draw_model(random: &mut SeededRandom) -> ReportedModel {
    let requests: Vec<Request> = (0..REFERENCE_ROWS).map(|_| Request::draw(random, 0.0)).collect();
    let column = |number| ModelColumn { name: format!("x{number}"), kind: ColumnKind::Number };
    let columns: Vec<_> = (0..COLUMNS).map(column).collect();
    let rows: Vec<_> = requests.iter().map(|request| request.row.clone()).collect();
    let (scores, labels): (Vec<_>, Vec<_>) =
        requests.iter().map(|request| (request.score, request.label)).unzip();
    let mean = |value: fn(&Request) -> f64| {
        Some(requests.iter().map(value).sum::<f64>() / REFERENCE_ROWS as f64)
    };
    let mut profile = Profile::of_rows(&columns, &rows);
    profile.baseline = Some(Baseline {
        rows: REFERENCE_ROWS as u64,
        accuracy: mean(|request| request.target().is_right().into()),
        brier: mean(|request| (request.score - f64::from(request.label)).powi(2)),
        auc: auc(&scores, &labels),
        ..Baseline::default()
    });
    let mut manifest = ModelManifest::new(ModelTask::Classification, "trees", columns);
    manifest.reference_profile = Some(profile.to_json());
    ReportedModel {
        key: ModelKey { label: "risk@1".into(), content_hash: "0".into() },
        classes: vec!["good".into(), "fraud".into()],
        reference: Reference::of_model(&manifest, None),
        hidden: Vec::new(),
    }
}

struct Monitor {
    settings: MonitoringSettings,
    windows: Windows,
    model: ReportedModel,
}

impl Monitor {
    fn observe(&mut self, request: Request, now: TimestampMs) {
        let series = self.windows.at(now).model(&self.model.key, &"payment".into()).unwrap();
        let (score, target) = (Some((Scale::Probability, request.score)), request.target());
        series.count(&Counts { requests: 1, ..Counts::default() }, now);
        series.add_sample(&verdict_monitoring::Sample { weight: 1, score, ..Default::default() });
        series.add_label(
            &Label { weight: 1, score, target, delay_ms: None, cost: None, amount: None },
            &[],
        );
        let row = LiveRow { at: now, values: &request.row, ..LiveRow::default() };
        self.model.observe(&mut self.windows, &"payment".into(), row);
    }

    fn report(&mut self, now: TimestampMs) -> ModelMonitoring {
        self.windows.expire(now);
        let query = Query::new(self.model.subject(), ReportScope::default(), &self.settings, now);
        let summary = Summary::new(&query, &self.windows, &Usage::default(), None);
        let mut report =
            Gathered::new(query, &self.settings, [(1, Ok(summary))]).model(&self.model);
        report.health = ModelHealth::new(&report, self.model.classes.len());
        report
    }
}

/// Runs a canary of 50 percent that equals the champion. A quiet month has a `shift` of 0.
pub fn run(seed: u64, days: u32, shift: f64) -> Month {
    let mut random = SeededRandom::new(seed, 2);
    let mut cluster = Cluster::started(
        json!({"steps": [{"share": 50, "duration_min": "31d", "duration_max": "32d"}]}),
        1,
    );
    let settings =
        MonitoringSettings { window_ms: 24 * HOUR_MS as u64, windows: 5, ..Default::default() };
    let windows = Windows::new(&settings, BTreeMap::new());
    let mut monitor = Monitor { settings, windows, model: draw_model(&mut random) };
    // This trigger fires every 5,000 labels by design.
    let definition = TriggerDefinition { off: vec![TriggerKind::DataVolume], ..Default::default() };
    let mut detectors = [Method::Adwin, Method::HddmA].map(Detector::new);
    let (mut month, mut triggers) = (Month::default(), TriggerState::default());
    for _ in 0..days {
        let (hourly, error_rate) = (20 + random.below(41), 0.02 * random.unit());
        for _ in 0..24 {
            for _ in 0..hourly {
                let request = Request::draw(&mut random, shift);
                let sample = Sample {
                    arm: [Arm::Canary, Arm::Control][random.below(2)],
                    group: random.bits() as u8,
                    failed: random.unit() < error_rate,
                    latency_us: (1_000.0 * random.normal().exp()) as u64,
                    score: Some(request.score),
                    label: Some(request.label),
                    ..Sample::default()
                };
                cluster.count(0, sample);
                for detector in &mut detectors {
                    month.stream_detected |= detector.update((!request.target().is_right()).into());
                }
                monitor.observe(request, cluster.now);
            }
            month.controller_acted |= cluster.tick(HOUR_MS).waits().is_empty();
        }
        let report = monitor.report(cluster.now);
        let situation = Situation {
            definition: &definition,
            report: &report,
            significant: &[],
            is_frozen: false,
            learns_classes: false,
        };
        month.trigger_fired |= triggers.update(&situation).is_some();
        month.drift_alarmed |= report.drift_alarm == Some(Severity::Drift);
        month.drift_warned |= report.drift_alarm == Some(Severity::Warning);
    }
    month
}
