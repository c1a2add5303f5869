//! The counts of a backtest that need only the outcomes of both sides.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::LabelValue;
use verdict_decisions::Session;

use super::declines::Declines;
use super::impact::ImpactCounts;
use super::options::Plan;
use super::report::Observation;
use super::segments::Segments;
use super::{
    BacktestCosts, BacktestExample, BacktestSide, BacktestTally, Case, Compared, DayOfReviews,
    Decided, Disposition, OutcomeChange, OutcomeTally, ReplayProof, ReviewLoad,
};

const DAY_MS: i64 = 86_400_000;
/// Maximum days in a report.
const DAYS_MAX: i64 = 400;
/// Maximum examples with the same outcomes and label.
const EXAMPLES_MAX: usize = 2;
/// Maximum examples of a failed proof, and rules of an example.
const LISTED_MAX: usize = 10;

/// The base's and the draft's outcome.
type Pair = (Disposition, Disposition);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Totals {
    #[serde(with = "super::pairs")]
    pairs: BTreeMap<Pair, BacktestTally>,
    /// The decisions that one side reviews, by their day since 1970.
    #[serde(with = "super::pairs")]
    reviews: BTreeMap<(i64, Pair), u64>,
    /// By outcomes and by whether the label is positive, the largest amount first.
    #[serde(with = "super::pairs")]
    examples: BTreeMap<(Pair, Option<bool>), Vec<BacktestExample>>,
    pub period: Option<[TimestampMs; 2]>,
    /// The decisions whose outcome the history has.
    pub with_outcome: u64,
    pub without_amount: u64,
    pub proof: ReplayProof,
    pub segments: Segments,
    pub declines: Declines,
    pub impact: ImpactCounts,
}

/// Returns the date of a time in UTC.
pub(super) fn day_text(time: TimestampMs) -> String {
    time.to_string().split('T').next().unwrap_or_default().to_owned()
}

fn day_of(time: TimestampMs) -> i64 {
    time.0.div_euclid(DAY_MS)
}

fn date_of(day: i64) -> String {
    day_text(TimestampMs(day.saturating_mul(DAY_MS)))
}

/// Describes a decision with the results before and after.
fn example(
    case: &Case<'_>,
    amount: Option<f64>,
    (from, to): Pair,
    sides: [Option<&Decided>; 2],
) -> BacktestExample {
    let decisions = sides.map(|decided| decided?.as_ref().ok());
    let [rules_before, rules_after] = decisions.map(|decided| {
        let hits = decided.into_iter().flat_map(|decided| &decided.hits);
        hits.take(LISTED_MAX).map(ToString::to_string).collect()
    });
    let fault = sides.into_iter().rev().find_map(|it| it?.as_ref().err()?.faults.first());
    BacktestExample {
        id: case.past.id.chars().take(200).collect(),
        as_of: case.past.as_of,
        from,
        to,
        label: case.facts.fate().label(),
        amount,
        risk_score: decisions[1].and_then(|decided| decided.risk_score),
        rules_before,
        rules_after,
        rejection: fault.map(|fault| format!("{}: {}", fault.path, fault.message)),
    }
}

/// Returns the place of an example among others: the largest first, and then the oldest.
fn rank_example(kept: &[BacktestExample], amount: Option<f64>, at: TimestampMs) -> usize {
    kept.partition_point(|other| (other.amount, Reverse(other.as_of)) >= (amount, Reverse(at)))
}

impl Totals {
    pub fn new(plan: &Plan) -> Self {
        Self { segments: Segments::new(plan), ..Self::default() }
    }

    /// Compares the base's outcome with the recorded one.
    pub fn prove(
        &mut self,
        case: &Case<'_>,
        compared: &Compared,
        seen: Observation,
        base: &[u8; 32],
    ) {
        let (Some(recorded), proof) = (case.past_outcome(), &mut self.proof) else { return };
        if case.decided_by.is_some_and(|hash| hash != *base) {
            proof.not_replayed += 1;
            return;
        }
        proof.replayed += 1;
        if compared.base_outcome != Some(recorded) {
            proof.differing += 1;
            if proof.examples.len() < LISTED_MAX {
                let pair = (Some(recorded).into(), seen.from);
                proof.examples.push(example(
                    case,
                    compared.amount,
                    pair,
                    [None, compared.base.as_ref()],
                ));
            }
        }
    }

    pub fn add(
        &mut self,
        plan: &Plan,
        case: &Case<'_>,
        compared: &Compared,
        seen: Observation,
        sessions: &[&Session],
    ) {
        let (at, pair) = (case.past.as_of, (seen.from, seen.to));
        self.pairs.entry(pair).or_default().add(seen);
        self.extend_period(at);
        self.with_outcome += u64::from(case.past.outcome.is_some());
        if seen.from == Disposition::Review || seen.to == Disposition::Review {
            *self.reviews.entry((day_of(at), pair)).or_default() += 1;
        }
        self.segments.add(plan, sessions, seen);
        // The base's unit is the one by which the history drew its control group.
        let unit = sessions.iter().rev().find_map(|session| session.unit());
        self.declines.add(case, seen, unit.unwrap_or(&case.past.id));

        let is_positive = seen.fate.label().map(|label| label == LabelValue::Positive);
        let is_error = is_positive.is_some_and(|is_positive| is_positive != seen.to.is_flagged());
        if seen.from != seen.to || is_error || seen.to == Disposition::Rejected {
            let kept = self.examples.entry((pair, is_positive)).or_default();
            let place = rank_example(kept, compared.amount, at);
            if place < EXAMPLES_MAX {
                let sides = [compared.base.as_ref(), compared.draft.as_ref()];
                kept.insert(place, example(case, compared.amount, pair, sides));
                kept.truncate(EXAMPLES_MAX);
            }
        }
    }

