//! Extreme inputs, and properties for which no library has a reference value.

use verdict_stats::random::SeededRandom;
use verdict_stats::testing::*;

const TRILLION: u64 = 1_000_000_000_000;

const fn rate(successes: u64, units: u64) -> Proportion {
    Proportion { successes, units }
}

#[track_caller]
fn check_close(value: f64, expected: f64, tolerance: f64) {
    assert!((value / expected - 1.0).abs() < tolerance, "{value} is not {expected}");
}

#[test]
fn degenerate_data_give_their_reason() -> Result<(), Undefined> {
    let mean = |values: &[f64]| Estimate::mean(&Moments::of(values));
    assert_eq!(mean(&[]), Err(Undefined::EmptyArm));
    assert_eq!(mean(&[1.0]), Err(Undefined::TooFewUnits));
    assert_eq!(mean(&[1.0, f64::NAN]), Err(Undefined::NotFinite));
    assert_eq!(mean(&[1e300, -1e300]), Err(Undefined::NotFinite));
    let constant = difference(&mean(&[0.1; 3])?, &mean(&[0.7; 49])?);
    assert_eq!(t_test(&constant), Err(Undefined::ZeroVariance));
    assert_eq!(t_interval(&constant, 0.05), Err(Undefined::ZeroVariance));
    assert_eq!(relative_lift(&mean(&[1.0, -1.0])?, &constant), Err(Undefined::ZeroBaseline));
    assert_eq!(relative_lift(&mean(&[-9.0, -11.0])?, &mean(&[-4.0, -6.0])?)?.value, 0.5);
    assert_eq!(two_proportion_z(rate(0, 9), rate(0, 7)), Err(Undefined::ZeroVariance));
    assert_eq!(two_proportion_z(rate(3, 9), rate(0, 0)), Err(Undefined::EmptyArm));
    let ratio = |pairs: &[(f64, f64)]| Estimate::ratio(&PairedMoments::of(pairs));
    assert_eq!(ratio(&[(1.0, 0.0), (2.0, 0.0)]), Err(Undefined::ZeroDenominator));
    assert_eq!(ratio(&[(0.1, 1.0), (0.3, 3.0), (0.7, 7.0)])?.variance, 0.0);
    let tied = Sample::new(vec![0.0, -0.0])?;
    assert_eq!(mann_whitney(&tied, &tied, 0.05)?.test, Err(Undefined::ZeroVariance));
    let one_arm = sample_ratio(&[TRILLION, 0], &[1.0, 1.0])?;
    assert!(one_arm.underflows() && one_arm.p_value == 0.0);
    check_close(one_arm.log10_p, -5e11 / std::f64::consts::LN_10, 1e-9);
    Ok(())
}

#[test]
fn exact_methods_reach_their_limits_at_a_trillion_units() -> Result<(), Undefined> {
    let (control, arm) = (rate(TRILLION / 10, TRILLION), rate(TRILLION / 10 + 900_000, TRILLION));
    let corrected = two_proportion_z(control, rate(arm.successes - 1, TRILLION))?;
    check_close(fisher_exact(control, arm)?.p_value, corrected.p_value, 1e-9);
    let z = 899_999.0 / ((control.successes + arm.successes) as f64).sqrt();
    check_close(mcnemar(control.successes, arm.successes)?.p_value, 2.0 * normal_tail(z), 1e-9);
    let (control, arm) = (Beta::posterior(control)?, Beta::posterior(arm)?);
    let normal = normal_chance(&difference(&control.estimate(), &arm.estimate()))?;
    for chance in [beta_chance(control, arm)?, best_of(&[control.estimate(), arm.estimate()])?[1]] {
        check_close(chance.chance_to_win, normal.chance_to_win, 1e-6);
        check_close(chance.expected_loss, normal.expected_loss, 1e-6);
    }
    Ok(())
}

#[test]
fn arms_without_events_prove_non_inferiority_only_with_enough_units() -> Result<(), Undefined> {
    let mixture = AlwaysValid::new(0.05, DEFAULT_TUNING_UNITS)?;
    let is_proven = |units| {
        let arm = Estimate::guarded_proportion(rate(0, units))?;
        Ok(mixture.non_inferiority(&guarded_difference(&arm, &arm)?, 0.001)?.p_value < 0.05)
    };
    assert_eq!(
        [29, 3_000, 30_000].map(is_proven),
        [Err(Undefined::TooFewUnits), Ok(false), Ok(true)]
    );
    Ok(())
}

