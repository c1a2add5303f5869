//! Reports as tables of text. The terminal and the HTML page show the same ones.

use std::collections::BTreeMap;

use maud::html;
use verdict_config::TimestampMs;
use verdict_drift::{DriftReport, FeatureDrift, SHORT_ROWS, Severity};
use verdict_html::cells;

use crate::report::{
    Breakdown, DECLINED_WITHOUT_LABEL, FlagMeasures, FlowMonitoring, Measures, ModelMonitoring,
    MonitoredWindow, MonitoringCoverage, MonitoringOverview, RuleMeasures,
};

/// The newest windows that a table shows.
const WINDOWS_SHOWN: usize = 12;
const STYLE: &str = "iframe { width: 100%; height: 90vh; border: 1px solid #d8dde3; }";

/// A table with at least one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    /// The title.
    pub title: &'static str,
    /// The names of the columns.
    pub head: Vec<&'static str>,
    /// The cells. An absent value is `-`.
    pub rows: Vec<Vec<String>>,
}

/// A report for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The subject.
    pub title: String,
    /// The time and the nodes.
    pub subtitle: String,
    /// The tables.
    pub tables: Vec<Table>,
    /// Findings and limits, in sentences.
    pub notes: Vec<String>,
}

fn number(value: Option<f64>, decimals: usize) -> String {
    value.map_or_else(|| "-".to_owned(), |value| format!("{value:.decimals$}"))
}

fn time(at: Option<TimestampMs>) -> String {
    at.map_or_else(|| "-".to_owned(), |at| at.to_string())
}

/// Returns the accuracy by labels. That of a classifier has a range, or is unknown.
fn accuracy_cell(measures: &Measures) -> String {
    match measures.accuracy.map(|accuracy| accuracy.range) {
        Some(Some(range)) => format!("{:.3} ({:.3} to {:.3})", range.value, range.low, range.high),
        Some(None) => "unknown".to_owned(),
        None => number(measures.realised.map(|found| found.accuracy), 3),
    }
}

/// Returns the state of a column or signal. `none` needs a test with enough values, and no problem.
fn state_of(test: &FeatureDrift, report: &DriftReport) -> &'static str {
    let is_broken = report.quality.iter().any(|found| found.serious && found.column == test.name);
    match test.severity {
        Severity::Drift => Severity::Drift.as_str(),
        _ if is_broken => "broken",
        Severity::None if test.p_value.is_none() || test.n_current < SHORT_ROWS => "unknown",
        severity => severity.as_str(),
    }
}

/// Returns the column, the finding and the examples of each problem that an alert would name.
fn newest_inputs(report: &ModelMonitoring) -> Vec<[String; 3]> {
    let health = &report.health;
    let row = |column: &str, finding: &str| [column.to_owned(), finding.to_owned(), String::new()];

    let mut rows = Vec::new();
    for found in &health.quality {
        rows.push([found.column.clone(), found.message.clone(), found.examples.join(" ")]);
    }
    for name in &health.drifted {
        if health.quality.iter().all(|found| found.column != *name) {
            rows.push(row(name, "the distribution has moved"));
        }
    }
    if rows.is_empty() {
        rows.push(match report.drift_alarm {
            None => row("all", "unknown: a judgement needs a reference and 100 recent rows"),
            Some(Severity::None) => row("all", "no problem"),
            Some(_) => row("all", "a slight drift"),
        });
    }
    rows
}

/// Lists the five largest counts.
fn largest(counts: &BTreeMap<String, u64>) -> String {
    let mut sorted: Vec<_> = counts.iter().collect();
    sorted.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    let shown = sorted.iter().take(5).map(|(name, count)| format!("{name} {count}"));
    let rest = (sorted.len() > 5).then(|| format!("and {} more", sorted.len() - 5));
    shown.chain(rest).collect::<Vec<_>>().join(", ")
}

impl Page {
    fn new(title: String, coverage: &MonitoringCoverage) -> Self {
        let MonitoringCoverage { from, until, nodes, dropped, notes, .. } = coverage;
        let nodes = nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
        let lost = (!dropped.is_empty())
            .then(|| format!("Dropped in all flows and models: {}.", largest(dropped)));
        let declined = dropped.get(DECLINED_WITHOUT_LABEL).map(|count| {
            format!(
                "{count} declined decisions had no outcome when they matured. Figures with labels \
                 leave them out, because a decline prevents its outcome."
            )
        });
        Self {
            title,
            subtitle: format!("from {from} until {until}; nodes: {nodes}"),
            tables: Vec::new(),
            notes: notes.iter().cloned().chain(lost).chain(declined).collect(),
        }
    }

