//! The summaries of all nodes, merged, and the reports that follow from them.

use std::collections::BTreeMap;

use verdict_config::TimestampMs;
use verdict_config::settings::MonitoringSettings;
use verdict_drift::{
    Baseline, DriftReport, LiveRow, Profile, RecentRows, Reference, ReferenceSource, Severity,
    Thresholds, compare,
};
use verdict_labels::enforcement::unenforced_note;

use crate::class_accuracy::{accuracy_of, loss_of};
use crate::ledger::Ledger;
use crate::new_classes::find_new_classes;
use crate::report::{
    Breakdown, DECLINED_WITH_CHARGEBACK, DECLINED_WITHOUT_LABEL, FlagMeasures, FlowMonitoring,
    LossMeasure, Measures, ModelHealth, ModelMonitoring, MonitoredWindow, MonitoringCoverage,
    MonitoringOverview, RuleMeasures,
};
use crate::spans::{merge_windows, unlabelled_declines};
use crate::statistics::Statistics;
use crate::summary::{DRIFT_WINDOWS_MAX, DriftRows, Query, Subject, Summary, Sums};
use crate::sums::{Merge, ratio, total};
use crate::usage::Usage;
use crate::windows::{Dimension, ModelKey, Name, Windows, window_start};

/// The fewest labels from which a frozen window replaces the baseline of performance.
const BASELINE_LABELS_MIN: u64 = 100;
/// The usual time between two judgements of the newest rows by the leader.
const LOOK_INTERVAL_MS: f64 = 10_000.0;

/// What a report needs to know about a model version.
#[derive(Debug)]
pub struct ReportedModel {
    /// The version.
    pub key: ModelKey,
    /// Its labels.
    pub classes: Vec<Name>,
    /// Its reference for drift, which hides the same columns.
    pub reference: Reference,
    /// Positions of the columns that a flow marks as sensitive.
    pub hidden: Vec<usize>,
}

impl ReportedModel {
    /// Returns the subject of a query for this version.
    #[must_use]
    pub fn subject(&self) -> Subject {
        Subject::Model(self.key.clone(), self.reference.id())
    }

    /// Adds a row for drift. It masks hidden cells first, because even their hash could be guessed.
    pub fn observe(&self, windows: &mut Windows, flow: &Name, row: LiveRow<'_>) {
        let mut values = row.values.to_vec();
        for (at, cell) in values.iter_mut().enumerate().filter(|(at, _)| self.hidden.contains(at)) {
            *cell = self.reference.mask(at, cell);
        }
        // The vector of a text reveals much of the text.
        let embedding = row.embedding.filter(|_| self.hidden.is_empty());
        let row = LiveRow { values: &values, embedding, ..row };

        let Some(series) = windows.at(row.at).model(&self.key, flow) else { return };
        row.add_to(series.drift(&self.reference), &self.reference);
        windows.recent.observe((self.key.clone(), flow.clone()), &self.reference, &row);
    }
}

/// The merged responses to one query.
#[derive(Debug)]
pub struct Gathered {
    query: Query,
    settings: MonitoringSettings,
    coverage: MonitoringCoverage,
    first_at: Option<TimestampMs>,
    sums: Sums,
    usages: Vec<Usage>,
    ledger: Ledger,
    recent: RecentRows,
}

