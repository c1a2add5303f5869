//! The store of a running node, with its clock, its journal and its files. All of it is blocking.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use verdict_config::settings::MonitoringSettings;
use verdict_consensus::Log;
use verdict_monitoring::report::{DECLINED_WITH_CHARGEBACK, DECLINED_WITHOUT_LABEL};
use verdict_monitoring::{Name, ReportScope, Windows};
use verdict_supervision::clock;

use super::files;
use super::intake::Intake;
use super::prometheus::Prometheus;
use super::store::Store;
use crate::labels::{LabelFeed, classifies, label_of, retention_warning};
use crate::recording::Recording;
use crate::serving::Serving;

/// Interval between writes of the changed windows. A crash loses at most this time.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between computations of the gauges.
const GAUGE_INTERVAL: Duration = Duration::from_secs(10);

/// The parts of a node that monitoring reads.
pub(crate) struct Sources {
    pub node_id: u16,
    pub serving: Serving,
    pub recording: Recording,
    pub log: Arc<dyn Log>,
}

pub(super) struct LiveStore {
    pub store: Store,
    sources: Sources,
    labels: LabelFeed,
    /// `None` once the node has stopped.
    folder: Option<PathBuf>,
    /// Whether a batch has begun and not ended. Between batches it means that one panicked.
    is_absorbing: bool,
    saved: Instant,
    gauged: Instant,
}

impl LiveStore {
    pub fn open(folder: &Path, settings: &MonitoringSettings, sources: Sources) -> Self {
        let now = clock::now();
        let loaded = files::load(folder, settings.enabled, now);
        let mut store = Store::new(sources.node_id.into(), settings, sources.serving.state());
        store.windows = Windows::new(settings, loaded.windows);
        store.windows.recent = loaded.recent;
        store.usage = loaded.usage;

        store.count_dropped("unreadable_files", loaded.unreadable, now);
        store.count_dropped("crashes", loaded.has_crashed.into(), now);
        store.apply_plans(now);

        Self {
            store,
            labels: LabelFeed::new(sources.recording.clone(), settings.samples_per_second),
            sources,
            folder: Some(folder.to_owned()),
            is_absorbing: false,
            saved: Instant::now(),
            gauged: Instant::now(),
        }
    }

    pub fn follow_catalogue(&mut self) {
        self.store.follow(self.sources.serving.state(), clock::now());
    }

    pub fn notes_of_flow(&mut self, flow: &str) -> Vec<String> {
        if !self.store.plans.state.flows.contains_key(flow) {
            return Vec::new();
        }
        let mut notes = self.store.plans.flow(&flow.into()).notes.clone();
        notes.extend(match label_of(&self.store.plans.state, flow) {
            None if classifies(&self.store.plans.state, flow) => None,
            None => {
                Some(format!("The flow {flow} names no `label`, so its decisions get no labels."))
            }
            Some(label) => retention_warning(&self.sources.recording.journal, flow, label)
                .map(|warning| format!("The flow {flow} loses labels, because {warning}.")),
        });
        notes
    }

    /// Adds everything that has happened since the last call.
    pub fn absorb(&mut self, intake: &Intake) {
        let has_panicked = std::mem::replace(&mut self.is_absorbing, true);
        // The catalogue comes second, so that it has every rule and flag of the batch.
        let batch = intake.take();
        self.follow_catalogue();
        let now = clock::now();
        if has_panicked || batch.counts_dropped > 0 {
            self.store.usage.restart_watch(now);
        }
        self.store.count_dropped("counts", batch.counts_dropped, now);
        self.store.count_dropped("samples", batch.samples_dropped, now);
        self.store.add_batch(batch);
        self.store.windows.expire(now);
        let labels = self.labels.take(&self.store.plans.state, self.sources.log.unit_key(), now);
        self.store.count_dropped("labels_lost", labels.lost, now);
        self.store.count_dropped(DECLINED_WITHOUT_LABEL, labels.declined, now);
        if labels.unenforced > 0 {
            self.store.windows.at(now).count_dropped(DECLINED_WITH_CHARGEBACK, labels.unenforced);
        }
        labels.decisions.iter().for_each(|labelled| self.store.add_labelled(labelled, now));
        labels.classes.iter().for_each(|change| self.store.add_class_change(change, now));
        labels.positives.iter().for_each(|positive| self.store.add_positive(positive, now));
        if labels.is_behind {
            intake.filling.notify_one();
        }
        self.is_absorbing = false;
    }

    /// Writes the gauges and the files when they are due. Returns the result of a save, if one was due.
    pub fn maintain(&mut self) -> Option<Result<(), String>> {
        let window = Duration::from_millis(self.store.settings.window_ms);
        if self.store.prometheus.take_new() || self.gauged.elapsed() >= GAUGE_INTERVAL.min(window) {
            self.gauged = Instant::now();
            self.store.prometheus.models().iter().for_each(|name| self.write_gauges(name));
        }

        if self.saved.elapsed() < SAVE_INTERVAL {
            return None;
        }
        self.saved = Instant::now();
        Some(self.save(false))
    }

    fn write_gauges(&mut self, name: &Name) {
        let last_ms = i64::try_from(self.store.settings.window_ms).ok();
        let scope = ReportScope { last_ms, ..ReportScope::default() };
        let report = self.store.report(name, scope, clock::now());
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

        files::save(folder, &mut self.store.windows, &self.store.usage, is_complete)
            .map_err(|error| format!("{}: {error}", folder.display()))
    }
}
