//! The backtest of whole decisions: each model with its thresholds, and the flow's rules.
//!
//! A better model trades errors: it may review more good payments to stop a new fraud. So a gate
//! fails only if its kind of error rises significantly, and the gains do not pay for it.

use verdict_config::definition::{DecisionComparison, DecisionMeasures, GateResult, Outcome};
use verdict_engines::{Model, NeuralError};
use verdict_stats::testing::normal_critical;

use crate::declines::Declines;
use crate::policy::{Policy, odds};
use crate::report::{measured, result, round};
use crate::rows::{Row, Table, total_weight};
use crate::set::SetRow;
use crate::traffic::Traffic;

/// The chance that one gate stops a challenger that is as good as its champion.
const ALPHA: f64 = 0.025;
/// The default of `gates.declines_let_in_max`.
const LET_IN_SHARE_MAX: f64 = 0.1;
/// The share of the champion's probability from which a challenger still knows a fraud.
const KNOWN_RISK_SHARE: f64 = 0.5;
/// The factor by which reviews may exceed the review share, or the champion's higher one.
const REVIEW_EXCESS_MAX: f64 = 1.2;
/// The further errors of each kind that a job accepts with a loss, as a share of the champion's.
const ACCEPTED_RISE: f64 = 0.25;

/// The models of a backtest.
pub struct Rivals<'a> {
    pub champion: &'a Model,
    /// The challenger before it learnt the test rows.
    pub tested: &'a Model,
    pub challenger: &'a Model,
}

/// The rows and the limits of a backtest.
pub struct Backtest<'a> {
    pub table: &'a Table<'a>,
    pub test: &'a [Row<'a>],
    pub traffic: &'a Traffic<'a>,
    pub declines: &'a Declines<'a>,
    /// The champion's policy.
    pub policy: Policy,
    pub let_in_max: Option<f64>,
    /// Whether a slightly worse challenger may pass, as after an erasure.
    pub accepts_loss: bool,
}

/// What one decision with a label adds to each measure.
#[derive(Clone, Copy, Default)]
struct Effect {
    missed: f64,
    money_missed: f64,
    true_declines: f64,
    false_declines: f64,
    false_reviews: f64,
}

/// The effects of the same rows with both models.
struct Pairs<'a> {
    champion: &'a [Effect],
    challenger: &'a [Effect],
    /// The share of the champion's errors by which the challenger's may be higher.
    tolerance: f64,
}

type Measure<'a> = &'a dyn Fn(&Effect) -> f64;

