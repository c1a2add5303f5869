//! The fits of a job that chooses its own rows: for the look-back, for the test, and on all rows.

mod classes;

use verdict_config::TimestampMs;
use verdict_config::definition::LearningMethod;
use verdict_engines::{Model, NeuralError};
use verdict_stats::random::SeededRandom;
use verdict_training::{
    Network, Retrained, Retraining, Sampling, ScopedHost, TrainHost, retrain, retrain_on_sample,
    with_features,
};

use crate::gates::is_clearly_better;
use crate::hidden_frauds::HiddenFrauds;
use crate::rows::{Row, Table, total_weight};
use crate::split::Split;
use crate::task::Task;

/// The look-backs that compete with the whole set, as shares of its weight.
const LOOK_BACKS: [f64; 3] = [1.0 / 4.0, 1.0 / 16.0, 1.0 / 64.0];
/// The fewest rows of each label within a look-back.
const LOOK_BACK_ROWS_MIN: u64 = 50;
/// The weight of all rows before the look-back, against those within it. They keep old patterns known.
const OLDER_SHARE: f64 = 0.25;
/// New trees learn a sample of the negatives: at least so many, and so many for each positive.
const NEGATIVES_MIN: f64 = 15_000.0;
const NEGATIVES_PER_POSITIVE: f64 = 8.0;
/// A fit that only compares look-backs takes this share of these negatives.
const DRAFT_SHARE: f64 = 0.25;
/// Other methods stop and calibrate on one of so many rows of each label.
const CALIBRATED_ONE_IN: usize = 5;
const RANDOM_PURPOSE: u64 = 0x6669_7474_696e;

/// The inputs that all fits of a job share.
pub struct Fitter<'a> {
    pub task: &'a Task,
    pub champion: &'a Model,
    /// The number of classes before those that the job adds.
    pub known_classes: usize,
    pub method: LearningMethod,
    pub table: &'a Table<'a>,
    /// The stopped payments with their drawn labels.
    pub declined: &'a [Row<'a>],
    pub hidden: HiddenFrauds,
}

/// The models of a job.
pub struct Fitted {
    /// The model that will serve.
    pub challenger: Retrained,
    /// The same recipe without the test rows, if the challenger has learnt these.
    pub tested: Option<Model>,
}

#[derive(Clone, Copy, PartialEq)]
enum Effort {
    Draft,
    Whole,
}

impl<'a> Fitter<'a> {
    /// Trains once, on the parts of a split by rows.
    pub fn fit_once(
        &self,
        split: &Split<'_>,
        host: &mut dyn TrainHost,
    ) -> Result<Fitted, NeuralError> {
        Ok(Fitted { challenger: self.train(split, None, host)?, tested: None })
    }

    /// Corrects a model from titles without and with the test rows. It learns both parts of each fit.
    pub fn fit_titles(
        &self,
        split: &Split<'a>,
        host: &mut dyn TrainHost,
    ) -> Result<Fitted, NeuralError> {
        let mut fit = |name: &str, train: &[Row<'a>], calibration: &[Row<'a>]| {
            let parts = Split {
                train: train.to_vec(),
                calibration: calibration.to_vec(),
                ..Split::default()
            };
            self.train(&parts, None, &mut ScopedHost::new(&mut *host, name))
        };

        let count = split.train.len();
        let (earlier, later) = split.train.split_at(count - count / CALIBRATED_ONE_IN);
        let tested = fit("before the test", earlier, later)?;
        let challenger = fit("all rows", &split.train, &split.test)?;
        Ok(Fitted { challenger, tested: Some(tested.model) })
    }

    /// Chooses the look-back, and trains without and with the test rows.
    pub fn fit_all(
        &self,
        split: &Split<'a>,
        host: &mut dyn TrainHost,
    ) -> Result<Fitted, NeuralError> {
        let look_back = self.choose_look_back(split, host)?;

        let earlier = self.with_declined(&[&split.train[..], &split.calibration].concat());
        let scoped = &mut ScopedHost::new(host, "before the test");
        let tested = self.fit(&earlier, look_back, Effort::Whole, scoped)?;

        let all = self.with_declined(&self.table.rows);
        let scoped = &mut ScopedHost::new(host, "all rows");
        let mut challenger = self.fit(&all, look_back, Effort::Whole, scoped)?;

        challenger.notes.push(match count_older(&all, look_back) {
            0 => "validation found no shorter look-back that beats the whole set".to_owned(),
            older => {
                let since = all.get(older).map_or(TimestampMs(0), |row| row.stored.at);
                format!("validation chose a look-back to {since}, and older rows count less")
            }
        });
        Ok(Fitted { challenger, tested: Some(tested.model) })
    }

