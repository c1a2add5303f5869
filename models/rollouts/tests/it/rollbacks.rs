//! The causes and strategies of rollbacks.

use serde_json::json;
use verdict_config::definition::RolloutPhase::{Canary, Champion, Failed, RolledBack};
use verdict_config::definition::{RollbackStrategy, RolloutAction};
use verdict_rollouts::WaitKind;
use verdict_rollouts::evidence::{
    Action, Arm, Check, ExperimentEvidence, ExperimentHarm, OpenBreaker,
};
use verdict_rollouts::proof::{Conclusion, verify};

use crate::cluster::{Cluster, MINUTE_MS};
use crate::support::*;

#[track_caller]
fn assert_withdrawn(cluster: &mut Cluster, reason: &str) {
    let verdict = cluster.tick(0);
    assert_eq!(cluster.state.phase, RolledBack, "{:?}", verdict.waits());
    assert!(cluster.state.last.reason.contains(reason), "{}", cluster.state.last.reason);
    assert_eq!(verify(&cluster.state).conclusion, Conclusion::Equal);
}

#[test]
fn only_a_freeze_stops_a_rollback() {
    let mut cluster = canary(json!({"windows": [{"from": "00:00", "until": "00:05"}]}));
    cluster.automation.policy.actions_per_day = 1;
    cluster.evidence.silent = vec![4];
    cluster.send(100, healthy);
    assert_eq!(cluster.waits(STEP_MS), [WaitKind::Window, WaitKind::Budget, WaitKind::Nodes]);
    cluster.send(100, failing);
    cluster.operate(RolloutAction::Freeze);
    assert_eq!(cluster.waits(0), [WaitKind::Frozen]);
    cluster.operate(RolloutAction::Pause);
    cluster.evidence.limits.frozen = true;
    assert_eq!(cluster.waits(0), [WaitKind::Frozen]);
    cluster.evidence.limits.frozen = false;
    assert_withdrawn(&mut cluster, "error_rate");
}

#[test]
fn harm_accumulates_over_steps() {
    let mut cluster = canary(json!({}));
    cluster.send(200, |number, sample| sample.failed = sample.arm == Arm::Canary && number < 10);
    assert_eq!(cluster.waits(STEP_MS), [WaitKind::Suspicion]);
    cluster.operate(RolloutAction::Force);
    cluster.send(200, |number, sample| sample.failed = sample.arm == Arm::Canary && number >= 190);
    assert_withdrawn(&mut cluster, "400 and 400 decisions");
}

#[test]
fn one_busy_unit_neither_causes_a_rollback_nor_hides_harm() {
    for arm in [Arm::Canary, Arm::Control] {
        let mut cluster = canary(json!({}));
        cluster.send(300, healthy);
        cluster.send(5_000, |_, sample| {
            (sample.arm, sample.group, sample.failed, sample.latency_us) = (arm, 9, true, 9_000);
        });
        assert_eq!(cluster.waits(0), [WaitKind::Time]);
        cluster.send(200, failing);
        assert_withdrawn(&mut cluster, "error_rate");
    }
}

#[test]
fn a_learner_cannot_hide_the_harm_that_voters_see() {
    let mut cluster = canary(json!({}));
    cluster.evidence.nodes[0].learner = true;
    cluster.send(600, |number, sample| {
        sample.failed = number % 3 == usize::from(sample.arm == Arm::Canary);
    });
    assert_withdrawn(&mut cluster, "voters");
}

#[test]
fn latency_counts_beyond_both_ratio_and_floor() {
    // The usual time and that of every twentieth decision, for canary and control.
    for (times_us, reason) in [
        ([[900, 900], [30, 30]], None),
        ([[14_000, 140_000], [10_000, 100_000]], None),
        ([[100, 20_000], [100, 100]], Some("latency p99")),
        ([[20_000, 500_000], [100, 500_000]], Some("latency p50")),
    ] {
        let mut cluster = canary(json!({}));
        cluster.send(1_000, |number, sample| {
            sample.latency_us = times_us[sample.arm as usize][usize::from(number % 20 == 0)];
        });
        match reason {
            Some(reason) => assert_withdrawn(&mut cluster, reason),
            None => assert_eq!(cluster.waits(STEP_MS), []),
        }
    }
}

#[test]
fn rules_that_decline_far_more_or_far_less_are_withdrawn() {
    for arm in [Arm::Canary, Arm::Control] {
        let mut cluster = canary(json!({"aliases": {}, "flags": {"strict": "on"}}));
        cluster.send(500, |number, sample| {
            if sample.arm == arm && number % 5 == 0 {
                sample.action = Action::Decline;
            }
        });
        assert_withdrawn(&mut cluster, "decline_rate");
    }
}

