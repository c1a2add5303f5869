//! The target accuracy in a session: the draw of the sample, the threshold and the short list.
//!
//! Thresholds are no part of the compiled flow. The caller supplies them like the values of windows,
//! and a replay reads them from the recorded response.

use std::sync::Arc;

use verdict_config::definition::ClassifyDefinition;
use verdict_stats::short_lists::{LIST_LABELS_MAX, RankedRow, list_length, unchecked_list_length};

use super::Session;
use super::classify::{ClassificationResult, sum_by_level};
use super::control_group::position;
use super::outputs::ClassOutput;
use crate::accuracy::{AccuracyReport, AccuracyThresholds, CheckedRow, FlowAccuracy};
use crate::canonical;
use crate::decision::shown_probability;
use crate::flow::FlowModel;
use crate::stage::Stage;

/// The origin of a session's thresholds.
#[derive(Debug, Clone)]
pub(crate) enum AccuracyInput {
    Measured { accuracy: FlowAccuracy, is_sampled: bool },
    Recorded(AccuracyReport),
}

impl Session {
    /// Supplies the thresholds, and draws whether the unit is in the sample. A session without this
    /// call ignores the flow's target accuracy.
    pub fn set_accuracy(&mut self, accuracy: FlowAccuracy, secret: &[u8; 16]) {
        let inputs = &self.inputs;
        let Some(wanted) = inputs.flow.definition.accuracy() else { return };

        // The prefix makes this draw independent of the control group.
        let draw = format!("accuracy:{}", inputs.flow.name);
        let subject = inputs.unit.as_ref().unwrap_or(&inputs.id);
        let is_sampled = !inputs.test && position(secret, &draw, subject) < wanted.sample_percent;

        self.accuracy = Some(Arc::new(AccuracyInput::Measured { accuracy, is_sampled }));
    }

    /// Takes the thresholds and the draw from a recorded response.
    pub(crate) fn restore_accuracy(&mut self, response: &[u8]) {
        if self.inputs.flow.definition.accuracy().is_some() {
            self.accuracy =
                AccuracyReport::read(response).map(AccuracyInput::Recorded).map(Arc::new);
        }
    }

    /// Returns whether the flow abstains where the model gives only a short list.
    pub(super) fn abstains_by_threshold(&self) -> bool {
        self.inputs.flow.definition.accuracy().is_some_and(|wanted| wanted.abstain)
    }

    /// Judges a classification in which a model took part.
    pub(super) fn judge_accuracy(
        &self,
        class: Option<&ClassificationResult>,
        output: Option<&ClassOutput>,
    ) -> Option<AccuracyReport> {
        let input = self.accuracy.as_deref()?;
        let (class, output) = class.zip(output)?;
        let target = self.inputs.flow.definition.accuracy()?.target;

        let (classifier, thresholds, sampled) = match input {
            AccuracyInput::Measured { accuracy, is_sampled } => {
                let classifier = self.hash_classifier()?;
                let thresholds = accuracy.thresholds_of(&classifier, target);
                (classifier, thresholds, *is_sampled)
            }
            AccuracyInput::Recorded(report) => {
                (report.classifier.clone(), report.thresholds, report.sampled)
            }
        };

        let compared = self.undoubted_confidence(class, output).zip(thresholds.threshold);
        Some(AccuracyReport {
            target,
            answered: compared.is_some_and(|(confidence, threshold)| confidence >= threshold),
            short_list: shorten(self.rank_labels(class, output), thresholds, target),
            sampled,
            classifier,
            thresholds,
        })
    }

