//! The precision of sums and histograms.

use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::json;
use verdict_experiments::summary::{Histogram, Sums};
use verdict_experiments::tally::summarise;

use crate::support::*;

#[test]
fn variances_are_exact_beside_a_large_mean_and_for_a_trillion_units() {
    let mut sums = Sums::default();
    for step in [1.0, 2.0, 3.0] {
        sums.merge(&Sums::repeated(1e15 - step, step * 2.0 - 1e15, 1));
    }
    assert_eq!((sums.variance_y(), sums.variance_x(), sums.covariance()), (1.0, 4.0, -2.0));
    let equal = Sums::repeated(0.1, 0.0, 1_000_000_000_003);
    assert_eq!((equal.mean_y(), equal.variance_y()), (0.1, 0.0));
    let mut extreme = Sums::repeated(1e15, 0.0, 500_000_000_000);
    extreme.merge(&Sums::repeated(-1e15, 0.0, 500_000_000_000));
    assert!((extreme.variance_y() / 1e30 - 1.0).abs() < 2e-12);
}

fn sorted_values() -> impl Strategy<Value = Vec<f64>> {
    let value = prop_oneof![-1e6..1e6, 0.98..1.1, -2.02..-1.98, Just(0.0), Just(9.99)];
    vec(value, 2..120).prop_map(|mut values: Vec<f64>| {
        values.sort_by(f64::total_cmp);
        values
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn order_statistics_keep_their_stated_error(values in sorted_values()) {
        let mut histogram = Histogram::default();
        values.iter().for_each(|value| histogram.add(*value, 1));
        for (rank, value) in (0..).zip(&values) {
            let error = (histogram.order_statistic(rank).unwrap() - value).abs();
            prop_assert!(error <= value.abs() / 128.0, "{value}: {error}");
        }
        values.iter().for_each(|value| histogram.add(*value, -1));
        prop_assert_eq!(histogram, Histogram::default());
    }

    #[test]
    fn a_fixed_cap_keeps_the_exact_sums_without_it(values in sorted_values(), cap in 0.5..1e5) {
        let plain = json!({ "type": "sum", "source": { "outcome": "paid" } });
        let mut capped = plain.clone();
        capped["cap"] = json!(cap);
        let design = design("e", &[capped, plain]);
        let events = |(unit, value): (u64, &f64)| [exposure(&design, unit, 0), paid(unit, 0, *value, 0)];
        let summary = summarise(&design, &Vec::from_iter((0..).zip(&values).flat_map(events)), 0);
        prop_assert_eq!(summary.metric(0, ALL).without_cap(cap), summary.metric(1, ALL).sums);
    }

    #[test]
    fn winsorised_sums_are_exact_for_their_cap(values in sorted_values(), level in 0.5..1.0) {
        let metric = json!({ "type": "sum", "source": { "outcome": "paid" }, "winsorize": level });
        let design = design("e", &[metric]);
        let events = |(unit, value): (u64, &f64)| [exposure(&design, unit, 0), paid(unit, 0, *value, 0)];
        let summary = summarise(&design, &Vec::from_iter((0..).zip(&values).flat_map(events)), 0);
        let cap = summary.winsor_cap(0, level).unwrap();
        let quantile = values[f64::ceil((values.len() - 1) as f64 * level) as usize];
        let may_be_raised = quantile.abs() < 1e-15 || quantile - values[0] <= quantile.abs() / 8.0;
        let excess_max = if may_be_raised { f64::MAX } else { quantile.abs() / 16.0 };
        prop_assert!((-1e-16..=excess_max).contains(&(cap.value - quantile)));
        let mut expected = Sums::default();
        values.iter().for_each(|value| expected.merge(&Sums::repeated(value.min(cap.value), 0.0, 1)));
        prop_assert_eq!(summary.metric(0, ALL).capped(Some(cap)), expected);
    }
}
