//! The tables of a result, without markup.

use verdict_config::definition::{Direction, MetricType};

use super::text::{self, count, p_value, probability, words};
use crate::plan::sign;
use crate::result::{
    ArmComparison, ArmValue, ExperimentResult, HealthCheckStatus, MetricResult, RecommendedAction,
    TestFinding,
};

/// The meaning of a colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    /// No judgement.
    Plain,
    /// A proven benefit, or a passed check.
    Good,
    /// A warning.
    Warning,
    /// Proven harm, or a failed check.
    Bad,
}

impl From<RecommendedAction> for Tone {
    fn from(action: RecommendedAction) -> Self {
        match action {
            RecommendedAction::Ship => Self::Good,
            RecommendedAction::KeepControl | RecommendedAction::Blocked => Self::Bad,
            RecommendedAction::Inconclusive => Self::Warning,
            RecommendedAction::Continue | RecommendedAction::None => Self::Plain,
        }
    }
}

/// An interval, as positions from 0 to 1. The middle is a difference of zero.
#[derive(Debug, Clone, PartialEq)]
pub struct Bar {
    /// The lower end.
    pub low: f64,
    /// The upper end.
    pub high: f64,
    /// The margin, if the test has one.
    pub margin: Option<f64>,
    /// The differences at the positions 0 and 1.
    pub axis: [String; 2],
}

/// A cell of a table.
#[derive(Debug, Clone, PartialEq)]
pub enum Cell {
    /// Text that is not escaped.
    Text(String, Tone),
    /// An interval, whose middle is the estimate.
    Bar(Bar, Tone),
}

/// A table with at least one row.
#[derive(Debug, Clone, PartialEq)]
pub struct Table {
    /// The title.
    pub title: &'static str,
    /// The names of the columns.
    pub head: &'static [&'static str],
    /// The rows.
    pub rows: Vec<Vec<Cell>>,
    /// Sentences that explain the table.
    pub hints: Vec<String>,
}

fn plain(text: impl Into<String>) -> Cell {
    Cell::Text(text.into(), Tone::Plain)
}

fn optional<T>(value: Option<T>, show: impl FnOnce(T) -> String) -> Cell {
    plain(value.map_or_else(|| "-".to_owned(), show))
}

/// Returns the state, the time and the plan in one line.
#[must_use]
pub fn subtitle(result: &ExperimentResult) -> String {
    format!(
        "{}{}, as of {} UTC; test: {}, alpha {}, correction: {}{}",
        words(result.state),
        result.shipped_arm.as_ref().map(|arm| format!(" ({arm})")).unwrap_or_default(),
        text::time(result.computed_at),
        words(result.method),
        result.alpha,
        words(result.correction),
        if result.weighted { ", weighted by slice" } else { "" }
    )
}

