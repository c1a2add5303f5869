//! The defaults for a classifier: changed classes, weighted labels, and latency beside a cache.

use serde_json::{Value as Json, json};
use verdict_config::definition::RolloutPhase;
use verdict_labels::origin::{LabelOrigin, Stratum};
use verdict_rollouts::evidence::RightSide::{Challenger, Champion, Neither};
use verdict_rollouts::evidence::{Action, Arm, Comparison, Difference, RightSide, Sample};
use verdict_rollouts::proof::{Conclusion, verify};
use verdict_rollouts::{WaitKind, wanted_reviews};

use crate::cluster::{Cluster, MINUTE_MS};
use crate::support::STEP_MS;

/// Starts a classifier's rollout with one step.
fn start(is_shadow: bool) -> Cluster {
    let step = json!({"share": 50, "shadow": is_shadow, "samples_min": 100});
    let mut cluster = Cluster::started(json!({"steps": [step]}), 3);
    cluster.state.adds_guardrails = true;
    cluster
}

fn unlabelled(sample: &mut Sample) {
    sample.is_class = true;
    sample.class = Some("farm".to_owned());
    sample.score = Some(0.9);
    sample.label = None;
    sample.stratum = Some(Stratum::Confident);
}

/// The label of a difference, by its position.
type Labels = fn(usize) -> Option<RightSide>;

/// Compares 1,000 classes, of which each `period`-th changes to a new class.
fn compare(period: usize, labels: Labels, is_unbiased: bool) -> Cluster {
    let mut cluster = start(true);
    cluster.send(1_000, |number, sample| {
        unlabelled(sample);
        let right = labels(number / period);
        let difference = Difference {
            decision: number as u128,
            is_new_class: true,
            right,
            is_unbiased: is_unbiased && right.is_some(),
        };
        let is_changed = number.is_multiple_of(period);
        let comparison =
            if is_changed { Comparison::Changed(difference) } else { Comparison::Kept };
        sample.comparison = (sample.arm == Arm::Control).then_some(comparison);
    });
    cluster
}

fn phase_after(period: usize, labels: Labels, is_unbiased: bool) -> RolloutPhase {
    let mut cluster = compare(period, labels, is_unbiased);
    cluster.tick(STEP_MS);
    cluster.state.phase
}

#[test]
fn many_changed_classes_wait_for_a_bounded_sample_of_reviews() {
    let mut cluster = compare(3, |_| None, true);
    let wanted = wanted_reviews(&cluster.rollout(), &cluster.evidence);
    assert_eq!(wanted, Vec::from_iter((0..80).map(|position| position * 3)));

    assert!(cluster.tick(STEP_MS).waits()[0].detail.contains("the flow has no queue"));
    cluster.evidence.queue = Some("desk".to_owned());
    assert!(cluster.tick(STEP_MS).waits()[0].detail.contains("in the queue desk"));

    assert_eq!(phase_after(61, |_| None, true), RolloutPhase::Champion);
}

#[test]
fn the_reviews_decide() {
    let swapped: Labels = |position| (position < 10).then_some(Champion);
    assert_eq!(phase_after(3, swapped, true), RolloutPhase::RolledBack);

    // One review in twenty is wrong.
    let better: Labels = |position| match position {
        5 | 25 | 45 => Some(Champion),
        0..50 => Some(Challenger),
        _ => None,
    };
    assert_eq!(phase_after(3, better, true), RolloutPhase::Champion);

    let forgetful: Labels = |position| Some(if position % 4 == 1 { Champion } else { Challenger });
    assert_eq!(phase_after(3, forgetful, true), RolloutPhase::RolledBack);
}

#[test]
fn chosen_labels_prove_harm_but_clear_a_challenger_only_if_they_cover_the_sample() {
    let corrections: Labels = |position| (position % 3 == 1).then_some(Neither);
    assert_eq!(phase_after(3, corrections, false), RolloutPhase::Shadow);

    let some: Labels = |position| (position % 5 == 1).then_some(Champion);
    assert_eq!(phase_after(3, some, false), RolloutPhase::RolledBack);
    assert_eq!(phase_after(3, |_| Some(Challenger), false), RolloutPhase::Champion);
}

