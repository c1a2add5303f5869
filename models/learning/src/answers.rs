//! The champion's confident answers to decisions without a label.
//!
//! Reviewers label the hard cases. These answers stand for the ordinary ones, which the champion
//! learnt from a training set that a job may not have.

use std::collections::BTreeSet;

use verdict_config::definition::AnswerLimits;
use verdict_config::model::ModelScores;
use verdict_engines::model::highest;
use verdict_engines::{Model, NeuralError};
use verdict_training::row_hash;

use crate::rows::{Row, Table};
use crate::set::SetRow;

/// Below this probability an answer is more often wrong than right, whatever the flow accepts.
const CONFIDENCE_MIN: f64 = 0.5;

/// One distinct input, with the champion's class as its label.
#[derive(Debug)]
pub struct Answer<'a> {
    pub row: Row<'a>,
    /// The champion's probability of each class.
    pub scores: Vec<f32>,
    /// Whether the answer measures forgetting, so that no job learns it.
    pub is_reserved: bool,
    /// The class that the labels of similar inputs suggest instead.
    pub contested_by: Option<usize>,
}

/// Returns the confident answers in time order. It scores them anew, because other versions may have
/// decided.
pub fn collect<'a>(
    table: &Table<'a>,
    champion: &Model,
    limits: AnswerLimits,
) -> Result<Vec<Answer<'a>>, NeuralError> {
    let set = table.set;
    let hash = |row: &SetRow| row_hash(&table.cells(row), 0);
    let mut inputs: BTreeSet<u64> = set.rows.iter().map(hash).collect();
    let one_per_unit = set.manifest.query.training.one_row_per_unit;
    let mut units: BTreeSet<u128> = set.rows.iter().filter_map(|row| row.unit).collect();

    let mut rows: Vec<&SetRow> = Vec::new();
    for row in set.unlabelled.iter().rev() {
        let repeats_unit = one_per_unit && row.unit.is_some_and(|unit| !units.insert(unit));
        if !repeats_unit && inputs.insert(hash(row)) && champion.prepare(&table.cells(row)).is_ok()
        {
            rows.push(row);
        }
    }
    rows.reverse();

    let min_confidence = limits.min_confidence.max(CONFIDENCE_MIN);
    let confident = AnswerLimits { min_confidence, out_of_distribution: true, ..limits };
    let outputs = table.predict(champion, &rows)?;
    let scored = rows.into_iter().zip(outputs);
    let answers = scored.filter(|(_, output)| is_accepted(confident, champion, output));
    let answers = answers.map(|(stored, output)| Answer {
        row: Row { stored, class: highest(&output.scores), weight: 1.0 },
        scores: output.scores,
        is_reserved: table.is_reserved(stored),
        contested_by: None,
    });
    Ok(answers.collect())
}

/// Returns whether a flow with these limits takes a model's class without a review.
pub fn is_accepted(limits: AnswerLimits, model: &Model, output: &ModelScores) -> bool {
    let best = highest(&output.scores);
    let probability = |class: usize| output.scores.get(class).copied().map_or(0.0, f64::from);
    let margin = probability(best) - probability(runner_up(&output.scores));

    let measured = output.ood_distance.zip(model.manifest().ood_threshold);
    let is_outside = measured.is_some_and(|(distance, threshold)| f64::from(distance) > threshold);
    probability(best) >= limits.min_confidence
        && margin >= limits.delta
        && !(limits.out_of_distribution && is_outside)
}

/// Returns the answers to learn from.
pub fn for_training<'a>(answers: &[Answer<'a>]) -> Vec<Row<'a>> {
    let kept = answers.iter().filter(|answer| !answer.is_reserved && answer.contested_by.is_none());
    kept.map(|answer| answer.row).collect()
}

/// Returns the reserved answers, of which as many get another class as the champion expects errors.
/// A challenger would otherwise learn that it never errs, and stop abstaining.
pub fn for_calibration<'a>(answers: &[Answer<'a>]) -> Vec<Row<'a>> {
    let mut rows = Vec::new();
    let mut errors_due = 0.5_f32;
    for answer in
        answers.iter().filter(|answer| answer.is_reserved && answer.contested_by.is_none())
    {
        errors_due += 1.0 - answer.scores[answer.row.class];
        let class = if errors_due >= 1.0 { runner_up(&answer.scores) } else { answer.row.class };
        rows.push(Row { class, ..answer.row });
        errors_due = errors_due.fract();
    }
    rows
}

fn runner_up(scores: &[f32]) -> usize {
    let best = highest(scores);
    let others = (0..scores.len()).filter(|class| *class != best);
    others.max_by(|left, right| scores[*left].total_cmp(&scores[*right])).unwrap_or(best)
}