/// Returns the names and values of the main figures that are known.
#[must_use]
pub fn figures(result: &ExperimentResult) -> Vec<(&'static str, String)> {
    let progress = &result.progress;
    let planned =
        if progress.from_observed_variance { "needed at the observed variance" } else { "planned" };
    let figures = [
        ("units", Some(count(result.units))),
        ("mature", result.metrics.first().map(|_| count(progress.units_mature))),
        (planned, progress.units_planned.map(count)),
        ("power reached", progress.power_reached.map(probability)),
        (
            "days to go",
            progress.days_to_go.map(|days| format!("{:.1}", (days * 10.0).ceil() / 10.0)),
        ),
    ];
    figures.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// Returns all tables that have rows, the most important first.
#[must_use]
pub fn tables(result: &ExperimentResult) -> Vec<Table> {
    let builders: &[fn(&ExperimentResult) -> Table] = match result.units {
        0 => &[health, nodes, excluded],
        _ => &[planned, values, segments, health, arms, nodes, looks, excluded],
    };
    builders.iter().map(|build| build(result)).filter(|table| !table.rows.is_empty()).collect()
}

/// The scale that all intervals of one metric share.
struct Axis {
    kind: MetricType,
    /// The largest distance from zero.
    reach: f64,
    /// The difference at the margin.
    margin: Option<f64>,
}

impl Axis {
    fn new(kind: MetricType, intervals: &[[f64; 2]], margin: Option<f64>) -> Self {
        let reach = intervals.iter().flatten().chain(&margin).map(|end| end.abs());
        Self { kind, reach: reach.fold(0.0, f64::max), margin }
    }

    fn bar(&self, ends: Option<[f64; 2]>, tone: Tone) -> Cell {
        let place = |value: f64| 0.5 + 0.5 * value / self.reach;
        ends.filter(|_| self.reach > 0.0).map_or(plain(""), |ends| {
            let [low, high] = ends.map(place);
            let axis = [-self.reach, self.reach].map(|end| text::difference(self.kind, end));
            Cell::Bar(Bar { low, high, margin: self.margin.map(place), axis }, tone)
        })
    }
}

fn name_with_direction(metric: &MetricResult) -> Cell {
    let arrow = if metric.direction == Direction::Increase { '↑' } else { '↓' };
    plain(format!("{} {arrow}", metric.metric))
}

fn planned(result: &ExperimentResult) -> Table {
    let mut rows = Vec::new();
    let mut hints = vec![
        "These tests decide. Their intervals hold for all looks, metrics and arms together.".into(),
        "An arrow shows the better direction. The solid line in a bar is zero, a dashed one the margin.".into(),
    ];
    for metric in &result.metrics {
        let (name, kind) = (&metric.metric, metric.r#type);
        let tests =
            || metric.comparisons.iter().filter_map(|each| Some((each, each.test.as_ref()?)));
        let all: Vec<_> = tests().filter_map(|(_, test)| test.ci).collect();
        let margin = metric.margin.map(|margin| -sign(metric.direction) * margin);
        let axis = Axis::new(kind, &all, margin);
        if let Some(margin) = margin {
            hints.push(format!("The margin of {name} is {}.", text::difference(kind, margin)));
        }
        for (comparison, test) in tests() {
            let arm = &comparison.arm;
            // Between looks, the interval is newer than the test's estimate.
            let middle = test.ci.map(|[low, high]| f64::midpoint(low, high));
            let difference = middle.or(test.estimate).or(comparison.estimate);

            let loses = test.estimate.is_some_and(|value| sign(metric.direction) * value < 0.0);
            let tone = match test.finding {
                TestFinding::Worse => Tone::Bad,
                _ if result.recommendation.action == RecommendedAction::Blocked => Tone::Plain,
                TestFinding::NonInferior if loses => Tone::Plain,
                TestFinding::Better | TestFinding::NonInferior => Tone::Good,
                TestFinding::Undecided | TestFinding::Pending => Tone::Plain,
            };
            let look = test.look.map(|look| format!(", look {look}")).unwrap_or_default();
            hints.extend(test.reason.iter().map(|reason| format!("{name}, {arm}: {reason}.")));
            rows.push(vec![
                name_with_direction(metric),
                plain(words(metric.role)),
                plain(arm),
                optional(difference, |value| text::difference(kind, value)),
                optional(test.ci, |ends| text::interval(kind, ends)),
                axis.bar(test.ci, tone),
                optional(test.p_adjusted, p_value),
                Cell::Text(words(test.finding) + &look, tone),
            ]);
        }
    }
    let head = &["metric", "role", "arm", "difference", "interval", "", "adj. p", "finding"];
    Table { title: "Planned tests", head, rows, hints }
}

fn values(result: &ExperimentResult) -> Table {
    let (mut rows, mut hints) = (Vec::new(), Vec::new());
    for metric in &result.metrics {
        let (name, kind) = (&metric.metric, metric.r#type);
        let changes =
            [("CUPED with theta", metric.cuped_theta), ("winsorised at", metric.winsorized_at)];
        for (change, value) in changes {
            hints
                .extend(value.map(|value| format!("{name}: {change} {}.", text::number(value, 4))));
        }
        if metric.arms.iter().any(|arm| arm.accuracy.is_some()) {
            hints.push(format!(
                "{name}: the share of right classes with its 95 % range, from labels that are \
                 weighted by why they exist. It is unknown without a random sample."
            ));
        }
        let largest_loss =
            metric.arms.iter().filter_map(|arm| arm.expected_loss).fold(0.0, f64::max);
        for arm in &metric.arms {
            let comparison = metric.comparisons.iter().find(|each| each.arm == arm.arm);
            rows.push(vec![
                name_with_direction(metric),
                plain(&arm.arm),
                plain(count(arm.sums.n)),
                value_of(kind, arm),
                optional(comparison.and_then(|each| each.relative), |lift| {
                    text::signed(100.0 * lift) + " %"
                }),
                optional(arm.probability_best, probability),
                optional(arm.expected_loss, |loss| text::loss(kind, loss, largest_loss)),
            ]);
        }
    }
    let head = &["metric", "arm", "units", "value", "lift", "best", "expected loss"];
    Table { title: "Values", head, rows, hints }
}

fn value_of(kind: MetricType, arm: &ArmValue) -> Cell {
    match arm.accuracy.map(|accuracy| accuracy.range) {
        None => optional(arm.value, |value| text::level(kind, value)),
        Some(None) => Cell::Text("unknown".to_owned(), Tone::Warning),
        Some(Some(range)) => {
            let [value, low, high] = [range.value, range.low, range.high].map(|end| 100.0 * end);
            plain(format!("{value:.1} % ({low:.1} to {high:.1})"))
        }
    }
}

fn segments(result: &ExperimentResult) -> Table {
    let mut rows = Vec::new();
    let metrics = result.segments.first().map(|segment| &segment.metrics);
    for (position, metric) in metrics.into_iter().flatten().enumerate() {
        let mut found: Vec<(&String, &ArmComparison)> = Vec::new();
        for segment in &result.segments {
            let own = segment.metrics.get(position).into_iter().flat_map(|own| &own.comparisons);
            found.extend(own.map(|each| (&segment.segment, each)));
        }
        let all: Vec<_> = found.iter().filter_map(|(_, each)| each.ci).collect();
        let axis = Axis::new(metric.r#type, &all, None);
        rows.extend(found.into_iter().map(|(segment, each)| {
            vec![
                name_with_direction(metric),
                plain(segment),
                plain(&each.arm),
                plain(count(each.n_arm)),
                optional(each.estimate, |value| text::difference(metric.r#type, value)),
                optional(each.ci, |ends| text::interval(metric.r#type, ends)),
                axis.bar(each.ci, Tone::Plain),
                optional(each.p_adjusted, p_value),
            ]
        }));
    }
    let head = &["metric", "segment", "arm", "units", "difference", "interval", "", "adj. p"];
    let hints =
        vec!["Segments never decide. They hold for one look, with their own correction.".into()];
    Table { title: "Segments", head, rows, hints }
}

fn table(
    title: &'static str,
    head: &'static [&'static str],
    rows: impl Iterator<Item = Vec<Cell>>,
) -> Table {
    Table { title, head, rows: rows.collect(), hints: Vec::new() }
}

fn health(result: &ExperimentResult) -> Table {
    let rows = result.health.iter().map(|check| {
        let tone = match check.status {
            HealthCheckStatus::Passed => Tone::Good,
            HealthCheckStatus::Skipped => Tone::Plain,
            HealthCheckStatus::Warning => Tone::Warning,
            HealthCheckStatus::Failed => Tone::Bad,
        };
        vec![plain(words(check.check)), Cell::Text(words(check.status), tone), plain(&check.detail)]
    });
    table("Health", &["check", "status", "detail"], rows)
}

fn arms(result: &ExperimentResult) -> Table {
    let rows = result.arms.iter().map(|arm| {
        vec![plain(&arm.arm), plain(count(arm.units)), plain(count(arm.expected.round() as u64))]
    });
    table("Exposed units", &["arm", "units", "expected"], rows)
}

fn nodes(result: &ExperimentResult) -> Table {
    let rows = result.coverage.nodes.iter().map(|node| {
        let (state, tone) = match (node.reported, node.behind) {
            (false, _) => ("did not report", Tone::Bad),
            (true, true) => ("behind", Tone::Warning),
            (true, false) => ("current", Tone::Good),
        };
        vec![
            plain(node.node_id.to_string()),
            Cell::Text(state.to_owned(), tone),
            optional(node.as_of, text::time),
            plain(node.shards.to_string()),
            plain(count(node.backlog)),
        ]
    });
    table("Nodes", &["node", "state", "as of (UTC)", "shards", "backlog"], rows)
}

fn looks(result: &ExperimentResult) -> Table {
    let looks = result.metrics.iter().take(1).flat_map(|metric| &metric.looks);
    let rows = looks.zip(1..).map(|(look, number)| {
        vec![
            plain(count(number)),
            plain(text::time(look.at)),
            plain(count(look.units)),
            plain(format!("{:.0} %", 100.0 * look.fraction)),
            optional(look.bound, |bound| format!("{bound:.3}")),
        ]
    });
    table(
        "Looks at the first metric",
        &["look", "at (UTC)", "units", "of plan", "bound of z"],
        rows,
    )
}

fn excluded(result: &ExperimentResult) -> Table {
    let rows = result.excluded.iter().map(|each| {
        let metric = optional(each.metric.as_ref(), String::clone);
        vec![plain(words(&each.cause)), metric, plain(count(each.count))]
    });
    table("Left out, cut or erased", &["cause", "metric", "count"], rows)
}
