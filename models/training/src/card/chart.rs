//! Line charts as inline SVG.

use serde::{Deserialize, Serialize};

use super::html::{escape, section};

/// Colours of lines, which colour-blind readers can tell apart (Okabe and Ito 2008).
const COLOURS: [&str; 3] = ["#0072b2", "#d55e00", "#009e73"];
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
        let power = 10f64.powf(((high - low) / 5.0).log10().floor());
        let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
        let step = steps.find(|step| step * 5.0 >= high - low).unwrap_or(10.0 * power);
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
    pub fn draw(&self, lines: &[Series]) -> String {
        let points = lines.iter().flat_map(|line| &line.points);
        if points.clone().next().is_none() {
            return String::new();
        }
        let [across, up] = [0, 1].map(|axis| match self.has_diagonal {
            true => Axis { low: 0.0, step: 0.2, steps: 5 },
            false => Axis::covering(points.clone().map(|point| f64::from(point[axis]))),
        });
        let to_x = |value| LEFT + (RIGHT - LEFT) * across.share(value);
        let to_y = |value| BOTTOM - (BOTTOM - TOP) * up.share(value);
        let Self { title, axes: [x_name, y_name], hint, .. } = self;
        let mut svg = format!(
            "<svg viewBox='0 0 340 224' role='img' aria-label='{title}' font-size='11' \
             text-anchor='middle'><text x='187' y='219'>{x_name}</text>\
             <text transform='translate(10 98) rotate(-90)'>{y_name}</text>"
        );
        for tick in across.ticks() {
            svg += &format!("<text x='{:.1}' y='203'>{tick}</text>", to_x(tick));
        }
        for tick in up.ticks() {
            let y = to_y(tick);
            svg += &format!("<path d='M{LEFT} {y:.1}H{RIGHT}' stroke='#e3e6ea'/>");
            svg += &format!("<text x='44' y='{:.1}' text-anchor='end'>{tick}</text>", y + 4.0);
        }
        if self.has_diagonal {
            svg += &format!("<path d='M{LEFT} {BOTTOM}L{RIGHT} {TOP}' stroke='#bbb'/>");
        }
        let mut legend = String::new();
        for (line, colour) in lines.iter().zip(COLOURS) {
            let places = line.points.iter().map(|[x, y]| (to_x(*x), to_y(*y)));
            let path: String = places.clone().map(|(x, y)| format!("{x:.1},{y:.1} ")).collect();
            svg += &format!(
                "<polyline points='{path}' fill='none' stroke='{colour}' stroke-width='2'/>"
            );
            for (x, y) in places.filter(|_| line.points.len() <= DOTS_MAX) {
                svg += &format!("<circle cx='{x:.1}' cy='{y:.1}' r='3' fill='{colour}'/>");
            }
            legend += &format!("<span style='color:{colour}'>● {}</span> ", escape(&line.name));
        }
        section(title, &format!("{svg}</svg>{legend}"), hint, false)
    }
}
