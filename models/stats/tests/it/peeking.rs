//! A short run of the simulation in `benches/`.

use verdict_stats::testing::{PlannedTest, Spending};

use crate::simulation::*;

#[test]
fn valid_tests_keep_alpha_under_100_looks() {
    for scenario in &SCENARIOS {
        let rates = simulate(scenario, 0.0, 50).unwrap();
        assert!(rates.highest_valid() <= false_positives_max(50), "{}: {rates:?}", scenario.name);
    }
}

#[test]
fn the_simulation_detects_tests_that_do_not_keep_alpha() {
    assert!(simulate(&ORDINARY, 0.0, 50).unwrap().fixed_peeking > false_positives_max(50));
    assert!(simulate(&RARE_IN_CANARY, 0.0, 50).unwrap().unguarded > false_positives_max(50));
}

#[test]
fn planned_power_agrees_with_simulated_power() {
    let rates = simulate(&ORDINARY, ORDINARY.lift, 1_000).unwrap();
    let sequential = |spending| PlannedTest::GroupSequential { alpha: ALPHA, looks: 100, spending };
    for (test, simulated) in [
        (PlannedTest::TwoSided { alpha: ALPHA }, rates.fixed_once),
        (sequential(Spending::Obf), rates.obf),
        (sequential(Spending::Pocock), rates.pocock),
    ] {
        let planned = test.power(0.01, (0.1 * 0.9 + 0.11 * 0.89) / 15_000.0, 30_000.0).unwrap();
        assert!((planned - simulated).abs() < 0.04, "{test:?}: {planned}, {simulated}");
    }
}

#[test]
fn rare_losses_do_not_prove_a_margin_that_they_reach() {
    let is_rare =
        |scenario: &&Scenario| matches!(scenario.values, Values::Losses(rate) if rate < 1.0);
    for scenario in SCENARIOS.iter().filter(is_rare) {
        let rates = simulate(scenario, scenario.lift, 200).unwrap().non_inferior;
        assert!(rates.iter().all(|rate| *rate <= false_positives_max(200)), "{rates:?}");
    }
}
