//! The gates of a classifier on all decisions: its accuracy, its wrong approvals, and what it forgets.

use verdict_config::definition::{AnswerLimits, GateResult, LearningGates};
use verdict_engines::model::highest;
use verdict_engines::{Model, NeuralError};
use verdict_labels::accuracy::AccuracyRange;
use verdict_suites::paired::NormalEstimate;

use super::measures::weighted_mean;
use super::{GROUP_ROWS_MIN, Rivals, lower_bound};
use crate::answers::{Answer, is_accepted};
use crate::origins::Origins;
use crate::report::{measured, result};
use crate::rows::{Row, Table, is_from_file, thin};
use crate::set::SetRow;
use crate::split::Split;

/// The default of `gates.forgetting_max` for a classifier that has learnt from labelled rows.
const FORGETTING_MAX: f64 = 0.02;
/// The chance that a loss at the limit passes without the first training set.
const FORGETTING_ALPHA: f64 = 0.05;
/// The fewest held-out answers that judge a model which starts from nothing, without the first
/// training set. With fewer, a loss of `FORGETTING_MAX` often changes none of them.
const NEW_MODEL_ANSWERS_MIN: usize = 100;
/// The share of decisions without a label up to which the labels stand for all decisions.
const UNLABELLED_SHARE_MAX: f64 = 0.1;
const FIRST_SET_ADVICE: &str = " Wait for more decisions, or save the first training set as \
                                tables/NAME.csv and write `data: {files: [{table: NAME, label: COLUMN}]}`.";
/// The most rows of the first training set that measure forgetting.
const FILE_ROWS_MAX: usize = 1_000;
/// The share of all decisions by which wrong approvals may always rise.
const WRONG_APPROVALS_RISE_MAX: f64 = 0.01;
/// The share of further approvals that may be wrong. It includes the errors of reviewers.
const FURTHER_APPROVALS_WRONG_MAX: f64 = 0.2;

/// The inputs of these gates.
pub struct ClassTrial<'a> {
    pub table: &'a Table<'a>,
    pub split: &'a Split<'a>,
    pub answers: &'a [Answer<'a>],
    pub limits: &'a LearningGates,
    pub answer_limits: AnswerLimits,
    /// Whether the challenger has none of the champion's weights, apart from an encoder.
    pub starts_anew: bool,
}

/// What a flow with one model would have done with each test row.
struct Conduct {
    right: Vec<bool>,
    approved: Vec<bool>,
    wrongly_approved: Vec<bool>,
}

