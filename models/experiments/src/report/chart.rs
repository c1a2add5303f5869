//! The interval over time as SVG. Each arm has a panel, because overlapping bands hide each other.

use verdict_config::TimestampMs;
use verdict_config::definition::Direction;

use super::{escape, text};
use crate::plan::sign;
use crate::result::{ExperimentResult, MetricResult};

const WIDTH: f64 = 960.0;
const LEFT: f64 = 80.0;
const RIGHT: f64 = WIDTH - 24.0;
const HEADER: f64 = 56.0;
const PLOT_HEIGHT: f64 = 190.0;
const PANEL_HEIGHT: f64 = PLOT_HEIGHT + 62.0;
const TIME_TICKS: u8 = 4;
const BLUE: &str = "#0072b2";
const FAINT: &str = r##"fill="#566170""##;

/// A time, and the ends of an interval.
type Point = (f64, [f64; 2]);

/// Returns the always-valid interval of the primary metric over time, as an SVG document.
#[must_use]
pub fn svg(result: &ExperimentResult) -> String {
    let series = |arm: usize| -> Vec<Point> {
        let points = result.timeline.iter().filter_map(|point| {
            Some((point.at.0 as f64, (*point.intervals.get(arm)?)?.map(f64::from)))
        });
        points.collect()
    };
    let series: Vec<_> = (0..result.arms.len().saturating_sub(1)).map(series).collect();
    let mut title = format!("Experiment {}", result.experiment);
    let mut hint = "No interval yet: the primary metric needs more mature units.".to_owned();
    let (mut body, mut height) = (String::new(), HEADER);
    if let Some(axes) = result.metrics.first().and_then(|metric| Axes::new(metric, &series)) {
        title = format!("{}: difference from {} over time", axes.metric.metric, result.control);
        hint = format!(
            "Always-valid {} % interval, before the correction. {} is better. Times are UTC.",
            text::number(100.0 * (1.0 - result.alpha), 4),
            if axes.metric.direction == Direction::Increase { "Higher" } else { "Lower" }
        );
        for (arm, points) in result.arms.iter().skip(1).zip(&series) {
            let (top, panel) = (height + 28.0, axes.panel(&arm.arm, points));
            body += &format!("<g transform=\"translate(0 {top})\">\n{panel}</g>\n");
            height += PANEL_HEIGHT;
        }
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" \
         font-family=\"system-ui, sans-serif\" font-size=\"12\" fill=\"#1c2430\"><title>{}</title>\n\
         <rect width=\"{WIDTH}\" height=\"{height}\" fill=\"#fff\"/>\n{}{}{body}</svg>\n",
        escape(&title),
        label([8.0, 22.0], "start", r#"font-size="15" font-weight="bold""#, &title),
        label([8.0, 42.0], "start", FAINT, &hint),
    )
}

fn label([x, y]: [f64; 2], anchor: &str, style: &str, text: &str) -> String {
    let text = escape(text);
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\" {style}>{text}</text>\n")
}

fn rule(y: f64, style: &str) -> String {
    format!("<path d=\"M{LEFT} {y:.1}H{RIGHT}\" {style}/>\n")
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

    fn grid(&self) -> String {
        let ([low, high], [first, last]) = (self.values, self.times);
        let rough = (high - low) / 6.0;
        let power = 10_f64.powf(rough.log10().floor());
        let factor = [1.0, 2.0, 5.0].into_iter().find(|factor| factor * power >= rough);
        let step = factor.unwrap_or(10.0) * power;
        let mut grid = String::new();
        let ticks = (0..7).map(|tick| ((low / step).ceil() + f64::from(tick)) * step);
        for value in ticks.filter(|value| *value <= high) {
            let (y, name) = (self.y(value), text::difference(self.metric.r#type, value));
            grid += &rule(y, r##"stroke="#e9ecf0""##);
            grid += &label([LEFT - 8.0, y + 4.0], "end", FAINT, &name);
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
            grid += &label([self.x(at), PLOT_HEIGHT + 18.0], anchor, FAINT, shown);
        }
        grid
    }

    fn panel(&self, arm: &str, points: &[Point]) -> String {
        let mut panel = self.grid() + &label([LEFT, -8.0], "start", r#"font-weight="bold""#, arm);
        let place = |at: f64, value: f64| format!("{:.1},{:.1} ", self.x(at), self.y(value));
        let middle = |[low, high]: [f64; 2]| f64::midpoint(low, high);
        let upper = points.iter().map(|(at, ends)| place(*at, ends[1]));
        let lower = points.iter().rev().map(|(at, ends)| place(*at, ends[0]));
        let band: String = upper.chain(lower).collect();
        let line: String = points.iter().map(|(at, ends)| place(*at, middle(*ends))).collect();
        panel += &rule(self.y(0.0), r##"stroke="#1c2430""##);
        if let Some(y) = self.margin.map(|margin| self.y(margin)) {
            panel += &rule(y, r##"stroke="#d55e00" stroke-dasharray="6 4""##);
            panel += &label([LEFT + 4.0, y - 4.0], "start", r##"fill="#d55e00""##, "margin");
        }
        let Some(&(at, ends)) = points.last() else {
            return panel + &label([RIGHT, -8.0], "end", FAINT, "too few units");
        };
        let (x, y, [bottom, top]) = (self.x(at), self.y(middle(ends)), ends.map(|end| self.y(end)));
        panel += &format!(
            "<polygon points=\"{band}\" fill=\"{BLUE}\" fill-opacity=\"0.16\"/>\n\
             <g stroke=\"{BLUE}\" stroke-width=\"2\" stroke-linejoin=\"round\" fill=\"none\">\
             <polyline points=\"{line}\"/><path d=\"M{x:.1} {top:.1}V{bottom:.1}\"/>\
             <circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3\" fill=\"{BLUE}\"/></g>\n"
        );
        let kind = self.metric.r#type;
        let newest = text::difference(kind, middle(ends)) + " " + &text::interval(kind, ends);
        panel + &label([RIGHT, -8.0], "end", "", &newest)
    }
}
