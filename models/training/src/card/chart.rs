//! Line charts as inline SVG.

use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use verdict_html::plot::{self, BLUE, GREEN, GRID, INK, ORANGE, label, rule};

use super::html::shorten;

const COLOURS: [&str; 3] = [BLUE, ORANGE, GREEN];
/// Edges of the plot in the picture's coordinates.
const LEFT: f64 = 48.0;
const RIGHT: f64 = 326.0;
const TOP: f64 = 8.0;
const BOTTOM: f64 = 188.0;
/// Maximum number of points that get a dot each.
const DOTS_MAX: usize = 20;

/// Named line.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Series {
    name: String,
    points: Vec<[f32; 2]>,
}

impl Series {
    /// Creates a line from the finite ones of some points.
    pub fn new(name: &str, points: impl Iterator<Item = [f64; 2]>) -> Self {
        let points = points.map(|point| point.map(|value| value as f32));
        let points = points.filter(|point| point.iter().all(|value| value.is_finite())).collect();
        Self { name: name.to_owned(), points }
    }
}

/// Texts and form of a chart.
pub(super) struct Chart {
    pub title: &'static str,
    /// Names of the horizontal and the vertical axis.
    pub axes: [&'static str; 2],
    pub hint: &'static str,
    /// Whether both axes run from 0 to 1, with a diagonal for reference.
    pub has_diagonal: bool,
}

/// Range of an axis, in round steps.
struct Axis {
    low: f64,
    step: f64,
    steps: u8,
}

impl Axis {
    fn covering(values: impl Iterator<Item = f64> + Clone) -> Self {
        let high = values.clone().fold(f64::MIN, f64::max);
        let low = values.fold(high - 0.01, f64::min);
        let step = plot::round_step(high - low, 5.0);
        let low = (low / step).floor() * step;
        Self { low, step, steps: (((high - low) / step - 1e-6).ceil() as u8).clamp(1, 7) }
    }

    fn share(&self, value: f32) -> f64 {
        ((f64::from(value) - self.low) / (self.step * f64::from(self.steps))).clamp(0.0, 1.0)
    }

    fn ticks(&self) -> impl Iterator<Item = f32> {
        (0..=self.steps).map(|tick| (self.low + self.step * f64::from(tick)) as f32)
    }
}

impl Chart {
    /// Returns a section with the chart, or nothing without points.
    pub fn draw(&self, lines: &[Series]) -> Markup {
        let points = lines.iter().flat_map(|line| &line.points);
        if points.clone().next().is_none() {
            return Markup::default();
        }
        let [across, up] = [0, 1].map(|axis| match self.has_diagonal {
            true => Axis { low: 0.0, step: 0.2, steps: 5 },
            false => Axis::covering(points.clone().map(|point| f64::from(point[axis]))),
        });
        let to_x = |value| LEFT + (RIGHT - LEFT) * across.share(value);
        let to_y = |value| BOTTOM - (BOTTOM - TOP) * up.share(value);
        let Self { title, axes: [x_name, y_name], hint, .. } = self;
        let body = html! {
            svg viewBox="0 0 340 224" role="img" aria-label=(title) font-size="11" {
                (label([187.0, 219.0], "middle", INK, x_name))
                g transform="rotate(-90)" { (label([-98.0, 10.0], "middle", INK, y_name)) }
                @for tick in across.ticks() { (label([to_x(tick), 203.0], "middle", INK, tick)) }
                @for tick in up.ticks() {
                    (rule([LEFT, to_y(tick)], [RIGHT, to_y(tick)], GRID))
                    (label([44.0, to_y(tick) + 4.0], "end", INK, tick))
                }
                @if self.has_diagonal { (rule([LEFT, BOTTOM], [RIGHT, TOP], "#bbb")) }
                @for (line, colour) in lines.iter().zip(COLOURS) {
                    @let places = line.points.iter().map(|[x, y]| [to_x(*x), to_y(*y)]);
                    (plot::curve(places.clone(), colour))
                    @if line.points.len() <= DOTS_MAX {
                        @for place in places { (plot::dot(place, colour)) }
                    }
                }
            }
            @for (line, colour) in lines.iter().zip(COLOURS) {
                span style={ "color:" (colour) } { "● " (shorten(&line.name)) } " "
            }
        };
        verdict_html::section(title, body, &[hint], false)
    }
}
