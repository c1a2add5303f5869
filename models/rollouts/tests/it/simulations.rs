//! Small versions of the simulations in `docs/internals/figures.md`.

use serde_json::json;
use verdict_config::definition::RolloutPhase;

use crate::error_rate::{THEORY, WALD_BOUND, sample_number};
use crate::traffic::{CHAMPION_AUC, GOOD, Scenario, run};

#[test]
fn a_doubled_error_rate_is_found_about_as_early_as_in_theory() {
    let mean = f64::from((0..15).map(sample_number).sum::<u32>()) / 15.0;
    assert!((WALD_BOUND..1.5 * THEORY).contains(&mean), "{mean}");
}

#[test]
fn good_challengers_complete_also_with_heavy_units() {
    let fields = json!({"watch_for": "4m", "steps": [{"share": 25}, {"share": 50}]});
    for seed in 0..12 {
        let end = run(&fields, Scenario { has_heavy_units: seed > 3, ..GOOD }, seed);
        assert_eq!(end.phase, RolloutPhase::Completed, "seed {seed}");
    }
}

#[test]
fn a_shadow_finds_a_small_loss_of_auc() {
    let fields = json!({"steps": [{"share": 100, "shadow": true, "duration_min": "2h"}]});
    for seed in 0..4 {
        let end = run(&fields, Scenario { challenger_auc: CHAMPION_AUC - 0.02, ..GOOD }, seed);
        assert_eq!((end.phase, end.during), (RolloutPhase::RolledBack, RolloutPhase::Shadow));
        assert!(end.minutes < 60, "{end:?}");
    }
}

#[test]
fn a_quiet_week_has_no_action_and_drift_causes_no_rollback() {
    for (shift, is_shifted) in [(0.0, false), (1.5, true)] {
        let week = crate::quiet::run(0, 7, shift);
        let events = (week.controller_acted, week.trigger_fired, week.drift_alarmed);
        assert_eq!(events, (false, is_shifted, is_shifted), "{week:?}");
    }
}
