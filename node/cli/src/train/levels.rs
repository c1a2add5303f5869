//! The findings of a validation by time: the levels for review and decline, the money at each
//! threshold, and the quality on new units.

use std::collections::HashSet;

use clap::Args;
use serde::Serialize;
use verdict_engines::Dataset;
use verdict_stats::ranking::{Mass, Ranking};
use verdict_training::levels::{
    FALSE_DECLINE_FRAUDS, POSITIVES_MIN, REVIEW_SHARE, decline_level, review_levels, threshold_for,
};
use verdict_training::{HeldOut, StoredOptions, TrainOptions};

use super::history::HistoryReport;
use crate::output::Output;

/// The shares of the rows that the table flags.
const SHARES: [f64; 7] = [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1];

/// The options that choose the levels.
#[derive(Debug, Args)]
pub struct LevelArgs {
    /// Share of the decisions that people can review; default: 0.01.
    #[arg(long, value_name = "SHARE", value_parser = |text: &str| parse(text, 1.0), help_heading = "History")]
    review_share: Option<f64>,
    /// Cost of declining a good request, in the flow's money; default: that of four frauds.
    #[arg(long, value_name = "SUM", value_parser = |text: &str| parse(text, 1e15), help_heading = "History")]
    cost_false_decline: Option<f64>,
}

fn parse(text: &str, limit: f64) -> Result<f64, String> {
    let number = text.parse().ok().filter(|number| (0.0..limit).contains(number));
    number.ok_or_else(|| format!("write a number from 0 and below {limit}"))
}

impl LevelArgs {
    /// Returns these options and those of the training, as a learning job repeats them.
    pub(super) fn to_stored(&self, options: &TrainOptions) -> StoredOptions {
        StoredOptions {
            review_share: self.review_share,
            cost_false_decline: self.cost_false_decline,
            ..StoredOptions::of_training(options)
        }
    }

    pub const fn are_given(&self) -> bool {
        self.review_share.is_some() || self.cost_false_decline.is_some()
    }
}

/// The rows above a threshold.
#[derive(Serialize)]
struct Point {
    threshold: f64,
    share: f64,
    caught: f64,
    false_alarms: f64,
    money_caught: f64,
    money_missed: f64,
    money_of_false_alarms: f64,
}

/// The quality on some rows.
#[derive(Serialize)]
struct Quality {
    rows: f64,
    positives: f64,
    average_precision: Option<f64>,
}

/// The findings on the latest rows.
#[derive(Serialize)]
pub(super) struct Validation {
    /// The probabilities from which a decision is medium, high and critical.
    pub levels: [f64; 3],
    review_share: f64,
    cost_false_decline: f64,
    /// Whether there are enough positives to show where declines pay.
    is_decline_measured: bool,
    money: Option<String>,
    curve: Vec<Point>,
    seen_units: Quality,
    unseen_units: Quality,
}

