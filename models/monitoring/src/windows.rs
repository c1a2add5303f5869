//! The tumbling windows of one node. Every map in a window has a limit, and counts what it rejects.

mod recent;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::settings::MonitoringSettings;
use verdict_drift::{Accumulator, Reference};

use crate::statistics::{ClassCount, Counts, Label, Sample, Statistics};
use crate::sums::{Merge, Money, shift};
pub use recent::RecentInputs;

/// The most arms and segments of one series.
pub const SLICES_MAX: usize = 24;
/// The most memory of one series, without the data for drift.
pub const SERIES_BYTES_MAX: usize = 800 << 10;
/// The name that takes the place of a flow for direct calls of a model. No flow can have it.
pub const DIRECT_CALLS: &str = ":infer";
const FLOWS_MAX: usize = 256;
/// The most rules of a window, and the most combinations of flag, caller and variant.
const COUNTERS_MAX: usize = 16_384;

/// A name from the catalogue. It is never a value of a request.
pub type Name = Arc<str>;
/// An arm or a segment.
pub type Slice = (Dimension, Name);

/// What requests are grouped by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Dimension {
    /// The flow.
    Flow,
    /// The arm of an experiment or a rollout.
    Arm,
    /// A segment of the flow's monitor.
    Segment,
    /// The node's region.
    Region,
    /// The version of a model.
    Version,
}

/// A version of a model.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ModelKey {
    /// `NAME@VERSION`.
    pub label: Name,
    /// Content hash of the folder.
    pub content_hash: Name,
}

impl ModelKey {
    /// Returns the name and the version.
    #[must_use]
    pub fn split(&self) -> (&str, &str) {
        self.label.split_once('@').unwrap_or((&self.label, ""))
    }
}

/// The result of a flag for a caller.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FlagEvaluation {
    /// Key of the flag.
    pub flag: Name,
    /// `key:NAME`, `bulk:NAME` or `flow:NAME`.
    pub caller: Name,
    /// The variant.
    pub variant: Option<Name>,
}

/// The sums of one rule. [`crate::report::RuleMeasures`] describes them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RuleCounts {
    /// Hits.
    pub hits: u64,
    /// Hits that changed the outcome.
    pub decisive: u64,
    /// Hits that were snoozed or suppressed.
    pub overrides: u64,
    /// Unknown conditions.
    pub unknowns: u64,
    /// Hits with a negative and with a positive label.
    pub(crate) labels: [u64; 2],
    pub(crate) cost: Money,
    pub(crate) saved: Money,
}

merge_fields!(RuleCounts { hits, decisive, overrides, unknowns, labels, cost, saved });

impl RuleCounts {
    /// Adds the label of a hit. `costs` has the cost of its outcome, and that of an approval.
    pub fn add_label(&mut self, weight: i64, is_positive: bool, costs: Option<[f64; 2]>) {
        shift(&mut self.labels[usize::from(is_positive)], weight, 1);
        self.cost.add(weight, costs.map(|[actual, _]| actual));
        self.saved.add(weight, costs.map(|[actual, approved]| approved - actual));
    }
}

/// One window of a flow, or of a model version in a flow.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Series {
    pub(crate) total: Statistics,
    pub(crate) first_at: Option<TimestampMs>,
    /// They have no counts by class, which would triple their memory.
    pub(crate) slices: BTreeMap<Slice, Statistics>,
    pub(crate) slices_dropped: u64,
    /// The rows for drift, with the id of their reference.
    pub(crate) drift: Option<(u64, Accumulator)>,
}

impl Series {
    /// Adds exact counts of requests that began at `first_at`.
    pub fn count(&mut self, counts: &Counts, first_at: TimestampMs) {
        self.total.counts.merge(counts);
        self.first_at.get_or_insert(first_at);
    }

    /// Adds a request of the sample to the total.
    pub fn add_sample(&mut self, sample: &Sample) {
        self.total.add_sample(sample);
    }

