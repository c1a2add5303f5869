//! The analysis of class labels. Each counts by its origin, so that chosen labels bias no accuracy.

use verdict_config::TimestampMs;
use verdict_config::model::ModelScores;
use verdict_decisions::Decision;
use verdict_decisions::record::StoredCall;
use verdict_experiments::event::TextHash;
use verdict_labels::origin::{LabelOrigin, Stratum};
use verdict_monitoring::{ClassCount, Label, ModelKey, Name, Scale, Slice};

use super::intake::key_of_call;
use super::labelled::target_of;
use super::samples::{Reading, risk_of};
use super::store::Store;
use crate::labels::{ClassChange, ClassLabel, label_of};

/// The answer of one classifier in a decision, and the place where its labels count.
struct Answer<'a> {
    key: ModelKey,
    flow: &'a Name,
    classes: &'a [Name],
    scores: &'a [f32],
    reading: Reading,
    stratum: Stratum,
    slices: &'a [Slice],
    /// A time in the window.
    at: TimestampMs,
}

impl Answer<'_> {
    /// Returns the position of a label's class. One that the model lacks lies beyond its classes.
    fn position_of(&self, label: ClassLabel) -> Option<usize> {
        let hash = label.class?.hash;
        let found = self.classes.iter().position(|name| TextHash::new(name) == hash);
        Some(found.unwrap_or(self.classes.len()))
    }
}

impl Store {
    /// Returns whether class labels judge a call. The sign of the flow's label judges a risk, and
    /// also a classifier with a positive and a negative class.
    pub(super) fn is_judged_by_class(
        &self,
        decision: &Decision,
        call: &StoredCall,
        reading: Reading,
    ) -> bool {
        let state = &self.plans.state;
        let model = state.models.get(key_of_call(call).split().0);
        let has_signs = reading.scale == Scale::Probability
            && model.is_some_and(|model| model.positive_label.is_some())
            && label_of(state, &decision.flow).is_some_and(|label| label.has_negatives());
        !has_signs && reading.scale != Scale::Rank && risk_of(decision, &call.model).is_none()
    }

    pub(super) fn add_class_change(&mut self, change: &ClassChange, now: TimestampMs) {
        let record = &change.record;
        let has_window = self.windows.get(record.received_at).is_some();
        if change.before.is_some() && !has_window {
            return self.count_dropped("late_corrections", 1, now);
        }
        let Ok(decision) = serde_json::from_slice::<Decision>(&record.answer) else {
            return self.count_dropped("labels_lost", 1, now);
        };
        let plan = self.plans.flow(&decision.flow);
        let slices = plan.slices(&decision, &plan.read_input(&record.input));

        for call in &record.calls {
            let key = key_of_call(call);
            let Some(model) = self.plans.model(&key) else { continue };
            let Ok(output) = call.result.as_ref().map(ModelScores::from) else { continue };
            let interface = self.plans.state.models.get(key.split().0).map(|model| &**model);
            let Some(reading) = Reading::new(interface, &output.scores, None) else { continue };
            if !self.is_judged_by_class(&decision, call, reading) {
                continue;
            }

            let answer = Answer {
                key,
                flow: &decision.flow,
                classes: &model.classes,
                scores: &output.scores,
                reading,
                stratum: Stratum::of(record.outcome),
                slices: &slices,
                at: if has_window { record.received_at } else { now },
            };
            self.note_first_class(&answer, change, now);

            // The open window has no count of the decisions from which a late label was chosen.
            let is_drawn = change.after.is_some_and(|label| label.origin.is_representative());
            if has_window || change.matures || is_drawn {
                self.count_classes(&answer, change);
            }
        }
    }

    fn count_classes(&mut self, answer: &Answer<'_>, change: &ClassChange) {
        let Some(series) = self.windows.at(answer.at).model(&answer.key, answer.flow) else {
            return;
        };
        let weight = i64::from(change.weight);
        let mature = ClassCount { stratum: answer.stratum, origin: None, is_right: None, weight };
        if change.matures {
            series.count_class(mature, answer.slices);
        }

        let reading = answer.reading;
        for (label, weight) in [(change.before, -weight), (change.after, weight)] {
            let Some(label) = label.filter(|label| label.is_about(answer.classes)) else {
                continue;
            };
            let actual = answer.position_of(label);
            let is_right = actual.map(|actual| actual == reading.best);
            let count = ClassCount { origin: Some(label.origin), is_right, weight, ..mature };
            series.count_class(count, answer.slices);

            // The measures of two classes have no place for a third one.
            let is_shown = |actual: &usize| {
                reading.scale == Scale::Confidence || *actual < answer.classes.len()
            };
            let target = target_of(reading, answer.scores, actual.filter(is_shown), None);
            let Some((target, _)) = target else { continue };
            let score = Some((reading.scale, reading.score));
            let delay_ms = change.before.is_none().then_some(change.delay_ms);
            let label = Label { weight, score, target, delay_ms, cost: None, amount: None };
            series.add_label(&label, answer.slices);
        }
    }

    /// Notes the first label that names a class. These counters cannot take a label back.
    fn note_first_class(&mut self, answer: &Answer<'_>, change: &ClassChange, now: TimestampMs) {
        let is_first = change.before.is_none_or(|label| label.class.is_none());
        let Some(label) = change.after.filter(|_| is_first) else { return };
        if !label.is_about(answer.classes) {
            return self.count_dropped("labels_without_class", 1, now);
        }
        let Some(actual) = answer.position_of(label) else { return };

        self.usage.note_model(&answer.key, answer.flow, change.weight.into(), now);
        self.prometheus.count_labels(&answer.key, change.weight.into());

        // Reviews have the hard cases, so each batch of them would look like a change.
        if label.origin == LabelOrigin::Review {
            return;
        }
        self.detect(&answer.key, answer.flow, actual != answer.reading.best, now);
        let model = self.plans.model(&answer.key).filter(|_| actual < answer.classes.len());
        let series = self.windows.at(answer.at).model(&answer.key, answer.flow);
        if let Some((model, series)) = model.zip(series) {
            series.drift(&model.reference).observe_label(&model.reference, actual);
        }
    }
}
