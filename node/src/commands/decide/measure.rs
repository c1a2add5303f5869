//! Quality measures of decisions on labelled records.
//!
//! They are the measures of `eval`, so that a model gets the same figures alone and in a flow. The
//! area under the curve and Brier's score need the probability of every label. A decision lists
//! only its best labels; if that omits some, both measures are null and a note says so.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value as Json;
use verdict_cli::Failure;
use verdict_config::cell::other_spellings;
use verdict_stats::calibration::expected_calibration_error;
use verdict_stats::metrics::{Confusion, auc, brier_binary};

use super::{Classification, DecisionResult};

/// Number of bins for the calibration error.
const BINS: usize = 15;
/// The one label of all records that are not positive, in a flow that does not classify.
const NEGATIVE: &str = "(negative)";
/// Maximum number of unknown labels in a note.
const SHOWN_MAX: usize = 20;

/// Quality measures with notes for the reader.
#[derive(Debug, Serialize)]
pub struct Measures {
    /// Number of records.
    #[serde(skip)]
    pub n: usize,
    accuracy: f64,
    macro_f1: f64,
    auc: Option<f64>,
    brier: Option<f64>,
    ece: Option<f64>,
    /// Labels that no decision names, with their records.
    unknown_labels: BTreeMap<String, usize>,
    /// The notes, one sentence each.
    #[serde(skip)]
    pub notes: Vec<String>,
}

impl Measures {
    /// Returns the names of the measures and their values as text.
    pub fn cells(&self) -> [(&'static str, String); 6] {
        let format_metric = |value: Option<f64>| match value {
            Some(value) => format!("{value:.4}"),
            None => "-".to_owned(),
        };
        [
            ("n", self.n.to_string()),
            ("accuracy", format_metric(Some(self.accuracy))),
            ("macro_f1", format_metric(Some(self.macro_f1))),
            ("auc", format_metric(self.auc)),
            ("brier", format_metric(self.brier)),
            ("ece", format_metric(self.ece)),
        ]
    }
}

/// A decided record: its true label, the prediction, and the probabilities in the decision.
struct LabelledDecision {
    truth: String,
    predicted: String,
    confidence: f64,
    named: BTreeMap<String, f64>,
}

/// What the measures need of a decision.
#[derive(Default)]
struct Seen {
    class: Option<Box<Classification>>,
    score: Option<i32>,
    /// Whether the outcome is no approval; `None` if the record was not decided.
    is_stopped: Option<bool>,
}

/// The labelled decisions so far.
pub struct Measuring {
    /// Maximum number of alternatives in each decision.
    alternatives: usize,
    positive: Option<String>,
    truths: Vec<String>,
    decided: Vec<Seen>,
}

impl Measuring {
    pub const fn new(alternatives: usize, positive: Option<String>) -> Self {
        Self { alternatives, positive, truths: Vec::new(), decided: Vec::new() }
    }

    pub fn add(&mut self, truth: Option<&Json>, decided: &DecisionResult) {
        self.truths.push(text_of(truth));
        self.decided.push(decided.as_ref().map_or_else(
            |_| Seen::default(),
            |decision| Seen {
                class: decision.classification.clone().map(Box::new),
                score: decision.risk().score,
                is_stopped: Some(decision.live_outcome() != "approve"),
            },
        ));
    }

