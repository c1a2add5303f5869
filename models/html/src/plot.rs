//! The parts of plots in SVG. Each report arranges them itself, because its axes differ.

use maud::{Markup, Render, html};

/// The colour of the first line. Colour-blind readers can tell it from [`ORANGE`] and [`GREEN`]
/// (Okabe and Ito 2008).
pub const BLUE: &str = "#0072b2";
/// The colour of the second line, and of limits.
pub const ORANGE: &str = "#d55e00";
/// The colour of the third line.
pub const GREEN: &str = "#009e73";
/// The colour of text.
pub const INK: &str = "#1c2430";
/// The colour of less important text.
pub const FAINT: &str = "#566170";
/// The colour of grid lines.
pub const GRID: &str = "#e9ecf0";

/// Returns the smallest round step (1, 2 or 5 times a power of ten) of which `count` cover `span`.
#[must_use]
pub fn round_step(span: f64, count: f64) -> f64 {
    let power = 10f64.powf((span / count).log10().floor());
    let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
    steps.find(|step| step * count >= span).unwrap_or(10.0 * power)
}

/// Returns a coordinate as text. A tenth of a pixel is precise enough.
#[must_use]
pub fn coordinate(value: f64) -> String {
    format!("{value:.1}")
}

/// Returns the attribute `points` of a line or a polygon.
pub fn points(points: impl Iterator<Item = [f64; 2]>) -> String {
    points.map(|[x, y]| format!("{x:.1},{y:.1} ")).collect()
}

/// Returns a text. `anchor` is the part of it that lies at `x`: `start`, `middle` or `end`.
pub fn label([x, y]: [f64; 2], anchor: &str, colour: &str, text: impl Render) -> Markup {
    html! { text x=(coordinate(x)) y=(coordinate(y)) text-anchor=(anchor) fill=(colour) { (text) } }
}

/// Returns a thin straight line.
pub fn rule(from: [f64; 2], to: [f64; 2], colour: &str) -> Markup {
    html! { line x1=(coordinate(from[0])) y1=(coordinate(from[1]))
    x2=(coordinate(to[0])) y2=(coordinate(to[1])) stroke=(colour) {} }
}

/// Returns a line through points.
pub fn curve(places: impl Iterator<Item = [f64; 2]>, colour: &str) -> Markup {
    html! {
        polyline points=(points(places)) fill="none" stroke=(colour) stroke-width="2"
            stroke-linejoin="round" {}
    }
}

/// Returns a dot.
pub fn dot([x, y]: [f64; 2], colour: &str) -> Markup {
    html! { circle cx=(coordinate(x)) cy=(coordinate(y)) r="3" fill=(colour) {} }
}