    fn extend_period(&mut self, at: TimestampMs) {
        let [first, last] = self.period.unwrap_or([at; 2]);
        self.period = Some([first.min(at), last.max(at)]);
    }

    pub fn merge(&mut self, other: Self) {
        for (pair, tally) in other.pairs {
            let own = self.pairs.entry(pair).or_default();
            *own = own.merged(tally);
        }
        for (day, count) in other.reviews {
            *self.reviews.entry(day).or_default() += count;
        }
        for (kind, examples) in other.examples {
            let kept = self.examples.entry(kind).or_default();
            for example in examples {
                kept.insert(rank_example(kept, example.amount, example.as_of), example);
            }
            kept.truncate(EXAMPLES_MAX);
        }
        other.period.into_iter().flatten().for_each(|at| self.extend_period(at));
        self.with_outcome += other.with_outcome;
        self.without_amount += other.without_amount;
        self.proof.replayed += other.proof.replayed;
        self.proof.differing += other.proof.differing;
        self.proof.not_replayed += other.proof.not_replayed;
        self.proof.examples.extend(other.proof.examples);
        self.proof.examples.sort_by_key(|example| example.as_of);
        self.proof.examples.truncate(LISTED_MAX);
        self.segments.merge(other.segments);
        self.declines.merge(other.declines);
        self.impact.merge(other.impact);
    }

    /// Returns the decisions whose outcomes before and after meet a condition.
    pub fn sum(&self, is_wanted: impl Fn(Disposition, Disposition) -> bool) -> BacktestTally {
        let wanted = self.pairs.iter().filter(|((from, to), _)| is_wanted(*from, *to));
        wanted.fold(BacktestTally::default(), |sum, (_, tally)| sum.merged(*tally))
    }

    pub fn changes(&self) -> Vec<OutcomeChange> {
        let all = self.pairs.iter().map(|(&(from, to), &tally)| OutcomeChange { from, to, tally });
        let mut changes: Vec<OutcomeChange> = all.filter(|it| it.from != it.to).collect();
        changes.sort_by_key(|change| Reverse(change.tally.count));
        changes
    }

    /// Returns the changes first, and then the errors that both sides make.
    pub fn examples(&self) -> Vec<BacktestExample> {
        let mut examples: Vec<BacktestExample> =
            self.examples.values().flatten().cloned().collect();
        examples.sort_by_key(|example| example.from == example.to);
        examples
    }

    /// Returns the results of the side whose outcome `pick` takes from a pair.
    pub fn side(
        &self,
        pick: fn(Disposition, Disposition) -> Disposition,
        costs: Option<BacktestCosts>,
    ) -> BacktestSide {
        let with = |outcome| self.sum(|from, to| pick(from, to) == outcome);
        let (approved, reviewed) = (with(Disposition::Approve), with(Disposition::Review));
        let flagged = self.sum(|from, to| pick(from, to).is_flagged());
        let outcomes =
            Disposition::ALL.map(|outcome| OutcomeTally { outcome, tally: with(outcome) });
        let mut by_day: BTreeMap<i64, u64> = BTreeMap::new();
        for (&(day, (from, to)), count) in &self.reviews {
            if pick(from, to) == Disposition::Review {
                *by_day.entry(day).or_default() += count;
            }
        }
        let peak = by_day.into_iter().max_by_key(|(day, count)| (*count, Reverse(*day)));
        let days = self.period.map_or(1, |[first, last]| day_of(last) - day_of(first) + 1);
        let reviews = (reviewed.positives + reviewed.negatives) as f64;
        let (missed, alarms) = (approved.positives as f64, flagged.negatives as f64);
        BacktestSide {
            outcomes: outcomes.into(),
            caught: flagged.positives,
            missed: approved.positives,
            false_alarms: flagged.negatives,
            amount_caught: flagged.positive_amount,
            amount_missed: approved.positive_amount,
            amount_false_alarms: flagged.negative_amount,
            cost: costs.map(|costs| costs.total(missed, approved.positive_amount, alarms, reviews)),
            reviews: ReviewLoad {
                mean: reviewed.count as f64 / days as f64,
                peak: peak.map_or(0, |(_, count)| count),
                peak_day: peak.map(|(day, _)| date_of(day)),
            },
            ..BacktestSide::default()
        }
    }

    pub fn days(&self) -> Vec<DayOfReviews> {
        let Some([first, last]) = self.period.map(|period| period.map(day_of)) else {
            return Vec::new();
        };
        let first = first.max(last - DAYS_MAX + 1);
        let empty = |day| DayOfReviews { day: date_of(day), base: 0, draft: 0 };
        let mut days: Vec<DayOfReviews> = (first..=last).map(empty).collect();
        for (&(day, (from, to)), count) in self.reviews.iter().filter(|((day, _), _)| *day >= first)
        {
            let day = &mut days[(day - first) as usize];
            day.base += count * u64::from(from == Disposition::Review);
            day.draft += count * u64::from(to == Disposition::Review);
        }
        days
    }
}
