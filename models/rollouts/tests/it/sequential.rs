//! The sequential test against numerical integration, McNemar's test and full enumeration.

use proptest::prelude::*;
use verdict_rollouts::evidence::{Groups, Sum};
use verdict_rollouts::sequential::{Claim, Side, log_e_value};

const WORSE: Claim = Claim { side: Side::Above, bound: 0.0, scale: 1.0, is_rate: true };

#[test]
fn the_e_value_is_the_integral_that_scipy_computes() {
    // From scripts/fixtures/rollout_theory.py.
    for (z, decisions, expected) in [
        (-3.0, 500.0, -2.573300408),
        (0.0, 10.0, -0.091160778),
        (4.2, 10000.0, 6.817600153),
        (9.0, 10000000.0, 35.089905859),
    ] {
        assert!((log_e_value(z, decisions) - expected).abs() < 1e-8, "z {z}");
    }
}

#[test]
fn single_pairs_give_the_statistic_of_mcnemar() {
    let mut arms: [Groups; 2] = Default::default();
    for group in 0..200 {
        arms[0].add(group, Sum { count: 1, sum: (group < 50).into() });
        arms[1].add(group, Sum { count: 1, sum: (30..56).contains(&group).into() });
    }
    assert!((WORSE.test(&arms).z - (30.0 - 6.0) / 36_f64.sqrt()).abs() < 1e-12);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, failure_persistence: None, ..Default::default() })]

    /// This is the definition of an e-value, and it needs no large sample.
    #[test]
    fn the_mean_e_value_over_all_assignments_is_at_most_one(
        units in prop::collection::vec((0..12_u32, 0.0..1.0_f64), 1..9),
    ) {
        let assignments = 1_usize << units.len();
        let e_value = |assignment: usize| {
            let mut arms: [Groups; 2] = Default::default();
            for (group, (size, rate)) in (0..).zip(&units) {
                let (count, arm) = (1 << size, (assignment >> group) & 1);
                arms[arm].add(group, Sum { count, sum: (count as f64 * rate.powi(4)) as i64 });
                arms[1 - arm].add(group, Sum { count: 20, sum: 0 });
            }
            WORSE.test(&arms).log_e.exp()
        };
        prop_assert!((0..assignments).map(e_value).sum::<f64>() <= assignments as f64);
    }
}
