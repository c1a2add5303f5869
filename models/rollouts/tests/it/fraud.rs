//! The defaults on rare fraud, where chargebacks are late and a declined payment gets none.

use std::collections::VecDeque;

use serde_json::{Value as Json, json};
use verdict_config::definition::{RolloutAction, RolloutPhase};
use verdict_config::time::{DAY_MS, HOUR_MS};
use verdict_rollouts::evidence::Action::{Approve, Decline, Review};
use verdict_rollouts::evidence::{Action, Arm, Sample};
use verdict_rollouts::pace::find_unreachable_step;
use verdict_rollouts::proof::{Conclusion, verify};
use verdict_rollouts::{ReviewLoad, WaitKind, find_late_harm, review_load};
use verdict_stats::random::SeededRandom;

use crate::cluster::Cluster;

const CHARGEBACK_MS: i64 = 3 * DAY_MS;
const MATURITY_MS: i64 = 20 * DAY_MS;

/// A share of the payments, with the actions of challenger and champion. Both approve all others.
#[derive(Clone, Copy)]
struct Kind {
    share: f64,
    is_fraud: bool,
    actions: [Action; 2],
}

const fn fraud(share: f64, actions: [Action; 2]) -> Kind {
    Kind { share, is_fraud: true, actions }
}

const fn good(share: f64, actions: [Action; 2]) -> Kind {
    Kind { share, is_fraud: false, actions }
}

/// A counted sample that changes at a time.
struct Pending {
    due_ms: i64,
    before: Sample,
    after: Sample,
}

struct Shop {
    cluster: Cluster,
    random: SeededRandom,
    hourly: u32,
    chargebacks: VecDeque<Pending>,
    maturing: VecDeque<Pending>,
    exposures: Vec<u32>,
}

fn backtest() -> Json {
    let rates = json!({"review_rate": 0.01, "decline_rate": 0.005});
    json!({"predicted": {"champion": rates, "challenger": rates}})
}

impl Shop {
    fn open(fields: Json, hourly: u32) -> Self {
        let mut cluster = Cluster::started(fields, 1);
        cluster.state.is_paced = true;
        cluster.state.adds_guardrails = true;
        cluster.guardrails = cluster.definition.guardrails(&cluster.state).into_owned();
        cluster.evidence.label_delay.0 = MATURITY_MS;

        Self {
            cluster,
            random: SeededRandom::new(1, 1),
            hourly,
            chargebacks: VecDeque::new(),
            maturing: VecDeque::new(),
            exposures: Vec::new(),
        }
    }

    fn promoted(fields: Json) -> Self {
        let mut shop = Self::open(fields, 20);
        while shop.cluster.state.phase != RolloutPhase::Champion {
            shop.cluster.operate(RolloutAction::Force);
        }
        shop
    }

    fn pay(&mut self, kind: Kind) {
        let Some(traffic) = self.cluster.state.traffic.clone() else { return };
        let share = f64::from(traffic.share.positions()) / 100_000.0;
        let position = self.random.unit();
        let arms = if traffic.shadow {
            vec![Arm::Canary, Arm::Control]
        } else if position < 2.0 * share {
            vec![if position < share { Arm::Canary } else { Arm::Control }]
        } else {
            return;
        };

        let is_shadow = self.cluster.state.phase == RolloutPhase::Shadow;
        let serving = if is_shadow { Arm::Control } else { arms[0] };
        let is_silent_stop = kind.actions[serving as usize] == Decline;
        let label = (!is_silent_stop).then_some(kind.is_fraud);
        let group = self.random.bits() as u8;
        let now = self.cluster.now.0;

        for arm in arms {
            let action = kind.actions[arm as usize];
            let young = Sample {
                epoch: self.cluster.state.epoch,
                arm,
                group,
                action,
                other: traffic.shadow.then_some(kind.actions[1 - arm as usize]),
                score: Some([0.01, 0.3, 0.9][action as usize]),
                is_young: true,
                is_silent_stop,
                ..Sample::default()
            };
            let reported = Sample { label: label.filter(|is_fraud| *is_fraud), ..young.clone() };
            let mature = Sample { label, is_young: false, ..young.clone() };

            self.cluster.count(0, young.clone());
            self.chargebacks.push_back(Pending {
                due_ms: now + CHARGEBACK_MS,
                before: young,
                after: reported.clone(),
            });
            self.maturing.push_back(Pending {
                due_ms: now + MATURITY_MS,
                before: reported,
                after: mature,
            });
        }
    }

