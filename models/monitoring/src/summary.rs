//! The part of one node's windows that a report needs. Nodes send it to each other.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::settings::MonitoringSettings;
use verdict_config::time::{DAY_MS, HOUR_MS};
use verdict_drift::{Accumulator, RecentRows};

use crate::ledger::Ledger;
use crate::statistics::Statistics;
use crate::sums::Merge;
use crate::usage::Usage;
use crate::windows::{
    Dimension, FlagEvaluation, ModelKey, Name, RuleCounts, Series, Slice, Window, Windows,
    window_start,
};

/// The newest windows with rows that get a drift report of their own.
pub(crate) const DRIFT_WINDOWS_MAX: usize = 12;
/// The most windows and groups of one summary.
const PARTS_MAX: usize = 8_192;

/// The limits of a report. The default is everything.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ReportScope {
    /// Only decisions of these flows.
    pub flows: Option<Vec<String>>,
    /// Only nodes in these regions.
    pub regions: Option<Vec<String>>,
    /// Only the windows that overlap this last span of time.
    pub last_ms: Option<i64>,
}

impl ReportScope {
    fn has_flow(&self, flow: &str) -> bool {
        self.flows.as_ref().is_none_or(|flows| flows.iter().any(|name| name == flow))
    }

    pub(crate) fn has_region(&self, region: Option<&str>) -> bool {
        self.regions.as_ref().is_none_or(|all| all.iter().any(|name| Some(&**name) == region))
    }
}

/// What a report is about.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// All models, flows and flags.
    Overview,
    /// One flow.
    Flow(Name),
    /// One model version, with the id of its drift reference.
    Model(ModelKey, u64),
}

/// The request for a summary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    pub(crate) subject: Subject,
    pub(crate) scope: ReportScope,
    pub(crate) from: TimestampMs,
    pub(crate) until: TimestampMs,
    pub(crate) window_ms: i64,
}

impl Query {
    /// Creates the query for a sliding window that ends now.
    #[must_use]
    pub fn new(
        subject: Subject,
        scope: ReportScope,
        settings: &MonitoringSettings,
        now: TimestampMs,
    ) -> Self {
        let window_ms = i64::try_from(settings.window_ms).unwrap_or(i64::MAX);
        let kept_ms = window_ms.saturating_mul(i64::from(settings.windows) - 1);
        let last_ms = scope.last_ms.unwrap_or(kept_ms).min(kept_ms);
        let from = window_start(TimestampMs(now.0.saturating_sub(last_ms)), window_ms);
        Self { subject, scope, from, until: now, window_ms }
    }
}

/// Rows for drift, all of one reference.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct DriftRows {
    pub rows: Option<Accumulator>,
    /// Parts that did not fit the others.
    pub rejected: u64,
}

impl DriftRows {
    fn add(&mut self, other: &Accumulator) {
        match &mut self.rows {
            Some(rows) => self.rejected.merge(&rows.merge(other).is_err().into()),
            None => self.rows = Some(other.clone()),
        }
    }
}

impl Merge for DriftRows {
    fn merge(&mut self, other: &Self) {
        other.rows.iter().for_each(|rows| self.add(rows));
        self.rejected.merge(&other.rejected);
    }
}

/// The sums of a report.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct Sums {
    pub total: Statistics,
    pub windows: BTreeMap<TimestampMs, Statistics>,
    pub groups: BTreeMap<Slice, Statistics>,
    pub drift: DriftRows,
    pub drift_windows: BTreeMap<TimestampMs, DriftRows>,
    pub rules: BTreeMap<Name, RuleCounts>,
    pub flags: BTreeMap<FlagEvaluation, u64>,
    pub dropped: BTreeMap<String, u64>,
}

merge_fields!(Sums { total, windows, groups, drift, drift_windows, rules, flags, dropped });

/// One node's response to a [`Query`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Summary {
    pub(crate) region: Option<Name>,
    pub(crate) window_ms: i64,
    pub(crate) first_at: Option<TimestampMs>,
    pub(crate) sums: Sums,
    pub(crate) usage: Usage,
    pub(crate) ledger: Ledger,
    pub(crate) recent: RecentRows,
}

impl Summary {
    /// Summarises the windows of a node.
    #[must_use]
    pub fn new(query: &Query, windows: &Windows, usage: &Usage, region: Option<&str>) -> Self {
        let mut summary = Self {
            region: region.map(Name::from),
            window_ms: windows.window_ms,
            usage: select_usage(query, usage),
            ledger: select_ledger(query, &usage.ledger),
            ..Self::default()
        };
        if let Subject::Model(model, reference) = &query.subject {
            summary.recent =
                windows.recent.select(model, *reference, |flow| query.scope.has_flow(flow));
        }
        let from = window_start(query.from, windows.window_ms);
        for (start, window) in windows.by_start.range(from..).rev() {
            summary.add_window(query, window_start(*start, query.window_ms), window);
        }
        if let Some(region) = region.filter(|_| query.subject != Subject::Overview) {
            let total = summary.sums.total.clone();
            summary.sums.groups.insert((Dimension::Region, region.into()), total);
        }
        summary
    }