#[test]
fn a_shadow_counts_disagreements_and_never_sets_the_fallback() {
    let mut cluster = Cluster::started(
        json!({"guardrails": [{"measure": "disagreement", "tolerance": 0.05}],
        "rollback": {"strategy": "fallback", "fallback": "none"}}),
        1,
    );
    cluster.send(500, |number, sample| {
        sample.disagrees = Some(number % 5 == 0);
        if sample.arm == Arm::Canary && number % 5 == 0 {
            sample.action = Action::Review;
        }
    });
    let counts = cluster.evidence.nodes[0].tally.counts(0..=1);
    assert_eq!((counts.disagreements.count, counts.disagreements.sum), (500, 100));
    assert_eq!((counts.reviews, counts.declines), ([100, 0], [0, 0]));
    assert_withdrawn(&mut cluster, "disagreement");
    assert_eq!(cluster.state.last.strategy, Some(RollbackStrategy::Immediate));
}

#[test]
fn one_nan_is_enough_unless_the_champion_has_them_too() {
    let mut cluster = canary(json!({"rollback": {"strategy": "gradual"}}));
    cluster.pass_steps(2);
    let mut both = cluster.clone();
    cluster.send(1, |_, sample| sample.nan = sample.arm == Arm::Canary);
    assert_withdrawn(&mut cluster, "NaN");
    both.send(1, |_, sample| sample.nan = true);
    both.tick(0);
    assert_eq!(both.state.phase, Canary);
}

#[test]
fn a_breaker_probes_for_the_time_of_its_strategy() {
    for (strategy, nan, allowed_ms) in
        [("immediate", true, 0), ("immediate", false, 30_000), ("circuit_breaker", true, 120_000)]
    {
        let mut cluster = canary(json!({"rollback": {"strategy": strategy, "interval": "2m"}}));
        cluster.evidence.nodes[1].breaker = Some(OpenBreaker { since: cluster.now, nan });
        if allowed_ms > 0 {
            assert!(cluster.waits(allowed_ms - 1).contains(&WaitKind::Breaker));
            cluster.now.0 += 1;
        }
        assert_withdrawn(&mut cluster, "breaker of node 2");
    }
}

#[test]
fn the_watch_takes_a_promotion_back_step_by_step() {
    let mut cluster = canary(json!({"rollback": {"strategy": "gradual"}}));
    cluster.pass_steps(3);
    cluster.send(100, inaccurate);
    let exposures = [0, 1, MINUTE_MS, MINUTE_MS, MINUTE_MS].map(|elapsed_ms| {
        cluster.tick(elapsed_ms);
        cluster.exposure()
    });
    assert_eq!((exposures, cluster.state.phase), ([50, 50, 25, 5, 0], RolledBack));
}

#[test]
fn a_part_returns_alone_only_if_the_others_are_unharmed() {
    for strategy in [RollbackStrategy::Segment, RollbackStrategy::Region] {
        let mut cluster =
            canary(json!({"rollback": {"strategy": strategy}, "segments": {"eu": {"var": "eu"}}}));
        cluster.evidence.nodes[0].region = "eu".into();
        let mut everywhere = cluster.clone();
        everywhere.send(300, |number, sample| {
            sample.segments = u32::from(number % 3 == 0);
            inaccurate(number, sample);
        });
        assert_withdrawn(&mut everywhere, "brier in all decisions");

        cluster.send(300, |number, sample| {
            if number % 3 == 0 {
                sample.segments = 1;
                inaccurate(number, sample);
            }
        });
        cluster.tick(0);
        let traffic = cluster.state.traffic.clone().unwrap();
        assert_eq!([traffic.excluded_segments, traffic.excluded_regions].concat(), ["eu"]);
        assert_eq!(cluster.state.last.strategy, Some(strategy));
        assert_eq!(verify(&cluster.state).conclusion, Conclusion::Equal);
        cluster.send(100, healthy);
        assert_eq!(cluster.waits(5 * STEP_MS), [WaitKind::CoolDown]);
        cluster.pass_steps(2);
        cluster.send(100, healthy);
        assert_eq!(cluster.waits(STEP_MS), [WaitKind::Gate]);
    }
}

#[test]
fn a_failed_load_and_a_changed_base_end_the_rollout_at_once() {
    for (steps, phase) in [(0, RolledBack), (3, Champion)] {
        let mut cluster = canary(json!({}));
        cluster.pass_steps(steps);
        let mut changed = cluster.clone();
        cluster.evidence.readiness = Check::Failed("corrupted".into());
        cluster.tick(0);
        assert_eq!(cluster.state.phase, phase);
        changed.evidence.obsolete = Some("grace changed alias/risk".into());
        changed.tick(0);
        assert_eq!(changed.state.phase, Failed);
        assert_eq!(verify(&changed.state).conclusion, Conclusion::NoEvidence);
    }
}

#[test]
fn a_ramp_follows_the_guardrails_of_its_experiment() {
    let mut cluster = canary(json!({"aliases": {}, "experiment": "checkout"}));
    assert_eq!(cluster.waits(STEP_MS), [WaitKind::Samples]);
    cluster.evidence.experiment = Some(ExperimentEvidence { units: 100, ..Default::default() });
    assert_eq!(cluster.waits(0), []);
    let harm = ExperimentHarm {
        metric: "fraud".into(),
        arm: "b".into(),
        estimate: 0.2,
        interval: [0.1, 0.3],
    };
    cluster.evidence.experiment.as_mut().unwrap().harm = Some(harm);
    assert_withdrawn(&mut cluster, "fraud");
}
