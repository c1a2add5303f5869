//! The text of numbers, equal in sentences, tables and charts.

use serde::Serialize;
use verdict_config::TimestampMs;
use verdict_config::definition::MetricType;

/// Returns a number with at least `digits` significant digits, without trailing zeros.
pub(crate) fn number(value: f64, digits: i32) -> String {
    if value == 0.0 {
        return "0".to_owned();
    }
    if !(1e-4..1e9).contains(&value.abs()) {
        return format!("{value:.*e}", (digits - 1) as usize);
    }
    match (digits - 1 - value.abs().log10().floor() as i32).max(0) as usize {
        0 => format!("{value:.0}"),
        places => format!("{value:.places$}").trim_end_matches('0').trim_end_matches('.').into(),
    }
}

pub(crate) fn signed(value: f64) -> String {
    format!("{}{}", if value > 0.0 { "+" } else { "" }, number(value, 3))
}

/// Returns the factor and the unit of a metric's differences. Rates differ by percentage points.
pub(crate) fn scale(kind: MetricType) -> (f64, &'static str) {
    match kind {
        MetricType::Binary => (100.0, " pp"),
        MetricType::Duration => (1.0, " s"),
        _ => (1.0, ""),
    }
}

/// Returns the size of a difference.
pub(crate) fn amount(kind: MetricType, value: f64) -> String {
    let (factor, unit) = scale(kind);
    number(value * factor, 3) + unit
}

/// Returns an expected loss. Below the last digit of the `largest` of its metric, it is a bound.
pub(crate) fn loss(kind: MetricType, value: f64, largest: f64) -> String {
    let step = 10_f64.powf(largest.log10().floor() - 2.0);
    if value < step { format!("<{}", amount(kind, step)) } else { amount(kind, value) }
}

pub(crate) fn difference(kind: MetricType, value: f64) -> String {
    let (factor, unit) = scale(kind);
    signed(value * factor) + unit
}

pub(crate) fn interval(kind: MetricType, ends: [f64; 2]) -> String {
    let [low, high] = ends.map(|end| signed(end * scale(kind).0));
    format!("[{low}, {high}]")
}

/// Returns the value of a metric in an arm.
pub(crate) fn level(kind: MetricType, value: f64) -> String {
    let (factor, unit) = scale(kind);
    number(value * factor, 4) + if kind == MetricType::Binary { " %" } else { unit }
}

pub(crate) fn p_value(value: f64) -> String {
    if value < 1e-4 { "<0.0001".to_owned() } else { number(value, 2) }
}

/// Returns a probability, and never rounds it to a certainty.
pub(crate) fn probability(value: f64) -> String {
    match value {
        ..0.001 => "<0.1 %".to_owned(),
        0.999.. => ">99.9 %".to_owned(),
        _ => format!("{:.1} %", 100.0 * value),
    }
}

pub(crate) fn count(value: u64) -> String {
    match value {
        ..1_000 => value.to_string(),
        _ => format!("{},{:03}", count(value / 1_000), value % 1_000),
    }
}

/// Returns a time in UTC, such as `2026-01-31 12:00:00`.
pub(crate) fn time(at: TimestampMs) -> String {
    at.to_string().replace('T', " ").chars().take(19).collect()
}

/// Returns the words of a variant's name in JSON.
pub(crate) fn words(variant: impl Serialize) -> String {
    serde_json::to_value(variant).unwrap_or_default().as_str().unwrap_or_default().replace('_', " ")
}
