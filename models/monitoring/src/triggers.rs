//! The retraining triggers of one model, as a pure state machine.
//!
//! Each cause gives one record. The state changes only when a trigger does, so the leader can
//! replicate it without a write in every round.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{TriggerDefinition, TriggerKind};
use verdict_config::time::DAY_MS;

use crate::report::{
    LossMeasure, ModelMonitoring, Retraining, TriggerObstacle, TriggerReason, TriggerRecord,
};

/// The first Monday of Unix time.
const MONDAY_MS: i64 = 4 * DAY_MS;
/// The most records, and the most remembered experiments. It exceeds the largest budget.
const RECORDS_MAX: usize = 32;
/// The default of `new_labels` for a classifier that learns. Its labels come from people.
const CLASSIFIER_LABELS: u64 = 100;

/// The inputs of one evaluation. Its time is the end of the report.
#[derive(Debug, Clone, Copy)]
pub struct Situation<'a> {
    /// The model's triggers.
    pub definition: &'a TriggerDefinition,
    /// The model's report, with its health.
    pub report: &'a ModelMonitoring,
    /// A name for each run of the definition's experiments that has a significant result.
    pub significant: &'a [String],
    /// Whether all automatic actions are frozen.
    pub is_frozen: bool,
    /// Whether the model is the classifier of a flow, and has a learning object.
    pub learns_classes: bool,
}

impl Situation<'_> {
    fn has_classifier_pace(&self) -> bool {
        self.learns_classes && self.definition.new_labels == TriggerDefinition::default().new_labels
    }
}

/// The records of a model, and what keeps a cause from firing twice.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct TriggerState {
    /// The part that clients see.
    pub retraining: Retraining,
    /// The first use of the version.
    since: TimestampMs,
    /// The triggers that have fired for the version. A loss leaves the list when it has passed.
    fired: Vec<TriggerKind>,
    /// The version's number of labels at its last record.
    labels: u64,
    experiments: Vec<String>,
}

/// Returns whether a trigger means that the model has become worse.
#[must_use]
pub const fn is_loss(trigger: TriggerKind) -> bool {
    matches!(trigger, TriggerKind::Performance | TriggerKind::DriftWithLoss)
}

impl TriggerState {
    /// Evaluates all triggers, and returns the new record if there is one.
    pub fn update(&mut self, situation: &Situation<'_>) -> Option<TriggerRecord> {
        let Situation { definition, report, .. } = *situation;
        if self.retraining.content_hash != report.content_hash {
            self.retraining.content_hash.clone_from(&report.content_hash);
            self.since = report.first_seen.unwrap_or(report.coverage.until);
            (self.fired, self.labels) = (Vec::new(), 0);
        }
        let mut reasons = self.reasons(situation);
        // Missing data is no recovery.
        if report.coverage.missing_nodes.is_empty() {
            // A node that lost its state has forgotten labels.
            self.labels = self.labels.min(report.labels_total);
            self.fired = self
                .fired
                .iter()
                .copied()
                .filter(|it| !self.has_passed(*it, &reasons, report))
                .collect();
        }
        self.fired.retain(|trigger| !definition.off.contains(trigger));
        reasons.retain(|reason| {
            let fires_once = is_loss(reason.trigger) || reason.trigger == TriggerKind::Age;
            !(fires_once && self.fired.contains(&reason.trigger))
        });
        let due: Vec<TriggerKind> = reasons.iter().map(|reason| reason.trigger).collect();
        let held_by = self.obstacle(situation, &due).filter(|_| !due.is_empty());
        let record =
            (!due.is_empty() && held_by.is_none()).then(|| self.record(situation, reasons));
        self.retraining.waiting = if held_by.is_some() { due } else { Vec::new() };
        self.retraining.held_by = held_by;
        self.retraining.recommended = !self.fired.is_empty();
        record
    }

    /// Returns whether a recorded loss has ended. Each measure of its record must be known again.
    fn has_passed(
        &self,
        trigger: TriggerKind,
        reasons: &[TriggerReason],
        report: &ModelMonitoring,
    ) -> bool {
        let names = |reasons: &[TriggerReason]| reasons.iter().any(|it| it.trigger == trigger);
        let record = self.retraining.records.iter().rfind(|record| names(&record.reasons));
        // The ledger forgets no labels, and reports its measure only during a loss.
        let mut measured = (record.iter().flat_map(|record| &record.losses))
            .filter(|loss| loss.measure != LossMeasure::ExplainedPositives);
        is_loss(trigger)
            && !names(reasons)
            && measured
                .all(|then| report.health.losses.iter().any(|now| now.measure == then.measure))
    }