impl Backtest<'_> {
    /// Returns the comparison, and adds its gates.
    pub fn run(
        &self,
        rivals: &Rivals<'_>,
        gates: &mut Vec<GateResult>,
    ) -> Result<DecisionComparison, NeuralError> {
        let old_risks = self.risks(rivals.champion, &self.traffic.rows)?;
        let new_risks = self.risks(rivals.challenger, &self.traffic.rows)?;

        let moves_thresholds = self.traffic.plan.moves && self.policy.can_move();
        let mut new_policy = self.policy;
        let mut tested_policy = self.policy;
        let mut fair_policy = self.policy;
        if moves_thresholds {
            let tested_risks = self.risks(rivals.tested, &self.traffic.rows)?;
            tested_policy.thresholds = self.traffic.choose_thresholds(&tested_risks);
            new_policy.thresholds = self.traffic.choose_thresholds(&new_risks);

            // A champion must not win by more reviews or declines than the learning object wants.
            let critical = self.policy.thresholds[2].max(tested_policy.thresholds[2]);
            let thresholds = self.traffic.hold_review_share(&old_risks, critical);
            fair_policy = self.policy.with_thresholds(thresholds);
        }

        let served = self.decide_test(rivals.champion, self.policy)?;
        let pairs = Pairs {
            champion: &self.decide_test(rivals.champion, fair_policy)?,
            challenger: &self.decide_test(rivals.tested, tested_policy)?,
            tolerance: if self.accepts_loss { ACCEPTED_RISE } else { 0.0 },
        };
        let tested = total_weight(self.test);
        let mut comparison = DecisionComparison {
            tested: tested.round(),
            frauds: (tested * self.table.shares(self.test)[self.table.risk_class()]).round(),
            traffic_rows: self.traffic.rows.len() as u64,
            moves_thresholds,
            champion: self.measure(self.policy, &served, &old_risks),
            challenger: self.measure(new_policy, pairs.challenger, &new_risks),
            ..DecisionComparison::default()
        };
        let forgotten = self.count_let_in(rivals.challenger, new_policy, &mut comparison)?;

        gates.extend(self.judge_errors(&pairs, tested_policy, &comparison));
        gates.push(self.judge_let_in(&comparison, forgotten));
        Ok(comparison)
    }

    fn risks(&self, model: &Model, rows: &[&SetRow]) -> Result<Vec<f64>, NeuralError> {
        Ok(self.table.risks(&self.table.predict(model, rows)?))
    }

    fn decide_test(&self, model: &Model, policy: Policy) -> Result<Vec<Effect>, NeuralError> {
        let positive = self.table.risk_class();
        let mut effects = Vec::new();
        for (row, scores) in self.test.iter().zip(self.table.score(model, self.test)?) {
            let outcome = policy.decide(f64::from(scores[positive]), &row.stored.context);
            let is_fraud = row.class == positive;
            let is_approved = outcome == Outcome::Approve;
            let is_declined = outcome >= Outcome::Decline;

            let count = |holds: bool| if holds { row.weight } else { 0.0 };
            effects.push(Effect {
                missed: count(is_fraud && is_approved),
                money_missed: count(is_fraud && is_approved) * self.traffic.money(row.stored),
                true_declines: count(is_fraud && is_declined),
                false_declines: count(!is_fraud && is_declined),
                false_reviews: count(!is_fraud && !is_approved && !is_declined),
            });
        }
        Ok(effects)
    }

    fn measure(&self, policy: Policy, effects: &[Effect], risks: &[f64]) -> DecisionMeasures {
        let mut all = 0.0;
        let mut challenged = 0.0;
        let mut reviewed = 0.0;
        let mut declined = 0.0;
        for (row, risk) in self.traffic.rows.iter().zip(risks) {
            let weight = row.context.traffic;
            all += weight;
            match policy.decide(*risk, &row.context) {
                Outcome::Approve => {}
                Outcome::Challenge => challenged += weight,
                Outcome::Review => reviewed += weight,
                Outcome::Decline | Outcome::Block => declined += weight,
            }
        }

        let tidy = |value: f64| round(value).unwrap_or(0.0);
        let money_missed = sum(effects, &|effect| effect.money_missed);
        let has_money = self.test.iter().any(|row| row.stored.context.money.is_some());
        DecisionMeasures {
            thresholds: if policy.can_move() {
                policy.thresholds
            } else {
                policy.thresholds.map(tidy)
            },
            missed: tidy(sum(effects, &|effect| effect.missed)),
            money_missed: round(money_missed).filter(|_| has_money),
            false_declines: tidy(sum(effects, &|effect| effect.false_declines)),
            challenge_rate: tidy(challenged / all),
            review_rate: tidy(reviewed / all),
            decline_rate: tidy(declined / all),
        }
    }

    /// Counts the declines that depend on the model, and returns how many the challenger has forgotten.
    fn count_let_in(
        &self,
        challenger: &Model,
        policy: Policy,
        comparison: &mut DecisionComparison,
    ) -> Result<f64, NeuralError> {
        let mut forgotten = 0.0;
        let Declines { rows, risks } = self.declines;
        for ((row, old), new) in rows.iter().zip(risks).zip(self.risks(challenger, rows)?) {
            let is_declined =
                |risk: f64| self.policy.decide(risk, &row.context) >= Outcome::Decline;
            if is_declined(*old) && !is_declined(0.0) {
                let is_let_in = policy.decide(new, &row.context) == Outcome::Approve;
                comparison.declines += 1.0;
                comparison.declines_let_in += f64::from(is_let_in);

                // A large attack can fill the reviews with likelier fraud. It must still be learnt.
                let is_displaced = comparison.moves_thresholds && new >= KNOWN_RISK_SHARE * old;
                forgotten += f64::from(is_let_in && !is_displaced);
            }
        }
        Ok(forgotten)
    }

    fn judge_errors(
        &self,
        pairs: &Pairs<'_>,
        policy: Policy,
        comparison: &DecisionComparison,
    ) -> Vec<GateResult> {
        // A threshold states a price in frauds: a decline from 0.8 on accepts one error for four frauds.
        let mean_fraud = self.traffic.mean_fraud;
        let [_, high, critical] = policy.thresholds;
        let decline_price = odds(critical).min(self.traffic.cost_false_decline() / mean_fraud);
        let review_price = odds(high).min(decline_price);

        let friction = |effect: &Effect| {
            decline_price * effect.false_declines + review_price * effect.false_reviews
        };
        let cost = |effect: &Effect| effect.missed + friction(effect);
        let money_cost = |effect: &Effect| effect.money_missed + mean_fraud * friction(effect);
        let decline_cost =
            |effect: &Effect| decline_price * effect.false_declines - effect.true_declines;
        let review_cost = |effect: &Effect| {
            effect.missed + review_price * (effect.false_reviews + effect.false_declines)
        };

        // Thresholds that move hold the share in the traffic, so a test's few reviews differ by chance.
        let tolerance = if comparison.moves_thresholds { REVIEW_EXCESS_MAX - 1.0 } else { 0.0 };
        let tolerant = Pairs { tolerance: pairs.tolerance.max(tolerance), ..*pairs };

        let mut gates = vec![
            pairs.judge("missed_fraud", "Approved frauds", &|effect| effect.missed, &cost),
            pairs.judge(
                "false_declines",
                "Declined good requests",
                &|effect| effect.false_declines,
                &decline_cost,
            ),
            tolerant.judge(
                "reviews",
                "Reviewed or challenged good requests",
                &|effect| effect.false_reviews,
                &review_cost,
            ),
        ];
        if comparison.champion.money_missed.is_some() {
            let title = "Money of approved frauds";
            gates.push(pairs.judge("money", title, &|effect| effect.money_missed, &money_cost));
        }

        if comparison.moves_thresholds {
            gates.iter_mut().for_each(|gate| gate.detail += " Both review the same share here.");
        } else if let Some(share) = self.traffic.plan.review_share {
            gates.push(judge_review_share(share, comparison));
        }
        gates
    }

    fn judge_let_in(&self, comparison: &DecisionComparison, forgotten: f64) -> GateResult {
        let DecisionComparison { declines, declines_let_in: let_in, .. } = *comparison;
        let share = self.let_in_max.unwrap_or(LET_IN_SHARE_MAX);
        let limit = (share * declines).ceil();

        let mut detail = format!(
            "The challenger approves {let_in} of the champion's {declines} declines without a \
             label; gates.declines_let_in_max of {share} allows {limit}."
        );
        if forgotten < let_in {
            detail += &format!(
                " Only {forgotten} count, because the others lack room in the reviews: raise \
                 thresholds.review_share."
            );
        }
        measured(result("declines_let_in", forgotten <= limit, detail), forgotten, Some(limit))
    }
}