    /// Shortens the look-back while that clearly predicts the calibration rows better.
    fn choose_look_back(
        &self,
        split: &Split<'a>,
        host: &mut dyn TrainHost,
    ) -> Result<f64, NeuralError> {
        let rows = self.with_declined(&split.train);
        let has_labels = |look_back: &f64| {
            let counts = self.table.counts(&rows[count_older(&rows, *look_back)..]);
            counts.iter().all(|count| *count >= LOOK_BACK_ROWS_MIN)
        };
        let mut best = 1.0;
        if !LOOK_BACKS.iter().any(has_labels) {
            return Ok(best);
        }

        let mut validate = |look_back: f64| {
            let scoped = &mut ScopedHost::new(&mut *host, &format!("look-back {look_back}"));
            let draft = self.fit(&rows, look_back, Effort::Draft, scoped)?;
            self.table.score(&draft.model, &split.calibration)
        };
        let mut best_scores = validate(best)?;
        for look_back in LOOK_BACKS.into_iter().take_while(has_labels) {
            let scores = validate(look_back)?;
            if is_clearly_better(&scores, &best_scores, &split.calibration) {
                best = look_back;
                best_scores = scores;
            }
        }
        Ok(best)
    }

    fn with_declined(&self, labelled: &[Row<'a>]) -> Vec<Row<'a>> {
        let mut rows = [labelled, self.declined].concat();
        rows.sort_by_key(|row| row.stored.order());
        self.hidden.discount(&mut rows);
        rows
    }

    fn fit(
        &self,
        rows: &[Row<'a>],
        look_back: f64,
        effort: Effort,
        host: &mut dyn TrainHost,
    ) -> Result<Retrained, NeuralError> {
        let mut weighted = rows.to_vec();
        let (older, newer) = weighted.split_at_mut(count_older(rows, look_back));
        let fading = (OLDER_SHARE * total_weight(newer) / total_weight(older)).min(1.0);
        older.iter_mut().for_each(|row| row.weight *= fading);

        let sampling = self.plan_sampling(&weighted, effort);
        let factors = sampling.map_or([1.0; 2], |sampling| sampling.factors);

        // A light row is drawn by its weight, so that a fit spends no time on rows that hardly count.
        let mut random = SeededRandom::new(self.task.seed, RANDOM_PURPOSE);
        let mut split = Split::default();
        let mut drawn = [0_usize; 2];
        for row in weighted {
            let weight = row.weight / factors[row.class];
            if random.unit() >= weight {
                continue;
            }

            let calibrates = sampling.is_none() && drawn[row.class] % CALIBRATED_ONE_IN == 1;
            let part = if calibrates { &mut split.calibration } else { &mut split.train };
            part.push(Row { weight: weight.max(1.0), ..row });
            drawn[row.class] += 1;
        }
        self.train(&split, sampling, host)
    }

    /// Returns the sampling for new trees. Other methods need the true label rate.
    fn plan_sampling(&self, rows: &[Row<'_>], effort: Effort) -> Option<Sampling> {
        let network = self.task.definition.options.network.as_ref();
        let network = network.unwrap_or(&self.table.champion.network);
        if self.method != LearningMethod::Full || network != Network::Trees.as_str() {
            return None;
        }

        let positive = self.table.risk_class();
        let positives = self.table.shares(rows)[positive] * total_weight(rows);
        let share = if effort == Effort::Draft { DRAFT_SHARE } else { 1.0 };
        let wanted = share * NEGATIVES_MIN.max(NEGATIVES_PER_POSITIVE * positives);

        // A large set is a sample already, and copies of its rows would add nothing.
        let present = rows.iter().filter(|row| row.class != positive).count().max(1) as f64;
        let mut factors = [((total_weight(rows) - positives) / wanted.min(present)).max(1.0); 2];
        factors[positive] = 1.0;
        Some(Sampling { factors, refit: effort == Effort::Whole })
    }

    fn train(
        &self,
        split: &Split<'_>,
        sampling: Option<Sampling>,
        host: &mut dyn TrainHost,
    ) -> Result<Retrained, NeuralError> {
        let train = &self.table.labelled(&split.train);
        let grows = split.learns_answers && self.method == LearningMethod::WarmStart;
        let grown = grows.then(|| with_features(self.champion, &train.rows)).flatten();

        let retraining = Retraining {
            champion: grown.as_ref().unwrap_or(self.champion),
            method: self.method,
            options: &self.task.definition.options,
            seed: self.task.seed,
            train,
            old_rows: split.replayed,
            calibration: &self.table.labelled(&split.calibration),
        };
        match sampling {
            Some(sampling) => retrain_on_sample(&retraining, sampling, host),
            None => retrain(&retraining, host),
        }
    }
}

/// Returns the number of rows before the newest share of the weight.
fn count_older(rows: &[Row<'_>], look_back: f64) -> usize {
    let mut rest = (1.0 - look_back) * total_weight(rows);
    let older = rows.iter().take_while(|row| {
        rest -= row.weight;
        rest >= 0.0
    });
    older.count()
}
