//! Alerts about a model's texts, from its rows to their summaries.

use std::collections::BTreeMap;

use verdict_config::TimestampMs;
use verdict_config::definition::{ProfileSource, ProfileValue};
use verdict_config::model::{ColumnKind, ModelColumn, ModelManifest, ModelTask, ModelValue};
use verdict_config::settings::MonitoringSettings;
use verdict_config::time::DAY_MS;
use verdict_drift::{LiveRow, Profile, Reference};
use verdict_monitoring::report::ModelMonitoring;
use verdict_monitoring::{
    Counts, Gathered, Label, ModelKey, Name, Query, ReportScope, ReportedModel, Summary, Target,
    Usage, Windows,
};

const SHORTER: &str = "note: texts are shorter, as if truncated";
const NEW_KINDS: &str = "note: there are new kinds of text";

/// Returns 4 to 8 words.
fn text(number: usize) -> String {
    let words = (0..4 + number % 5).map(|at| format!("secret{}", (number * 7 + at * 3) % 23));
    words.collect::<Vec<_>>().join(" ")
}

fn truncated(text: String) -> ModelValue {
    ModelValue::Text(text.chars().take(12).collect())
}

fn manifest() -> ModelManifest {
    let columns = vec![ModelColumn { name: "note".into(), kind: ColumnKind::Text }];
    let rows = Vec::from_iter((0..1_000).map(|number| vec![ModelValue::Text(text(number))]));
    let profile = Profile::of_rows(&columns, &rows);

    let mut manifest = ModelManifest::new(ModelTask::Classification, "ngram_mlp", columns);
    manifest.reference_profile = Some(profile.to_json());
    manifest
}

fn version(number: u32) -> ReportedModel {
    let label = format!("sector@{number}").into();
    ReportedModel {
        key: ModelKey { label, content_hash: number.to_string().into() },
        classes: Vec::new(),
        reference: Reference::of_model(&manifest(), None),
        hidden: Vec::new(),
    }
}

struct Node {
    windows: Windows,
    model: ReportedModel,
    now: TimestampMs,
}

impl Node {
    fn new(model: ReportedModel) -> Self {
        let windows = Windows::new(&MonitoringSettings::default(), BTreeMap::new());
        Self { windows, model, now: TimestampMs(100 * DAY_MS) }
    }

    fn send(&mut self, count: usize, upstream: fn(String) -> ModelValue) {
        let flow: Name = "verify".into();
        for number in 0..count {
            self.now.0 += 1;
            let series = self.windows.at(self.now).model(&self.model.key, &flow).unwrap();
            series.count(&Counts { requests: 1, ..Counts::default() }, self.now);

            let id = number.to_string();
            let values = &[upstream(text(number))];
            let row = LiveRow { at: self.now, decision: Some(&id), values, ..LiveRow::default() };
            self.model.observe(&mut self.windows, &flow, row);
        }
    }

    /// Adds labels of the class at a position.
    fn label(&mut self, count: usize, actual: usize, weight: i64) {
        let target = Target::Class { predicted: 0, actual, squared_error: 0.0 };
        let label = Label { weight, score: None, target, delay_ms: None, cost: None, amount: None };
        let flow: Name = "verify".into();
        let series = self.windows.at(self.now).model(&self.model.key, &flow).unwrap();
        for _ in 0..count {
            series.add_label(&label, &[]);
        }
    }

    fn report(&self) -> ModelMonitoring {
        let settings = MonitoringSettings::default();
        let query = Query::new(self.model.subject(), ReportScope::default(), &settings, self.now);
        let summary = Summary::new(&query, &self.windows, &Usage::default(), None);
        Gathered::new(query, &settings, [(1, Ok(summary))]).model(&self.model)
    }

    /// Returns whether the alerts about new kinds and about shorter texts go on.
    fn keeps_alerts(&self) -> [bool; 2] {
        let [drift, quality] = self.report().health.input_conditions();
        [drift.summary(Some(NEW_KINDS)).is_some(), quality.summary(Some(SHORTER)).is_some()]
    }
}

