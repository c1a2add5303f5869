//! The report of a backtest. A decision is *flagged* if its outcome is not `approve`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{ChangeImpact, LabelValue, Outcome};
use verdict_labels::fate::{Fate, Truth};

use super::BacktestCosts;

/// What a draft would have done, compared with a base.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BacktestReport {
    /// The name of the flow.
    pub flow: String,
    /// The source of the base's outcomes.
    pub base_kind: BaseKind,
    /// The comparison of the base with the recorded outcomes, if there are both.
    pub proof: Option<ReplayProof>,
    /// The times of the first and the last decision.
    pub period: Option<[TimestampMs; 2]>,
    /// The number of measured decisions.
    pub decisions: u64,
    /// The decisions that a model of the draft or the base has learnt. They only warm the windows.
    #[serde(default)]
    pub trained_on: u64,
    /// If the models have learnt all decisions: each model's stored metrics on its held-out rows.
    #[serde(default)]
    pub held_out: BTreeMap<String, BTreeMap<String, f64>>,
    /// The number of decisions whose outcomes differ between the base and the draft.
    pub changed: u64,
    /// These decisions by their outcomes, the most frequent first.
    pub changes: Vec<OutcomeChange>,
    /// The labels and the money of all decisions.
    pub total: BacktestTally,
    /// The column with the money. Without one, all amounts are 0.
    pub money: Option<String>,
    /// The currency of the costs and of all amounts outside `impact`, if they have one that is known.
    #[serde(default)]
    pub currency: Option<String>,
    /// Whether the money has several currencies and no reporting one. Only `impact` then has sums.
    #[serde(default)]
    pub mixes_currencies: bool,
    /// What the draft would have done to payments and their money. Older nodes do not give it.
    #[serde(default)]
    pub impact: Option<Box<ChangeImpact>>,
    /// The costs, if any is given.
    pub costs: Option<BacktestCosts>,
    /// The results before the change.
    pub base: BacktestSide,
    /// The results after the change.
    pub draft: BacktestSide,
    /// The reviews on each of the last 400 days.
    pub reviews: Vec<DayOfReviews>,
    /// The largest decisions of each kind of change and of error.
    pub examples: Vec<BacktestExample>,
    /// The results by the values of some columns.
    pub segments: Vec<BacktestSegment>,
    /// The results of thresholds on the draft's risk score, ascending, at most one in ten scores.
    pub curve: Vec<ThresholdPoint>,
    /// The threshold with the lowest cost, of all scores.
    pub best_threshold: Option<ThresholdPoint>,
    /// The decisions that were declined or blocked in the history, with those of a control group.
    pub declined: u64,
    /// Those of them that the draft does not decline, by its outcome.
    pub let_in: Vec<LetIn>,
    /// What the backtest assumes, and what it cannot know.
    pub notes: Vec<String>,
}

/// The source of the base's outcomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BaseKind {
    /// A catalogue decided each request again.
    Catalogue,
    /// The history has them. A decision without one counts as approved.
    History,
    /// All decisions count as approved.
    Approve,
}

/// The outcome of a request, or its rejection.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Disposition {
    /// The outcome `approve`.
    Approve,
    /// The outcome `challenge`.
    Challenge,
    /// The outcome `review`.
    Review,
    /// The outcome `decline`.
    Decline,
    /// The outcome `block`.
    Block,
    /// The input does not fit the flow's fields, so a node responds with an error.
    Rejected,
}

impl Disposition {
    pub(super) const ALL: [Self; 6] =
        [Self::Approve, Self::Challenge, Self::Review, Self::Decline, Self::Block, Self::Rejected];

    /// Returns the name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        ["approve", "challenge", "review", "decline", "block", "rejected"][self as usize]
    }

    pub(super) const fn is_flagged(self) -> bool {
        !matches!(self, Self::Approve | Self::Rejected)
    }
}

impl From<Option<Outcome>> for Disposition {
    fn from(outcome: Option<Outcome>) -> Self {
        match outcome {
            Some(Outcome::Approve) => Self::Approve,
            Some(Outcome::Challenge) => Self::Challenge,
            Some(Outcome::Review) => Self::Review,
            Some(Outcome::Decline) => Self::Decline,
            Some(Outcome::Block) => Self::Block,
            None => Self::Rejected,
        }
    }
}

/// What the counts need of one decision.
#[derive(Debug, Clone, Copy)]
pub(super) struct Observation {
    pub fate: Fate,
    pub amount: f64,
    /// The number of decisions that its label stands for.
    pub weight: f64,
    pub from: Disposition,
    pub to: Disposition,
}

