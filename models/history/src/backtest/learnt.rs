//! The cases that a model has learnt. It scores them too well, so they only warm the windows.
//!
//! A model that retrains itself has learnt nearly every record. If the draft leaves that model alone,
//! both sides take the record's score instead, so that a rule can still be tested on the whole period.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_config::model::{DECISIONS_UNTIL_KEY, ModelScores, held_out_metrics};
use verdict_decisions::{ModelCall, ModelInterface, TestScorer};

use super::{Backtest, BacktestReport, Case};
use crate::Timeline;

/// The metrics of a manifest that describe the held-out rows, in the order of a note. `n` counts them.
const HELD_OUT_METRICS: [&str; 6] =
    ["n", "average_precision", "auc", "precision", "recall", "accuracy"];

/// Returns the times of the rows that a model has learnt, if it knows them.
fn learnt_period(model: &ModelInterface) -> Option<RangeInclusive<TimestampMs>> {
    match model.metrics.get(DECISIONS_UNTIL_KEY) {
        Some(last) => Some(TimestampMs(i64::MIN)..=TimestampMs(*last as i64)),
        None => model.training_period.map(|[first, last]| first..=last),
    }
}

#[derive(Debug)]
struct ComparedModel {
    interface: Arc<ModelInterface>,
    learnt: Option<RangeInclusive<TimestampMs>>,
    is_on_both_sides: bool,
}

impl ComparedModel {
    fn has_learnt(&self, case: &Case<'_>) -> bool {
        self.learnt.as_ref().is_some_and(|period| period.contains(&case.past.as_of))
    }

    /// Returns the scores of the version that made the decision, if they can replace this model's.
    fn recorded_scores<'a>(&self, case: &Case<'a>) -> Option<&'a ModelScores> {
        let (_, found) = case.scores.iter().find(|(name, _)| *name == self.interface.name)?;
        let fits = found.scores.len() == self.interface.scores_len();
        (self.is_on_both_sides && fits).then_some(found)
    }
}

/// The models of the draft, and then those of the base.
#[derive(Debug)]
pub(super) struct ComparedModels(Vec<ComparedModel>);

impl ComparedModels {
    pub fn new(draft: &Timeline, base: Option<&Timeline>) -> Self {
        let sides = [draft.models(), base.map(Timeline::models).unwrap_or_default()];
        let describe = |model: &Arc<ModelInterface>| ComparedModel {
            interface: Arc::clone(model),
            learnt: learnt_period(model),
            is_on_both_sides: sides
                .iter()
                .all(|side| side.iter().any(|other| other.content_hash == model.content_hash)),
        };
        Self(sides.iter().flatten().map(describe).collect())
    }

    /// Returns whether a model of either side would score a case too well.
    pub fn have_learnt(&self, case: &Case<'_>) -> bool {
        self.0.iter().any(|model| model.has_learnt(case) && model.recorded_scores(case).is_none())
    }

    /// Returns a scorer that takes the recorded scores for the models that have learnt a case.
    pub fn scorer<'a>(
        &'a self,
        case: &'a Case<'a>,
        others: &'a dyn TestScorer,
    ) -> RecordedScorer<'a> {
        RecordedScorer { models: self, case, others }
    }
}

pub(super) struct RecordedScorer<'a> {
    models: &'a ComparedModels,
    case: &'a Case<'a>,
    others: &'a dyn TestScorer,
}

impl TestScorer for RecordedScorer<'_> {
    fn score(&self, call: &ModelCall) -> Result<ModelScores, String> {
        let mut learnt = self.models.0.iter().filter(|model| model.has_learnt(self.case));
        let model = learnt.find(|model| model.interface.content_hash == call.content_hash);

        match model.and_then(|model| model.recorded_scores(self.case)) {
            Some(scores) => Ok(scores.clone()),
            None => self.others.score(call),
        }
    }
}

fn describe_held_out(model: &str, metrics: &BTreeMap<String, f64>) -> String {
    if metrics.is_empty() {
        return format!("The model {model} has no stored result on held-out rows.");
    }

    let rows = metrics.get("n").map(|rows| format!("{rows:.0} ")).unwrap_or_default();
    let describe = |name: &&str| {
        let value = metrics.get(*name)?;
        Some(format!("{} {value:.3}", name.replace('_', " ")))
    };
    let results: Vec<String> = HELD_OUT_METRICS.iter().skip(1).filter_map(describe).collect();
    format!(
        "The stored result of the model {model} on {rows}held-out rows: {}.",
        results.join(", ")
    )
}

impl Backtest {
    /// Returns the stored results of the models, if they have learnt all cases of the period.
    pub(super) fn held_out_results(
        &self,
        measured: u64,
    ) -> BTreeMap<String, BTreeMap<String, f64>> {
        let mut results = BTreeMap::new();
        if measured > 0 || self.trained_on == 0 {
            return results;
        }

        // The draft's models come first, and the base may have others of the same names.
        let dated = self.models.0.iter().filter(|model| model.learnt.is_some());
        for model in dated.map(|model| &model.interface) {
            results
                .entry(model.name.clone())
                .or_insert_with(|| held_out_metrics(&model.metrics, &HELD_OUT_METRICS));
        }
        results
    }

    pub(super) fn training_notes(&self, report: &BacktestReport) -> Vec<String> {
        let mut notes = Vec::new();
        let learnt = self.trained_on;

        if learnt > 0 && self.draft.is_served {
            notes.push(format!(
                "The first model was trained on {learnt} of these decisions, so the figures are too good."
            ));
        } else if learnt > 0 {
            notes.push(format!(
                "Decisions that a model has learnt, which only warm the windows: {learnt}."
            ));
        }
        if !report.held_out.is_empty() {
            notes.push(
                "No other decision is left to measure. Add later decisions, or train with --until."
                    .to_owned(),
            );
        }
        notes.extend(
            report.held_out.iter().map(|(model, metrics)| describe_held_out(model, metrics)),
        );

        let undated = self.models.0.iter().filter(|model| model.learnt.is_none());
        let mut undated = undated.map(|model| &model.interface);
        if let Some(model) = undated.find(|model| !model.definitions.is_empty()) {
            notes.push(format!(
                "The model {} does not say on which period it was trained. On that period the figures are too good.",
                model.name
            ));
        }
        notes
    }
}
