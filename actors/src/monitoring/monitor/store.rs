//! The windows and last uses of this node, and the batches that fill them. All of it is blocking.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use verdict_config::TimestampMs;
use verdict_config::settings::MonitoringSettings;
use verdict_consensus::{Log, ROLLOUTS_SINCE};
use verdict_monitoring::report::{DECLINED_WITH_CHARGEBACK, DECLINED_WITHOUT_LABEL};
use verdict_monitoring::{
    Counts, DIRECT_CALLS, Gathered, Merge, ModelKey, Name, Query, ReportScope, Summary, Usage,
    Windows,
};
use verdict_supervision::clock;

use super::files;
use super::intake::{Batch, FlowBatch, Intake, Sampled};
use super::labelled::ErrorStream;
use super::plans::Plans;
use super::prometheus::Prometheus;
use crate::labels::{LabelFeed, label_of, retention_warning};
use crate::recording::Recording;
use crate::serving::Serving;

/// Interval between writes of the changed windows. A crash loses at most this time.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between computations of the gauges.
const GAUGE_INTERVAL: Duration = Duration::from_secs(10);
/// Samples after which a batch offers its processor to decisions. A whole batch takes milliseconds.
const SAMPLES_PER_TURN: usize = 32;

/// The parts of a node that monitoring reads.
pub(crate) struct Sources {
    pub node_id: u16,
    pub serving: Serving,
    pub recording: Recording,
    pub log: Arc<dyn Log>,
}

pub(super) struct Store {
    pub node_id: u64,
    pub windows: Windows,
    pub usage: Usage,
    pub plans: Plans,
    pub prometheus: Prometheus,
    pub streams: BTreeMap<(ModelKey, Name), ErrorStream>,
    settings: MonitoringSettings,
    sources: Sources,
    labels: LabelFeed,
    /// `None` once the node has stopped.
    folder: Option<PathBuf>,
    /// Whether a batch has begun and not ended. Between batches it means that one panicked.
    is_absorbing: bool,
    saved: Instant,
    gauged: Instant,
}

impl Store {
    pub fn open(folder: &Path, settings: &MonitoringSettings, sources: Sources) -> Self {
        let now = clock::now();
        let loaded = files::load(folder, settings.enabled, now);
        let mut store = Self {
            node_id: sources.node_id.into(),
            windows: Windows::new(settings, loaded.windows),
            usage: loaded.usage,
            plans: Plans::new(sources.serving.state()),
            prometheus: Prometheus::default(),
            streams: BTreeMap::new(),
            settings: settings.clone(),
            labels: LabelFeed::new(sources.recording.clone(), settings.samples_per_second),
            sources,
            folder: Some(folder.to_owned()),
            is_absorbing: false,
            saved: Instant::now(),
            gauged: Instant::now(),
        };
        store.count_dropped("unreadable_files", loaded.unreadable, now);
        store.count_dropped("crashes", loaded.has_crashed.into(), now);
        if store.sources.log.catalogue().version() < ROLLOUTS_SINCE {
            // An older program may have served from this folder meanwhile, without counting.
            store.usage.restart_watch(now);
        }
        store.apply_plans();
        store
    }

    pub fn follow_catalogue(&mut self) {
        let state = self.sources.serving.state();
        if !Arc::ptr_eq(&state, &self.plans.state) {
            self.plans.follow(state);
            self.apply_plans();
        }
    }

    fn apply_plans(&mut self) {
        let (state, now) = (Arc::clone(&self.plans.state), clock::now());
        let flows = state.flows.iter().map(|(name, served)| (&**name, served.flow.rule_names()));
        self.usage.follow(flows, state.flags.keys(), now);
        self.usage.follow_removals(self.plans.last_removal(), now);
        self.windows.retain_drift(|key| Some(self.plans.model(key)?.reference.id()));
        self.streams.retain(|(key, flow), _| {
            state.flows.contains_key(&**flow) && self.plans.model(key).is_some()
        });
    }

