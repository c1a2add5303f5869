//! The reference values of the specification and GrowthBook's public cases, to their last digit.

use verdict_stats::testing::*;

#[track_caller]
fn check(values: &[f64], digits: i32, expected: &[f64]) {
    assert_eq!(values.len(), expected.len());
    let is_close = values.iter().zip(expected).all(|(a, b)| (a - b).abs() < 0.1_f64.powi(digits));
    assert!(is_close, "{values:?} is not {expected:?}");
}

const fn rate(successes: u64, units: u64) -> Proportion {
    Proportion { successes, units }
}

#[test]
fn tests_of_two_rates() -> Result<(), Undefined> {
    let (control, arm) = (rate(1_000, 10_000), rate(1_100, 10_050));
    check(&[two_proportion_z(control, arm)?.statistic], 6, &[2.185_526]);
    check(&[two_proportion_z(control, arm)?.p_value], 7, &[0.028_850_3]);
    check(&newcombe_interval(control, arm, 0.05)?, 6, &[0.000_975, 0.017_933]);

    let (control, arm) =
        (Estimate::guarded_proportion(control)?, Estimate::guarded_proportion(arm)?);
    let (effect, lift) = (guarded_difference(&control, &arm)?, relative_lift(&control, &arm)?);
    check(&[t_test(&effect)?.p_value, t_test(&lift)?.p_value], 7, &[0.028_826_9, 0.036_743_4]);
    check(&t_interval(&effect, 0.05)?, 8, &[0.000_976_93, 0.017_928_54]);
    let mixture = AlwaysValid::new(0.05, DEFAULT_TUNING_UNITS)?;
    check(&[mixture.test(&effect)?.p_value], 7, &[0.564_997_5]);
    check(&mixture.interval(&effect)?, 8, &[-0.004_070_77, 0.022_976_24]);
    check(&[mixture.non_inferiority(&effect, 0.004_070_77)?.p_value], 6, &[0.05]);
    assert_eq!(mixture.non_inferiority(&effect.negated(), 0.0)?.p_value, 1.0);

    check(&[sample_ratio(&[10_000, 10_500, 0], &[1.0, 1.0, 0.0])?.p_value], 8, &[4.7915e-4]);
    let chance =
        beta_chance(Beta::posterior(rate(100, 1_000))?, Beta::posterior(rate(120, 1_000))?)?;
    check(&[chance.chance_to_win], 8, &[0.923_183_44]);
    Ok(())
}

#[test]
fn bounds_and_sample_size() -> Result<(), Undefined> {
    for (alpha, sides) in [(0.05, Sides::Two), (0.025, Sides::One)] {
        let bounds = |spending| sequential_bounds(&equal_fractions(5)?, alpha, spending, sides);
        check(&bounds(Spending::Obf)?, 4, &[4.8769, 3.3570, 2.6803, 2.2898, 2.0310]);
        check(&bounds(Spending::Pocock)?, 4, &[2.4380, 2.4268, 2.4102, 2.3966, 2.3860]);
    }
    let units =
        PlannedTest::TwoSided { alpha: 0.05 }.units_needed(cohens_h(0.1, 0.11)?, 4.0, 0.8)?;
    check(&[units / 2.0], 3, &[14_744.104]);
    Ok(())
}

#[test]
fn corrections() -> Result<(), Undefined> {
    let p = [0.001, 0.008, 0.039, 0.041, 0.042, 0.06, 0.074, 0.205, 0.212, 0.216];
    for (correction, expected) in [
        (Correction::Holm, ".01 .072 .312 .312 .312 .312 .312 .615 .615 .615"),
        (Correction::Bh, ".01 .04 .084 .084 .084 .1 .105714 .216 .216 .216"),
        (Correction::Hommel, ".01 .072 .185 .185 .185 .216 .216 .216 .216 .216"),
        (
            Correction::By,
            ".02929 .117159 .246033 .246033 .246033 .292897 .309634 .632657 .632657 .632657",
        ),
    ] {
        let expected: Vec<f64> = expected.split(' ').map(|p| p.parse().unwrap()).collect();
        check(&correction.adjust(&p)?, 6, &expected);
    }
    for correction in [Correction::Bonferroni, Correction::Sidak] {
        check(&correction.adjust(&[correction.interval_alpha(0.05, 3); 3])?, 15, &[0.05; 3]);
    }
    Ok(())
}

/// The numbers are those of GrowthBook's `packages/stats/tests/frequentist/test_tests.py`.
#[test]
fn public_cases_of_growthbook() -> Result<(), Undefined> {
    let control = |units| Estimate::mean(&Moments::from_sums(units, 1_396.87, 52_377.976_7));
    let arm = Estimate::mean(&Moments::from_sums(3_461, 2_422.7, 134_698.29))?;
    let lift_of = |a, b| relative_lift(&Estimate::proportion(a)?, &Estimate::proportion(b)?);
    for (effect, interval, p_value) in [
        (relative_lift(&control(3_407)?, &arm)?, [-0.03526, 1.44989], 0.06191),
        (difference(&control(3_407)?, &arm), [0.04538, 0.53462], 0.02016),
        (lift_of(rate(14, 28), rate(16, 30))?, [-0.47767, 0.61101], 0.80707),
    ] {
        check(&t_interval(&effect, 0.05)?, 5, &interval);
        check(&[t_test(&effect)?.p_value], 5, &[p_value]);
    }
    let lift = relative_lift(&control(3_000)?, &arm)?;
    check(&[non_inferiority(&lift, 0.0)?.p_value], 12, &[0.065_582_628_684_677]);
    check(&AlwaysValid::new(0.05, 1_000.0)?.interval(&lift)?, 5, &[-0.55844, 1.56516]);
    let lift = lift_of(rate(1_396, 3_000), rate(2_422, 3_461))?;
    check(&AlwaysValid::new(0.05, 5_000.0)?.interval(&lift)?, 5, &[0.40098, 0.60675]);
    Ok(())
}