impl Gathered {
    /// Merges the summary of each node. A node without one has the reason.
    pub fn new(
        query: Query,
        settings: &MonitoringSettings,
        responses: impl IntoIterator<Item = (u64, Result<Summary, String>)>,
    ) -> Self {
        let (from, until, window_ms) = (query.from, query.until, settings.window_ms);
        let mut coverage = MonitoringCoverage { from, until, window_ms, ..Default::default() };
        let (mut sums, mut usages, mut first_at) = (Sums::default(), Vec::new(), None);
        let mut ledger = Ledger::default();
        let mut recent = RecentRows::default();
        for (node, response) in responses {
            match response.and_then(Summary::check_size) {
                Ok(summary) if !query.scope.has_region(summary.region.as_deref()) => {}
                Ok(summary) => {
                    coverage.nodes.push(node);
                    if summary.window_ms != query.window_ms {
                        coverage.notes.push(format!(
                            "Node {node} has windows of {} ms, so single windows are inexact: give \
                             every node the same monitoring.window_ms.",
                            summary.window_ms
                        ));
                    }
                    first_at = first_at.into_iter().chain(summary.first_at).min();
                    sums.merge(&summary.sums);
                    usages.push(summary.usage);
                    ledger.merge(&summary.ledger);
                    recent.merge(&summary.recent);
                }
                Err(reason) => {
                    coverage.missing_nodes.push(node);
                    let reason = reason.trim_end_matches('.');
                    coverage.notes.push(format!("Node {node} is missing: {reason:.300}."));
                }
            }
        }
        let kept_ms = query.window_ms.saturating_mul(settings.windows.into());
        if query.scope.last_ms > Some(kept_ms) {
            coverage.notes.push(format!(
                "The report begins later than you asked, because nodes keep only {} windows: raise \
                 monitoring.windows or monitoring.window_ms.",
                settings.windows
            ));
        }

        let charged_back = sums.dropped.remove(DECLINED_WITH_CHARGEBACK).unwrap_or(0);
        let silent = sums.dropped.get(DECLINED_WITHOUT_LABEL).copied().unwrap_or(0);
        let unenforced = unenforced_note(silent.saturating_add(charged_back), charged_back);
        coverage.notes.extend(unenforced.map(|note| note + " These numbers cover all flows."));

        coverage.dropped = std::mem::take(&mut sums.dropped);
        if sums.drift.rejected > 0 {
            coverage.dropped.insert("drift_unfit".to_owned(), sums.drift.rejected);
        }
        Self { query, settings: settings.clone(), coverage, first_at, sums, usages, ledger, recent }
    }

    /// Returns the time from `from`, or from the first request, until the report.
    fn span_ms(&self, from: TimestampMs) -> i64 {
        let start = from.max(self.first_at.unwrap_or(from));
        self.query.until.0.saturating_sub(start.0).max(self.query.window_ms.min(1_000))
    }

    fn measures(&self, statistics: &Statistics, classes: &[Name]) -> Measures {
        statistics.measures(self.span_ms(self.query.from), classes)
    }

    fn total_of_model(&self, classes: &[Name]) -> Measures {
        let windows: Vec<&Statistics> = self.sums.windows.values().rev().collect();
        let span_ms = self.span_ms(self.query.from);
        self.sums.total.measures_with(span_ms, classes, accuracy_of(&windows, 0.0))
    }

    fn breakdown(&self, classes: &[Name]) -> Breakdown {
        let mut by = Breakdown::default();
        for ((dimension, name), statistics) in &self.sums.groups {
            let (group, classes) = match dimension {
                Dimension::Flow => (&mut by.flow, classes),
                Dimension::Arm => (&mut by.arm, classes),
                Dimension::Segment => (&mut by.segment, classes),
                Dimension::Region => (&mut by.region, classes),
                // Another version may have other labels.
                Dimension::Version => (&mut by.version, &[][..]),
            };
            group.insert(name.to_string(), self.measures(statistics, classes));
        }
        by
    }

    fn windows(&self, classes: &[Name]) -> Vec<MonitoredWindow> {
        let describe = |(from, statistics): (&TimestampMs, &Statistics)| {
            let until = TimestampMs(from.0.saturating_add(self.query.window_ms));
            let open = until > self.query.until;
            let span_ms = if open { self.span_ms(*from) } else { self.query.window_ms };
            let measures = statistics.measures(span_ms, classes);
            MonitoredWindow { from: *from, until, open, measures, drift: None }
        };
        self.sums.windows.iter().map(describe).collect()
    }

    /// Returns the report of a query for this model.
    #[must_use]
    pub fn model(&self, model: &ReportedModel) -> ModelMonitoring {
        let (name, version) = model.key.split();
        let uses = self.usages.iter().flat_map(|usage| usage.models.values());
        let mut report = ModelMonitoring {
            model: name.to_owned(),
            version: version.to_owned(),
            content_hash: model.key.content_hash.to_string(),
            coverage: self.coverage.clone(),
            total: self.total_of_model(&model.classes),
            by: self.breakdown(&model.classes),
            windows: self.windows(&model.classes),
            baseline: model.reference.baseline(),
            detections: uses.clone().flat_map(|used| used.detections.iter().cloned()).collect(),
            first_seen: uses.clone().map(|used| used.first).min(),
            labels_total: total(uses.map(|used| used.labels)),
            ..ModelMonitoring::default()
        };
        report.detections.sort_by_key(|detection| detection.at);
        self.add_drift(&mut report, &model.reference);
        self.add_alarm(&mut report, model);
        report.health.rows = self.rows_since_restart(&report, &model.reference);
        report.health = self.health(&report, model);
        report
    }

