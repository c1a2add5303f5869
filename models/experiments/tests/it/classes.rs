//! The metric "the class was right", from events to a result.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Value as Json, from_value, json};
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome::{self, Approve, Review};
use verdict_config::definition::{CODE_OUTCOME, REOPENING_OUTCOME, SAMPLE_OUTCOME};
use verdict_experiments::analysis::analyse;
use verdict_experiments::classes::class_field;
use verdict_experiments::design::Design;
use verdict_experiments::event::{
    DecisionEvent, Event, EventKind, Exposed, OutcomeEvent, OutcomeValue, TextHash, UnitId, decode,
    encode,
};
use verdict_experiments::report::html;
use verdict_experiments::result::{ExperimentResult, RecommendedAction, TestFinding};
use verdict_experiments::tally::summarise;

const AT_MS: i64 = 1_800_000_000_000;
const TRUE_CLASS: &str = "54";

/// The way by which a unit gets its true class.
#[derive(Clone, Copy, PartialEq)]
enum Labelled {
    Never,
    Case,
    Audit,
    ReopenedCase,
    Report,
    RandomReport,
}

fn design(label: &Json, metric: &Json) -> Design {
    let mut whole_label = json!({ "label": "sector", "mature_after": "0s", "silence": "unknown",
        "outcomes": [{ "outcome": "true_sector", "means": "positive" }] });
    whole_label.as_object_mut().unwrap().extend(label.as_object().unwrap().clone());
    let mut whole_metric =
        json!({ "metric": "right", "type": "mean", "source": { "label": "sector" } });
    whole_metric.as_object_mut().unwrap().extend(metric.as_object().unwrap().clone());

    let experiment = json!({
        "experiment": "bert", "state": "running", "started_at": "2026-01-01", "metrics": ["right"],
        "without_guardrails": ["decline_rate", "review_rate"],
        "arms": [{ "name": "control", "weight": 1 }, { "name": "bert", "weight": 1 }],
        "slices": [{ "until": 100, "weights": [1, 1] }],
    });
    let metrics = BTreeMap::from([("right".into(), Arc::new(from_value(whole_metric).unwrap()))]);
    let labels = BTreeMap::from([("sector".into(), Arc::new(from_value(whole_label).unwrap()))]);
    Design::resolve(from_value(experiment).unwrap(), &metrics, &labels)
}

fn flow_labels() -> BTreeSet<&'static str> {
    BTreeSet::from(["sector"])
}

struct Trial {
    design: Design,
    events: Vec<Event>,
    /// The arm and the position in the allocation of the next units.
    arm: u8,
    position: u32,
}

impl Trial {
    fn new(design: Design) -> Self {
        Self { design, events: Vec::new(), arm: 0, position: 0 }
    }

    fn plain() -> Self {
        Self::new(design(&json!({}), &json!({})))
    }

    fn add(&mut self, outcome: Outcome, labelled: Labelled, [right, wrong]: [usize; 2]) {
        (0..right).for_each(|_| self.add_unit(outcome, Some(TRUE_CLASS), labelled));
        (0..wrong).for_each(|_| self.add_unit(outcome, Some("23"), labelled));
    }

    fn add_unit(&mut self, outcome: Outcome, class: Option<&str>, labelled: Labelled) {
        let id = self.events.len() as u128;
        let unit = UnitId(id.to_le_bytes());
        let exposed = Exposed {
            run: self.design.experiment.run_id(),
            arm: self.arm,
            position: self.position,
            draw: u32::from(self.arm) * u32::MAX,
            forced: false,
            segments: 0,
        };
        let decision = DecisionEvent {
            id,
            outcome: Some(outcome),
            latency_us: 1,
            degraded: false,
            fields: vec![class_field(class)],
            exposures: vec![exposed],
        };
        self.events.push(Event { unit, at_ms: AT_MS, kind: EventKind::Decision(decision) });

        let code = (CODE_OUTCOME, json!(TRUE_CLASS));
        let outcomes = match labelled {
            Labelled::Never => vec![],
            Labelled::Case => vec![code],
            Labelled::Audit => vec![code, (SAMPLE_OUTCOME, json!(true))],
            Labelled::ReopenedCase => vec![code, (REOPENING_OUTCOME, json!(AT_MS))],
            Labelled::Report | Labelled::RandomReport => vec![("true_sector", json!(54))],
        };
        for (name, value) in outcomes {
            let outcome = OutcomeEvent {
                id: TextHash::new(name),
                name: TextHash::new(name),
                value: OutcomeValue::from_json(&value).unwrap(),
                decision: Some(id),
                received_ms: AT_MS,
                is_random: labelled == Labelled::RandomReport,
            };
            self.events.push(Event { unit, at_ms: AT_MS, kind: EventKind::Outcome(outcome) });
        }
    }

    /// Returns the result of the events as a node would have stored them.
    fn result(&self) -> ExperimentResult {
        let mut bytes = Vec::new();
        self.events.iter().for_each(|event| encode(event, &mut bytes));
        let summary = summarise(&self.design, &decode(&bytes).unwrap(), AT_MS);
        let (coverage, history) = Default::default();
        analyse(&self.design, &summary, &coverage, &history, TimestampMs(AT_MS))
    }

    #[track_caller]
    fn has_accuracy(&self, arm: usize, expected: f64) {
        let arm = self.result().metrics[0].arms[arm].clone();
        let range = arm.accuracy.unwrap().range.unwrap();
        assert!((arm.value.unwrap() - expected).abs() < 1e-9, "{arm:?}");
        assert!(range.low < expected && expected < range.high, "{range:?}");
    }
}