#[test]
fn merged_moments_keep_the_variance_under_a_large_offset() {
    let pairs: Vec<_> = (0..999).map(|n| (f64::from(n % 7 + n % 5), f64::from(n % 7))).collect();
    let (expected, mut merged) = (PairedMoments::of(&pairs), PairedMoments::default());
    for chunk in pairs.chunks(100).chain([[].as_slice()]) {
        let mut part = PairedMoments::default();
        chunk.iter().for_each(|(y, x)| part.add(y + 1e9, x - 1e9));
        merged.merge(&part);
    }
    check_close(merged.y.squares, expected.y.squares, 1e-6);
    check_close(merged.slope(), expected.slope(), 1e-6);
}

#[test]
fn intervals_of_quantiles_shifts_and_strata_cover_the_truth() -> Result<(), Undefined> {
    let mut random = SeededRandom::new(3, 0);
    let mut covered = [0; 3];
    for _ in 0..1_000 {
        let [first, second]: [Vec<f64>; 2] = [(0.0, 400), (1.0, 40)]
            .map(|(mean, n)| (0..n).map(|_| mean + random.normal()).collect());
        let mean = |values: &[f64]| Estimate::mean(&Moments::of(values));
        let strata = Estimate::stratified(&[(3.0, mean(&first)?), (1.0, mean(&second)?)])?;
        let (first, second) = (Sample::new(first)?, Sample::new(second)?);
        let quantile = Estimate::quantile(400, 0.75, |share| first.quantile(share))?;
        let cases = [
            (t_interval(&strata, 0.05)?, 0.25),
            (t_interval(&quantile, 0.05)?, normal_critical(0.25)),
            (mann_whitney(&first, &second, 0.05)?.interval?, 1.0),
        ];
        for (count, ([lower, upper], truth)) in covered.iter_mut().zip(cases) {
            *count += i32::from(lower <= truth && truth <= upper);
        }
    }
    assert!(covered.iter().all(|count| (929..=971).contains(count)), "{covered:?}");
    Ok(())
}

#[test]
fn no_input_gives_a_panic_or_a_number_that_is_not_finite() {
    let numbers = [
        f64::NAN,
        f64::INFINITY,
        f64::MIN,
        -1.0,
        0.0,
        5e-324,
        1e-300,
        1e-9,
        0.05,
        0.5,
        1.0 - f64::EPSILON,
        1.0,
        3.0,
        1e12,
        1e300,
    ];
    let counts = [0, 1, 2, 40, 1_000_000, TRILLION, u64::MAX];
    let mut random = SeededRandom::new(1, 0);
    for _ in 0..4_000 {
        let [a, b, c, alpha] = [(); 4].map(|()| numbers[random.below(numbers.len())]);
        let [k, l, m, n] = [(); 4].map(|()| counts[random.below(counts.len())]);
        let first = Estimate { value: a, variance: b, units: m, freedom: c };
        let second = Estimate { value: c, variance: alpha, units: n, freedom: 9.0 };
        let (control, arm) = (rate(k, m), rate(l, n));
        let mixture = AlwaysValid::new(alpha, c);
        let plan = PlannedTest::GroupSequential { alpha, looks: 2, spending: Spending::Obf };
        let results: &[&dyn std::fmt::Debug] = &[
            &(z_test(&first), t_test(&first), t_interval(&first, alpha), normal_chance(&first)),
            &(non_inferiority(&first, alpha), best_of(&[first, second]), cohens_h(a, b)),
            &guarded_difference(&first, &second).map(|effect| t_test(&effect)),
            &relative_lift(&first, &second).map(|lift| (lift.value, lift.variance)),
            &mixture.map(|mixture| (mixture.test(&first), mixture.interval(&first))),
            &mixture.map(|mixture| PlannedTest::AlwaysValid(mixture).units_needed(a, b, 0.8)),
            &(two_proportion_z(control, arm), newcombe_interval(control, arm, alpha)),
            &(fisher_exact(control, arm), mcnemar(k, l), chi_square(&[vec![k, l], vec![m, n]])),
            &Beta::posterior(control).and_then(|prior| beta_chance(prior, Beta::posterior(arm)?)),
            &(sample_ratio(&[k, l, m], &[a, b, c]), Correction::Sidak.adjust(&[a, b])),
            &sequential_bounds(&[a, b, c], alpha, Spending::Obf, Sides::Two),
            &sequential_bounds(&[a, b], alpha, Spending::Pocock, Sides::One),
            &(plan.power(a, b, c), plan.units_needed(a, b, c), plan.detectable_effect(a, b, c)),
            &Dunnett::new(a, &[b, c], f64::INFINITY).map(|dunnett| dunnett.p_value(alpha)),
            &Sample::new(vec![a, b]).and_then(|x| mann_whitney(&x, &Sample::new(vec![c])?, alpha)),
        ];
        let text = format!("{results:?}");
        assert!(!text.contains("NaN") && !text.contains("inf"), "{first:?} {alpha:?}: {text}");
    }
}