    /// Fails if --positive names no label of the records.
    pub fn finish(mut self) -> Result<Measures, Failure> {
        let classes = self.decided.iter().filter_map(|seen| seen.class.as_deref());
        let named =
            classes.flat_map(|class| std::iter::once(&class.best).chain(&class.alternatives));
        let known: BTreeSet<&str> =
            named.map(|it| it.label.as_str()).chain(self.positive.as_deref()).collect();
        for truth in self.truths.iter_mut().filter(|truth| !known.contains(truth.as_str())) {
            let spelling = other_spellings(truth).find_map(|other| known.get(&*other).copied());
            spelling.into_iter().for_each(|spelling| spelling.clone_into(truth));
        }
        let labels: BTreeSet<&String> = self.truths.iter().collect();
        if let Some(positive) =
            self.positive.as_ref().filter(|it| labels.len() > 1 && !labels.contains(it))
        {
            let labels: Vec<&str> = labels.iter().take(SHOWN_MAX).map(|it| it.as_str()).collect();
            return Err(Failure::new(format!(
                "no record has the label `{positive}` of --positive: name one of {}",
                labels.join(", ")
            )));
        }
        Ok(measure(self))
    }
}

/// Computes accuracy, macro F1, AUC, Brier score and calibration error. Records that could not be
/// decided count as wrong.
fn measure(file: Measuring) -> Measures {
    let Measuring { alternatives, positive, truths, decided } = file;
    let classifies = decided.iter().any(|seen| seen.class.is_some());
    let positive = positive.or_else(|| rarest(&truths)).unwrap_or_default();
    let has_named_all = has_all_labels(&decided, alternatives);
    let label = |(truth, seen)| {
        if classifies { from_class(truth, seen) } else { from_risk(truth, &seen, &positive) }
    };
    let mut labelled: Vec<LabelledDecision> = truths.into_iter().zip(decided).map(label).collect();
    let has_all_labels = has_named_all || fill_second_label(&mut labelled);
    let mut notes = Vec::new();
    let (area, brier) = if !classifies {
        measure_label(&labelled, &positive)
    } else if has_all_labels {
        measure_labels(&labelled, &positive)
    } else {
        notes.push(format!(
            "AUC and Brier score need the probability of every label, and each decision names the \
             best {} only: measure with --catalogue, or raise classify.alternatives in the flow",
            alternatives + 1
        ));
        (None, None)
    };
    let unknown = if classifies { unknown_labels(&labelled) } else { BTreeMap::new() };
    notes.extend(unknown_note(&unknown, labelled.len()));
    let confusion = confusion(&labelled);
    Measures {
        n: labelled.len(),
        accuracy: confusion.accuracy(),
        macro_f1: confusion.macro_f1(),
        auc: area,
        brier,
        ece: calibration_error(&labelled),
        unknown_labels: unknown,
        notes,
    }
}

fn text_of(value: Option<&Json>) -> String {
    match value {
        Some(Json::String(text)) => text.trim().to_owned(),
        Some(other) => other.to_string(),
        None => String::new(),
    }
}

fn rarest(truths: &[String]) -> Option<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for truth in truths {
        *counts.entry(truth).or_default() += 1;
    }
    counts.into_iter().min_by_key(|(_, count)| *count).map(|(label, _)| label.to_owned())
}

fn from_class(truth: String, seen: Seen) -> LabelledDecision {
    let class = seen.class.as_deref();
    let best = class.map(|class| &class.best).filter(|best| !best.label.is_empty());
    let others = class.map(|class| class.alternatives.as_slice()).unwrap_or_default();
    let named = best.into_iter().chain(others);
    let named = named.map(|label| (label.label.clone(), label.confidence)).collect();
    let predicted = best.map(|best| best.label.clone()).unwrap_or_default();
    let confidence = best.map_or(0.0, |best| best.confidence);
    LabelledDecision { truth, predicted, confidence, named }
}

/// Evaluates a flow that does not classify: its risk score is the probability of the positive
/// label.
fn from_risk(truth: String, seen: &Seen, positive: &str) -> LabelledDecision {
    let truth = if truth == positive { truth } else { NEGATIVE.to_owned() };
    let stopped = seen.is_stopped == Some(true);
    let predicted =
        seen.is_stopped.map_or("", |_| if stopped { positive } else { NEGATIVE }).to_owned();
    let probability = f64::from(seen.score.unwrap_or(0)) / 1000.0;
    let confidence = if stopped { probability } else { 1.0 - probability };
    let named = BTreeMap::from([(positive.to_owned(), probability)]);
    LabelledDecision { truth, predicted, confidence, named }
}

/// Returns whether each decision contains the probabilities of all labels.
fn has_all_labels(decided: &[Seen], alternatives: usize) -> bool {
    decided.iter().all(|seen| {
        let Some(class) = &seen.class else { return true };
        let named = class.alternatives.len();
        let others: f64 = class.alternatives.iter().map(|other| other.confidence).sum();
        // Confidences are rounded to six digits.
        named < alternatives || class.best.confidence + others > 1.0 - 1e-6 * (named + 1) as f64
    })
}

/// Fills in the second label's probability if there are exactly two labels. Returns whether that is
/// the case.
fn fill_second_label(labelled: &mut [LabelledDecision]) -> bool {
    let truths = labelled.iter().map(|labelled| &labelled.truth);
    let named = labelled.iter().flat_map(|labelled| labelled.named.keys());
    let names: BTreeSet<String> = truths.chain(named).cloned().collect();
    if names.len() != 2 {
        return false;
    }
    for labelled in labelled.iter_mut().filter(|labelled| labelled.named.len() == 1) {
        let rest = 1.0 - labelled.confidence;
        let other = names.iter().find(|name| !labelled.named.contains_key(*name));
        labelled.named.extend(other.map(|name| (name.clone(), rest)));
    }
    true
}