/// The labels and the money of some decisions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BacktestTally {
    /// The number of decisions, also of those without a label.
    pub count: u64,
    /// The decisions with a positive label, such as fraud.
    pub positives: u64,
    /// The decisions with a negative label.
    pub negatives: u64,
    /// The decisions that are too young for a label, and that nobody has disputed so far.
    #[serde(default)]
    pub undisputed: u64,
    /// The decisions that will get no label, such as declined ones.
    #[serde(default)]
    pub unknowable: u64,
    /// The money of all.
    pub amount: f64,
    /// The money of the positives.
    pub positive_amount: f64,
    /// The money of the negatives.
    pub negative_amount: f64,
}

impl BacktestTally {
    /// Returns the number of decisions whose label is unknown or not mature.
    #[must_use]
    pub const fn unlabelled(self) -> u64 {
        self.count.saturating_sub(self.positives.saturating_add(self.negatives))
    }

    pub(super) fn add(&mut self, Observation { fate, amount, .. }: Observation) {
        self.count += 1;
        self.amount += amount;

        match fate.truth {
            Truth::Fraud => {
                self.positives += 1;
                self.positive_amount += amount;
            }
            Truth::Good => {
                self.negatives += 1;
                self.negative_amount += amount;
            }
            Truth::Undisputed => self.undisputed += 1,
            Truth::Unknowable => self.unknowable += 1,
        }
    }

    pub(super) fn merged(self, other: Self) -> Self {
        Self {
            count: self.count + other.count,
            positives: self.positives + other.positives,
            negatives: self.negatives + other.negatives,
            undisputed: self.undisputed + other.undisputed,
            unknowable: self.unknowable + other.unknowable,
            amount: self.amount + other.amount,
            positive_amount: self.positive_amount + other.positive_amount,
            negative_amount: self.negative_amount + other.negative_amount,
        }
    }
}

/// The replay of the base, which shows how far the backtest can be trusted.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReplayProof {
    /// The decisions that the base made in the history, and has made again.
    pub replayed: u64,
    /// Those of them with another outcome than the recorded one.
    pub differing: u64,
    /// The decisions that another version of the flow made.
    pub not_replayed: u64,
    /// The first differences: `from` is the recorded outcome, and `to` is the base's.
    pub examples: Vec<BacktestExample>,
}

/// The decisions with one pair of different outcomes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OutcomeChange {
    /// The base's outcome.
    pub from: Disposition,
    /// The draft's outcome.
    pub to: Disposition,
    /// The decisions.
    #[serde(flatten)]
    pub tally: BacktestTally,
}

/// The results of the draft or of the base.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BacktestSide {
    /// The decisions by outcome.
    pub outcomes: Vec<OutcomeTally>,
    /// The positives that are not approved.
    pub caught: u64,
    /// The approved positives.
    pub missed: u64,
    /// The negatives that are not approved.
    pub false_alarms: u64,
    /// The money of the caught positives.
    pub amount_caught: f64,
    /// The money of the missed positives.
    pub amount_missed: f64,
    /// The money of the false alarms.
    pub amount_false_alarms: f64,
    /// The cost of the decisions with a label, if costs are given.
    pub cost: Option<f64>,
    /// The load of reviews.
    pub reviews: ReviewLoad,
    /// The hits of each rule, the most frequent first.
    pub rules: Vec<RuleTally>,
    /// The average precision of `risk_score` and of each `scores.KEY`, if there are positives.
    pub average_precision: BTreeMap<String, f64>,
    /// The same with undisputed decisions as negatives, if there are any.
    #[serde(default)]
    pub average_precision_so_far: BTreeMap<String, f64>,
    /// The decisions in which a model failed, so that the flow's policy decided.
    pub model_failures: u64,
}

/// The decisions with one outcome.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OutcomeTally {
    /// The outcome.
    pub outcome: Disposition,
    /// The decisions.
    #[serde(flatten)]
    pub tally: BacktestTally,
}

/// The decisions in which a rule hit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RuleTally {
    /// The rule's name in responses.
    pub rule: String,
    /// The hits. Their positives are caught by the rule, and their negatives are its false alarms.
    #[serde(flatten)]
    pub tally: BacktestTally,
    /// The positives in which it did not hit.
    pub missed: u64,
    /// The hits in decisions whose outcome changed.
    pub changed: u64,
}

/// The reviews a day. Days are those of UTC, from the first decision to the last.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReviewLoad {
    /// The mean over all days.
    pub mean: f64,
    /// The most on one day.
    pub peak: u64,
    /// The first day with that many.
    pub peak_day: Option<String>,
}

/// The reviews on one day.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DayOfReviews {
    /// The day, such as `2026-01-31`.
    pub day: String,
    /// The base's reviews.
    pub base: u64,
    /// The draft's reviews.
    pub draft: u64,
}