#[test]
fn a_sensitive_text_is_named_as_absent_empty_or_shorter_and_leaves_only_sums() {
    type Upstream = fn(String) -> ModelValue;
    let upstreams: [(Upstream, &str); 3] = [
        (|_| ModelValue::Missing, "absent"),
        (|_| ModelValue::Text(String::new()), "empty"),
        (truncated, "truncated to 12"),
    ];
    for (upstream, words) in upstreams {
        let reference = version(1).reference.with_hidden_columns(&["note"]);
        let mut node = Node::new(ReportedModel { reference, hidden: vec![0], ..version(1) });
        node.send(500, ModelValue::Text);
        let healthy = node.report();
        assert!(healthy.drift_alarm.is_some() && healthy.health.quality.is_empty(), "{healthy:?}");

        node.send(200, upstream);
        let report = node.report();
        let [finding] = &report.health.quality[..] else { panic!("{report:?}") };
        assert!(finding.message.contains(words), "{finding:?}");
        assert_eq!(finding.examples.len(), 5);

        assert!(!format!("{report:?}{:?}", node.windows).contains("secret"));
        assert!(!format!("{:?}", node.windows).contains("characters"), "no decision has a length");
    }
}

#[test]
fn many_labels_of_a_class_that_the_model_lacks_name_new_kinds_of_text() {
    const KNOWN: usize = 1;
    const NEW: usize = 3;
    let reviewed = |rows, known_labels, new_labels| {
        let classes = vec!["retail".into(), "food".into(), "travel".into()];
        let mut node = Node::new(ReportedModel { classes, ..version(1) });
        node.send(rows, ModelValue::Text);
        node.label(known_labels, KNOWN, 1);
        node.label(new_labels, NEW, 1);
        node
    };
    let alert = |node: &Node| node.report().health.input_conditions()[0].summary(None);

    let mut node = reviewed(900, 100, 130);
    assert_eq!(alert(&node).as_deref(), Some(NEW_KINDS));
    let report = node.report();
    assert!(report.health.quality[0].message.contains("56.5 % of labels"), "{report:?}");

    node.now.0 += DAY_MS;
    node.send(100, ModelValue::Text);
    assert_eq!(alert(&node).as_deref(), Some(NEW_KINDS), "the newest rows have no labels yet");

    assert_eq!(alert(&reviewed(900, 850, 50)), None, "mistyped codes");
    assert_eq!(alert(&reviewed(2_000, 10, 25)), None, "rare classes");

    let mut few = reviewed(200, 10, 15);
    assert_eq!(alert(&few), None, "few labels");
    few.label(1, NEW, 50);
    assert_eq!(alert(&few), None, "one label that represents many");
}

#[test]
fn a_promotion_ends_an_alert_only_with_enough_healthy_rows() {
    let mut node = Node::new(version(1));
    node.send(200, truncated);

    node.model = version(2);
    assert_eq!(node.keeps_alerts(), [true, true]);
    node.send(99, ModelValue::Text);
    assert_eq!(node.keeps_alerts(), [true, true]);
    node.send(100, ModelValue::Text);
    assert_eq!(node.keeps_alerts(), [true, false]);
    node.send(700, ModelValue::Text);
    assert_eq!(node.keeps_alerts(), [false, false]);
}

#[test]
fn a_frozen_reference_or_the_end_of_traffic_ends_an_alert_at_once() {
    let mut node = Node::new(version(1));
    node.send(200, truncated);

    let profile = manifest().reference_profile.unwrap();
    let frozen = ProfileValue { model: "sector".into(), source: ProfileSource::Live, profile };
    let reference = Reference::of_model(&manifest(), Some(&frozen));
    node.model = ReportedModel { reference, ..version(2) };
    assert_eq!(node.keeps_alerts(), [false, false]);

    node.model = version(2);
    node.now.0 += 3 * DAY_MS;
    assert_eq!(node.keeps_alerts(), [false, false]);
}