    fn run(&mut self, hours: u32, kinds: &[Kind]) -> RolloutPhase {
        for _ in 0..hours {
            for _ in 0..self.hourly {
                let kind = kinds.iter().find(|kind| self.random.unit() < kind.share).copied();
                self.pay(kind.unwrap_or(good(1.0, [Approve; 2])));
            }

            let tally = &mut self.cluster.evidence.nodes[0].tally;
            for queue in [&mut self.chargebacks, &mut self.maturing] {
                let due = queue.partition_point(|pending| pending.due_ms <= self.cluster.now.0);
                for pending in queue.drain(..due) {
                    tally.add(&self.cluster.guardrails, &pending.after);
                    tally.remove(&self.cluster.guardrails, &pending.before);
                }
            }

            if self.cluster.tick(HOUR_MS).transition(self.cluster.now).is_some() {
                assert_ne!(verify(&self.cluster.state).conclusion, Conclusion::Different);
                self.exposures.push(self.cluster.exposure());
            }
        }
        self.cluster.state.phase
    }

    #[track_caller]
    fn assert_withdrawn(&self, cause: &str) {
        let state = &self.cluster.state;
        assert_eq!(state.phase, RolloutPhase::RolledBack, "{}", state.last.reason);
        assert!(state.last.reason.contains(cause), "{}", state.last.reason);
    }
}

#[test]
fn default_steps_follow_the_traffic_and_wait_for_no_label() {
    for (fields, hourly, hours, exposures) in [
        (json!({}), 20, 40, vec![50, 100]),
        (backtest(), 20, 10, vec![50, 100]),
        (json!({}), 2_500, 4, vec![5, 25, 50, 100]),
    ] {
        let mut shop = Shop::open(fields, hourly);
        shop.run(hours, &[fraud(0.005, [Decline; 2])]);
        assert_eq!(shop.exposures, exposures);
    }
}

#[test]
fn a_blind_model_is_withdrawn_before_it_decides() {
    let mut shop = Shop::open(json!({}), 20);
    shop.run(7 * 24, &[fraud(0.01, [Approve, Decline])]);
    shop.assert_withdrawn("lost_declines");
    assert_eq!(shop.exposures, [0]);
}

#[test]
fn a_blind_model_is_withdrawn_also_if_the_champion_only_reviews() {
    let mut shop = Shop::open(json!({}), 20);
    shop.run(7 * 24, &[good(0.01, [Approve, Review]), fraud(0.001, [Approve, Review])]);
    shop.assert_withdrawn("reviews or declines 0 requests");
    assert_eq!(shop.exposures, [0]);
}

#[test]
fn early_chargebacks_take_a_promotion_back() {
    let mut shop = Shop::promoted(backtest());
    shop.run(12 * 24, &[fraud(0.01, [Approve, Decline])]);
    shop.assert_withdrawn("missed_rate");
}

#[test]
fn saved_reviews_excuse_only_the_fraud_that_the_scores_admit() {
    let lost = fraud(0.01, [Approve, Review]);
    let mut shop = Shop::promoted(backtest());
    shop.hourly = 100;
    shop.run(12 * 24, &[lost]);
    shop.assert_withdrawn("missed_rate");

    let mut shop = Shop::promoted(backtest());
    shop.hourly = 100;
    assert_eq!(shop.run(12 * 24, &[lost, good(0.1, [Approve, Review])]), RolloutPhase::Champion);
}

#[test]
fn a_model_whose_gains_have_no_labels_outlasts_the_whole_watch() {
    let kinds = [
        fraud(0.015, [Decline, Approve]),
        fraud(0.006, [Approve, Review]),
        fraud(0.002, [Review, Decline]),
    ];
    let mut shop = Shop::open(json!({}), 20);
    assert_eq!(shop.run(34 * 24, &kinds), RolloutPhase::Champion);
    assert!(shop.cluster.state.awaits_labels());
    assert_eq!(shop.run(2 * 24, &kinds), RolloutPhase::Completed);
}

#[test]
fn many_further_declines_wait_in_shadow_until_chargebacks_explain_them() {
    for (kind, expected) in [
        (good(0.1, [Decline, Approve]), RolloutPhase::Shadow),
        (fraud(0.1, [Decline, Approve]), RolloutPhase::Canary),
    ] {
        let mut shop = Shop::open(json!({}), 20);
        shop.run(2 * 24, &[kind]);
        assert_eq!(shop.cluster.waits(0), [WaitKind::Labels]);
        assert_eq!(shop.run(11 * 24, &[kind]), expected);
    }
}

