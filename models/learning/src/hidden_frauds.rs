//! The young rows without a dispute, of which some are fraud whose chargeback is still to come.
//!
//! As negatives they would keep the newest fraud below the decline level, where it fills the reviews.

use std::collections::BTreeMap;

use verdict_engines::{Model, NeuralError};

use crate::rows::{Row, Table};
use crate::set::{RowKey, SetRow};

/// Below this risk a row keeps its weight.
const RISK_MIN: f64 = 0.02;
/// A surer champion counts as this sure, so that silence can still correct it.
const RISK_MAX: f64 = 0.95;

/// The chance that a risky young row is good, given its silence so far.
pub struct HiddenFrauds(BTreeMap<RowKey, f64>);

impl HiddenFrauds {
    pub fn new(table: &Table<'_>, champion: &Model) -> Result<Self, NeuralError> {
        let stored = table.rows.iter().map(|row| row.stored);
        let young: Vec<&SetRow> =
            stored.filter(|row| row.is_silent() && row.context.arrived < 1.0).collect();
        let risks = table.risks(&table.predict(champion, &young)?);

        let mut chances = BTreeMap::new();
        for (row, risk) in young.iter().zip(risks).filter(|(_, risk)| *risk >= RISK_MIN) {
            chances.insert(row.order(), chance_of_good(risk, row.context.arrived));
        }
        Ok(Self(chances))
    }

    /// Lowers the weights of training rows. A test keeps its own, or it would favour the champion.
    pub fn discount(&self, rows: &mut [Row<'_>]) {
        for row in rows {
            row.weight *= self.0.get(&row.stored.order()).unwrap_or(&1.0);
        }
    }
}

fn chance_of_good(risk: f64, arrived: f64) -> f64 {
    let risk = risk.min(RISK_MAX);
    (1.0 - risk) / (1.0 - risk * arrived)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn young_rows_give_the_true_rate_at_any_age() {
        for (risk, arrived) in [(0.9, 0.1), (0.9, 0.5), (0.3, 0.8)] {
            let disputed = risk * arrived;
            let good = (1.0 - disputed) * arrived * chance_of_good(risk, arrived);
            assert!((disputed / (disputed + good) - risk).abs() < 1e-9);
        }
    }
}