    fn health(&self, report: &ModelMonitoring, model: &ReportedModel) -> ModelHealth {
        // A version without traffic still gets labels. Only the count of all flows is known then.
        let all = &self.sums.total;
        let unlabelled = if all.counts.requests > 0 {
            unlabelled_declines(all)
        } else {
            let declines = self.coverage.dropped.get(DECLINED_WITHOUT_LABEL);
            declines.and_then(|count| ratio(*count as f64, all.labels.weights.sum as f64))
        };
        let unlabelled = unlabelled.unwrap_or(0.0);

        let windows: Vec<&Statistics> = self.sums.windows.values().rev().collect();
        let spans = merge_windows(&windows, unlabelled);
        let spans: Vec<&Measures> = spans.iter().collect();
        let mut health = ModelHealth::of_spans(report, model.classes.len(), &spans, unlabelled);

        if all.classifies() {
            // The means of single windows would count only those that happen to have audits.
            health.losses.retain(|loss| loss.measure == LossMeasure::EstimatedAccuracy);
            let loss = report.baseline.and_then(|baseline| loss_of(&windows, baseline));
            health.losses = loss.into_iter().chain(health.losses).collect();
        }

        if let Some(auc) = report.baseline.and_then(|baseline| baseline.auc) {
            let Query { until, window_ms, .. } = self.query;
            health.losses.extend(self.ledger.loss(&model.key, auc, until, window_ms));
        }
        health
    }

    fn add_drift(&self, report: &mut ModelMonitoring, reference: &Reference) {
        let thresholds = Thresholds::default();
        let notes = &mut report.coverage.notes;
        let mut judge = |drift: &DriftRows| -> Option<DriftReport> {
            let compared = compare(reference, drift.rows.as_ref()?, &thresholds);
            compared.map_err(|error| notes.push(format!("Drift is not known: {error}."))).ok()
        };
        report.drift = judge(&self.sums.drift);
        // An older window may lack the rows of a node that had more windows.
        let newest: BTreeMap<_, _> =
            self.sums.drift_windows.iter().rev().take(DRIFT_WINDOWS_MAX).collect();
        for window in &mut report.windows {
            window.drift = newest.get(&window.from).and_then(|rows| judge(rows));
        }
        notes.dedup();
    }

    /// Judges the newest rows, unless all of them are older than the windows that nodes keep.
    fn add_alarm(&self, report: &mut ModelMonitoring, model: &ReportedModel) {
        let Query { until, window_ms, .. } = self.query;
        let kept_ms = window_ms.saturating_mul(self.settings.windows.into());
        if self.recent.last_at().is_none_or(|at| until.0.saturating_sub(at.0) > kept_ms) {
            return;
        }

        let last_window = window_start(TimestampMs(until.0.saturating_sub(window_ms)), window_ms);
        let windows = self.sums.drift_windows.range(last_window..);
        let windows: Vec<_> = windows.filter_map(|(_, drift)| drift.rows.as_ref()).collect();
        let level = LOOK_INTERVAL_MS / self.settings.false_alarm_interval_ms as f64;
        let false_discovery_rate = level.min(Thresholds::default().false_discovery_rate);
        let thresholds = Thresholds { false_discovery_rate };

        let newest_first: Vec<&Statistics> = self.sums.windows.values().rev().collect();
        let new_classes = find_new_classes(&newest_first, model.classes.len());
        let alarm = self.recent.judge(&model.reference, &windows, new_classes, &thresholds);
        let Some(alarm) = alarm else { return };

        report.drift_alarm = Some(if !alarm.proven.drifted.is_empty() {
            Severity::Drift
        } else if !alarm.lingering.drifted.is_empty() {
            Severity::Warning
        } else {
            Severity::None
        });
        report.health = ModelHealth {
            drifted: alarm.proven.drifted,
            quality: alarm.proven.findings,
            lingering: alarm.lingering,
            outside_share: alarm.outside_share,
            ..ModelHealth::default()
        };
    }

    /// Returns the number of the newest rows, which begin anew with each version. An alert does not
    /// wait for them if the model has no traffic, or if somebody has accepted that as the reference.
    fn rows_since_restart(&self, report: &ModelMonitoring, reference: &Reference) -> Option<u64> {
        let has_traffic = report.by.version.values().any(|version| version.requests > 0);
        (has_traffic && reference.source() != ReferenceSource::Live).then(|| self.recent.rows())
    }