    pub fn notes_of_flow(&mut self, flow: &str) -> Vec<String> {
        if !self.plans.state.flows.contains_key(flow) {
            return Vec::new();
        }
        let mut notes = self.plans.flow(&flow.into()).notes.clone();
        notes.extend(match label_of(&self.plans.state, flow) {
            None => {
                Some(format!("The flow {flow} names no `label`, so its decisions get no labels."))
            }
            Some(label) => retention_warning(&self.sources.recording.journal, flow, label)
                .map(|warning| format!("The flow {flow} loses labels, because {warning}.")),
        });
        notes
    }

    pub fn count_dropped(&mut self, reason: &'static str, count: u64, now: TimestampMs) {
        metrics::counter!("verdict_monitoring_dropped_total", "reason" => reason).increment(count);
        if count > 0 {
            self.windows.at(now).count_dropped(reason, count);
        }
    }

    /// Adds everything that has happened since the last call.
    pub fn absorb(&mut self, intake: &Intake) {
        let has_panicked = std::mem::replace(&mut self.is_absorbing, true);
        // The catalogue comes second, so that it has every rule and flag of the batch.
        let batch = intake.take();
        self.follow_catalogue();
        let now = clock::now();
        if has_panicked || batch.counts_dropped > 0 {
            self.usage.restart_watch(now);
        }
        self.count_dropped("counts", batch.counts_dropped, now);
        self.count_dropped("samples", batch.samples_dropped, now);
        self.add_batch(batch);
        self.windows.expire(now);
        let labels = self.labels.take(&self.plans.state, self.sources.log.unit_key(), now);
        self.count_dropped("labels_lost", labels.lost, now);
        self.count_dropped(DECLINED_WITHOUT_LABEL, labels.declined, now);
        if labels.unenforced > 0 {
            self.windows.at(now).count_dropped(DECLINED_WITH_CHARGEBACK, labels.unenforced);
        }
        labels.decisions.iter().for_each(|labelled| self.add_labelled(labelled, now));
        if labels.is_behind {
            intake.filling.notify_one();
        }
        self.is_absorbing = false;
    }

    fn add_batch(&mut self, batch: Batch) {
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

    /// Writes the gauges and the files when they are due. Returns the result of a save, if one was due.
    pub fn maintain(&mut self) -> Option<Result<(), String>> {
        let window = Duration::from_millis(self.settings.window_ms);
        if self.prometheus.take_new() || self.gauged.elapsed() >= GAUGE_INTERVAL.min(window) {
            self.gauged = Instant::now();
            self.prometheus.models().iter().for_each(|name| self.write_gauges(name));
        }

        if self.saved.elapsed() < SAVE_INTERVAL {
            return None;
        }
        self.saved = Instant::now();
        Some(self.save(false))
    }

    fn write_gauges(&mut self, name: &Name) {
        let report = self.plans.model_named(name).map(|model| {
            let last_ms = i64::try_from(self.settings.window_ms).ok();
            let scope = ReportScope { last_ms, ..ReportScope::default() };
            let query = Query::new(model.subject(), scope, &self.settings, clock::now());
            let summary = Summary::new(&query, &self.windows, &self.usage, None);
            Gathered::new(query, &self.settings, [(self.node_id, Ok(summary))]).model(&model)
        });
        Prometheus::write_gauges(name, &report.unwrap_or_default());
    }

    pub fn close(&mut self, is_complete: bool) {
        if let Err(error) = self.save(is_complete) {
            tracing::warn!(error, "the windows of monitoring are not stored: check the disk");
        }
        self.folder = None;
    }

    fn save(&mut self, is_complete: bool) -> Result<(), String> {
        let Some(folder) = &self.folder else { return Ok(()) };

        files::save(folder, &mut self.windows, &self.usage, is_complete)
            .map_err(|error| format!("{}: {error}", folder.display()))
    }
}