/// Computes the AUC and the Brier score for one label's probability.
fn measure_label(labelled: &[LabelledDecision], positive: &str) -> (Option<f64>, Option<f64>) {
    let probability =
        |labelled: &LabelledDecision| labelled.named.get(positive).copied().unwrap_or_default();
    let probabilities: Vec<f64> = labelled.iter().map(probability).collect();
    let is_positive: Vec<bool> =
        labelled.iter().map(|labelled| labelled.truth == positive).collect();
    (auc(&probabilities, &is_positive), brier_binary(&probabilities, &is_positive))
}

/// Computes the same as `eval`. With two labels, it is the result for the positive one. With more,
/// the AUC is the mean over each label against the rest, and the Brier score sums the squared
/// errors over all labels.
fn measure_labels(labelled: &[LabelledDecision], positive: &str) -> (Option<f64>, Option<f64>) {
    let names: BTreeSet<&str> =
        labelled.iter().flat_map(|labelled| labelled.named.keys()).map(String::as_str).collect();
    if names.len() <= 2 {
        let positive = names.get(positive).or_else(|| names.last()).copied().unwrap_or(positive);
        return measure_label(labelled, positive);
    }
    let areas: Vec<f64> = names.iter().filter_map(|name| measure_label(labelled, name).0).collect();
    let area = (!areas.is_empty()).then(|| areas.iter().sum::<f64>() / areas.len() as f64);
    let error = |labelled: &LabelledDecision| {
        let known = labelled.named.contains_key(&labelled.truth);
        let named = labelled.named.iter().map(|(name, probability)| {
            let target = if *name == labelled.truth { 1.0 } else { 0.0 };
            (probability - target).powi(2)
        });
        named.sum::<f64>() + if known { 0.0 } else { 1.0 }
    };
    let brier = labelled.iter().map(error).sum::<f64>() / labelled.len().max(1) as f64;
    (area, (!labelled.is_empty()).then_some(brier))
}

/// Counts the records for each true label that no decision contains.
fn unknown_labels(labelled: &[LabelledDecision]) -> BTreeMap<String, usize> {
    let names: BTreeSet<&String> =
        labelled.iter().flat_map(|labelled| labelled.named.keys()).collect();
    let mut unknown = BTreeMap::new();
    for labelled in labelled.iter().filter(|labelled| !names.contains(&labelled.truth)) {
        *unknown.entry(labelled.truth.clone()).or_default() += 1;
    }
    unknown
}

fn unknown_note(unknown: &BTreeMap<String, usize>, records: usize) -> Option<String> {
    let count: usize = unknown.values().sum();
    let mut named: Vec<String> = unknown
        .iter()
        .take(SHOWN_MAX)
        .map(|(name, records)| format!("{name} ({records})"))
        .collect();
    if unknown.len() > SHOWN_MAX {
        named.push(format!("and {} more", unknown.len() - SHOWN_MAX));
    }
    (count > 0).then(|| {
        format!(
            "{count} of {records} records have a label that no decision names, and count as wrong: {}",
            named.join(", ")
        )
    })
}

fn confusion(labelled: &[LabelledDecision]) -> Confusion {
    let mut labels: Vec<&str> = labelled
        .iter()
        .flat_map(|labelled| [labelled.truth.as_str(), labelled.predicted.as_str()])
        .filter(|label| !label.is_empty())
        .collect();
    labels.sort_unstable();
    labels.dedup();
    let index = |label: &str| {
        labels.binary_search(&label).ok().and_then(|at| u32::try_from(at).ok()).unwrap_or(u32::MAX)
    };
    let truth: Vec<u32> = labelled.iter().map(|labelled| index(&labelled.truth)).collect();
    let predicted: Vec<u32> = labelled.iter().map(|labelled| index(&labelled.predicted)).collect();
    Confusion::new(labels.len(), &truth, &predicted)
}

