//! The gates of a challenger. Each compares weighted Brier scores on the same rows, unless it says
//! otherwise.

mod classes;
mod decisions;
mod detection;
mod measures;
mod slices;

use std::collections::BTreeSet;

use verdict_config::definition::{GateResult, LearningGates};
use verdict_engines::{Model, NeuralError};
use verdict_labels::origin::Stratum;
use verdict_stats::ranking::{Mass, Ranking};
use verdict_stats::testing::normal_critical;
use verdict_suites::paired::NormalEstimate;
use verdict_training::row_hash;

use crate::error::LearningError;
use crate::origins::Origins;
use crate::report::{measured, result, round};
use crate::rows::{Row, Scores, Table, total_weight};
use crate::split::Split;
pub use classes::ClassTrial;
pub use decisions::{Backtest, Rivals};
pub use detection::amounts;
use measures::{brier_loss, brier_losses, weighted_mean};
use slices::{GROUP_ROWS_MIN, Group};

/// The chance that one slice stops a challenger that is no worse in any of its groups.
const SLICE_ALPHA: f64 = 0.05;
/// The chance that labels count as inverted although the champion ranks them at the limit.
const INVERSION_ALPHA: f64 = 0.001;
/// A flip may explain the label rate worse than the champion does by this much, and still be likely.
const FLIP_RATE_SLACK: f64 = 0.25;
/// The share of a measure that a model may lose before it learns the test rows. Two fits differ so.
const TOLERATED_LOSS: f64 = 0.03;
const TOLERATED_LOSS_SMALL_TEST: f64 = 0.1;
/// The rise of a classifier's Brier score on all decisions that is always tolerated. On confident
/// answers both scores are nearly 0, so a share of the champion's would allow nothing.
const TOLERATED_RISE: f64 = 0.01;
/// The test rows of each label from which a useful model clearly beats a constant.
const PROOF_ROWS_MIN: u64 = 100;
/// The chance that a model of random labels seems to rank them.
const RANKING_ALPHA: f64 = 0.001;
/// Two standard errors of the calibration error, times the root of the number of rows.
const CALIBRATION_NOISE: f64 = 0.6;
/// The chance that validation prefers a model that is no better.
const CHOICE_ALPHA: f64 = 0.025;

/// The scores of one model on the rows that judge it.
#[derive(Debug)]
pub struct Scored {
    pub test: Scores,
    held_out: Scores,
}

impl Scored {
    /// Scores the test rows and the held-out old rows.
    pub fn new(model: &Model, table: &Table<'_>, split: &Split<'_>) -> Result<Self, NeuralError> {
        let test = table.score(model, &split.test)?;
        Ok(Self { test, held_out: table.score(model, &split.held_out)? })
    }
}