#[test]
fn rates_are_compared_with_the_backtest() {
    let flood = [good(0.15, [Review, Approve])];
    let mut shop = Shop::open(backtest(), 1_000);
    shop.run(1, &flood);
    shop.assert_withdrawn("review_rate");

    let mut expected = backtest();
    expected["predicted"]["challenger"]["review_rate"] = json!(0.15);
    assert_eq!(Shop::open(expected, 1_000).run(6, &flood), RolloutPhase::Champion);
}

#[test]
fn a_listed_guardrail_does_not_let_a_flood_of_reviews_pass() {
    let mut fields = backtest();
    fields["guardrails"] = json!([{"measure": "decline_rate", "tolerance": 0.5}]);
    let flood = [good(0.01, [Review; 2]), good(0.5, [Review, Approve])];
    assert_eq!(Shop::open(fields, 1_000).run(6, &flood), RolloutPhase::RolledBack);
}

#[test]
fn doubled_reviews_are_reported_under_any_guardrails() {
    for (more, is_doubled) in [(0.001, false), (0.03, true)] {
        let mut shop = Shop::promoted(json!({"guardrails": [{"measure": "error_rate"}]}));
        shop.hourly = 3_000;
        shop.run(1, &[good(0.01, [Review; 2]), good(more, [Review, Approve])]);

        let load = review_load(&shop.cluster.rollout(), &shop.cluster.evidence);
        assert_eq!(matches!(load, ReviewLoad::Doubled(_)), is_doubled, "{load:?}");
    }
}

#[test]
fn a_late_edit_or_many_later_promotions_complete_the_watch() {
    for (successors, hours, expected) in [
        (31, 1, RolloutPhase::Champion),
        (32, 1, RolloutPhase::Completed),
        (0, 1, RolloutPhase::Failed),
        (0, 30, RolloutPhase::Completed),
    ] {
        let mut cluster = Shop::promoted(json!({})).cluster;
        cluster.evidence.obsolete = Some("alias/risk was changed".to_owned());
        cluster.evidence.successors = successors;
        cluster.tick(hours * HOUR_MS);
        assert_eq!(cluster.state.phase, expected);
    }
}

/// Returns a watch whose version was replaced before its first chargeback, a week later.
fn replaced_after(kind: Kind) -> Shop {
    let mut shop = Shop::promoted(backtest());
    shop.hourly = 200;
    shop.run(2 * 24, &[kind]);

    shop.cluster.evidence.obsolete = Some("alias/risk was changed".to_owned());
    shop.cluster.evidence.successors = 1;
    shop.run(7 * 24, &[]);
    assert!(shop.cluster.state.awaits_labels());
    shop
}

#[test]
fn the_watch_of_a_replaced_version_lasts_until_its_labels_are_mature() {
    let mut shop = replaced_after(fraud(0.01, [Review; 2]));
    assert_eq!(find_late_harm(&shop.cluster.rollout(), &shop.cluster.evidence), None);
    assert_eq!(shop.run(12 * 24, &[]), RolloutPhase::Champion);
    assert_eq!(shop.run(2 * 24, &[]), RolloutPhase::Completed);
}

#[test]
fn a_replaced_version_with_late_harm_is_reported_and_withdrawn_if_it_returns() {
    let mut shop = replaced_after(fraud(0.01, [Approve, Decline]));
    let harm = find_late_harm(&shop.cluster.rollout(), &shop.cluster.evidence);
    assert!(harm.unwrap().contains("missed_rate"));

    shop.cluster.evidence.obsolete = None;
    shop.cluster.evidence.successors = 0;
    shop.run(1, &[]);
    shop.assert_withdrawn("missed_rate");
}

#[test]
fn a_step_that_the_traffic_cannot_fill_is_named() {
    let find =
        |fields, daily| find_unreachable_step(&Cluster::registered(fields, 1).definition, daily);
    let steps = json!({"steps": [{"share": 100, "shadow": true}, {"share": 1}]});

    assert_eq!(find(json!({}), 500.0), None);
    assert!(find(json!({}), 10.0).unwrap().starts_with("step 1 needs 250"));
    assert!(find(steps.clone(), 500.0).unwrap().starts_with("step 2 needs 1000"));
    assert_eq!(find(steps, 20_000.0), None);
}