    /// Returns the sliding window of a query for this model as a reference profile.
    ///
    /// # Errors
    /// A sentence, if a node is missing or there are too few rows.
    pub fn profile(&self, model: &ReportedModel) -> Result<Profile, String> {
        if !self.coverage.missing_nodes.is_empty() {
            return Err(format!("A reference needs every node. {}", self.coverage.notes.join(" ")));
        }
        let rows = self.sums.drift.rows.as_ref().ok_or(
            "The model has no rows in this time since its last reference: wait for decisions.",
        )?;
        let frozen = rows.freeze(&model.reference);
        let mut profile =
            frozen.map_err(|error| format!("The window cannot be frozen: {error}."))?;
        // A baseline needs all measures, which the weighted labels of a classifier do not give.
        let Measures { realised, accuracy, .. } = self.total_of_model(&[]);
        let realised = realised.filter(|found| accuracy.is_none() || found.brier.is_some());
        let baseline =
            realised.filter(|found| found.n >= BASELINE_LABELS_MIN).map(|found| Baseline {
                rows: found.n,
                accuracy: Some(found.accuracy),
                macro_f1: found.macro_f1,
                auc: found.auc,
                average_precision: found.average_precision,
                brier: found.brier,
            });
        profile.baseline = baseline.or(model.reference.baseline());
        Ok(profile)
    }

    /// Returns the report of a query for this flow.
    #[must_use]
    pub fn flow(&self, flow: &str) -> FlowMonitoring {
        let has_money = !self.sums.total.labels.mixes_currencies();
        let mut rules = BTreeMap::new();
        for (name, counts) in &self.sums.rules {
            let labelled = total(counts.labels);
            let measures = RuleMeasures {
                hits: counts.hits,
                decisive_hits: counts.decisive.min(counts.hits),
                overrides: counts.overrides,
                unknowns: counts.unknowns,
                labelled,
                precision: ratio(counts.labels[1] as f64, labelled as f64),
                cost: counts.cost.amount().filter(|_| has_money),
                saved: counts.saved.amount().filter(|_| has_money),
                last_hit: None,
            };
            rules.insert(name.to_string(), measures);
        }
        let uses = self.usages.iter().filter_map(|usage| usage.flows.get(flow));
        for (name, used) in uses.flat_map(|used| &used.rules) {
            let rule = rules.entry(name.to_string()).or_default();
            rule.last_hit = rule.last_hit.max(used.last);
        }
        FlowMonitoring {
            flow: flow.to_owned(),
            coverage: self.coverage.clone(),
            total: self.measures(&self.sums.total, &[]),
            by: self.breakdown(&[]),
            windows: self.windows(&[]),
            rules,
        }
    }

    /// Returns the report of a query for the overview.
    #[must_use]
    pub fn overview(&self, unused_after_ms: u64) -> MonitoringOverview {
        let mut flags: BTreeMap<String, FlagMeasures> = BTreeMap::new();
        for (evaluation, count) in &self.sums.flags {
            let flag = flags.entry(evaluation.flag.to_string()).or_default();
            flag.evaluations.merge(count);
            let variant = evaluation.variant.as_deref().unwrap_or("(none)");
            let of_caller = flag.callers.entry(evaluation.caller.to_string()).or_default();
            for variants in [&mut flag.variants, of_caller] {
                variants.entry(variant.to_owned()).or_default().merge(count);
            }
        }
        for (name, used) in self.usages.iter().flat_map(|usage| &usage.flags) {
            let flag = flags.entry(name.to_string()).or_default();
            flag.last_asked = flag.last_asked.max(used.last);
        }
        let is_whole = self.coverage.missing_nodes.is_empty() && self.query.scope.regions.is_none();
        let joined = self.usages.split_first().filter(|_| is_whole).map(|(first, others)| {
            let mut joined = first.clone();
            others.iter().for_each(|other| joined.join(other));
            joined
        });
        let threshold = self.query.until.0.saturating_sub_unsigned(unused_after_ms);
        let by = self.breakdown(&[]);
        MonitoringOverview {
            coverage: self.coverage.clone(),
            models: by.version,
            flows: by.flow,
            flags,
            unused: joined.iter().flat_map(|usage| usage.unused(TimestampMs(threshold))).collect(),
            watched_since: joined.map(|usage| usage.since),
        }
    }
}