impl Validation {
    /// Returns `None` for a model without labels.
    pub(super) fn new(
        arguments: &LevelArgs,
        dataset: &Dataset,
        held_out: &HeldOut,
        history: &HistoryReport,
    ) -> Option<Self> {
        let rank = |holds: &dyn Fn(usize) -> bool| {
            let rows = held_out.rows.iter().zip(&held_out.scores).filter(|(row, _)| holds(**row));
            Ranking::new(rows.filter_map(|(row, scores)| {
                let is_positive = *dataset.labels.get(*row)? == 1;
                let weight = if is_positive { 1.0 } else { history.negative_weight };
                let mass = Mass::row(is_positive, weight, history.amounts[*row].abs());
                Some((f64::from(*scores.get(1)?), mass))
            }))
        };
        let seen: HashSet<&u64> =
            history.units[..*held_out.rows.first()?].iter().flatten().collect();
        let [seen_units, unseen_units] = [true, false].map(|wanted| {
            let ranking =
                rank(&|row| history.units[row].is_some_and(|unit| seen.contains(&unit) == wanted));
            let total = ranking.total();
            Quality {
                rows: total.weight().round(),
                positives: total.positives,
                average_precision: ranking.average_precision(),
            }
        });
        let ranking = rank(&|_| true);
        let total = Some(ranking.total()).filter(|total| total.weight() > 0.0)?;
        let frauds = history.amounts.iter().zip(&dataset.labels).filter(|(_, label)| **label == 1);
        let fraud = (frauds.clone().map(|(amount, _)| amount.abs()).sum::<f64>()
            / frauds.count() as f64)
            .max(1e-9);
        let given_cost = arguments.cost_false_decline.filter(|_| !history.mixes_currencies);
        let cost = given_cost.unwrap_or(FALSE_DECLINE_FRAUDS * fraud);
        let is_decline_measured = total.positives >= POSITIVES_MIN;
        let review_share = arguments.review_share.unwrap_or(REVIEW_SHARE);
        let [medium, high, critical] =
            review_levels(&ranking, decline_level(&ranking, cost, fraud), review_share);
        let mut thresholds = [
            &SHARES.map(|share| threshold_for(&ranking, share * total.weight()))[..],
            &[high, critical],
        ]
        .concat();
        thresholds.sort_by(|one, other| other.total_cmp(one));
        thresholds.dedup();
        let point = |threshold: f64| {
            let cut = ranking.above(threshold);
            Point {
                threshold,
                share: cut.flagged.weight() / total.weight(),
                caught: cut.flagged.positives,
                false_alarms: cut.flagged.negatives,
                money_caught: cut.flagged.positive_amount,
                money_missed: cut.passed.positive_amount.abs(),
                money_of_false_alarms: cut.flagged.negative_amount,
            }
        };
        Some(Self {
            levels: [medium, high, critical],
            review_share,
            cost_false_decline: cost,
            is_decline_measured,
            money: history.money.clone(),
            curve: thresholds.into_iter().map(point).collect(),
            seen_units,
            unseen_units,
        })
    }

    pub(super) fn print(&self, output: &Output) {
        let row = |(units, it): (&str, &Quality)| {
            let precision = it.average_precision.map_or("-".to_owned(), |it| format!("{it:.4}"));
            vec![units.to_owned(), it.rows.to_string(), it.positives.to_string(), precision]
        };
        let units = [
            ("that training has seen", &self.seen_units),
            ("that training has not seen", &self.unseen_units),
        ];
        if self.seen_units.rows + self.unseen_units.rows > 0.0 {
            output
                .table(&["units", "rows", "positives", "average precision"], units.map(row).into());
        }
        let head = [
            "from probability",
            "flagged",
            "caught",
            "false alarms",
            "money caught",
            "money missed",
            "money of false alarms",
        ];
        let width = if self.money.is_some() { head.len() } else { 4 };
        let row = |it: &Point| {
            let sums = [
                it.caught,
                it.false_alarms,
                it.money_caught,
                it.money_missed,
                it.money_of_false_alarms,
            ];
            let first = [it.threshold.to_string(), format!("{:.2} %", 100.0 * it.share)];
            first.into_iter().chain(sums.map(|sum| format!("{sum:.0}"))).take(width).collect()
        };
        let money = self.money.as_ref().map(|name| format!(", with the money of `{name}`"));
        output.print(format!("Thresholds on the latest rows{}:", money.unwrap_or_default()));
        output.table(&head[..width], self.curve.iter().map(row).collect());
        let Self { levels: [_, high, critical], review_share, cost_false_decline: cost, .. } = self;
        let doubt = if self.is_decline_measured {
            ""
        } else {
            " The latest rows have too few positives to confirm that."
        };
        output.print(format!(
            "With --review-share {review_share} and --cost-false-decline {cost:.2}, review from {high} and decline from {critical}.{doubt}"
        ));
    }
}
