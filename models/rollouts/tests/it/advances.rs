//! The conditions of an advance.

use serde_json::json;
use verdict_config::definition::{RolloutAction, RolloutMode, RolloutPhase};
use verdict_rollouts::evidence::{Action, Arm, Check, ExperimentEvidence, Sample};
use verdict_rollouts::{WaitKind, findings};

use crate::cluster::Cluster;
use crate::support::*;

#[test]
fn a_good_challenger_takes_every_default_step() {
    let mut cluster = Cluster::started(json!({}), 3);
    for exposure in [1, 5, 25, 50, 100] {
        cluster.send(999, healthy);
        let verdict = cluster.tick(STEP_MS - 1);
        let detail = "decisions in this step: the canary has 999 and the control 999 of 1000";
        assert_eq!(verdict.waits()[1].detail, detail);
        cluster.send(1, healthy);
        assert_eq!(cluster.waits(0), [WaitKind::Time]);
        cluster.tick(1);
        assert_eq!(cluster.exposure(), exposure);
    }
    assert_eq!(cluster.waits(WEEK_MS / 7 - 1), [WaitKind::Time]);
    cluster.tick(1);
    assert_eq!(cluster.state.phase, RolloutPhase::Completed);
}

#[test]
fn readiness_and_suite_come_before_any_traffic() {
    let mut cluster = Cluster::registered(json!({}), 3);
    (cluster.evidence.readiness, cluster.evidence.suite) = Default::default();
    assert_eq!(cluster.waits(0), [WaitKind::Readiness]);
    cluster.evidence.readiness = Check::Passed;
    cluster.tick(0);
    assert_eq!(cluster.waits(0), [WaitKind::Suite]);
    cluster.evidence.suite = Check::Failed("golden row 3".into());
    cluster.tick(0);
    assert_eq!(cluster.state.phase, RolloutPhase::Failed);
}

#[test]
fn labels_and_outcomes_that_never_come_end_the_rollout() {
    for (measure, reason) in [
        (json!("brier"), "labels for brier: the canary has 0"),
        (json!({"outcome": "loss"}), "outcome loss is still 0"),
    ] {
        let mut cluster =
            canary(json!({"guardrails": [{"measure": measure}], "steps": [{"share": 5}]}));
        cluster.send(1_000, |_, sample| sample.label = None);
        assert_eq!(cluster.waits(WEEK_MS - 1), [WaitKind::Labels]);
        cluster.tick(1);
        assert_eq!((cluster.state.phase, cluster.exposure()), (RolloutPhase::Failed, 0));
        assert!(cluster.state.last.reason.contains(reason), "{}", cluster.state.last.reason);
    }
}

#[test]
fn an_approval_expires_and_a_gate_without_an_answer_holds() {
    let gates = json!([{"name": "load", "key": "probe", "max": 1}]);
    let mut cluster = canary(json!({"steps": [{"share": 5, "samples_min": 100},
        {"share": 50, "samples_min": 100, "approval": "5m", "gates": gates}]}));
    cluster.send(100, healthy);
    cluster.operate(RolloutAction::Approve);
    assert_eq!(cluster.waits(STEP_MS), [WaitKind::Gate]);
    cluster.operate(RolloutAction::Approve);
    assert_eq!(cluster.waits(0), []);
    cluster.send(100, healthy);
    assert_eq!(cluster.waits(STEP_MS), [WaitKind::Gate]);
}

#[test]
fn a_promotion_needs_distinct_units_each_region_and_the_margin() {
    let mut cluster = canary(json!({
        "steps": [{"share": 50, "samples_min": 100, "regions": ["eu"]}],
        "guardrails": [{"measure": "error_rate", "margin": 0.01}],
    }));
    cluster.send(300, |number, sample| sample.group = number as u8 % 5);
    assert_eq!(cluster.waits(STEP_MS), [WaitKind::Samples, WaitKind::Samples, WaitKind::Margin]);
    cluster.evidence.nodes[0].region = "eu".into();
    cluster.send(100, healthy);
    // A rate of 1 percent gives no error in 400 decisions more often than alpha allows.
    assert_eq!(cluster.waits(0), [WaitKind::Margin]);
    cluster.send(2_000, healthy);
    cluster.tick(0);
    assert_eq!(cluster.state.phase, RolloutPhase::Champion);
}

#[test]
fn a_suspicion_lasts_below_the_level_at_which_it_began() {
    let mut clear = canary(json!({}));
    clear.send(1_000, healthy);
    let mut suspected = clear.clone();
    for cluster in [&mut clear, &mut suspected] {
        cluster.send(6, failing);
    }
    assert_eq!(suspected.waits(STEP_MS), [WaitKind::Suspicion]);
    for cluster in [&mut clear, &mut suspected] {
        cluster.send(4_000, healthy);
    }
    assert!((0.1..0.2).contains(&findings(&clear.rollout(), &clear.evidence)[0].progress()));
    assert_eq!(clear.waits(STEP_MS), []);
    assert_eq!(suspected.waits(0), [WaitKind::Suspicion]);
    suspected.send(4, |_, sample| sample.failed = sample.arm == Arm::Control);
    assert_eq!(suspected.waits(0), []);
}