    /// Compares the classification with a reviewer's code. Returns `None` if no model took part.
    #[must_use]
    pub fn check_class(&self, code: &str) -> Option<CheckedRow> {
        let output = self.class_output()?;
        let class = self.classify(Some(&output))?;

        let levels = &self.inputs.flow.classify.as_ref()?.hierarchy.levels;
        let level = class.level.and_then(|level| levels.get(level));
        let code = level.and_then(|level| level.code(code)).unwrap_or(code);

        let labels = self.rank_labels(&class, &output).into_iter();
        let models: Vec<&str> = self.classifying_models().map(|model| &*model.label).collect();
        Some(CheckedRow {
            classifier: self.hash_classifier()?,
            models: models.join(", "),
            target: self.inputs.flow.definition.accuracy()?.target,
            confidence: self.undoubted_confidence(&class, &output),
            code: code.to_owned(),
            is_right: *class.best.label == *code,
            ranked: RankedRow::new(labels.map(|(label, share)| (share, *label == *code))),
        })
    }

    fn classifying_models(&self) -> impl Iterator<Item = &FlowModel> {
        let uses = self.effective_uses(Stage::Classify).into_iter();
        uses.filter_map(|used| self.output(used).ok()).map(|(model, _)| model)
    }

    /// Hashes the models that responded, their inputs and the settings on which a threshold depends.
    /// Names and aliases are left out, so that a promoted challenger keeps its threshold.
    fn hash_classifier(&self) -> Option<String> {
        let models: Vec<&str> =
            self.classifying_models().map(|model| &*model.interface.content_hash).collect();
        if models.is_empty() {
            return None;
        }

        let flow = &self.inputs.flow;
        let columns = self.classifying_models().flat_map(|model| &model.columns);
        let inputs: Vec<_> = columns.map(|read| flow.describe_column(&read.column)).collect();

        let abstain = &flow.definition.abstain;
        let doubts = (abstain.out_of_distribution, abstain.rule_model_conflict);

        let uses = self.effective_uses(Stage::Classify);
        let ensemble = uses.first()?.member_of.as_ref().map(|(ensemble, _)| &**ensemble);
        let ClassifyDefinition { accept_from, delta, min_confidence, levels, accuracy, .. } =
            flow.definition.classify.as_ref()?;
        let target = accuracy.as_ref()?.target;

        // Rules choose the texts that reach the model, and so change its accuracy.
        let rules = (flow.classifying_rules(), accept_from);
        let parts =
            (models, inputs, rules, doubts, ensemble, delta, min_confidence, levels, target);

        let hash = canonical::sha256(&serde_json::to_vec(&parts).ok()?);
        Some(format!("{:016x}", u64::from_be_bytes(*hash.first_chunk()?)))
    }

    /// Returns the confidence, unless another condition of the flow doubts the label.
    fn undoubted_confidence(
        &self,
        class: &ClassificationResult,
        output: &ClassOutput,
    ) -> Option<f64> {
        let stage = self.inputs.flow.classify.as_ref()?;
        let abstain = &self.inputs.flow.definition.abstain;
        let is_doubted = self.is_ambiguous(stage, class)
            || self.lacks_confidence(stage, Some(class))
            || (abstain.out_of_distribution && output.out_of_distribution)
            || (abstain.rule_model_conflict && class.conflict);
        (!is_doubted).then(|| shown_probability(class.best.confidence))
    }

    /// Returns the model's labels at the level of the classification, best first.
    fn rank_labels(
        &self,
        class: &ClassificationResult,
        output: &ClassOutput,
    ) -> Vec<(Arc<str>, f64)> {
        let level = self.inputs.flow.classify.as_ref().zip(class.level);
        let sums = level.map(|(stage, level)| sum_by_level(&stage.hierarchy, level, output));

        let ranked = sums.as_ref().unwrap_or(&output.distribution).ranked().into_iter();
        ranked.map(|(label, share)| (Arc::clone(label), shown_probability(share))).collect()
    }
}

fn shorten(
    ranked: Vec<(Arc<str>, f64)>,
    thresholds: AccuracyThresholds,
    target: f64,
) -> Vec<Arc<str>> {
    let (mut labels, probabilities): (Vec<_>, Vec<_>) =
        ranked.into_iter().take(LIST_LABELS_MAX).unzip();
    labels.truncate(match thresholds.list_threshold {
        Some(threshold) => list_length(&probabilities, threshold),
        None => unchecked_list_length(&probabilities, target),
    });
    labels
}
