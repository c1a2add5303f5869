//! Designs, events and a store in a temporary folder.

use std::path::PathBuf;
use std::sync::Arc;

use serde_json::{Value as Json, from_value, json};
use verdict_config::definition::Outcome;
use verdict_config::settings::ExperimentsSettings;
use verdict_experiments::design::Design;
use verdict_experiments::event::*;
use verdict_experiments::summary::{Selection, Summary};
use verdict_rows::RowStore;

pub const ALL: Selection = Selection { segment: None, arm: None, slice: None };

/// Returns a running experiment with two arms, two segments and half of its allocation open.
pub fn design(key: &str, metrics: &[Json]) -> Arc<Design> {
    let experiment = json!({
        "experiment": key, "state": "running", "started_at": "2026-01-01T00:00:00Z",
        "arms": [{ "name": "a", "weight": 50 }, { "name": "b", "weight": 50 }],
        "allocation": 50, "slices": [{ "until": 50, "weights": [50, 50] }],
        "segments": { "new": true, "large": true },
    });
    let metric = |mut metric: Json| {
        metric["metric"] = "m".into();
        from_value(metric).unwrap()
    };
    let label = |(name, silence): (&str, &str)| {
        let label = json!({ "label": name, "mature_after": "200ms", "silence": silence, "outcomes": [
            { "outcome": "chargeback", "means": "positive" },
            { "outcome": "review", "values": ["good"], "means": "negative" },
            { "outcome": "review", "values": ["fraud"], "means": "positive" },
        ]});
        (name.to_owned(), from_value(label).unwrap())
    };
    Arc::new(Design {
        experiment: from_value(experiment).unwrap(),
        metrics: metrics.iter().cloned().map(metric).collect(),
        labels: [("fraud", "negative"), ("reviewed", "unknown")].map(label).into(),
        class_metrics: [].into(),
    })
}

/// Returns a design with the sum of the outcome `paid`.
pub fn revenue(key: &str) -> Arc<Design> {
    design(key, &[json!({ "type": "sum", "source": { "outcome": "paid" } })])
}

pub fn fixture() -> Json {
    serde_json::from_str(include_str!("../fixtures/metrics.json")).unwrap()
}

/// Returns a design with every type, source and option.
pub fn every_metric(key: &str) -> Arc<Design> {
    let cases: Vec<Json> = from_value(fixture()["cases"].take()).unwrap();
    design(key, &Vec::from_iter(cases.iter().map(|case| case["metric"].clone())))
}

/// Returns a unit of the shard `number / 100 % 4`.
pub fn unit(number: u64) -> UnitId {
    let mut id = UnitId::new(&[7; 16], &number.to_string());
    id.0[0] = (number / 100 % 4) as u8;
    id
}

pub fn decision_id(number: u64, at_ms: i64) -> u128 {
    (at_ms as u128) << 80 | u128::from(number)
}

/// Returns an approval in the arm `number % 2`.
pub fn exposure(design: &Design, number: u64, at_ms: i64) -> Event {
    let (run, arm) = (design.experiment.run_id(), (number % 2) as u8);
    let draw = u32::from(arm) * u32::MAX;
    let decision = DecisionEvent {
        id: decision_id(number, at_ms),
        outcome: Some(Outcome::Approve),
        latency_us: 40,
        degraded: false,
        fields: Vec::new(),
        exposures: vec![Exposed { run, arm, position: 0, draw, forced: false, segments: 0 }],
    };
    Event { unit: unit(number), at_ms, kind: EventKind::Decision(decision) }
}

/// Returns an outcome `paid` of a unit.
pub fn paid(number: u64, id: u64, value: f64, at_ms: i64) -> Event {
    let (id, name, value) = (TextHash(id), TextHash::new("paid"), OutcomeValue::Number(value));
    let outcome =
        OutcomeEvent { id, name, value, decision: None, received_ms: at_ms, is_random: false };
    Event { unit: unit(number), at_ms, kind: EventKind::Outcome(outcome) }
}

pub fn erasure(number: u64, at_ms: i64) -> Event {
    Event { unit: unit(number), at_ms, kind: EventKind::Erasure }
}

pub fn with_decision(mut event: Event, change: impl FnOnce(&mut DecisionEvent)) -> Event {
    let EventKind::Decision(decision) = &mut event.kind else { panic!("no decision") };
    change(decision);
    event
}

pub fn with_outcome(mut event: Event, change: impl FnOnce(&mut OutcomeEvent)) -> Event {
    let EventKind::Outcome(outcome) = &mut event.kind else { panic!("no outcome") };
    change(outcome);
    event
}

/// A store with one design.
pub struct Home {
    pub store: RowStore,
    pub design: Arc<Design>,
    pub settings: ExperimentsSettings,
    pub folder: tempfile::TempDir,
}

impl Home {
    pub fn new() -> Self {
        Self::with(revenue("e"), ExperimentsSettings::default())
    }

    pub fn with(design: Arc<Design>, settings: ExperimentsSettings) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let store = RowStore::open(folder.path(), &settings).unwrap();
        store.set_designs(std::slice::from_ref(&design), &[]);
        Self { store, design, settings, folder }
    }

    /// Opens the folder again. A store writes nothing when it is dropped, so this is a crash.
    pub fn restart(&mut self) {
        self.store = RowStore::open(self.folder.path(), &self.settings).unwrap();
        self.store.set_designs(std::slice::from_ref(&self.design), &[]);
    }

    pub fn redesign(&mut self, change: impl FnOnce(&mut Design)) {
        change(Arc::make_mut(&mut self.design));
        self.store.set_designs(std::slice::from_ref(&self.design), &[]);
    }

    /// Exposes each unit at the time 10, and lets it pay 1 at the time 20.
    pub fn fill(&self, units: impl IntoIterator<Item = u64>) {
        let events = |unit| [exposure(&self.design, unit, 10), paid(unit, 0, 1.0, 20)];
        self.store.apply(&Vec::from_iter(units.into_iter().flat_map(events))).unwrap();
    }

    pub fn summary(&self, now_ms: i64) -> Summary {
        self.store.summary(self.design.experiment.run_id(), &[0, 1, 2, 3], now_ms).unwrap()
    }

    /// Returns the units, and the sum of the first metric.
    pub fn totals(&self) -> (u64, f64) {
        let summary = self.summary(1_000);
        (summary.units(ALL), summary.metric(0, ALL).sums.sum_y())
    }

    pub fn files(&self, prefix: &str) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.folder.path()).unwrap().map(Result::unwrap);
        let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
        named.map(|entry| entry.path()).collect()
    }

    pub fn disk_has(&self, bytes: &[u8]) -> bool {
        let mut files = self.files("").into_iter().map(|path| std::fs::read(path).unwrap());
        files.any(|file| file.windows(bytes.len()).any(|window| window == bytes))
    }
}
