//! The correction over a family of comparisons.

use verdict_config::definition::Correction;
use verdict_stats::testing::{self, Dunnett, normal_critical};

use super::estimates::MetricEstimates;
use crate::result::MetricResult;

/// The largest family for Hommel's quadratic method. Hochberg's p-values are never smaller.
const HOMMEL_SIZE_MAX: usize = 2_000;

/// A p-value, and Dunnett's over the arms of its metric if that applies.
pub(super) type PValues = Option<(f64, Option<f64>)>;

/// Adjusts the p-values of `metrics` metrics with equally many arms. A comparison without a p-value
/// counts with 1, so that the family does not depend on the data.
pub(super) fn adjust(correction: Correction, metrics: usize, family: &[PValues]) -> Vec<f64> {
    let method = match correction {
        Correction::Holm => testing::Correction::Holm,
        Correction::Bonferroni | Correction::Dunnett => testing::Correction::Bonferroni,
        Correction::Sidak => testing::Correction::Sidak,
        Correction::Hommel if family.len() <= HOMMEL_SIZE_MAX => testing::Correction::Hommel,
        Correction::Hochberg | Correction::Hommel => testing::Correction::Hochberg,
        Correction::Bh => testing::Correction::Bh,
        Correction::By => testing::Correction::By,
    };
    let plain: Vec<f64> = family.iter().map(|each| each.map_or(1.0, |(plain, _)| plain)).collect();
    let adjusted = method.adjust(&plain).unwrap_or_else(|_| vec![1.0; plain.len()]);
    let with_dunnett = |(adjusted, each): (f64, &PValues)| match each {
        Some((_, Some(over_arms))) => adjusted.min(over_arms * metrics as f64),
        _ => adjusted,
    };
    adjusted.into_iter().zip(family).map(with_dunnett).collect()
}

/// Returns Dunnett's distribution, if the plan wants it and all arms share the control's units.
pub(super) fn dunnett(correction: Correction, estimates: &MetricEstimates<'_>) -> Option<Dunnett> {
    let control = estimates.pairs.first()?.control;
    let is_shared = estimates.pairs.iter().all(|pair| pair.control.units == control.units);
    if correction != Correction::Dunnett || !is_shared || estimates.is_segment {
        return None;
    }
    let variances = estimates.pairs.iter().map(|pair| Some(pair.arm.guarded().ok()?.variance));
    let variances: Vec<f64> = variances.collect::<Option<_>>()?;
    Dunnett::new(control.guarded().ok()?.variance, &variances, f64::INFINITY).ok()
}

/// Sets `p_adjusted` of all comparisons. The default guardrails come last, as a family of their own.
pub(super) fn adjust_plain(
    correction: Correction,
    estimates: &[MetricEstimates<'_>],
    metrics: &mut [MetricResult],
) {
    let listed = estimates.iter().take(metrics.len()).take_while(|metric| !metric.test.is_default);
    let listed = listed.count();
    adjust_family(correction, &estimates[..listed], &mut metrics[..listed]);
    adjust_family(correction, &estimates[listed..], &mut metrics[listed..]);
}

fn adjust_family(
    correction: Correction,
    estimates: &[MetricEstimates<'_>],
    metrics: &mut [MetricResult],
) {
    let mut family = Vec::new();
    for (estimates, metric) in estimates.iter().zip(metrics.iter()) {
        let dunnett = dunnett(correction, estimates);
        family.extend(metric.comparisons.iter().map(|comparison| {
            let p_value = comparison.p_value?;
            let over_arms = |dunnett: &Dunnett| dunnett.p_value(normal_critical(p_value / 2.0));
            Some((p_value, dunnett.as_ref().map(over_arms)))
        }));
    }
    let adjusted = adjust(correction, metrics.len(), &family);
    let comparisons = metrics.iter_mut().flat_map(|metric| &mut metric.comparisons);
    for (comparison, adjusted) in comparisons.zip(adjusted) {
        comparison.p_adjusted = comparison.p_value.map(|_| adjusted);
    }
}
