//! The cases that a model has learnt. It scores them too well, so they only warm the windows.

use std::collections::BTreeMap;

use verdict_config::TimestampMs;
use verdict_decisions::ModelInterface;

use super::{Backtest, BacktestReport};

/// The metrics of a manifest that describe the held-out rows, in the order of a note. `n` counts them.
const HELD_OUT_METRICS: [&str; 6] =
    ["n", "average_precision", "auc", "precision", "recall", "accuracy"];

fn held_out_metrics(model: &ModelInterface) -> BTreeMap<String, f64> {
    let stored = model.metrics.iter().filter(|(name, _)| HELD_OUT_METRICS.contains(&name.as_str()));
    stored.map(|(name, value)| (name.clone(), *value)).collect()
}

fn describe_held_out(model: &str, metrics: &BTreeMap<String, f64>) -> String {
    let Some(rows) = metrics.get("n") else {
        return format!("The model {model} has no stored result on held-out rows.");
    };
    let describe = |name: &&str| {
        let value = metrics.get(*name)?;
        Some(format!("{} {value:.3}", name.replace('_', " ")))
    };
    let results: Vec<String> = HELD_OUT_METRICS.iter().skip(1).filter_map(describe).collect();
    format!(
        "The stored result of the model {model} on {rows:.0} held-out rows: {}.",
        results.join(", ")
    )
}

impl Backtest {
    /// Returns whether a time is in the period on which a model of either side was trained.
    pub(super) fn has_learnt(&self, at: TimestampMs) -> bool {
        let mut periods = self.models.iter().filter_map(|model| model.training_period);
        periods.any(|[first, last]| (first..=last).contains(&at))
    }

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
        for model in self.models.iter().filter(|model| model.training_period.is_some()) {
            results.entry(model.name.clone()).or_insert_with(|| held_out_metrics(model));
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

        let mut undated = self.models.iter().filter(|model| model.training_period.is_none());
        if let Some(model) = undated.find(|model| !model.definitions.is_empty()) {
            notes.push(format!(
                "The model {} does not say on which period it was trained. On that period the figures are too good.",
                model.name
            ));
        }
        notes
    }
}
