//! The measures of one column. The judgement follows later, because it depends on all columns.

use std::f64::consts::LN_2;

use verdict_stats::sketch::ReferenceBins;
use verdict_stats::testing::normal_critical;

use crate::error::total;
use crate::measures::{self, KsDistance, effective_size, share};
use crate::report::{excerpt, short};
use crate::{Bin, Distribution, FeatureDrift, Statistic};

/// The KS distance or PSI above which a significant change is drift.
pub const EFFECT_FLOOR: f64 = 0.1;
/// The most bins in a picture.
const PICTURE_BINS_MAX: usize = 12;
/// The `z` at which Kolmogorov's tail is 0.05.
const KOLMOGOROV_CRITICAL: f64 = 1.358_098_639_322_55;

/// Measures counts over the same bins. Without values on both sides there are no measures.
pub fn of_counts(reference: &[u64], current: &[u64]) -> FeatureDrift {
    let (n, m) = (total(reference), total(current));
    let empty = FeatureDrift { n_reference: n, n_current: m, ..FeatureDrift::default() };
    if n == 0 || m == 0 {
        return empty;
    }
    let size = effective_size(n, m);
    let pooled = || reference.iter().zip(current).map(|(p, q)| share(p + q, n + m));
    let bins = pooled().filter(|share| *share > 0.0).count();
    let variance = pooled().map(|share| share * (1.0 - share)).fold(0.0, f64::max) / size;
    let threshold = measures::psi_threshold(bins, size);
    // Rare categories inflate every distance, so the judgement uses the counts without them.
    let (p_value, [left, right]) = measures::homogeneity_p_value(reference, current);
    let dense_bins = left.iter().zip(&right).filter(|(p, q)| **p + **q > 0).count();
    let floor =
        if dense_bins == bins { threshold } else { measures::psi_threshold(dense_bins, size) };
    let dense_psi = measures::population_stability_index(&left, &right).unwrap_or(0.0);
    FeatureDrift {
        psi: measures::population_stability_index(reference, current),
        psi_threshold: Some(threshold),
        js_divergence_bits: measures::jensen_shannon(reference, current).map(|nats| nats / LN_2),
        js_threshold_bits: Some(threshold / (8.0 * LN_2)),
        l_infinity: Some(measures::l_infinity(reference, current)),
        l_infinity_threshold: Some(normal_critical(0.025 / bins.max(1) as f64) * variance.sqrt()),
        p_value: Some(p_value),
        effect: dense_psi / floor.max(EFFECT_FLOOR),
        distance: measures::total_variation(&left, &right),
        ..empty
    }
}

/// Measures categories.
pub fn of_categories(names: &[&str], reference: &[u64], current: &[u64]) -> FeatureDrift {
    let bins = picture(names.iter().map(|name| excerpt(name, 64)), reference, current);
    let chi_square = measures::chi_square(reference, current);
    FeatureDrift { chi_square, bins: most_changed(bins), ..of_counts(reference, current) }
}

/// Measures numbers. Without distributions, KS is the lower bound that the bins give.
/// `is_sketched` means that the reference's bins have the error of a sketch, and prove nothing.
pub fn of_numbers(
    bins: &ReferenceBins,
    current: &[u64],
    distributions: Option<(&Distribution, &Distribution)>,
    is_sketched: bool,
) -> FeatureDrift {
    let mut feature = of_counts(&bins.counts, current);
    feature.bins = picture(range_labels(&bins.edges), &bins.counts, current);
    feature.bins.truncate(PICTURE_BINS_MAX);
    let [left, right] = coarsened(&bins.counts, current);
    if left.len() < current.len() {
        let FeatureDrift { p_value, effect, distance, .. } = of_counts(&left, &right);
        feature = FeatureDrift { p_value, effect, distance, ..feature };
    }
    let Some(binned_p) = feature.p_value else { return feature };
    let (n, m) = (feature.n_reference, feature.n_current);
    let root = effective_size(n, m).sqrt();
    let (ks, error) = if let Some((reference, current)) = distributions {
        let (deviation, error) =
            (reference.deviation(), reference.rank_error() + current.rank_error());
        feature.wasserstein = measures::wasserstein(reference, current, deviation);
        let threshold =
            wasserstein_threshold(reference, root, error) * (reference.scale() / deviation);
        feature.wasserstein_threshold = threshold.is_finite().then_some(threshold);
        feature.bins = number_picture(&bins.edges, reference, current).unwrap_or(feature.bins);
        (KsDistance::new(reference, current).test(), error)
    } else {
        let gaps = bins.counts.iter().zip(current).scan(0.0, |gap: &mut f64, (p, q)| {
            *gap += share(*p, n) - share(*q, m);
            Some(gap.abs())
        });
        let statistic = gaps.fold(0.0, f64::max);
        (Statistic { statistic, p_value: measures::kolmogorov_tail(statistic * root) }, 0.0)
    };
    // KS finds a shift of the location, and the bins a change of the spread.
    let p_value = if is_sketched { ks.p_value } else { (2.0 * ks.p_value.min(binned_p)).min(1.0) };
    FeatureDrift {
        ks: Some(ks),
        ks_threshold: Some(KOLMOGOROV_CRITICAL / root + error),
        p_value: Some(p_value),
        effect: feature.effect.max((ks.statistic - error) / EFFECT_FLOOR),
        distance: feature.distance.max(ks.statistic),
        ..feature
    }
}