fn reviewed(number: usize, right: Option<RightSide>) -> Difference {
    Difference {
        decision: number as u128,
        is_new_class: false,
        right,
        is_unbiased: right.is_some(),
    }
}

/// Makes one decision in 100 a casino, which the challenger takes for a farm.
fn lose_casinos(number: usize, sample: &mut Sample, right: Option<RightSide>) {
    unlabelled(sample);
    if sample.arm == Arm::Canary {
        return;
    }

    sample.comparison = Some(Comparison::Kept);
    if number % 100 == 99 {
        sample.class = Some("casino".to_owned());
        sample.comparison = Some(Comparison::Changed(reviewed(number, right)));
    }
}

#[test]
fn a_rare_class_that_changes_waits_for_its_own_reviews() {
    let compare_casinos = |right: Option<RightSide>| {
        let mut cluster = start(true);
        cluster.send(2_000, |number, sample| lose_casinos(number, sample, right));
        cluster
    };

    let mut waiting = compare_casinos(None);
    let wanted = wanted_reviews(&waiting.rollout(), &waiting.evidence);
    assert_eq!(wanted, Vec::from_iter((0..12).map(|position| position * 100 + 99)));
    let verdict = waiting.tick(STEP_MS);
    assert!(verdict.waits()[0].detail.contains("20 confident answers `casino`"), "{verdict:?}");

    for (right, phase) in
        [(Champion, RolloutPhase::RolledBack), (Challenger, RolloutPhase::Champion)]
    {
        let mut cluster = compare_casinos(Some(right));
        cluster.tick(STEP_MS);
        assert_eq!(cluster.state.phase, phase);
    }
}

/// Starts a rollout with the default steps, in a flow with a queue.
fn start_defaults(fields: Json, has_label: bool) -> Cluster {
    let mut cluster = Cluster::started(fields, 1);
    cluster.state.is_paced = true;
    cluster.state.adds_guardrails = true;
    cluster.state.has_label = has_label;
    cluster.guardrails = cluster.definition.guardrails(&cluster.state).into_owned();
    cluster.evidence.queue = Some("desk".to_owned());
    cluster
}

/// Runs the shadow step of a learning job at 96 decisions a day. Returns the next phase and its day.
fn shadow_small_flow(edit: impl Fn(usize, &mut Sample)) -> (RolloutPhase, usize) {
    let rates = json!({"review_rate": 0.1, "decline_rate": 0.0});
    let backtest = json!({"predicted": {"champion": rates, "challenger": rates}});
    let mut cluster = start_defaults(backtest, true);

    let mut number = 0;
    while cluster.state.phase == RolloutPhase::Shadow {
        cluster.send(1, |_, sample| {
            sample.group = number as u8;
            edit(number, sample);
        });
        cluster.tick(15 * MINUTE_MS);
        number += 1;
    }
    (cluster.state.phase, number / 96)
}

#[test]
fn a_small_flow_compares_until_a_lost_class_shows() {
    let (phase, _) =
        shadow_small_flow(|number, sample| lose_casinos(number, sample, Some(Champion)));
    assert_eq!(phase, RolloutPhase::RolledBack);
}

#[test]
fn a_small_flow_gets_more_than_a_week_to_collect_its_differences() {
    let (phase, day) = shadow_small_flow(|number, sample| {
        unlabelled(sample);
        let right = if number.is_multiple_of(38) { Challenger } else { Champion };
        let comparison = match number % 19 {
            0 => Comparison::Changed(reviewed(number, Some(right))),
            _ => Comparison::Kept,
        };
        sample.comparison = (sample.arm == Arm::Control).then_some(comparison);
    });
    assert_eq!(phase, RolloutPhase::Canary);
    assert!(day >= 7, "{day}");
}

/// Lets the champion review a fifth of the decisions, and the challenger decline them as a class.
fn decline_unsure(class: &str, number: usize, sample: &mut Sample) {
    unlabelled(sample);
    match (number % 5, sample.arm) {
        (0, Arm::Canary) => {
            sample.class = Some(class.to_owned());
            sample.action = Action::Decline;
        }
        (0, Arm::Control) => sample.action = Action::Review,
        _ => {}
    }
}