#[test]
fn unequal_arms_freeze_the_rollout_and_hold_it_after_a_resume() {
    let mut cluster = canary(json!({}));
    cluster.send(500, healthy);
    cluster.send(250, |_, sample| *sample = Sample { arm: Arm::Control, ..sample.clone() });
    cluster.tick(STEP_MS);
    assert_eq!((cluster.state.mode, cluster.exposure()), (RolloutMode::Frozen, 5));
    cluster.operate(RolloutAction::Resume);
    assert_eq!(cluster.waits(0), [WaitKind::Suspicion]);
}

#[test]
fn flags_without_a_flow_advance_by_time() {
    let mut cluster = canary(json!({"flow": null, "aliases": {}, "flags": {"banner": "on"},
        "steps": [{"share": 5, "samples_min": 0}]}));
    cluster.tick(STEP_MS);
    assert_eq!(cluster.exposure(), 100);
}

#[test]
fn all_tests_of_a_run_share_one_alpha() {
    let mut cluster = Cluster::started(json!({"segments": {"new": {"var": "new"}}}), 3);
    cluster.evidence.nodes[0].region = "eu".into();
    let mut spent = 0.0;
    for phase in [RolloutPhase::Shadow, RolloutPhase::Canary, RolloutPhase::Champion] {
        cluster.state.phase = phase;
        let findings = findings(&cluster.rollout(), &cluster.evidence);
        spent += findings.iter().map(|finding| finding.alpha).sum::<f64>();
    }
    assert!((0.009..=0.01).contains(&spent), "{spent}");
}

#[test]
fn a_default_step_outlasts_the_delay_of_its_labels() {
    for (step, expiry_ms) in [
        (json!({"share": 5}), 3 * WEEK_MS),
        (json!({"share": 5, "duration_max": "28d"}), 4 * WEEK_MS),
    ] {
        let mut cluster = canary(json!({"steps": [step]}));
        cluster.evidence.label_delay.0 = 2 * WEEK_MS;
        cluster.send(1_000, |_, sample| sample.label = None);
        assert_eq!(cluster.waits(expiry_ms - 1), [WaitKind::Labels]);
        cluster.tick(1);
        assert_eq!(cluster.state.phase, RolloutPhase::Failed);
    }
}

#[test]
fn a_ramp_does_not_end_while_a_guardrail_has_no_values() {
    let steps = [50, 100].map(|share| json!({"share": share}));
    let mut cluster = canary(json!({"aliases": {}, "experiment": "checkout", "steps": steps}));
    let blind = Some("the guardrail loss is still 0 in all arms".to_owned());
    cluster.evidence.experiment =
        Some(ExperimentEvidence { units: 1_000, blind, ..Default::default() });
    assert_eq!(cluster.waits(STEP_MS), []);
    assert_eq!(cluster.waits(STEP_MS), [WaitKind::Labels]);
    cluster.evidence.experiment.as_mut().unwrap().blind = None;
    assert_eq!(cluster.waits(0), []);
}

#[test]
fn silence_alone_promotes_nothing() {
    for (measure, is_class) in [
        ("missed_rate", false),
        ("false_alarm_rate", false),
        ("brier", false),
        ("brier", true),
        ("misclassification", false),
        ("misclassification", true),
    ] {
        let guardrails = json!([{"measure": measure}]);
        let mut cluster = canary(json!({"guardrails": guardrails, "steps": [{"share": 5}]}));
        // Silence confirms a classifier that chose the negative class.
        cluster.send(1_000, |_, sample| {
            (sample.is_class, sample.label) = (is_class, Some(is_class));
            sample.is_plain_negative = true;
        });
        assert_eq!(cluster.waits(STEP_MS), [WaitKind::Labels], "{measure}");
        cluster.send(10, |_, sample| (sample.is_class, sample.label) = (is_class, Some(true)));
        assert_eq!(cluster.waits(0), [], "{measure}");
    }
}

#[test]
fn declines_that_no_label_explains_hold_the_step() {
    for (are_fraud, expected) in [(false, vec![WaitKind::Labels]), (true, vec![])] {
        let mut cluster = canary(json!({"guardrails": [{"measure": "brier"}]}));
        cluster.send(800, healthy);
        cluster.send(200, |_, sample| match sample.arm {
            Arm::Canary => {
                sample.action = Action::Decline;
                sample.label = None;
            }
            Arm::Control => sample.label = Some(are_fraud),
        });
        assert_eq!(cluster.waits(STEP_MS), expected);
    }
}