impl ClassTrial<'_> {
    /// Runs the three gates.
    pub fn run(&self, rivals: &Rivals<'_>) -> Result<[GateResult; 3], NeuralError> {
        let origins = Origins::new(self.table);
        let old = self.observe(rivals.champion, &self.split.test)?;
        let new = self.observe(rivals.tested, &self.split.test)?;
        Ok([
            self.judge_accuracy(&origins, &new, &old),
            self.judge_wrong_approvals(&origins, &new, &old),
            self.judge_forgetting(rivals)?,
        ])
    }

    fn observe(&self, model: &Model, rows: &[Row<'_>]) -> Result<Conduct, NeuralError> {
        let stored: Vec<&SetRow> = rows.iter().map(|row| row.stored).collect();
        let mut conduct =
            Conduct { right: Vec::new(), approved: Vec::new(), wrongly_approved: Vec::new() };
        for (row, output) in rows.iter().zip(self.table.predict(model, &stored)?) {
            let is_right = highest(&output.scores) == row.class;
            let is_approved = is_accepted(self.answer_limits, model, &output);
            conduct.right.push(is_right);
            conduct.approved.push(is_approved);
            conduct.wrongly_approved.push(is_approved && !is_right);
        }
        Ok(conduct)
    }

    fn judge_accuracy(&self, origins: &Origins, new: &Conduct, old: &Conduct) -> GateResult {
        let test = &self.split.test;
        let gain = estimate_rise(&origins.shares(test), &new.right, &old.right);
        let [least, most] = self.bounds(gain);
        let limit = self.limits.gain_min.unwrap_or(0.0).min(0.0);

        let detail = format!(
            "On all decisions the accuracy is {}, and the champion's is {}. The labels show a change \
             of {least:+.3} to {most:+.3}, which must reach {limit}.",
            describe(origins.accuracy(test, &new.right)),
            describe(origins.accuracy(test, &old.right)),
        );
        measured(result("accuracy", most >= limit, detail), most, Some(limit))
    }

    /// A challenger that abstains less can be more accurate, and still let more errors through.
    fn judge_wrong_approvals(&self, origins: &Origins, new: &Conduct, old: &Conduct) -> GateResult {
        let shares = origins.shares(&self.split.test);
        let further = estimate_rise(&shares, &new.approved, &old.approved).value;
        let rise = estimate_rise(&shares, &new.wrongly_approved, &old.wrongly_approved);
        let [least, most] = self.bounds(rise);
        let limit = WRONG_APPROVALS_RISE_MAX + FURTHER_APPROVALS_WRONG_MAX * further.max(0.0);

        let mut detail = format!(
            "As shares of all decisions, answers without a review change by {further:+.3}, and wrong \
             ones by {least:+.3} to {most:+.3}; {limit:+.3} is allowed."
        );
        if least > limit {
            detail += " Raise the flow's classify.min_confidence, or wait for more labels.";
        }
        measured(result("wrong_approvals", least <= limit, detail), least, Some(limit))
    }

    fn judge_forgetting(&self, rivals: &Rivals<'_>) -> Result<GateResult, NeuralError> {
        // Labels should change many answers of a model that has only seen titles.
        let is_default = self.limits.forgetting_max == LearningGates::default().forgetting_max;
        let is_strict = is_default && !self.split.corrects_titles;
        let limit = if is_strict { FORGETTING_MAX } else { self.limits.forgetting_max };

        let reserved: Vec<&Answer<'_>> =
            self.answers.iter().filter(|answer| answer.is_reserved).collect();
        let has_first_set = self.table.rows.iter().any(|row| is_from_file(row.stored));
        let needs_answers = is_strict && self.starts_anew && !has_first_set && self.lacks_labels();
        if needs_answers && reserved.len() < NEW_MODEL_ANSWERS_MIN {
            let detail = format!(
                "The measure needs {NEW_MODEL_ANSWERS_MIN} held-out confident answers of the \
                 champion, and has {}.{FIRST_SET_ADVICE}",
                reserved.len()
            );
            return Ok(result("forgetting", false, detail));
        }

        let (estimate, mut detail) = if reserved.len() >= GROUP_ROWS_MIN {
            self.measure_on_answers(rivals.challenger, &reserved)?
        } else {
            self.measure_on_labels(rivals)?
        };

        let loss = choose_loss(estimate, has_first_set);
        detail += &format!(
            " The accuracy falls by {}{loss:.3}; gates.forgetting_max allows {limit}.",
            if loss > estimate.value { "up to " } else { "" }
        );
        if loss > limit {
            detail += FIRST_SET_ADVICE;
        }
        Ok(measured(result("forgetting", loss <= limit, detail), loss, Some(limit)))
    }

    /// Returns whether the test labels alone could miss the ordinary decisions.
    fn lacks_labels(&self) -> bool {
        let set = self.table.set;
        let unlabelled = set.unlabelled.iter().map(|row| row.weight).sum::<f64>();
        unlabelled > UNLABELLED_SHARE_MAX * set.all_rows().map(|row| row.weight).sum::<f64>()
    }

    /// A changed answer costs as much as the champion preferred its own, unless labels support it.
    fn measure_on_answers(
        &self,
        challenger: &Model,
        reserved: &[&Answer<'_>],
    ) -> Result<(NormalEstimate, String), NeuralError> {
        let stored: Vec<&SetRow> = reserved.iter().map(|answer| answer.row.stored).collect();
        let mut changed = 0_usize;
        let mut losses = Vec::new();
        for (answer, output) in reserved.iter().zip(self.table.predict(challenger, &stored)?) {
            let class = highest(&output.scores);
            let is_changed = class != answer.row.class && Some(class) != answer.contested_by;
            let margin = f64::from(answer.scores[answer.row.class] - answer.scores[class]);
            changed += usize::from(is_changed);
            losses.push(if is_changed { margin } else { 0.0 });
        }

        let rows = reserved.len();
        let detail = format!(
            "The challenger changes {changed} of {rows} held-out confident answers of the champion \
             without support from labels."
        );
        Ok((weighted_mean(losses.iter().map(|loss| (*loss, 1.0))), detail))
    }

    /// Compares on the classes that the champion has, so that the gain of a new class hides no loss.
    fn measure_on_labels(
        &self,
        rivals: &Rivals<'_>,
    ) -> Result<(NormalEstimate, String), NeuralError> {
        let train = self.split.train.iter().copied();
        let files: Vec<Row<'_>> = train.filter(|row| is_from_file(row.stored)).collect();
        let mut rows = [&thin(&files, FILE_ROWS_MAX)[..], &self.split.test].concat();
        rows.retain(|row| row.class < rivals.champion.manifest().labels.len());

        let count_right = |model: &Model| -> Result<f64, NeuralError> {
            let conduct = self.observe(model, &rows)?;
            Ok(conduct.right.iter().filter(|is_right| **is_right).count() as f64)
        };
        let lost = count_right(rivals.champion)? - count_right(rivals.tested)?;
        let detail = format!("The measure has {} labelled rows.", rows.len());

        // The range of so few labels would stop every challenger.
        let value = (lost / rows.len().max(1) as f64).max(0.0);
        Ok((NormalEstimate { value, variance: 0.0 }, detail))
    }

    fn bounds(&self, estimate: NormalEstimate) -> [f64; 2] {
        let least = lower_bound(estimate, 1.0 - self.limits.confidence);
        [least, 2.0 * estimate.value - least]
    }
}

/// Returns the loss of accuracy that counts. Without the first training set a loss is likely, so the
/// upper end of its range counts.
fn choose_loss(estimate: NormalEstimate, has_first_set: bool) -> f64 {
    if has_first_set { estimate.value } else { estimate.interval(2.0 * FORGETTING_ALPHA)[1] }
}

/// Returns by which share of all decisions an event becomes more frequent.
fn estimate_rise(shares: &[f64], new: &[bool], old: &[bool]) -> NormalEstimate {
    let rises = new.iter().zip(old).map(|(new, old)| f64::from(*new) - f64::from(*old));
    let pairs = rises.zip(shares.iter().copied()).filter(|(_, share)| *share > 0.0);
    if pairs.clone().count() < 2 {
        return NormalEstimate { value: 0.0, variance: 0.0 };
    }

    let covered: f64 = shares.iter().sum();
    let mean = weighted_mean(pairs);
    NormalEstimate { value: covered * mean.value, variance: covered * covered * mean.variance }
}

fn describe(accuracy: Option<AccuracyRange>) -> String {
    accuracy.map_or_else(
        || "unknown without a random sample".to_owned(),
        |range| format!("{:.3} ({:.3} to {:.3})", range.value, range.low, range.high),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_the_first_set_a_loss_near_the_limit_fails() {
        let loss = |changed: usize, has_first_set: bool| {
            let estimate = weighted_mean((0..400).map(|row| (f64::from(row < changed), 1.0)));
            choose_loss(estimate, has_first_set)
        };
        assert!(loss(7, true) <= FORGETTING_MAX);
        assert!(loss(7, false) > FORGETTING_MAX);
        assert!(loss(2, false) <= FORGETTING_MAX);
    }
}
