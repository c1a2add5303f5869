//! The monitoring of a node without a clock, for a replay of the learning loop.

use std::sync::Arc;

use verdict_compiler::ServingState;
use verdict_config::TimestampMs;
use verdict_config::settings::MonitoringSettings;
use verdict_monitoring::ReportScope;
use verdict_monitoring::report::ModelMonitoring;

use super::intake::Intake;
use super::store::Store;
use crate::labels::{LabelledDecision, PositiveLabel};
use crate::observation::Observation;

/// A node's monitoring with the default settings. It examines every decision, so it needs no chance.
pub struct OfflineMonitor {
    intake: Intake,
    store: Store,
}

impl OfflineMonitor {
    /// Starts with empty windows.
    #[must_use]
    pub fn new(state: Arc<ServingState>, now: TimestampMs) -> Self {
        let settings = MonitoringSettings::default();
        let mut store = Store::new(1, &settings, state);
        store.apply_plans(now);
        Self { intake: Intake::new(&settings), store }
    }

    /// Moves to a time and to a revision.
    pub fn advance(&mut self, state: &Arc<ServingState>, now: TimestampMs) {
        self.store.add_batch(self.intake.take());
        self.store.follow(Arc::clone(state), now);
        self.store.windows.expire(now);
    }

    /// Adds a decision.
    pub fn add_decision(&mut self, observation: &Observation) {
        self.intake.count_decision(observation);
        self.store.add_decision(observation, 1);
    }

    /// Adds or corrects the label of a mature decision.
    pub fn add_labelled(&mut self, labelled: &LabelledDecision, now: TimestampMs) {
        self.store.add_labelled(labelled, now);
    }

    /// Adds or takes back the positive label of a decision of any age.
    pub fn add_positive(&mut self, positive: &PositiveLabel, now: TimestampMs) {
        self.store.add_positive(positive, now);
    }

    /// Returns the report of a model or an alias. Call [`Self::advance`] first.
    pub fn report(&mut self, model: &str, now: TimestampMs) -> Option<ModelMonitoring> {
        self.store.report(model, ReportScope::default(), now)
    }
}