    fn add<const N: usize>(
        &mut self,
        title: &'static str,
        head: [&'static str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) {
        let rows: Vec<Vec<String>> = rows.into_iter().map(Vec::from).collect();
        if !rows.is_empty() {
            self.tables.push(Table { title, head: head.into(), rows });
        }
    }

    fn add_measures(&mut self, rows: &[(String, &Measures)]) {
        let traffic = rows.iter().map(|(name, found)| {
            [
                name.clone(),
                found.requests.to_string(),
                number(Some(found.throughput), 1),
                found.errors.to_string(),
                found.nan.to_string(),
                found.cache_hits.to_string(),
                found.degraded.to_string(),
                number(found.latency_us.map(|latency| latency.p50), 0),
                number(found.latency_us.map(|latency| latency.p99), 0),
            ]
        });
        let head =
            ["", "requests", "a second", "errors", "NaN", "cached", "degraded", "p50 us", "p99 us"];
        self.add("Traffic", head, traffic);
        let scored =
            rows.iter().filter(|(_, found)| found.scores.is_some() || found.realised.is_some());
        let performance = scored.map(|(name, measures)| {
            let Measures { scores, estimated, realised, labels, accuracy, .. } = measures;
            let all_labels = accuracy.map_or(0, |accuracy| accuracy.labels);
            [
                name.clone(),
                number(scores.as_ref().map(|scores| scores.mean), 3),
                number(estimated.map(|found| found.accuracy), 3),
                realised.map_or(all_labels, |found| found.n).to_string(),
                accuracy_cell(measures),
                number(realised.and_then(|found| found.f1.or(found.macro_f1)), 3),
                number(realised.and_then(|found| found.auc), 3),
                number(realised.and_then(|found| found.brier), 3),
                number(labels.as_ref().and_then(|labels| labels.cost), 2),
            ]
        });
        let head =
            ["", "mean score", "est. accuracy", "labels", "accuracy", "F1", "AUC", "Brier", "cost"];
        self.add("Performance", head, performance);
        let detection = rows.iter().filter_map(|(name, found)| {
            let realised = found.realised.filter(|realised| realised.recall.is_some())?;
            let amounts = found.labels.as_ref().and_then(|labels| labels.amounts);
            Some([
                name.clone(),
                number(realised.average_precision, 3),
                number(realised.precision, 3),
                number(realised.recall, 3),
                number(amounts.map(|amounts| amounts.caught), 2),
                number(amounts.map(|amounts| amounts.missed), 2),
                number(amounts.map(|amounts| amounts.false_alarms), 2),
            ])
        });
        let head = [
            "",
            "average precision",
            "precision",
            "recall",
            "amount caught",
            "amount missed",
            "amount of false alarms",
        ];
        self.add("The positive label", head, detection);
    }

    fn add_details(&mut self, total: &Measures, by: &Breakdown, windows: &[MonitoredWindow]) {
        let mut rows = vec![("all".to_owned(), total)];
        // A single version or region would repeat the first row.
        for (dimension, group, fewest) in [
            ("flow", &by.flow, 1),
            ("version", &by.version, 2),
            ("region", &by.region, 2),
            ("arm", &by.arm, 1),
            ("segment", &by.segment, 1),
        ] {
            let shown = group.iter().filter(|_| group.len() >= fewest);
            rows.extend(shown.map(|(name, found)| (format!("{dimension} {name}"), found)));
        }
        let newest = windows.iter().rev().take(WINDOWS_SHOWN).rev();
        rows.extend(newest.map(|window| (format!("from {}", window.from), &window.measures)));
        self.add_measures(&rows);
        let labels = total.labels.as_ref();
        let scores = total.scores.iter().flat_map(|scores| &scores.histogram).map(u64::to_string);
        let delay = labels.and_then(|labels| labels.delay_ms);
        let delay = delay.map(|ms| format!("p50 {:.1} s, p99 {:.1} s", ms.p50 / 1e3, ms.p99 / 1e3));
        let distributions = [
            ("sample", format!("{} of {} requests", total.sampled, total.requests)),
            ("outcomes", largest(&total.outcomes)),
            ("scores by tenth", scores.collect::<Vec<_>>().join(" ")),
            ("predictions", largest(&total.predictions)),
            ("labels", labels.map(|labels| largest(&labels.counts)).unwrap_or_default()),
            ("delay of labels", delay.unwrap_or_default()),
        ];
        let known = distributions.into_iter().filter(|(_, text)| !text.is_empty());
        self.add(
            "Distributions",
            ["of", "values"],
            known.map(|(name, text)| [name.to_owned(), text]),
        );
        let tops = labels.iter().flat_map(|labels| &labels.at_k);
        let tops =
            tops.map(|top| [top.k.to_string(), number(top.precision, 3), number(top.recall, 3)]);
        self.add("Highest scores", ["k", "precision", "recall"], tops);
        let curve = labels.iter().flat_map(|labels| &labels.calibration);
        let curve = curve.map(|bin| {
            [number(Some(bin.score), 3), number(Some(bin.observed), 3), bin.n.to_string()]
        });
        self.add("Calibration", ["mean score", "observed", "labels"], curve);
    }

    /// Describes a model.
    #[must_use]
    pub fn of_model(report: &ModelMonitoring) -> Self {
        let mut page =
            Self::new(format!("model {}@{}", report.model, report.version), &report.coverage);
        page.add_details(&report.total, &report.by, &report.windows);
        page.add(
            "Newest inputs",
            ["column", "finding", "example decisions"],
            newest_inputs(report),
        );
        if let Some(drift) = &report.drift {
            let rows = drift.features.iter().chain(&drift.signals).map(|feature| {
                [feature.name.clone(), number(feature.psi, 3), state_of(feature, drift).to_owned()]
            });
            page.add("Drift", ["of", "PSI", "severity"], rows);
            let findings =
                drift.quality.iter().map(|found| [found.column.clone(), found.message.clone()]);
            page.add("Data quality", ["column", "finding"], findings);
            page.notes.extend(drift.notes.iter().cloned());
        }
        let unknown = report.total.accuracy.filter(|accuracy| accuracy.range.is_none());
        page.notes.extend(unknown.map(|accuracy| {
            format!(
                "The accuracy is unknown: the {} labels are no random sample of all decisions. \
                 Resolve the audits and the other cases of the flow's queue with a code.",
                accuracy.labels
            )
        }));
        page.notes.extend(report.health.losses.iter().map(|loss| format!("Recently {loss}.")));
        page.notes.extend(report.health.pessimistic_accuracy.map(|accuracy| {
            format!(
                "If the model guesses on rows outside its reference, the accuracy is {accuracy:.3}."
            )
        }));
        let recommended = report.retraining.iter().filter(|state| state.recommended);
        let record = recommended.filter_map(|state| state.records.last());
        page.notes.extend(record.map(|record| format!("Retraining is recommended ({record}).")));
        let detections = report.detections.iter().map(|found| {
            [
                found.at.to_string(),
                found.detector.clone(),
                found.flow.clone(),
                found.node.to_string(),
            ]
        });
        page.add("Rises of the error rate", ["at", "detector", "flow", "node"], detections);
        page
    }

    /// Describes a flow with its rules.
    #[must_use]
    pub fn of_flow(report: &FlowMonitoring) -> Self {
        let mut page = Self::new(format!("flow {}", report.flow), &report.coverage);
        page.add_details(&report.total, &report.by, &report.windows);
        let to_row = |(name, rule): (&String, &RuleMeasures)| {
            [
                name.clone(),
                rule.hits.to_string(),
                rule.decisive_hits.to_string(),
                rule.overrides.to_string(),
                rule.unknowns.to_string(),
                number(rule.precision, 3),
                number(rule.saved, 2),
                time(rule.last_hit),
            ]
        };
        let head =
            ["rule", "hits", "decisive", "overrides", "unknown", "precision", "saved", "last hit"];
        page.add("Rules", head, report.rules.iter().map(to_row));
        page
    }

    /// Describes all models and flows.
    #[must_use]
    pub fn of_overview(report: &MonitoringOverview) -> Self {
        let mut page = Self::new("all flows and models".to_owned(), &report.coverage);
        let flows = report.flows.iter().map(|(name, found)| (format!("flow {name}"), found));
        let models = report.models.iter().map(|(name, found)| (format!("model {name}"), found));
        page.add_measures(&flows.chain(models).collect::<Vec<_>>());
        if page.tables.is_empty() {
            page.notes.push("There were no decisions in this time.".to_owned());
        }
        page.add("Unused", ["finding"], report.unused.iter().map(|found| [found.message.clone()]));
        page
    }

    /// Describes all flags.
    #[must_use]
    pub fn of_flags(report: &MonitoringOverview) -> Self {
        let mut page = Self::new("all flags".to_owned(), &report.coverage);
        let to_row = |(key, flag): (&String, &FlagMeasures)| {
            [
                key.clone(),
                flag.evaluations.to_string(),
                largest(&flag.variants),
                time(flag.last_asked),
            ]
        };
        page.add(
            "Flags",
            ["flag", "evaluations", "variants", "last asked"],
            report.flags.iter().map(to_row),
        );
        let callers = report.flags.iter().flat_map(|(key, flag)| {
            flag.callers
                .iter()
                .map(|(caller, variants)| [key.clone(), caller.clone(), largest(variants)])
        });
        page.add("Callers", ["flag", "caller", "variants"], callers);
        page
    }

    /// Returns one HTML page that opens without a network, with the pictures of a drift report.
    #[must_use]
    pub fn html(&self, drift: Option<&DriftReport>) -> String {
        let body = html! {
            p { (self.subtitle) }
            @for note in &self.notes { p { (note) } }
            @for table in &self.tables {
                h2 { (table.title) }
                (verdict_html::table(&table.head, table.rows.iter().map(cells)))
            }
            @if let Some(drift) = drift {
                h2 { "Drift in detail" }
                iframe sandbox title="Drift" srcdoc=(verdict_drift::html(drift, &self.title)) {}
            }
        };
        verdict_html::page(&format!("Monitoring of {}", self.title), STYLE, body)
    }
}
