//! Sums, integrals and roots with a bounded number of steps.

/// The positive nodes of the Gauss-Legendre rule with 8 points on `[-1, 1]`, and their weights.
const GAUSS_LEGENDRE: [(f64, f64); 4] = [
    (0.183_434_642_495_649_8, 0.362_683_783_378_362),
    (0.525_532_409_916_329, 0.313_706_645_877_887_3),
    (0.796_666_477_413_626_7, 0.222_381_034_453_374_5),
    (0.960_289_856_497_536_3, 0.101_228_536_290_376_3),
];
const PANELS_MAX: usize = 4_096;

/// Returns `(point, weight)` for an integral over `[from, to]`, in panels of at most `width`.
pub fn quadrature(from: f64, to: f64, width: f64) -> impl Iterator<Item = (f64, f64)> {
    let panels = (((to - from) / width).ceil() as usize).clamp(1, PANELS_MAX);
    let radius = (to - from) / (2 * panels) as f64;
    (0..panels).flat_map(move |panel| {
        let centre = from + (2 * panel + 1) as f64 * radius;
        GAUSS_LEGENDRE.into_iter().flat_map(move |(node, weight)| {
            [-node, node].map(|node| (centre + node * radius, weight * radius))
        })
    })
}

/// Finds the zero of a rising function in `[low, high]`, or the nearer end if there is none.
///
/// The method is false position in its Illinois form (Dowell and Jarratt 1971).
pub fn find_root(mut low: f64, mut high: f64, function: impl Fn(f64) -> f64) -> f64 {
    let (mut below, mut above) = (function(low), function(high));
    if below >= 0.0 {
        return low;
    }
    if above <= 0.0 {
        return high;
    }
    let mut was_below = None;
    for _ in 0..200 {
        if high - low <= 1e-13 * high.abs() {
            break;
        }
        let secant = low + (high - low) * below / (below - above);
        let point = if low < secant && secant < high { secant } else { low.midpoint(high) };
        let value = function(point);
        if value.abs() < 1e-14 {
            return point;
        }
        let damping = if was_below == Some(value < 0.0) { 0.5 } else { 1.0 };
        was_below = Some(value < 0.0);
        if value < 0.0 {
            (low, below, above) = (point, value, above * damping);
        } else {
            (high, above, below) = (point, value, below * damping);
        }
    }
    low.midpoint(high)
}

/// Finds the first integer in `[low, high)` from which a condition holds; `high` if there is none.
pub fn find_first(mut low: u64, mut high: u64, holds: impl Fn(u64) -> bool) -> u64 {
    while low < high {
        let middle = low.midpoint(high);
        if holds(middle) { high = middle } else { low = middle + 1 }
    }
    high
}

/// Adds values with an error that does not grow with their number (Neumaier 1974).
pub fn compensated_sum(values: impl Iterator<Item = f64>) -> f64 {
    let (mut sum, mut lost) = (0.0_f64, 0.0);
    for value in values {
        let next = sum + value;
        lost += if sum.abs() >= value.abs() { (sum - next) + value } else { (value - next) + sum };
        sum = next;
    }
    sum + lost
}

/// Subtracts two sums of squares. A remainder of the size of their rounding errors becomes 0,
/// because a test would divide by it and report certainty.
pub fn remainder(total: f64, explained: f64) -> f64 {
    let rest = total - explained;
    if rest.is_finite() && rest <= 16.0 * f64::EPSILON * total { 0.0 } else { rest }
}