fn calibration_error(labelled: &[LabelledDecision]) -> Option<f64> {
    let right: Vec<bool> =
        labelled.iter().map(|labelled| labelled.truth == labelled.predicted).collect();
    let confidence: Vec<f64> = labelled.iter().map(|labelled| labelled.confidence).collect();
    expected_calibration_error(&confidence, &right, BINS)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use verdict_cli::client::Sent;

    fn check(labels: &[&str], decided: Vec<DecisionResult>, alternatives: usize) -> Measures {
        let positive = labels.contains(&"1").then(|| "1".to_owned());
        let mut measuring = Measuring::new(alternatives, positive);
        labels.iter().zip(&decided).for_each(|(label, it)| measuring.add(Some(&json!(label)), it));
        measuring.finish().unwrap()
    }

    fn decision(json: Json) -> DecisionResult {
        Ok(Sent::new(json).unwrap())
    }

    fn class(label: &str, confidence: f64, others: &[(&str, f64)]) -> DecisionResult {
        let others: Vec<Json> = others
            .iter()
            .map(|(label, confidence)| json!({ "label": label, "confidence": confidence }))
            .collect();
        decision(json!({"decision_id": "1", "outcome": "approve", "classification":
            {"label": label, "confidence": confidence, "alternatives": others}}))
    }

    #[test]
    fn classes_are_measured_and_failures_count_as_wrong() {
        let problem = json!({ "type": "urn", "title": "t", "status": 422, "detail": "d",
            "code": "VD0402" });
        let decided = vec![
            class("spam", 0.9, &[("ham", 0.1)]),
            class("ham", 0.8, &[("spam", 0.2)]),
            class("spam", 0.6, &[("ham", 0.4)]),
            Err(Box::new(Sent::new(problem).unwrap())),
        ];
        let found = check(&["spam", "ham", "ham", "ham"], decided, 3);
        assert_eq!((found.n, found.accuracy, found.auc), (4, 0.5, Some(1.0)));
    }

    #[test]
    fn auc_and_brier_score_need_all_labels() {
        let decided = || {
            vec![
                class("a", 0.5, &[("b", 0.3), ("c", 0.2)]),
                class("b", 0.6, &[("a", 0.2), ("c", 0.2)]),
                class("a", 0.4, &[("c", 0.35), ("b", 0.25)]),
            ]
        };
        let found = check(&["a", "b", "c"], decided(), 2);
        let brier: f64 = (0.25 + 0.09 + 0.04) + (0.16 + 0.04 + 0.04) + (0.16 + 0.4225 + 0.0625);
        assert!((found.brier.unwrap() - brier / 3.0).abs() < 1e-9);
        assert_eq!(found.auc, Some(1.0));
        assert!(found.notes.is_empty(), "{:?}", found.notes);
        let cut = vec![
            class("a", 0.5, &[("b", 0.3)]),
            class("b", 0.6, &[("a", 0.2)]),
            class("a", 0.4, &[("c", 0.35)]),
        ];
        let found = check(&["a", "b", "c"], cut, 1);
        assert_eq!((found.auc, found.brier), (None, None));
        assert!(found.notes[0].contains("--catalogue"), "{:?}", found.notes);
    }

    #[test]
    fn unknown_labels_are_counted() {
        let decided = vec![class("a", 0.9, &[("b", 0.1)]), class("b", 0.8, &[("a", 0.2)])];
        let found = check(&["a", "zebra"], decided, 3);
        assert_eq!(found.unknown_labels, BTreeMap::from([("zebra".to_owned(), 1)]));
        assert!(found.notes[0].contains("zebra (1)"), "{:?}", found.notes);
    }

    #[test]
    fn risk_scores_are_measured_for_the_positive_label() {
        let risk = |outcome: &str, score: u32| {
            decision(json!({"decision_id": "1", "outcome": outcome, "classification": null,
                "risk": {"score": score}}))
        };
        let decided = vec![risk("block", 900), risk("approve", 10), risk("review", 500)];
        let found = check(&["1", "0", "0"], decided, 0);
        assert_eq!(found.auc, Some(1.0));
        assert!((found.accuracy - 2.0 / 3.0).abs() < 1e-9);
    }

    #[test]
    fn a_risk_flow_has_two_classes_in_any_spelling() {
        let outcome = |outcome: &str| decision(json!({ "decision_id": "1", "outcome": outcome }));
        let decided = ["decline", "approve", "approve", "approve"].map(outcome).to_vec();
        let measures = check(&["1", "1.0", "0", "0.0"], decided, 0);
        assert!((measures.macro_f1 - (2.0 / 3.0 + 0.8) / 2.0).abs() < 1e-9, "{measures:?}");
    }
}