    /// Returns the triggers whose conditions hold.
    fn reasons(&self, situation: &Situation<'_>) -> Vec<TriggerReason> {
        use TriggerKind::{Age, DataVolume, DriftWithLoss, Performance, Schedule, Statistics};
        let Situation { definition, report, significant, .. } = *situation;
        let (now, health) = (report.coverage.until, &report.health);
        let losses = |trigger, limit| {
            health.losses.iter().filter(move |it| it.exceeds(limit, self.fired.contains(&trigger)))
        };
        let realised = losses(Performance, definition.loss).find(|loss| loss.is_realised());
        let with_drift =
            losses(DriftWithLoss, definition.loss_with_drift).next().zip(health.drifted.first());
        let labels = report.labels_total.saturating_sub(self.labels);
        let last = self.retraining.records.last().map_or(self.since, |it| it.at.max(self.since));
        let is_scheduled = definition.every.is_some_and(|every| {
            let interval =
                |at: TimestampMs| at.0.saturating_sub(MONDAY_MS).div_euclid(every.0.max(1));
            interval(now) > interval(last)
        });
        let is_old = now.0.saturating_sub(self.since.0) >= definition.age.0;
        let run = significant.iter().find(|run| !self.experiments.contains(run));
        let messages = [
            (Performance, realised.map(ToString::to_string)),
            (
                DriftWithLoss,
                with_drift.map(|(loss, first)| format!("inputs drift ({first} first), and {loss}")),
            ),
            (
                DataVolume,
                (labels >= self.labels_wanted(situation))
                    .then(|| format!("{labels} labels are new")),
            ),
            (Schedule, is_scheduled.then(|| format!("an interval has begun since {last}"))),
            (Age, is_old.then(|| format!("the version serves since {}", self.since))),
            (Statistics, run.map(|run| format!("the experiment {run} has a significant result"))),
        ];
        let enabled = messages.into_iter().filter(|(trigger, _)| !definition.off.contains(trigger));
        enabled
            .filter_map(|(trigger, message)| Some(TriggerReason { trigger, message: message? }))
            .collect()
    }

    /// Returns the new labels that fire `data_volume`. Within the cool-down, a classifier needs half
    /// as many again as it had. So a job that came too early is repeated, but not without end.
    fn labels_wanted(&self, situation: &Situation<'_>) -> u64 {
        if !situation.has_classifier_pace() {
            return situation.definition.new_labels;
        }

        let now = situation.report.coverage.until;
        let last = self.retraining.records.last();
        let is_cooling = last
            .is_some_and(|last| now.0.saturating_sub(last.at.0) < situation.definition.cool_down.0);
        if is_cooling { CLASSIFIER_LABELS.max(self.labels / 2) } else { CLASSIFIER_LABELS }
    }

    /// Routine triggers must not delay a loss. So a loss waits only for the cool-down of another
    /// loss, and the last record of a budget above 1 is reserved for it.
    fn obstacle(&self, situation: &Situation<'_>, due: &[TriggerKind]) -> Option<TriggerObstacle> {
        let (definition, now) = (situation.definition, situation.report.coverage.until);
        let is_urgent = due.iter().copied().any(is_loss);
        let within = |span: i64| {
            self.retraining.records.iter().filter(move |it| now.0.saturating_sub(it.at.0) < span)
        };
        let delays = |record: &TriggerRecord| {
            !is_urgent || record.reasons.iter().any(|it| is_loss(it.trigger))
        };
        let budget = definition.budget_per_week.saturating_sub(u32::from(!is_urgent)).max(1);
        if situation.is_frozen {
            Some(TriggerObstacle::Freeze)
        } else if situation.has_classifier_pace() && due.contains(&TriggerKind::DataVolume) {
            None
        } else if within(7 * DAY_MS).count() >= budget as usize {
            Some(TriggerObstacle::Budget)
        } else {
            within(definition.cool_down.0).any(delays).then_some(TriggerObstacle::CoolDown)
        }
    }

    fn record(&mut self, situation: &Situation<'_>, reasons: Vec<TriggerReason>) -> TriggerRecord {
        let (report, records) = (situation.report, &mut self.retraining.records);
        self.fired.retain(|fired| reasons.iter().all(|reason| reason.trigger != *fired));
        self.fired.extend(reasons.iter().map(|reason| reason.trigger));
        self.labels = self.labels.max(report.labels_total);
        self.experiments.retain(|run| !situation.significant.contains(run));
        self.experiments.extend_from_slice(situation.significant);
        self.experiments.drain(..self.experiments.len().saturating_sub(RECORDS_MAX));
        let record = TriggerRecord {
            number: records.last().map_or(1, |last| last.number.saturating_add(1)),
            at: report.coverage.until,
            content_hash: report.content_hash.clone(),
            reasons,
            losses: report.health.losses.clone(),
            drifted: report.health.drifted.clone(),
            missing_nodes: report.coverage.missing_nodes.clone(),
        };
        records.push(record.clone());
        records.drain(..records.len().saturating_sub(RECORDS_MAX));
        record
    }
}