/// One decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BacktestExample {
    /// Its id, or its line in the file.
    pub id: String,
    /// Its time.
    pub as_of: TimestampMs,
    /// The outcome before.
    pub from: Disposition,
    /// The outcome after.
    pub to: Disposition,
    /// Its label.
    pub label: Option<LabelValue>,
    /// Its money.
    pub amount: Option<f64>,
    /// The risk score after.
    pub risk_score: Option<i32>,
    /// The first rules that hit before.
    pub rules_before: Vec<String>,
    /// The first rules that hit after.
    pub rules_after: Vec<String>,
    /// The cause of a rejection.
    pub rejection: Option<String>,
}

/// The decisions with one value of a column.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BacktestSegment {
    /// The column.
    pub column: String,
    /// The value, a range of numbers, `(unknown)` or `(other)`.
    pub value: String,
    /// All its decisions.
    #[serde(flatten)]
    pub tally: BacktestTally,
    /// Those whose outcome changed.
    pub changed: u64,
    /// Those that the base does not approve.
    pub base_flagged: BacktestTally,
    /// Those that the draft does not approve.
    pub draft_flagged: BacktestTally,
}

/// The result of flagging exactly the decisions from a risk score on. A label of the control group
/// counts for all the declines that it stands for.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ThresholdPoint {
    /// The lowest flagged score. 1001 flags nothing.
    pub threshold: i32,
    /// The probability that gives this score without points of rules, if one model gives points.
    pub probability: Option<f64>,
    /// The flagged decisions, also those without a label.
    pub flagged: u64,
    /// The flagged positives.
    pub caught: f64,
    /// The other positives.
    pub missed: f64,
    /// The flagged negatives.
    pub false_alarms: f64,
    /// The money of the caught positives.
    pub amount_caught: f64,
    /// The money of the missed positives.
    pub amount_missed: f64,
    /// The share of positives among the flagged decisions with a label.
    pub precision: Option<f64>,
    /// The same with undisputed decisions as negatives; `null` if missing labels make it 0 or 1.
    #[serde(default)]
    pub precision_so_far: Option<f64>,
    /// The flagged decisions without a label. Each may be a false alarm.
    #[serde(default)]
    pub unlabelled: u64,
    /// The share of the positives that is caught.
    pub recall: Option<f64>,
    /// The cost, with a review for each flagged decision that has a label.
    pub cost: Option<f64>,
}

/// The declines of the history to which the draft gives one milder outcome.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LetIn {
    /// The draft's outcome.
    pub outcome: Disposition,
    /// The decisions, with the labels that are known.
    #[serde(flatten)]
    pub tally: BacktestTally,
    /// The estimate, if some of them are in a control group and have a label.
    pub estimate: Option<ControlEstimate>,
}

/// The positives among declines, estimated from a control group.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ControlEstimate {
    /// The decisions of the control group that have a label.
    pub sample: u64,
    /// The number of declines that they stand for. The estimate is silent on any others.
    pub stands_for: f64,
    /// The estimated number of positives.
    pub positives: f64,
    /// Its 95 % interval.
    pub positives_interval: [f64; 2],
    /// The estimated money of the positives.
    pub amount: f64,
    /// Its 95 % interval.
    pub amount_interval: [f64; 2],
}

impl BacktestReport {
    /// Removes the sums of money outside `impact`, and the costs that depend on them.
    pub(super) fn remove_sums(&mut self) {
        self.money = None;
        let has_money_costs = self.costs.is_some_and(|costs| costs.missed_share.is_some());
        if has_money_costs {
            self.best_threshold = None;
        }

        let mut tallies = vec![&mut self.total];
        tallies.extend(self.changes.iter_mut().map(|change| &mut change.tally));
        for segment in &mut self.segments {
            tallies.extend([
                &mut segment.tally,
                &mut segment.base_flagged,
                &mut segment.draft_flagged,
            ]);
        }
        for let_in in &mut self.let_in {
            tallies.push(&mut let_in.tally);
            if let Some(estimate) = &mut let_in.estimate {
                estimate.amount = 0.0;
                estimate.amount_interval = [0.0; 2];
            }
        }
        for side in [&mut self.base, &mut self.draft] {
            side.amount_caught = 0.0;
            side.amount_missed = 0.0;
            side.amount_false_alarms = 0.0;
            side.cost = side.cost.filter(|_| !has_money_costs);
            tallies.extend(side.outcomes.iter_mut().map(|outcome| &mut outcome.tally));
            tallies.extend(side.rules.iter_mut().map(|rule| &mut rule.tally));
        }
        for tally in tallies {
            *tally =
                BacktestTally { amount: 0.0, positive_amount: 0.0, negative_amount: 0.0, ..*tally };
        }

        for point in self.curve.iter_mut().chain(&mut self.best_threshold) {
            point.amount_caught = 0.0;
            point.amount_missed = 0.0;
            point.cost = point.cost.filter(|_| !has_money_costs);
        }
    }
}