    /// Adds a request of the sample to its arms and segments. `counts` describes the one request.
    pub fn add_to_slices(&mut self, sample: &Sample, counts: Counts, slices: &[Slice]) {
        self.for_slices(slices, |statistics| {
            statistics.counts.merge(&counts.times(sample.weight));
            statistics.add_sample(&Sample { class: None, ..*sample });
        });
    }

    /// Adds a label to the total and to its arms and segments.
    pub fn add_label(&mut self, label: &Label, slices: &[Slice]) {
        self.total.add_label(label);
        self.for_slices(slices, |statistics| statistics.add_label_without_class(label));
    }

    /// Counts a class label or a mature decision in the total and in its arms and segments.
    pub fn count_class(&mut self, count: ClassCount, slices: &[Slice]) {
        self.total.count_class(count);
        self.for_slices(slices, |statistics| statistics.count_class(count));
    }

    fn for_slices(&mut self, slices: &[Slice], add: impl Fn(&mut Statistics)) {
        for slice in slices {
            match entry_within(&mut self.slices, slice.clone(), SLICES_MAX) {
                Some(statistics) => add(statistics),
                None => self.slices_dropped.merge(&1),
            }
        }
    }

    /// Returns the rows for drift. They begin anew if the reference has changed.
    pub fn drift(&mut self, reference: &Reference) -> &mut Accumulator {
        self.drift.take_if(|(id, _)| *id != reference.id());
        &mut self.drift.get_or_insert_with(|| (reference.id(), Accumulator::new(reference))).1
    }

    /// Returns the memory in bytes, without the data for drift.
    #[must_use]
    pub fn bytes(&self) -> usize {
        // The nodes of a B-tree can be a little less than half full.
        let entry = 3 * size_of::<(Slice, Statistics)>();
        let slices =
            self.slices.iter().map(|((_, name), sums)| entry + name.len() + sums.bins_bytes());
        size_of::<Self>() + self.total.bins_bytes() + slices.sum::<usize>()
    }
}

fn entry_within<K: Ord, V: Default>(
    map: &mut BTreeMap<K, V>,
    key: K,
    most: usize,
) -> Option<&mut V> {
    let has_room = map.len() < most;
    match map.entry(key) {
        Entry::Occupied(entry) => Some(entry.into_mut()),
        Entry::Vacant(entry) => has_room.then(|| entry.insert(V::default())),
    }
}

/// Everything that one node saw in one window.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Window {
    pub(crate) flows: BTreeMap<Name, Series>,
    /// By version and flow.
    pub(crate) models: BTreeMap<(ModelKey, Name), Series>,
    /// By flow and rule.
    pub(crate) rules: BTreeMap<(Name, Name), RuleCounts>,
    pub(crate) flags: BTreeMap<FlagEvaluation, u64>,
    pub(crate) dropped: BTreeMap<String, u64>,
    #[serde(skip)]
    models_max: usize,
}

impl Window {
    /// Returns the series of a flow, or `None` at the limit.
    pub fn flow(&mut self, flow: &Name) -> Option<&mut Series> {
        let found = entry_within(&mut self.flows, flow.clone(), FLOWS_MAX);
        count_absent(found, &mut self.dropped, "flows_limit")
    }

    /// Returns the series of a model in a flow, or `None` at the limit.
    pub fn model(&mut self, model: &ModelKey, flow: &Name) -> Option<&mut Series> {
        let found = entry_within(&mut self.models, (model.clone(), flow.clone()), self.models_max);
        count_absent(found, &mut self.dropped, "models_limit")
    }

    /// Changes the sums of a rule.
    pub fn update_rule(&mut self, flow: &Name, rule: &Name, update: impl FnOnce(&mut RuleCounts)) {
        match entry_within(&mut self.rules, (flow.clone(), rule.clone()), COUNTERS_MAX) {
            Some(counts) => update(counts),
            None => self.count_dropped("rules_limit", 1),
        }
    }

    /// Counts evaluations of a flag.
    pub fn count_flag(&mut self, evaluation: FlagEvaluation, count: u64) {
        match entry_within(&mut self.flags, evaluation, COUNTERS_MAX) {
            Some(sum) => sum.merge(&count),
            None => self.count_dropped("flags_limit", count),
        }
    }

