//! The interval over time as SVG. Each arm has a panel, because overlapping bands hide each other.

use maud::{Markup, html};
use verdict_config::TimestampMs;
use verdict_config::definition::Direction;
use verdict_html::plot::{self, BLUE, FAINT, GRID, INK, ORANGE, label};

use super::text;
use crate::plan::sign;
use crate::result::{ExperimentResult, MetricResult};

const WIDTH: f64 = 960.0;
const LEFT: f64 = 80.0;
const RIGHT: f64 = WIDTH - 24.0;
const HEADER: f64 = 56.0;
const PLOT_HEIGHT: f64 = 190.0;
const PANEL_HEIGHT: f64 = PLOT_HEIGHT + 62.0;
const TIME_TICKS: u8 = 4;

/// A time, and the ends of an interval.
type Point = (f64, [f64; 2]);

/// Returns the interval of the primary metric over time, as an SVG document.
#[must_use]
pub fn svg(result: &ExperimentResult) -> String {
    verdict_html::finish(chart(result))
}

pub(super) fn chart(result: &ExperimentResult) -> Markup {
    let series = |arm: usize| -> Vec<Point> {
        let points = result.timeline.iter().filter_map(|point| {
            Some((point.at.0 as f64, (*point.intervals.get(arm)?)?.map(f64::from)))
        });
        points.collect()
    };
    let series: Vec<_> = (0..result.arms.len().saturating_sub(1)).map(series).collect();
    let mut title = format!("Experiment {}", result.experiment);
    let mut hint = "No interval yet: the primary metric needs more mature units.".to_owned();
    let (mut panels, mut height) = (Vec::new(), HEADER);
    if let Some(axes) = result.metrics.first().and_then(|metric| Axes::new(metric, &series)) {
        title = format!("{}: difference from {} over time", axes.metric.metric, result.control);
        hint = format!(
            "The {} % interval, valid for all looks. {} is better. Times are UTC.",
            text::number(100.0 * (1.0 - result.alpha), 4),
            if axes.metric.direction == Direction::Increase { "Higher" } else { "Lower" }
        );
        for (arm, points) in result.arms.iter().skip(1).zip(&series) {
            panels.push((height + 28.0, axes.panel(&arm.arm, points)));
            height += PANEL_HEIGHT;
        }
    }
    html! {
        svg xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (WIDTH) " " (height) } role="img"
            font-family="system-ui, sans-serif" font-size="12" {
            title { (title) }
            rect width=(WIDTH) height=(height) fill="#fff" {}
            g font-size="15" font-weight="bold" { (label([8.0, 22.0], "start", INK, &title)) }
            (label([8.0, 42.0], "start", FAINT, hint))
            @for (top, panel) in panels { g transform={ "translate(0 " (top) ")" } { (panel) } }
        }
    }
}

fn rule(y: f64, colour: &str) -> Markup {
    plot::rule([LEFT, y], [RIGHT, y], colour)
}

/// The ranges that all panels share.
struct Axes<'a> {
    metric: &'a MetricResult,
    margin: Option<f64>,
    times: [f64; 2],
    values: [f64; 2],
}

fn range(values: impl Iterator<Item = f64>) -> Option<[f64; 2]> {
    values.map(|value| [value; 2]).reduce(|all, one| [all[0].min(one[0]), all[1].max(one[1])])
}

impl<'a> Axes<'a> {
    fn new(metric: &'a MetricResult, series: &[Vec<Point>]) -> Option<Self> {
        let margin = metric.margin.map(|margin| -sign(metric.direction) * margin);
        let times = range(series.iter().flatten().map(|point| point.0))?;
        // The first intervals are so wide that they would flatten the rest.
        let later = series.iter().flat_map(|points| points.iter().skip(points.len() / 6));
        let [low, high] = range(later.flat_map(|point| point.1).chain(margin).chain([0.0]))?;
        let padding = (high - low) / 8.0;
        let values = [low - padding, high + padding];
        padding.is_normal().then_some(Self { metric, margin, times, values })
    }

    fn x(&self, at: f64) -> f64 {
        let [first, last] = self.times;
        RIGHT - (RIGHT - LEFT) * (last - at) / (last - first).max(1.0)
    }

    fn y(&self, value: f64) -> f64 {
        let [low, high] = self.values;
        PLOT_HEIGHT * ((high - value) / (high - low)).clamp(0.0, 1.0)
    }

    fn grid(&self) -> Markup {
        let ([low, high], [first, last]) = (self.values, self.times);
        let step = plot::round_step(high - low, 6.0);
        let mut grid = Vec::new();
        let ticks = (0..7).map(|tick| ((low / step).ceil() + f64::from(tick)) * step);
        for value in ticks.filter(|value| *value <= high) {
            let (y, name) = (self.y(value), text::difference(self.metric.r#type, value));
            grid.push(rule(y, GRID));
            grid.push(label([LEFT - 8.0, y + 4.0], "end", FAINT, &name));
        }
        for tick in (0..=TIME_TICKS).filter(|tick| last > first || *tick == TIME_TICKS) {
            let at = first + (last - first) * f64::from(tick) / f64::from(TIME_TICKS);
            let anchor = match tick {
                0 => "start",
                TIME_TICKS => "end",
                _ => "middle",
            };
            let time = text::time(TimestampMs(at as i64));
            let shown = time.get(..16).filter(|_| last - first > 3_600_000.0).unwrap_or(&time);
            grid.push(label([self.x(at), PLOT_HEIGHT + 18.0], anchor, FAINT, shown));
        }
        html! { @for part in grid { (part) } }
    }

    fn panel(&self, arm: &str, points: &[Point]) -> Markup {
        let place = |at: f64, value: f64| [self.x(at), self.y(value)];
        let middle = |[low, high]: [f64; 2]| f64::midpoint(low, high);
        let upper = points.iter().map(|(at, ends)| place(*at, ends[1]));
        let lower = points.iter().rev().map(|(at, ends)| place(*at, ends[0]));
        let kind = self.metric.r#type;
        html! {
            (self.grid())
            g font-weight="bold" { (label([LEFT, -8.0], "start", INK, arm)) }
            (rule(self.y(0.0), INK))
            @if let Some(y) = self.margin.map(|margin| self.y(margin)) {
                g stroke-dasharray="6 4" { (rule(y, ORANGE)) }
                (label([LEFT + 4.0, y - 4.0], "start", ORANGE, "margin"))
            }
            @if let Some(&(at, ends)) = points.last() {
                polygon points=(plot::points(upper.chain(lower))) fill=(BLUE) fill-opacity="0.16" {}
                (plot::curve(points.iter().map(|(at, ends)| place(*at, middle(*ends))), BLUE))
                (plot::curve(ends.into_iter().map(|end| place(at, end)), BLUE))
                (plot::dot(place(at, middle(ends)), BLUE))
                @let newest = text::difference(kind, middle(ends)) + " " + &text::interval(kind, ends);
                (label([RIGHT, -8.0], "end", INK, newest))
            } @else {
                (label([RIGHT, -8.0], "end", FAINT, "too few units"))
            }
        }
    }
}