#[test]
fn reviewers_judge_the_declines_of_an_added_class() {
    let shadow = |class: &str, right: Option<RightSide>| {
        let mut cluster = start_defaults(json!({}), false);
        cluster.send(2_000, |number, sample| {
            decline_unsure(class, number, sample);
            if sample.action == Action::Review {
                sample.comparison = Some(Comparison::Declined(reviewed(number, right)));
            }
        });
        cluster.tick(STEP_MS);
        cluster
    };

    let waiting = shadow("crypto", None);
    assert_eq!(waiting.state.phase, RolloutPhase::Shadow);
    assert_eq!(wanted_reviews(&waiting.rollout(), &waiting.evidence).len(), 12);
    assert_eq!(shadow("crypto", Some(Neither)).state.phase, RolloutPhase::RolledBack);
    assert_eq!(shadow("farm", None).state.phase, RolloutPhase::RolledBack, "no class is added");

    let mut good = shadow("crypto", Some(Challenger));
    for _ in 0..4 {
        assert_eq!(good.state.phase, RolloutPhase::Canary);
        good.send(2_000, |number, sample| decline_unsure("crypto", number, sample));
        good.tick(STEP_MS);
    }

    // The watch compares the same rates.
    good.send(2_000, |number, sample| decline_unsure("crypto", number, sample));
    good.tick(STEP_MS);
    assert_eq!(good.state.phase, RolloutPhase::Champion);
}

/// Sends decisions of which a fifth is reviewed, and one confident answer in 20 is audited.
/// `is_right` gets the arm and the stratum.
fn review_and_audit(is_right: fn(Arm, Stratum) -> bool) -> Cluster {
    let mut cluster = start(false);
    cluster.send(5_000, |number, sample| {
        unlabelled(sample);
        let (stratum, origin) = match number % 25 {
            0..5 => (Stratum::Unsure, Some(LabelOrigin::Review)),
            5 => (Stratum::Confident, Some(LabelOrigin::Random)),
            _ => (Stratum::Confident, None),
        };
        sample.stratum = Some(stratum);
        sample.origin = origin;
        sample.label = origin.map(|_| is_right(sample.arm, stratum));
    });
    cluster
}

#[test]
fn an_audit_weighs_as_much_as_the_answers_that_it_stands_for() {
    let mut better =
        review_and_audit(|arm, stratum| (arm == Arm::Canary) == (stratum == Stratum::Confident));
    assert_eq!(better.waits(STEP_MS), []);
    assert_eq!(better.state.phase, RolloutPhase::Champion);

    let mut worse =
        review_and_audit(|arm, stratum| (arm == Arm::Canary) == (stratum == Stratum::Unsure));
    worse.tick(STEP_MS);
    assert_eq!(worse.state.phase, RolloutPhase::RolledBack);
    assert_eq!(verify(&worse.state).conclusion, Conclusion::Equal);
}

#[test]
fn corrections_alone_neither_roll_back_nor_satisfy_a_listed_guardrail() {
    let fields = json!({"steps": [{"share": 50, "samples_min": 100}],
        "guardrails": [{"measure": "misclassification"}], "without_guardrails": ["brier"]});
    let mut cluster = Cluster::started(fields, 3);
    cluster.send(1_000, |number, sample| {
        unlabelled(sample);
        if number < 200 {
            sample.origin = Some(LabelOrigin::Correction);
            sample.label = Some(sample.arm == Arm::Control);
        }
    });
    assert_eq!(cluster.waits(STEP_MS), [WaitKind::Labels]);
}

#[test]
fn latency_is_compared_without_the_hits_of_the_cache() {
    let phase_with = |canary_us: u64| {
        let mut cluster = start(false);
        cluster.send(1_000, |number, sample| {
            unlabelled(sample);
            sample.is_untimed = sample.arm == Arm::Control && number % 5 != 1;
            sample.latency_us = match sample.arm {
                Arm::Canary => canary_us,
                Arm::Control if sample.is_untimed => 100,
                Arm::Control => 10_000,
            };
        });
        cluster.tick(STEP_MS);
        cluster.state.phase
    };
    assert_eq!(phase_with(10_000), RolloutPhase::Champion);
    assert_eq!(phase_with(50_000), RolloutPhase::RolledBack);
}
