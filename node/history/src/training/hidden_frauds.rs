//! The frauds among young rows whose chargeback is still to come.
//!
//! They look like good payments. Drawn as often as other young rows, they would teach a model that
//! plain fraud is often good, and it would hardly ever decline.

use verdict_config::model::ColumnKind;
use verdict_trees::Table;
use verdict_trees::boosting::{BoostOptions, Booster};

use super::TrainingRows;
use crate::trial::Trial;

const ROUNDS: usize = 80;
/// The fewest mature rows of each label that show what fraud looks like.
const LABELS_MIN: f64 = 20.0;

impl TrainingRows {
    /// Multiplies the weight of each young negative by the chance that it stays a negative. `weights`
    /// belong to the last rows, and are the shares of the positive labels that have arrived.
    pub(super) fn discount_hidden_frauds(&self, weights: &mut [Option<f64>], kinds: &[ColumnKind]) {
        let mature = self.rows.len() - weights.len();
        let is_in_doubt = |row: &usize| {
            let arrived = weights[row - mature];
            self.labels[*row] == 0 && arrived.is_some_and(|share| share > 0.0 && share < 1.0)
        };
        let doubtful: Vec<usize> = (mature..self.rows.len()).filter(is_in_doubt).collect();

        let Some(odds) = self.predict_odds(mature, &doubtful, kinds) else { return };
        for (row, odds) in doubtful.into_iter().zip(odds) {
            if let Some(weight) = &mut weights[row - mature] {
                *weight /= 1.0 + (1.0 - *weight) * odds;
            }
        }
    }

    /// Returns the odds of fraud for some negatives, by quick trees on the mature rows.
    fn predict_odds(
        &self,
        mature: usize,
        rows: &[usize],
        kinds: &[ColumnKind],
    ) -> Option<Vec<f64>> {
        let mut trial = Trial::new(&self.labelled().take(mature));
        let [negatives, positives] = count_labels(&self.labels[..mature]);
        if rows.is_empty() || negatives.min(positives) < LABELS_MIN {
            return None;
        }

        let [drawn_negatives, drawn_positives] = count_labels(&trial.labels);
        let true_odds = positives / (negatives * self.negative_weight);
        let correction = true_odds / (drawn_positives / drawn_negatives);

        let learnt = trial.rows.len();
        trial.rows.extend(rows);
        trial.labels.resize(trial.rows.len(), 0);

        let mut columns = Vec::new();
        for (column, kind) in kinds.iter().enumerate() {
            columns.push(trial.column(|row| self.value(row, column), *kind != ColumnKind::Number));
        }

        let positions: Vec<usize> = (0..trial.rows.len()).collect();
        let (earlier, later) = positions.split_at(learnt);
        let table = Table { columns, labels: trial.labels, label_weights: vec![1.0; 2] };
        let options = BoostOptions { learning_rate: 0.1, l2: 5.0, ..BoostOptions::default() };
        let mut booster = Booster::new(&table, earlier, later, options).ok()?;
        for _ in 0..ROUNDS {
            booster.add_round();
        }

        // The loss of a negative is the logarithm of one plus its odds.
        let (losses, _) = booster.shuffled_losses(ROUNDS);
        Some(losses.into_iter().map(|loss| loss.exp_m1() * correction).collect())
    }
}

fn count_labels(labels: &[u32]) -> [f64; 2] {
    let positives: f64 = labels.iter().copied().map(f64::from).sum();
    [labels.len() as f64 - positives, positives]
}

#[cfg(test)]
mod tests {
    use verdict_config::model::ModelValue;

    use super::*;

    #[test]
    fn a_young_row_that_looks_like_fraud_hardly_counts_as_good() {
        let mut set = TrainingRows { negative_weight: 1.0, ..TrainingRows::default() };
        for row in 0..2_002 {
            set.rows.push(vec![ModelValue::Number(f64::from(row % 10))]);
            set.labels.push(u32::from(row % 10 == 0 && row < 2_000));
        }

        let mut weights = [Some(0.5); 2];
        set.discount_hidden_frauds(&mut weights, &[ColumnKind::Number]);

        let [suspect, ordinary] = weights.map(Option::unwrap);
        assert!(suspect < 0.05, "{suspect}");
        assert!((0.49..=0.5).contains(&ordinary), "{ordinary}");
    }
}