impl Pairs<'_> {
    fn judge(&self, name: &str, title: &str, errors: Measure<'_>, cost: Measure<'_>) -> GateResult {
        let has_more = self.has_risen(errors, self.tolerance);
        let passed = !has_more || !self.has_risen(cost, 0.0);
        let judgement = match (has_more, passed) {
            (false, _) => "That is no significant rise",
            (true, true) => {
                "That is a rise, but the cost of all its errors has not risen significantly"
            }
            (true, false) => "The rise is significant, and no other gain pays for it",
        };

        let new = sum(self.challenger, errors);
        let old = sum(self.champion, errors);
        let detail = format!(
            "{title} in the test: {new:.0} with the challenger, and {old:.0} with the champion. \
             {judgement}."
        );
        measured(result(name, passed, detail), new - old, None)
    }

    /// Tests the paired differences. For counts this is McNemar's test, with the continuity correction.
    fn has_risen(&self, measure: Measure<'_>, tolerance: f64) -> bool {
        let mut rise = -tolerance * sum(self.champion, measure);
        let mut smallest = f64::INFINITY;
        let mut variance = 0.0_f64;
        for (new, old) in self.challenger.iter().zip(self.champion) {
            let difference = measure(new) - measure(old);
            rise += difference;
            variance += difference * difference;
            if difference != 0.0 {
                smallest = smallest.min(difference.abs());
            }
        }
        rise - smallest > normal_critical(ALPHA) * variance.sqrt()
    }
}

fn sum(effects: &[Effect], measure: Measure<'_>) -> f64 {
    effects.iter().map(measure).sum()
}

/// Judges the reviews of a challenger that must keep the flow's thresholds.
fn judge_review_share(share: f64, comparison: &DecisionComparison) -> GateResult {
    let new = comparison.challenger.review_rate;
    let old = comparison.champion.review_rate;
    let limit = REVIEW_EXCESS_MAX * share.max(old);

    let mut detail = format!(
        "The challenger reviews {new:.4} of the recent traffic, and the champion {old:.4}. The \
         review share is {share}."
    );
    if new > limit {
        detail += " Set thresholds.move to true, or raise thresholds.review_share.";
    }
    measured(result("review_share", new <= limit, detail), new, Some(limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reviewed(count: usize) -> Vec<Effect> {
        let effect = |row| Effect { false_reviews: f64::from(row < count), ..Effect::default() };
        (0..200).map(effect).collect()
    }

    #[test]
    fn a_handful_of_further_errors_rejects_no_challenger() {
        for (old, new, tolerance, passes) in [
            (17, 17, 0.0, true),
            // The exact chances of five and six errors on one side are 0.031 and 0.016.
            (17, 22, 0.0, true),
            (17, 23, 0.0, false),
            (50, 65, 0.2, true),
            (50, 80, 0.2, false),
        ] {
            let pairs = Pairs { champion: &reviewed(old), challenger: &reviewed(new), tolerance };
            let reviews = |effect: &Effect| effect.false_reviews;
            assert_eq!(pairs.judge("", "", &reviews, &reviews).passed, passes, "{old}, {new}");
        }
    }
}