    /// Returns the requests a day, unless there are too few in too short a time to estimate that.
    #[must_use]
    pub fn daily_requests(&self, now: TimestampMs) -> Option<f64> {
        const REQUESTS_MIN: u64 = 100;

        let requests = self.sums.total.counts.requests;
        let span_ms = now.0.saturating_sub(self.first_at?.0).max(HOUR_MS);
        let is_known = requests >= REQUESTS_MIN || span_ms >= DAY_MS;
        is_known.then(|| requests as f64 * DAY_MS as f64 / span_ms as f64)
    }

    /// Refuses a summary whose report would be much larger than the summary itself.
    pub(crate) fn check_size(self) -> Result<Self, String> {
        if self.sums.windows.len() + self.sums.groups.len() > PARTS_MAX {
            return Err(format!(
                "it has more than {PARTS_MAX} windows and groups: ask for a shorter time"
            ));
        }
        Ok(self)
    }

    fn add_window(&mut self, query: &Query, start: TimestampMs, window: &Window) {
        Merge::merge(&mut self.sums.dropped, &window.dropped);
        let flows = window.flows.iter().filter(|(flow, _)| query.scope.has_flow(flow));
        let models = window.models.iter().filter(|((_, flow), _)| query.scope.has_flow(flow));
        match &query.subject {
            Subject::Overview => {
                flows.for_each(|(flow, series)| self.add_group(Dimension::Flow, flow, series));
                for ((model, _), series) in models {
                    self.add_group(Dimension::Version, &model.label, series);
                }
                if query.scope.flows.is_none() {
                    Merge::merge(&mut self.sums.flags, &window.flags);
                }
            }
            Subject::Flow(wanted) => {
                for (_, series) in flows.filter(|(flow, _)| *flow == wanted) {
                    self.add_series(start, series);
                    for ((_, rule), counts) in
                        window.rules.iter().filter(|(key, _)| key.0 == *wanted)
                    {
                        self.sums.rules.entry(rule.clone()).or_default().merge(counts);
                    }
                }
            }
            Subject::Model(wanted, reference) => {
                let name = wanted.split().0;
                for ((model, flow), series) in models.filter(|(key, _)| key.0.split().0 == name) {
                    let version = format!("{}#{:.12}", model.split().1, model.content_hash);
                    let versions = self.sums.groups.entry((Dimension::Version, version.into()));
                    versions.or_default().merge(&series.total);
                    if model == wanted {
                        self.add_group(Dimension::Flow, flow, series);
                        self.add_series(start, series);
                        self.add_drift(start, series, *reference);
                    }
                }
            }
        }
    }

    fn add_group(&mut self, dimension: Dimension, name: &Name, series: &Series) {
        self.first_at = self.first_at.into_iter().chain(series.first_at).min();
        self.sums.groups.entry((dimension, name.clone())).or_default().merge(&series.total);
    }

    fn add_series(&mut self, start: TimestampMs, series: &Series) {
        self.first_at = self.first_at.into_iter().chain(series.first_at).min();
        let sums = &mut self.sums;
        sums.total.merge(&series.total);
        sums.windows.entry(start).or_default().merge(&series.total);
        Merge::merge(&mut sums.groups, &series.slices);
        if series.slices_dropped > 0 {
            sums.dropped.entry("slices_limit".into()).or_default().merge(&series.slices_dropped);
        }
    }

    /// Adds rows for drift. Windows come newest first.
    fn add_drift(&mut self, start: TimestampMs, series: &Series, reference: u64) {
        let Some((_, rows)) = series.drift.as_ref().filter(|(id, _)| *id == reference) else {
            return;
        };
        self.sums.drift.add(rows);
        let windows = &mut self.sums.drift_windows;
        if rows.rows() > 0 && (windows.len() < DRIFT_WINDOWS_MAX || windows.contains_key(&start)) {
            windows.entry(start).or_default().add(rows);
        }
    }
}

fn select_usage(Query { subject, scope, .. }: &Query, usage: &Usage) -> Usage {
    let is_overview = *subject == Subject::Overview;
    Usage {
        since: usage.since,
        removal: usage.removal,
        flows: select(&usage.flows, |flow| {
            scope.has_flow(flow) && (is_overview || *subject == Subject::Flow(flow.clone()))
        }),
        flags: select(&usage.flags, |_| is_overview && scope.flows.is_none()),
        models: select(&usage.models, |(model, flow)| {
            scope.has_flow(flow) && matches!(subject, Subject::Model(wanted, _) if wanted == model)
        }),
        ledger: Ledger::default(),
    }
}

fn select_ledger(Query { subject, scope, .. }: &Query, ledger: &Ledger) -> Ledger {
    match subject {
        Subject::Model(model, _) if scope.flows.is_none() => ledger.of_model(model),
        _ => Ledger::default(),
    }
}

fn select<K: Ord + Clone, V: Clone>(
    map: &BTreeMap<K, V>,
    wants: impl Fn(&K) -> bool,
) -> BTreeMap<K, V> {
    let wanted = map.iter().filter(|(key, _)| wants(key));
    wanted.map(|(key, value)| (key.clone(), value.clone())).collect()
}
