//! The stopped payments, which get no label.
//!
//! A challenger that leaves them out sees no example of the fraud that its champion stops best. So
//! each gets a label that is drawn with the champion's probability. The label "fraud" for all would
//! make each generation surer than the last, and false declines would grow.

use verdict_engines::{Model, NeuralError};

use crate::rows::{Row, Table, label_by_risk};
use crate::set::SetRow;

/// The most rows that are scored. They are the newest.
const ROWS_MAX: usize = 20_000;
/// Below this probability something else stopped the payment, and the champion has nothing to pass on.
const RISK_MIN: f64 = 0.05;

/// The stopped payments without a label, in time order.
pub struct Declines<'a> {
    pub rows: Vec<&'a SetRow>,
    /// The champion's probability for each row.
    pub risks: Vec<f64>,
}

impl<'a> Declines<'a> {
    pub fn new(table: &Table<'a>, champion: &Model) -> Result<Self, NeuralError> {
        let stopped = table.set.unlabelled.iter().filter(|row| row.context.is_stopped);
        let mut rows: Vec<&SetRow> = stopped.rev().take(ROWS_MAX).collect();
        rows.reverse();

        let risks = table.risks(&table.predict(champion, &rows)?);
        Ok(Self { rows, risks })
    }

    /// Returns the rows with drawn labels. A young row weighs as little as the labelled ones of its age.
    pub fn draw_labels(&self, table: &Table<'_>) -> Vec<Row<'a>> {
        let labelled = label_by_risk(&self.rows, &self.risks, table.risk_class());
        let risky = labelled.into_iter().zip(&self.risks).filter(|(_, risk)| **risk >= RISK_MIN);
        let weighted =
            risky.map(|(row, _)| Row { weight: row.weight * row.stored.context.arrived, ..row });
        weighted.filter(|row| row.weight > 0.0).collect()
    }
}
