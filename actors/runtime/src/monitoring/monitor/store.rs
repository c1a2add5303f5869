//! The windows and last uses of one node, and the batches that fill them. It reads no clock and no file.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_compiler::ServingState;
use verdict_config::TimestampMs;
use verdict_config::settings::MonitoringSettings;
use verdict_monitoring::report::ModelMonitoring;
use verdict_monitoring::{
    Counts, DIRECT_CALLS, Gathered, Merge, ModelKey, Name, Query, ReportScope, Summary, Usage,
    Windows,
};

use super::intake::{Batch, FlowBatch, Sampled};
use super::labelled::ErrorStream;
use super::plans::Plans;
use super::prometheus::Prometheus;

/// Samples after which a batch offers its processor to decisions. A whole batch takes milliseconds.
const SAMPLES_PER_TURN: usize = 32;

pub(super) struct Store {
    pub node_id: u64,
    pub windows: Windows,
    pub usage: Usage,
    pub plans: Plans,
    pub prometheus: Prometheus,
    pub streams: BTreeMap<(ModelKey, Name), ErrorStream>,
    pub settings: MonitoringSettings,
}

impl Store {
    /// Creates an empty store. [`Self::apply_plans`] must follow.
    pub fn new(node_id: u64, settings: &MonitoringSettings, state: Arc<ServingState>) -> Self {
        Self {
            node_id,
            windows: Windows::new(settings, BTreeMap::new()),
            usage: Usage::default(),
            plans: Plans::new(state),
            prometheus: Prometheus::default(),
            streams: BTreeMap::new(),
            settings: settings.clone(),
        }
    }

    pub fn follow(&mut self, state: Arc<ServingState>, now: TimestampMs) {
        if !Arc::ptr_eq(&state, &self.plans.state) {
            self.plans.follow(state);
            self.apply_plans(now);
        }
    }

    pub fn apply_plans(&mut self, now: TimestampMs) {
        let state = Arc::clone(&self.plans.state);
        let flows = state.flows.iter().map(|(name, served)| (&**name, served.flow.rule_names()));
        self.usage.follow(flows, state.flags.keys(), now);
        self.usage.follow_removals(self.plans.last_removal(), now);
        self.windows.retain_drift(|key| Some(self.plans.model(key)?.reference.id()));
        self.streams.retain(|(key, flow), _| {
            state.flows.contains_key(&**flow) && self.plans.model(key).is_some()
        });
    }

    pub fn count_dropped(&mut self, reason: &'static str, count: u64, now: TimestampMs) {
        metrics::counter!("verdict_monitoring_dropped_total", "reason" => reason).increment(count);
        if count > 0 {
            self.windows.at(now).count_dropped(reason, count);
        }
    }

    pub fn add_batch(&mut self, batch: Batch) {
        batch.flows.values().for_each(|flow| self.add_counts(flow));
        for ((_, model), (counts, at)) in &batch.direct {
            metrics::counter!("verdict_monitoring_observed_total").increment(counts.requests);
            self.count_model(model, &DIRECT_CALLS.into(), counts, *at);
        }
        for ((_, evaluation), (count, at)) in batch.flags {
            self.usage.note_flag(&evaluation.flag, at);
            self.prometheus.count_flag(&evaluation, count);
            self.windows.at(at).count_flag(evaluation, count);
        }
        if let Some(at) = batch.last_bulk {
            self.usage.note_all_flags(at);
        }
        metrics::counter!("verdict_monitoring_sampled_total").increment(batch.samples.len() as u64);
        for (count, (sample, weight)) in (1usize..).zip(batch.samples) {
            if count.is_multiple_of(SAMPLES_PER_TURN) {
                std::thread::yield_now();
            }
            match sample {
                Sampled::Decision(observation) => self.add_decision(&observation, weight),
                Sampled::DirectCall { model, row, output, at } => {
                    self.add_direct_call(&model, row, &output, at, weight);
                }
            }
        }
    }

    fn add_counts(&mut self, batch: &FlowBatch) {
        metrics::counter!("verdict_monitoring_observed_total").increment(batch.counts.requests);
        let (flow, window) = (batch.flow.name(), self.windows.at(batch.first_at));
        if let Some(series) = window.flow(flow) {
            series.count(&batch.counts, batch.first_at);
        }
        for (rule, (hits, overrides, at)) in &batch.rules {
            self.usage.note_hit(flow, rule, *at);
            self.prometheus.count_hits(flow, rule, *hits);
            window.update_rule(flow, rule, |sums| {
                sums.hits.merge(hits);
                sums.overrides.merge(overrides);
            });
        }
        if let Some(at) = batch.last_decision {
            self.usage.note_decision(flow, at);
            batch.flow.flag_keys().iter().for_each(|flag| self.usage.note_flag(flag, at));
        }
        for (model, counts) in &batch.models {
            self.count_model(model, flow, counts, batch.first_at);
        }
    }

    fn count_model(&mut self, model: &ModelKey, flow: &Name, counts: &Counts, at: TimestampMs) {
        self.usage.note_model(model, flow, 0, at);
        self.prometheus.count_calls(model, counts);
        if let Some(series) = self.windows.at(at).model(model, flow) {
            series.count(counts, at);
        }
    }

    /// Returns the report of a model or an alias from this store alone.
    pub fn report(
        &mut self,
        name: &str,
        scope: ReportScope,
        now: TimestampMs,
    ) -> Option<ModelMonitoring> {
        let model = self.plans.model_named(name)?;
        let query = Query::new(model.subject(), scope, &self.settings, now);
        let summary = Summary::new(&query, &self.windows, &self.usage, None);
        Some(Gathered::new(query, &self.settings, [(self.node_id, Ok(summary))]).model(&model))
    }
}