/// Returns the AUC, the average precision and the Brier score of a model on some rows.
pub fn measure(
    model: &Model,
    table: &Table<'_>,
    rows: &[Row<'_>],
) -> Result<[(&'static str, Option<f64>); 3], NeuralError> {
    let scores = table.score(model, rows)?;
    let auc = measures::mean_auc(&scores, rows, &table.counts(rows));

    let positive = table.risk_class();
    let risks = scores.iter().map(|scores| f64::from(scores[positive]));
    let masses = rows.iter().map(|row| Mass::row(row.class == positive, row.weight, 0.0));

    let losses = brier_losses(&scores, rows);
    let brier = weighted_mean(losses.iter().copied().zip(rows.iter().map(|row| row.weight)));
    Ok([
        ("auc", auc.map(|auc| auc.value)),
        ("average_precision", Ranking::new(risks.zip(masses)).average_precision()),
        ("brier", Some(brier.value)),
    ])
}

/// Returns the position of each slice among the columns of the set.
pub fn slice_columns(table: &Table<'_>, names: &[String]) -> Result<Vec<usize>, LearningError> {
    let columns = &table.set.manifest.query.columns;
    let find = |name: &String| {
        columns.iter().position(|column| column.name == *name).ok_or_else(|| {
            LearningError::Definition(format!(
                "gates.slices: the set has no column `{name}`; name a field of the flow"
            ))
        })
    };
    names.iter().map(find).collect()
}

/// Everything that the gates need beside the challenger.
#[derive(Debug)]
pub struct Trial<'a> {
    pub table: &'a Table<'a>,
    pub split: &'a Split<'a>,
    pub limits: &'a LearningGates,
    /// The result of [`slice_columns`].
    pub slices: Vec<usize>,
    /// The result of [`amounts`] for the test rows.
    pub amounts: Vec<Option<f64>>,
    pub champion: Scored,
    /// Whether the challenger learns the test rows after the test.
    pub is_refitted: bool,
}

impl Trial<'_> {
    /// Runs all gates. Without valid outputs there is only the gate `finite`.
    pub fn run(&self, challenger: &Model) -> Vec<GateResult> {
        let has_labels = challenger.manifest().labels == self.table.champion.labels;
        // The error could quote a cell, so the report leaves it out.
        let scored = Scored::new(challenger, self.table, self.split).ok().filter(|_| has_labels);
        let Some(scored) = scored else {
            let detail = "The challenger does not give each row a probability for each label.";
            return vec![result("finite", false, detail)];
        };
        let rows = scored.test.len() + scored.held_out.len();
        let [new, old] =
            [&scored, &self.champion].map(|scored| brier_losses(&scored.test, &self.split.test));
        let rises = subtract(&new, &old);
        let weighted = &self.weigh_test();
        let mut gates = vec![
            result("finite", true, format!("The outputs of {rows} rows are probabilities.")),
            self.judge_on_all_decisions(self.judge_champion([&new, &old]), [&new, &old], weighted),
            self.judge_base_rate(&new, &scored, weighted),
            self.judge_calibration(&scored, weighted),
            self.judge_inversion(),
        ];
        if !self.table.set.is_for_classifier() {
            gates.push(self.judge_forgetting(&scored));
        }
        gates.extend(self.judge_detection(&scored));
        gates.extend(self.judge_unseen(&rises, weighted));
        gates.extend(self.slices.iter().map(|column| self.judge_slice(*column, &rises, weighted)));
        gates
    }

    /// Returns the test rows. Those of a classifier are weighted by the origins of their labels.
    fn weigh_test(&self) -> Vec<Row<'_>> {
        if self.table.set.is_for_classifier() {
            Origins::new(self.table).weigh(&self.split.test)
        } else {
            self.split.test.clone()
        }
    }

    /// A classifier's labels are mostly hard cases, so a gain on them can hide a loss on all decisions.
    /// The audits are too few to prove a gain, so they only must not prove a loss.
    fn judge_on_all_decisions(
        &self,
        mut on_labels: GateResult,
        [new, old]: [&[f64]; 2],
        weighted: &[Row<'_>],
    ) -> GateResult {
        if !self.table.set.is_for_classifier() {
            return on_labels;
        }

        let gain = mean(&subtract(old, new), weighted);
        let [least, most] = gain.interval(2.0 * (1.0 - self.limits.confidence));
        let tolerated = (self.tolerated_loss() * mean(old, weighted).value).max(TOLERATED_RISE);
        let limit = self.limits.gain_min.unwrap_or(0.0).min(-tolerated);

        let detail = format!(
            "With the labels weighted by their origins, the gain is {least:+.4} to {most:+.4}, and \
             must reach {limit:+.4}."
        );
        if on_labels.passed && most < limit {
            return measured(result(&on_labels.name, false, detail), most, Some(limit));
        }
        on_labels.detail = format!("{} {detail}", on_labels.detail);
        on_labels
    }

    /// A challenger that learns the test rows afterwards knows more than its test can show. By
    /// default it only must not be worse.
    fn judge_champion(&self, losses: [&[f64]; 2]) -> GateResult {
        match self.limits.gain_min {
            None if self.is_refitted => self.judge_loss("champion", losses),
            margin => self.judge_gain("champion", losses, margin.unwrap_or(0.0)),
        }
    }

    /// Compares with the constant forecast that was known before the test: the earlier label shares.
    fn judge_base_rate(
        &self,
        new: &[f64],
        challenger: &Scored,
        weighted: &[Row<'_>],
    ) -> GateResult {
        let test = &self.split.test;
        let tested: BTreeSet<u128> = test.iter().map(|row| row.stored.decision).collect();
        // A classifier's labels may all be corrections to one class.
        let known = if self.split.learns_answers { &self.split.train } else { &self.table.rows };
        let earlier = known.iter().filter(|row| !tested.contains(&row.stored.decision));
        let shares = self.table.shares(&earlier.copied().collect::<Vec<_>>());
        let shares: Vec<f32> = shares.into_iter().map(|share| share as f32).collect();
        let constant: Vec<f64> = test.iter().map(|row| brier_loss(&shares, row.class)).collect();

        let on_labels = self.judge_constant([new, &constant], challenger);
        self.judge_on_all_decisions(on_labels, [new, &constant], weighted)
    }

    fn judge_constant(&self, [new, constant]: [&[f64]; 2], challenger: &Scored) -> GateResult {
        // Titles alone beat a constant, unless the labels are random.
        if self.is_refitted && self.is_small() && !self.split.corrects_titles {
            return self.judge_loss("base_rate", [new, constant]);
        }

        // A model that ranks nothing can win by a luckier constant, so it must win by a margin.
        let test = &self.split.test;
        let auc = measures::mean_auc(&challenger.test, test, &self.table.counts(test));
        let ranks = auc.is_some_and(|auc| lower_bound(auc, RANKING_ALPHA) > 0.5);
        let margin = if ranks { 0.0 } else { TOLERATED_LOSS * mean(constant, test).value };
        self.judge_gain("base_rate", [new, constant], round(margin).unwrap_or(0.0))
    }

    fn is_small(&self) -> bool {
        self.table.counts(&self.split.test).iter().any(|rows| *rows < PROOF_ROWS_MIN)
    }

    fn tolerated_loss(&self) -> f64 {
        if self.is_small() { TOLERATED_LOSS_SMALL_TEST } else { TOLERATED_LOSS }
    }

    fn judge_loss(&self, rival: &str, [new, old]: [&[f64]; 2]) -> GateResult {
        let rows = &self.split.test;
        let confidence = self.limits.confidence;
        let most = -lower_bound(mean(&subtract(new, old), rows), 1.0 - confidence);
        let limit = -self.tolerated_loss() * mean(old, rows).value;

        let detail = format!(
            "On {} test rows the Brier score is {:.4} against {:.4} of the {}. The gain is at \
             most {most:.4} with a confidence of {confidence}, and must reach {limit:.4}.",
            rows.len(),
            mean(new, rows).value,
            mean(old, rows).value,
            rival.replace('_', " "),
        );
        measured(result(rival, most >= limit, detail), most, Some(limit))
    }

    fn judge_gain(&self, rival: &str, [new, old]: [&[f64]; 2], margin: f64) -> GateResult {
        let (rows, confidence) = (&self.split.test, self.limits.confidence);
        let gain = mean(&subtract(old, new), rows);
        let least = lower_bound(gain, 1.0 - confidence);
        let detail = format!(
            "On {} test rows the Brier score is {:.4} against {:.4} of the {}. The gain is at \
             least {least:.4} with a confidence of {confidence}, and must be above {margin}.",
            rows.len(),
            mean(new, rows).value,
            mean(old, rows).value,
            rival.replace('_', " "),
        );
        measured(result(rival, least > margin, detail), least, Some(margin))
    }

    fn judge_calibration(&self, challenger: &Scored, weighted: &[Row<'_>]) -> GateResult {
        let positive = self.table.positive_class();
        let [new, old] = [challenger, &self.champion]
            .map(|scored| measures::excess_calibration_error(&scored.test, weighted, positive));
        let allowed = self.limits.calibration_max;
        let mut detail = format!(
            "The calibration error beyond chance is {new:.4}. It may reach the champion's \
             {old:.4}, or gates.calibration_max of {allowed}."
        );
        let mut limit = allowed.max(old);
        if self.split.corrects_titles || self.table.set.is_for_classifier() {
            let noise = CALIBRATION_NOISE / count_effective(weighted).sqrt();
            detail += &format!(" The size of the test adds {noise:.4}.");
            limit += noise;
        }
        measured(result("calibration", new <= limit, detail), new, Some(limit))
    }

    /// A challenger that learnt flipped labels wins on flipped test rows. Only the champion shows
    /// the flip: drift takes its AUC towards 0.5, but a flip takes it far below. So does a
    /// new fraud if the known one is declined, but that leaves the label rate near the expected one.
    fn judge_inversion(&self) -> GateResult {
        let limit = self.limits.champion_auc_min;
        let is_classifier = self.table.set.is_for_classifier();
        let (rows, scores) = self.select_fair_rows();
        if is_classifier && rows.len() < GROUP_ROWS_MIN {
            let detail =
                "Not measured: too few test labels are a random sample of confident answers.";
            return result("inversion", true, detail);
        }

        let Some(auc) = measures::mean_auc(&scores, &rows, &self.table.counts(&rows)) else {
            // Among a thousand codes, none may occur twice.
            let passed =
                is_classifier || (self.split.corrects_titles && self.table.classes() > rows.len());
            return result("inversion", passed, "The test rows have too few labels for an AUC.");
        };
        let most =
            (auc.value + normal_critical(INVERSION_ALPHA) * auc.variance.sqrt()).clamp(0.0, 1.0);
        let passed = most >= limit || !self.has_flipped_rate();
        let mut detail =
            format!("The champion's AUC on the test rows is {:.3}, at most {most:.3}.", auc.value);
        if !passed {
            detail += " The labels look flipped. Quarantine them, or lower \
                       gates.champion_auc_min if they are right.";
        } else if most < limit {
            detail +=
                " The label rate shows no flip, so this is a pattern that the champion misses.";
        }
        measured(result("inversion", passed, detail), most, Some(limit))
    }

    /// Returns the test rows that can judge the champion, with its scores. A classifier is always
    /// wrong on corrections, and often on reviews.
    fn select_fair_rows(&self) -> (Vec<Row<'_>>, Scores) {
        let origins = self.table.set.is_for_classifier().then(|| Origins::new(self.table));
        let is_fair = |row: &Row<'_>| {
            let is_confident = row.stored.context.provenance.stratum == Stratum::Confident;
            origins.as_ref().is_none_or(|origins| is_confident && origins.is_random(row))
        };
        let scored = self.split.test.iter().copied().zip(self.champion.test.iter().cloned());
        scored.filter(|(row, _)| is_fair(row)).unzip()
    }

    /// Returns whether flipped labels could have the rate of the test rows.
    fn has_flipped_rate(&self) -> bool {
        if self.table.classes() > 2 {
            return true;
        }

        let rows = &self.split.test;
        let scores: Vec<f64> =
            self.champion.test.iter().map(|scores| f64::from(scores[1])).collect();
        let expected = mean(&scores, rows).value;
        let rate = self.table.shares(rows)[1];
        (1.0 - rate - expected).abs() <= (rate - expected).abs() + FLIP_RATE_SLACK
    }

    fn judge_forgetting(&self, challenger: &Scored) -> GateResult {
        let (rows, limit) = (&self.split.held_out, self.limits.forgetting_max);
        if rows.len() < GROUP_ROWS_MIN {
            let old = self.table.old().len();
            return result(
                "forgetting",
                true,
                format!("Not measured: the set has {old} old rows."),
            );
        }
        let [new, old] = [challenger, &self.champion]
            .map(|scored| mean(&brier_losses(&scored.held_out, rows), rows).value);
        let detail = format!(
            "On {} old rows the Brier score is {new:.4} against {old:.4} of the champion; \
             gates.forgetting_max allows a rise of {limit}.",
            rows.len()
        );
        measured(result("forgetting", new - old <= limit, detail), new - old, Some(limit))
    }

    /// Judges the test rows whose unit and inputs the challenger has not seen, if it has seen any.
    fn judge_unseen(&self, rises: &[f64], weighted: &[Row<'_>]) -> Option<GateResult> {
        let Split { train, calibration, test, .. } = self.split;
        let hash = |row: &Row<'_>| row_hash(&self.table.input(row), 0);
        let seen = || train.iter().chain(calibration);
        let units: BTreeSet<u128> = seen().filter_map(|row| row.stored.unit).collect();
        let inputs: BTreeSet<u64> = seen().map(hash).collect();
        let is_unseen = |row: &Row<'_>| {
            row.stored.unit.is_none_or(|unit| !units.contains(&unit))
                && !inputs.contains(&hash(row))
        };
        let rows: Vec<usize> = (0..test.len()).filter(|row| is_unseen(&test[*row])).collect();
        if rows.len() == test.len() {
            return None;
        }
        if rows.len() < GROUP_ROWS_MIN {
            let detail = format!(
                "Not measured: only {} test rows have a new unit and new inputs. The other gates \
                 say little about new units.",
                rows.len()
            );
            return Some(result("unseen", true, detail));
        }
        let group = Group { name: "new units with new inputs".to_owned(), rows };
        Some(self.judge_groups("unseen", &[group], rises, weighted))
    }

    fn judge_slice(&self, column: usize, rises: &[f64], weighted: &[Row<'_>]) -> GateResult {
        let query = &self.table.set.manifest.query;
        let mut groups = slices::group(&self.split.test, column);
        // A column may take its value from a field of another name, so any column could be one.
        if !query.training.sensitive.is_empty() {
            for (group, rank) in groups.iter_mut().zip(1..) {
                group.name = format!("number {rank} by size");
            }
        }
        self.judge_groups(
            &format!("slice:{}", query.columns[column].name),
            &groups,
            rises,
            weighted,
        )
    }

    /// Fails if the loss in a group is significantly above the tolerated one (Bonferroni).
    fn judge_groups(
        &self,
        name: &str,
        groups: &[Group],
        rises: &[f64],
        weighted: &[Row<'_>],
    ) -> GateResult {
        let measure = |group: &Group| {
            let pair = |row: &usize| (rises[*row], weighted[*row].weight);
            let rise = weighted_mean(group.rows.iter().map(pair));
            (lower_bound(rise, SLICE_ALPHA / groups.len() as f64), rise.value)
        };
        let worst = groups.iter().map(measure).zip(groups).max_by(|a, b| a.0.0.total_cmp(&b.0.0));
        let Some(((least, rise), group)) = worst else {
            let detail = format!("No group has {GROUP_ROWS_MIN} test rows: wait for more labels.");
            return result(name, false, detail);
        };
        let limit = self.limits.slice_loss_max;
        let detail = format!(
            "In the worst group of {} ({}; {} rows) the Brier score changes by {rise:+.4}, at \
             least by {least:+.4}; gates.slice_loss_max is {limit}.",
            groups.len(),
            group.name,
            group.rows.len()
        );
        measured(result(name, least <= limit, detail), least, Some(limit))
    }
}

/// Returns whether the first scores have a significantly lower Brier score.
pub fn is_clearly_better(new: &Scores, old: &Scores, rows: &[Row<'_>]) -> bool {
    let gains = subtract(&brier_losses(old, rows), &brier_losses(new, rows));
    lower_bound(mean(&gains, rows), CHOICE_ALPHA) > 0.0
}

/// Returns the number of equal rows that measure as precisely as these weighted ones (Kish 1965).
fn count_effective(rows: &[Row<'_>]) -> f64 {
    total_weight(rows).powi(2) / rows.iter().map(|row| row.weight.powi(2)).sum::<f64>()
}

fn subtract(left: &[f64], right: &[f64]) -> Vec<f64> {
    left.iter().zip(right).map(|(left, right)| left - right).collect()
}

fn mean(values: &[f64], rows: &[Row<'_>]) -> NormalEstimate {
    weighted_mean(values.iter().zip(rows).map(|(value, row)| (*value, row.weight)))
}

/// Returns the one-sided lower bound at the level `alpha`.
fn lower_bound(estimate: NormalEstimate, alpha: f64) -> f64 {
    estimate.interval(2.0 * alpha)[0]
}
