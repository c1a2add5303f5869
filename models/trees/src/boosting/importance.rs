//! The worth of each column on validation rows, by the loss when its values are shuffled (Breiman 2001).

use verdict_stats::random::SeededRandom;

use super::{Booster, leaf_value};
use crate::forest::{Node, Tree};

impl Booster<'_> {
    /// Returns the loss of each validation row after `rounds` rounds, and then the same with each column
    /// shuffled. The table must have two labels.
    #[must_use]
    pub fn shuffled_losses(&self, rounds: usize) -> (Vec<f64>, Vec<Vec<f64>>) {
        let (table, rows) = (self.table, self.validation);
        let trees = self.parts.trees.iter().take(rounds);
        let margin =
            |row: &usize| trees.clone().map(|tree| leaf_value(tree, table, |_| *row)).sum();
        let margins: Vec<f64> = rows.iter().map(margin).collect();
        let losses = |margins: &[f64]| {
            let loss = |(margin, row): (&f64, &usize)| {
                let sign = if table.labels[*row] == 1 { -1.0 } else { 1.0 };
                (sign * (self.parts.base[0] + margin)).exp().ln_1p()
            };
            margins.iter().zip(rows).map(loss).collect()
        };
        let mut others = rows.to_vec();
        SeededRandom::new(self.options.seed, 0).shuffle(&mut others);
        let shuffled = |column: u32| {
            let tests =
                |node: &Node| matches!(node, Node::Split { feature, .. } if *feature == column);
            let mut margins = margins.clone();
            for tree in trees.clone().filter(|tree: &&Tree| tree.nodes.iter().any(tests)) {
                for ((margin, row), other) in margins.iter_mut().zip(rows).zip(&others) {
                    let row_of = |feature| if feature == column { *other } else { *row };
                    *margin += leaf_value(tree, table, row_of) - leaf_value(tree, table, |_| *row);
                }
            }
            losses(&margins)
        };
        (losses(&margins), (0..table.columns.len() as u32).map(shuffled).collect())
    }
}
