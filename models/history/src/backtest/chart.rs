//! Line charts whose axes start at 0.

use maud::{Markup, html};
use verdict_html::plot::{self, BLUE, FAINT, GRID, INK, ORANGE, label, rule};

/// Edges of the plot in the picture's coordinates.
const LEFT: f64 = 44.0;
const RIGHT: f64 = 322.0;
const TOP: f64 = 16.0;
const BOTTOM: f64 = 188.0;
/// Maximum number of points that get a dot each.
const DOTS_MAX: usize = 20;

/// The texts of a chart.
pub struct Chart<'a> {
    /// The heading.
    pub title: &'a str,
    /// The name of the horizontal axis.
    pub across: &'a str,
    /// A sentence below the plot.
    pub hint: &'a str,
    /// The places on the horizontal axis that get a line, each with its name.
    pub marks: &'a [(f64, &'a str)],
}

/// An axis from 0, in round steps.
struct Axis {
    step: f64,
    steps: u8,
}

impl Axis {
    fn covering(values: impl Iterator<Item = f64>) -> Self {
        let high = values.fold(1.0, f64::max);
        let step = plot::round_step(high, 5.0);
        Self { step, steps: ((high / step - 1e-6).ceil() as u8).clamp(1, 6) }
    }

    fn share(&self, value: f64) -> f64 {
        (value / (self.step * f64::from(self.steps))).clamp(0.0, 1.0)
    }

    /// Returns each tick with its text.
    fn ticks(&self) -> impl Iterator<Item = (f64, String)> {
        (0..=self.steps).map(|tick| {
            let value = self.step * f64::from(tick);
            let mut units = [(1e9, "G"), (1e6, "M"), (1e3, "k")].into_iter();
            let unit = units.find(|(unit, _)| self.step >= *unit && tick > 0);
            let (unit, suffix) = unit.unwrap_or((1.0, ""));
            (value, format!("{}{suffix}", (value / unit) as f32))
        })
    }
}

impl Chart<'_> {
    /// Returns a section with one or two named lines, or nothing without points.
    pub fn draw(&self, lines: &[(&str, Vec<[f64; 2]>)]) -> Markup {
        let points = lines.iter().flat_map(|(_, points)| points);
        if points.clone().next().is_none() {
            return Markup::default();
        }
        let [across, up] =
            [0, 1].map(|axis| Axis::covering(points.clone().map(|point| point[axis])));
        let to_x = |value| LEFT + (RIGHT - LEFT) * across.share(value);
        let to_y = |value| BOTTOM - (BOTTOM - TOP) * up.share(value);
        let lines = lines.iter().zip([BLUE, ORANGE]);
        let body = html! {
            svg viewBox="0 0 340 224" role="img" aria-label=(self.title) font-size="11" {
                (label([183.0, 219.0], "middle", INK, self.across))
                @for (tick, text) in across.ticks() { (label([to_x(tick), 203.0], "middle", INK, text)) }
                @for (tick, text) in up.ticks() {
                    (rule([LEFT, to_y(tick)], [RIGHT, to_y(tick)], GRID))
                    (label([LEFT - 5.0, to_y(tick) + 4.0], "end", INK, text))
                }
                @for &(place, name) in self.marks {
                    (rule([to_x(place), TOP], [to_x(place), BOTTOM], FAINT))
                    (label([to_x(place), TOP - 5.0], "middle", FAINT, name))
                }
                @for ((_, points), colour) in lines.clone().rev() {
                    @let places = points.iter().map(|[x, y]| [to_x(*x), to_y(*y)]);
                    (plot::curve(places.clone(), colour))
                    @if points.len() <= DOTS_MAX { @for place in places { (plot::dot(place, colour)) } }
                }
            }
            @for ((name, _), colour) in lines { span style={ "color:" (colour) } { "● " (name) } " " }
        };
        verdict_html::section(self.title, body, &[self.hint], false)
    }
}