/// Joins neighbours until the smaller sample expects 10 values in a bin. Deciles fix the reference's
/// counts, so joining rare bins by both counts would select the noise of the current ones.
fn coarsened(reference: &[u64], current: &[u64]) -> [Vec<u64>; 2] {
    let (n, m) = (total(reference), total(current));
    let least = (10 * n).div_ceil(n.min(m).max(1));
    let (mut left, mut right) = (Vec::new(), Vec::new());
    for (p, q) in reference.iter().zip(current) {
        match left.last_mut().zip(right.last_mut()) {
            Some((before, now)) if (1..least).contains(before) => {
                (*before, *now) = (*before + p, *now + q);
            }
            _ => {
                left.push(*p);
                right.push(*q);
            }
        }
    }
    [left, right]
}

/// Returns the integral of the pointwise 95 percent band of `F - G`, over the reference's scale.
fn wasserstein_threshold(reference: &Distribution, root: f64, error: f64) -> f64 {
    let (count, scale, mut below) = (reference.count(), reference.scale(), 0);
    let areas = reference.steps().zip(reference.steps().skip(1)).map(|(step, next)| {
        below += step.1;
        let variance = share(below, count) * (1.0 - share(below, count));
        (next.0 / scale - step.0 / scale) * (1.96 * variance.sqrt() / root + error)
    });
    areas.sum()
}

/// Returns a picture with further bins outside the reference's range, if many values are there.
/// The open outer bins would hide them.
fn number_picture(
    edges: &[f64],
    reference: &Distribution,
    current: &Distribution,
) -> Option<Vec<Bin>> {
    let [low, high] = reference.range();
    let above = current.steps().map(|step| step.0).find(|value| *value > high);
    let inside = current.histogram(&[low, high.next_up()])[1];
    if share(inside, current.count()) > 0.95 || edges.len() + 3 > PICTURE_BINS_MAX {
        return None;
    }
    let mut edges: Vec<f64> = [low].into_iter().chain(edges.iter().copied()).chain(above).collect();
    edges.dedup();
    Some(picture(range_labels(&edges), &reference.histogram(&edges), &current.histogram(&edges)))
}

fn range_labels(edges: &[f64]) -> impl Iterator<Item = String> {
    let mut names: Vec<String> = edges.iter().map(|edge| short(*edge)).collect();
    if names.windows(2).any(|pair| pair[0] == pair[1]) {
        names = edges.iter().map(|edge| format!("{:?}", *edge as f32)).collect();
    }
    (0..=edges.len()).map(move |at| match (names.get(at.wrapping_sub(1)), names.get(at)) {
        (Some(low), Some(high)) => format!("[{low}, {high})"),
        (Some(low), None) => format!("≥ {low}"),
        (None, Some(high)) => format!("< {high}"),
        (None, None) => "all".to_owned(),
    })
}

/// Returns the shares of the bins that are not empty.
pub fn picture(
    labels: impl Iterator<Item = String>,
    reference: &[u64],
    current: &[u64],
) -> Vec<Bin> {
    let (n, m) = (total(reference), total(current));
    let bins = labels.zip(reference.iter().zip(current)).filter(|(_, (p, q))| **p + **q > 0);
    bins.map(|(label, (p, q))| Bin { label, reference: share(*p, n), current: share(*q, m) })
        .collect()
}

/// Returns the bins whose shares differ most, largest difference first.
pub fn most_changed(mut bins: Vec<Bin>) -> Vec<Bin> {
    let change = |bin: &Bin| (bin.current - bin.reference).abs();
    bins.sort_by(|a, b| change(b).total_cmp(&change(a)));
    bins.truncate(PICTURE_BINS_MAX);
    bins
}
