//! The fits of a classifier, which learns the champion's confident answers beside the labels.
//!
//! The champion answers confidently for a class that it lacks, too, and these errors would outvote
//! the corrections. So small drafts, in which the corrections weigh more, find such answers first.

use verdict_engines::NeuralError;
use verdict_engines::model::highest;
use verdict_stats::random::SeededRandom;
use verdict_training::{ScopedHost, TrainHost};

use super::{Fitted, Fitter};
use crate::answers::{self, Answer};
use crate::report::list;
use crate::rows::{Row, Scores, thin};
use crate::set::SetRow;
use crate::split::Split;

/// The answers that each draft learns, for each label of a missed class. The first draft contests
/// too many, and the next ones know the ordinary inputs better.
const DRAFT_ANSWERS_PER_LABEL: [usize; 3] = [2, 6, 12];
/// The most answers, labels and rows of files that a draft learns, each.
const DRAFT_ROWS_MAX: usize = 2_000;
/// The fewest test rows of a known class that the champion must get wrong to miss that class.
const MISTAKES_MIN: u64 = 8;
/// The probability with which a draft must prefer another known class. Drafts are weak models.
const CONTEST_CONFIDENCE_MIN: f32 = 0.8;
const RANDOM_PURPOSE: u64 = 0x6472_6166_7473;

/// What the labels say about the champion's knowledge of a class.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Knowledge {
    Known,
    /// The champion gets most of its test rows wrong.
    Missed,
    Lacking,
}

impl<'a> Fitter<'a> {
    /// Trains without and with the test rows, and adds the answers that it used to the split.
    /// `champion_test` has the champion's scores for the test rows.
    pub fn fit_classes(
        &self,
        split: &mut Split<'a>,
        answers: &mut [Answer<'a>],
        champion_test: &Scores,
        host: &mut dyn TrainHost,
    ) -> Result<Fitted, NeuralError> {
        let knowledge = self.judge_knowledge(&split.test, champion_test);
        self.contest(split, answers, &knowledge, host)?;

        let learnt = answers::for_training(answers);
        *split = split.with_rows(&learnt, &answers::for_calibration(answers));
        let tested = self.train(split, None, &mut ScopedHost::new(host, "before the test"))?;

        let all = Split { train: [&split.train[..], &split.test].concat(), ..split.clone() };
        let mut challenger = self.train(&all, None, &mut ScopedHost::new(host, "all rows"))?;

        let contested = answers.iter().filter(|answer| answer.contested_by.is_some()).count();
        challenger.notes.push(format!(
            "the challenger learns {} confident answers of the champion, but not {contested} that \
             the labels contradict",
            learnt.len()
        ));
        challenger.notes.extend(self.note_absent_classes(&all.train));
        Ok(Fitted { challenger, tested: Some(tested.model) })
    }

    fn judge_knowledge(&self, test: &[Row<'_>], champion: &Scores) -> Vec<Knowledge> {
        let rows = self.table.counts(test);
        let mut mistakes = vec![0_u64; rows.len()];
        for (row, scores) in test.iter().zip(champion) {
            mistakes[row.class] += u64::from(highest(scores) != row.class);
        }

        let judge = |class: usize| {
            if class >= self.known_classes {
                Knowledge::Lacking
            } else if mistakes[class] >= MISTAKES_MIN && 2 * mistakes[class] >= rows[class] {
                Knowledge::Missed
            } else {
                Knowledge::Known
            }
        };
        (0..rows.len()).map(judge).collect()
    }

    /// Marks the answers that belong to a missed class. A draft judges only what it has not learnt.
    fn contest(
        &self,
        split: &Split<'a>,
        answers: &mut [Answer<'a>],
        knowledge: &[Knowledge],
        host: &mut dyn TrainHost,
    ) -> Result<(), NeuralError> {
        let (files, labels) = split.train.split_at(split.replayed);
        let labels = [labels, &split.test].concat();
        let (known, missed): (Vec<Row<'a>>, Vec<Row<'a>>) =
            labels.into_iter().partition(|row| knowledge[row.class] == Knowledge::Known);
        if missed.is_empty() || answers.is_empty() {
            return Ok(());
        }

        let train = [files, &known, &missed].map(|rows| thin(rows, DRAFT_ROWS_MAX)).concat();
        let labelled = Split { train, replayed: 0, ..split.clone() };
        let mut random = SeededRandom::new(self.task.seed, RANDOM_PURPOSE);
        let mut is_learnt = vec![false; answers.len()];

        for (round, factor) in DRAFT_ANSWERS_PER_LABEL.into_iter().enumerate() {
            let is_free = |at: &usize| {
                let answer = &answers[*at];
                !is_learnt[*at] && !answer.is_reserved && answer.contested_by.is_none()
            };
            let mut sample: Vec<usize> = (0..answers.len()).filter(is_free).collect();
            random.shuffle(&mut sample);
            // The next draft needs ordinary inputs too.
            sample.truncate((factor * missed.len()).min(DRAFT_ROWS_MAX).min(answers.len() / 3));
            is_learnt.fill(false);
            sample.iter().for_each(|at| is_learnt[*at] = true);

            let rows: Vec<Row<'a>> = sample.iter().map(|at| answers[*at].row).collect();
            let reserved = thin(&answers::for_calibration(answers), rows.len() / 4 + 1);
            let scoped = &mut ScopedHost::new(&mut *host, &format!("draft {}", round + 1));
            let draft = self.train(&labelled.with_rows(&rows, &reserved), None, scoped)?.model;

            let others: Vec<usize> = (0..answers.len()).filter(|at| !is_learnt[*at]).collect();
            let stored: Vec<&SetRow> = others.iter().map(|at| answers[*at].row.stored).collect();
            for (at, output) in others.into_iter().zip(self.table.predict(&draft, &stored)?) {
                let rival = find_rival(&output.scores, knowledge);
                answers[at].contested_by = rival.filter(|class| *class != answers[at].row.class);
            }
        }
        Ok(())
    }

    fn note_absent_classes(&self, train: &[Row<'_>]) -> Option<String> {
        let counts = self.table.counts(train);
        let classes = self.table.champion.labels.iter().zip(counts);
        let absent = list(classes.filter(|(_, count)| *count == 0).map(|(class, _)| class));
        (!absent.is_empty()).then(|| {
            format!(
                "no row has {absent}, so the challenger may forget these classes; the first \
                 training set in data.files would keep them"
            )
        })
    }
}

/// Returns the missed class that a draft's scores choose.
fn find_rival(scores: &[f32], knowledge: &[Knowledge]) -> Option<usize> {
    let class = highest(scores);
    let is_rival = match knowledge[class] {
        Knowledge::Known => false,
        Knowledge::Missed => scores[class] >= CONTEST_CONFIDENCE_MIN,
        Knowledge::Lacking => true,
    };
    is_rival.then_some(class)
}
