//! The weights of a classifier's test rows, by the reason for which their labels exist.

use verdict_labels::accuracy::{AccuracyRange, Strata};
use verdict_labels::origin::{LabelOrigin, Stratum};

use crate::rows::{Row, Table, is_from_file};
use crate::set::Provenance;

/// The largest share of the decisions that one label stands for in a Brier score. Some labels are
/// wrong, so none may decide a gate alone.
const LABEL_SHARE_MAX: f64 = 0.1;

/// The decisions and the labels of a set, by stratum.
pub struct Origins {
    strata: Strata,
    decisions: [f64; 2],
    /// The labels of each stratum that are no random sample.
    chosen: [f64; 2],
}

impl Origins {
    pub fn new(table: &Table<'_>) -> Self {
        let mut decisions = [0.0; 2];
        for row in table.set.all_rows().filter(|row| !is_from_file(row)) {
            decisions[row.context.provenance.stratum as usize] += row.weight;
        }

        let mut strata = count_decisions(decisions);
        let mut chosen = [0.0; 2];
        for row in &table.set.rows {
            let Provenance { stratum, origin: Some(origin) } = row.context.provenance else {
                continue;
            };
            strata.add_label(stratum, origin, Some(true), 1);
            chosen[stratum as usize] += f64::from(!origin.is_representative());
        }
        Self { strata, decisions, chosen }
    }

    /// Returns whether a row's label counts as a random sample of its stratum.
    pub fn is_random(&self, row: &Row<'_>) -> bool {
        let Provenance { stratum, origin } = row.stored.context.provenance;
        origin.is_some_and(|origin| self.strata.weight(stratum, origin) > 0.0)
    }

    /// Returns the share of all decisions that each test row stands for. In a stratum without a random
    /// sample, corrections stand only for the corrected decisions.
    pub fn shares(&self, test: &[Row<'_>]) -> Vec<f64> {
        let total = self.decisions.iter().sum::<f64>().max(1.0);
        let mut shares = vec![0.0; test.len()];

        for stratum in Stratum::ALL {
            let is_own = |at: &usize| test[*at].stored.context.provenance.stratum == stratum;
            let (random, others): (Vec<usize>, Vec<usize>) =
                (0..test.len()).filter(is_own).partition(|at| self.is_random(&test[*at]));
            let (rows, decisions) = if random.is_empty() {
                (others, self.chosen[stratum as usize])
            } else {
                (random, self.decisions[stratum as usize])
            };
            for at in &rows {
                shares[*at] = decisions / total / rows.len() as f64;
            }
        }
        shares
    }

    /// Returns the test rows, each weighted by the decisions that it stands for, and at least its own.
    pub fn weigh<'a>(&self, test: &[Row<'a>]) -> Vec<Row<'a>> {
        let total: f64 = self.decisions.iter().sum();
        let weigh = |(row, share): (&Row<'a>, f64)| Row {
            weight: (total * share.min(LABEL_SHARE_MAX)).max(1.0),
            ..*row
        };
        test.iter().zip(self.shares(test)).map(weigh).collect()
    }

    /// Returns a model's accuracy on all decisions, from whether it got each test row right.
    pub fn accuracy(&self, test: &[Row<'_>], are_right: &[bool]) -> Option<AccuracyRange> {
        let mut strata = count_decisions(self.decisions);
        for (row, is_right) in test.iter().zip(are_right).filter(|(row, _)| self.is_random(row)) {
            let stratum = row.stored.context.provenance.stratum;
            strata.add_label(stratum, LabelOrigin::Random, Some(*is_right), 1);
        }
        strata.accuracy()
    }
}

fn count_decisions(decisions: [f64; 2]) -> Strata {
    let mut strata = Strata::default();
    for stratum in Stratum::ALL {
        strata.add_decisions(stratum, decisions[stratum as usize].round() as u64);
    }
    strata
}