    /// Counts what the monitoring left out.
    pub fn count_dropped(&mut self, reason: &'static str, count: u64) {
        self.dropped.entry(reason.to_owned()).or_default().merge(&count);
    }
}

fn count_absent<T>(
    found: Option<T>,
    dropped: &mut BTreeMap<String, u64>,
    reason: &str,
) -> Option<T> {
    if found.is_none() {
        dropped.entry(reason.to_owned()).or_default().merge(&1);
    }
    found
}

/// Returns the start of the window that contains a time.
pub(crate) fn window_start(at: TimestampMs, window_ms: i64) -> TimestampMs {
    TimestampMs(at.0.saturating_sub(at.0.rem_euclid(window_ms.max(1))))
}

/// The newest windows of a node that have data.
#[derive(Debug)]
pub struct Windows {
    pub(crate) window_ms: i64,
    count_max: usize,
    models_max: usize,
    pub(crate) by_start: BTreeMap<TimestampMs, Window>,
    changed: BTreeSet<TimestampMs>,
    /// The newest rows of the models. They are stored in a file of their own.
    pub recent: RecentInputs,
}

impl Windows {
    /// Creates the windows from those that were stored.
    #[must_use]
    pub fn new(settings: &MonitoringSettings, by_start: BTreeMap<TimestampMs, Window>) -> Self {
        Self {
            window_ms: i64::try_from(settings.window_ms).unwrap_or(i64::MAX),
            count_max: settings.windows as usize,
            models_max: settings.models_max as usize,
            by_start,
            changed: BTreeSet::new(),
            recent: RecentInputs::default(),
        }
    }

    /// Returns the length of a window.
    #[must_use]
    pub const fn window_ms(&self) -> i64 {
        self.window_ms
    }

    /// Returns the window that contains a time, if the node has it.
    #[must_use]
    pub fn get(&self, at: TimestampMs) -> Option<&Window> {
        self.by_start.get(&window_start(at, self.window_ms))
    }

    /// Returns the window that contains a time, for a change.
    pub fn at(&mut self, at: TimestampMs) -> &mut Window {
        let start = window_start(at, self.window_ms);
        self.changed.insert(start);
        let window = self.by_start.entry(start).or_default();
        window.models_max = self.models_max;
        window
    }

    /// Removes the windows that are too old, and those that a wrong clock put far into the future.
    pub fn expire(&mut self, now: TimestampMs) {
        self.recent.expire(now, self.models_max);

        let open = window_start(now, self.window_ms);
        let span_ms = self.window_ms.unsigned_abs().saturating_mul(self.count_max as u64);
        let mut room = self.count_max;
        self.by_start.retain(|start, _| {
            let is_kept = start.0.abs_diff(open.0) < span_ms && room > 0;
            if is_kept {
                room -= 1;
            } else {
                self.changed.insert(*start);
            }
            is_kept
        });
    }

    /// Removes the rows for drift whose reference is no longer that of their model. They may have
    /// values of a field that has become sensitive.
    pub fn retain_drift(&mut self, mut reference_of: impl FnMut(&ModelKey) -> Option<u64>) {
        self.recent.retain(&mut reference_of);
        for (start, window) in &mut self.by_start {
            for ((model, _), series) in &mut window.models {
                if series.drift.take_if(|(id, _)| Some(*id) != reference_of(model)).is_some() {
                    self.changed.insert(*start);
                }
            }
        }
    }

    /// Passes each changed window to `store`, and `None` for a removed one.
    ///
    /// # Errors
    /// The first error of `store`. That window and the later ones still count as changed.
    pub fn store_changes<E>(
        &mut self,
        mut store: impl FnMut(TimestampMs, Option<&Window>) -> Result<(), E>,
    ) -> Result<(), E> {
        while let Some(start) = self.changed.first() {
            store(*start, self.by_start.get(start))?;
            self.changed.pop_first();
        }
        Ok(())
    }
}