#[test]
fn the_better_arm_wins_though_the_mean_of_its_labels_is_lower() {
    let mut trial = Trial::plain();
    trial.add(Review, Labelled::Case, [10, 40]);
    trial.add(Approve, Labelled::Audit, [350, 150]);
    trial.add(Approve, Labelled::Never, [3_115, 1_335]);

    trial.arm = 1;
    trial.add(Review, Labelled::Case, [400, 600]);
    trial.add(Approve, Labelled::Audit, [196, 4]);
    trial.add(Approve, Labelled::Never, [3_724, 0]);
    trial.add(Approve, Labelled::Report, [0, 76]);

    trial.has_accuracy(0, 0.01 * 0.2 + 0.99 * 0.7);
    trial.has_accuracy(1, 0.2 * 0.4 + 0.8 * 0.98);

    let result = trial.result();
    let means = result.metrics[0].arms.iter().map(|arm| arm.sums.sum / arm.sums.n as f64);
    assert!(means.rev().is_sorted());
    assert_eq!(result.recommendation.action, RecommendedAction::Ship, "{result:?}");
    assert!(html(&result).contains("86.4 % ("));
}

#[test]
fn without_a_random_sample_the_accuracy_is_unknown() {
    let mut trial = Trial::plain();
    for arm in [0, 1] {
        trial.arm = arm;
        trial.add(Review, Labelled::Case, [50, 100]);
        trial.add(Approve, Labelled::Report, [0, 50]);
        trial.add(Approve, Labelled::Case, [0, 10]);
        trial.add(Approve, Labelled::Never, [900, 0]);
    }

    let result = trial.result();
    let metric = &result.metrics[0];
    assert!(metric.arms.iter().all(|arm| arm.value.is_none()));
    assert_eq!(json!(metric.arms[0].accuracy), json!({ "range": null }));
    assert_eq!(metric.comparisons[0].test.as_ref().unwrap().finding, TestFinding::Pending);
    assert!(result.recommendation.sentence.contains("accuracy is unknown"), "{result:?}");
    assert!(html(&result).contains(">unknown<"));
}

#[test]
fn a_few_audits_carry_no_test_however_many_reviews_there_are() {
    let mut trial = Trial::plain();
    for arm in [0, 1] {
        trial.arm = arm;
        trial.add(Review, Labelled::Case, [100, 100]);
        trial.add(Approve, Labelled::Audit, [9, 1]);
        trial.add(Approve, Labelled::Never, [790, 0]);
    }

    trial.has_accuracy(0, 0.82);
    let sentence = trial.result().recommendation.sentence;
    assert!(sentence.contains("worth 16 and 16 random labels"), "{sentence}");
}

#[test]
fn labels_of_all_units_or_of_an_own_sample_count_and_no_class_is_wrong() {
    let mut trial = Trial::plain();
    trial.add(Approve, Labelled::Report, [90, 7]);
    trial.add(Review, Labelled::Report, [1, 1]);
    trial.add_unit(Review, None, Labelled::Report);
    trial.has_accuracy(0, 0.91);

    trial.arm = 1;
    trial.add(Approve, Labelled::RandomReport, [8, 2]);
    trial.add(Approve, Labelled::Never, [90, 0]);
    trial.has_accuracy(1, 0.8);
}

#[test]
fn silence_confirms_a_class_and_a_reopened_case_gives_none() {
    let design = design(&json!({ "silence": "negative" }), &json!({}));
    let mut trial = Trial::new(design.with_class_labels(&flow_labels()));
    trial.add(Approve, Labelled::Report, [0, 10]);
    trial.add(Approve, Labelled::ReopenedCase, [0, 5]);
    trial.add(Approve, Labelled::Never, [85, 0]);
    trial.has_accuracy(0, 0.9);
}

#[test]
fn slices_count_by_the_inverse_of_the_arms_share() {
    let mut trial = Trial::plain();
    let slices = json!([{ "until": 50, "weights": [1, 1] }, { "until": 100, "weights": [1, 9] }]);
    trial.design.experiment.slices = from_value(slices).unwrap();

    trial.add(Approve, Labelled::Report, [90, 10]);
    trial.position = 60_000;
    trial.add(Approve, Labelled::Report, [10, 10]);
    trial.has_accuracy(0, 0.7);
}

#[test]
fn a_label_with_negatives_names_classes_only_for_its_classifying_flow() {
    let is_about_classes = |outcome: &str, metric: Json, of_flows: BTreeSet<&str>| {
        let label = json!({ "outcomes": [
            { "outcome": outcome, "means": "positive" },
            { "outcome": "never_sent", "means": "negative" },
        ]});
        design(&label, &metric).with_class_labels(&of_flows).class_metrics.contains("right")
    };
    let ratio = |denominator| json!({ "type": "ratio", "denominator": denominator });

    assert!(is_about_classes("sector", json!({}), flow_labels()));
    assert!(is_about_classes("sector", ratio(json!({ "decision": "outcome" })), flow_labels()));

    assert!(!is_about_classes("sector", ratio(json!({ "decision": "amount" })), flow_labels()));
    assert!(!is_about_classes("sector", json!({}), BTreeSet::new()));
    assert!(!is_about_classes("sector", json!({ "direction": "decrease" }), flow_labels()));
    assert!(!is_about_classes("chargeback", json!({}), flow_labels()));
}
