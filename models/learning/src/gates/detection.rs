//! The gates on finding the positive label: average precision, precision, recall and money.

use verdict_config::definition::{DetectionLimits, GateResult, LearningGates};
use verdict_config::model::{ColumnKind, ModelValue};
use verdict_engines::read_cell;
use verdict_stats::ranking::{Mass, Ranking};
use verdict_suites::paired::average_precision_gain;

use super::{Scored, Trial};
use crate::error::LearningError;
use crate::report::{measured, result};
use crate::rows::{Row, Table};

/// Returns the amount of each row, or nothing if the gates name no column. It also checks that the
/// champion has a positive label if a gate needs one.
pub fn amounts(
    table: &Table<'_>,
    rows: &[Row<'_>],
    gates: &LearningGates,
) -> Result<Vec<Option<f64>>, LearningError> {
    let refuse = |detail: &str| LearningError::Definition(format!("gates.detection: {detail}"));
    let is_wanted = gates.detection.is_some() || gates.average_precision_gain_min.is_some();
    if is_wanted && table.positive_class().is_none() {
        return Err(refuse(
            "the champion has no positive label; remove this key and gates.average_precision_gain_min",
        ));
    }
    let Some(name) = gates.detection.as_ref().and_then(|limits| limits.amount.as_ref()) else {
        return Ok(Vec::new());
    };
    let unfit =
        || refuse(&format!("the set has no column `{name}` of numbers; name another amount"));
    let columns = &table.set.manifest.query.columns;
    let column = columns.iter().position(|column| column.name == *name).ok_or_else(unfit)?;
    let read = |row: &Row<'_>| {
        let cell = match &row.stored.cells[column] {
            // The columns of joined tables are texts.
            ModelValue::Text(text) => read_cell(text, ColumnKind::Number).map_err(|_| unfit())?,
            other => other.clone(),
        };
        Ok(if let ModelValue::Number(amount) = cell { Some(amount) } else { None })
    };
    let cells: Vec<Option<f64>> = rows.iter().map(read).collect::<Result<_, LearningError>>()?;

    // The cells of the flow's money are in the currencies of their requests. Contexts have one currency.
    let converted: Vec<Option<f64>> = rows.iter().map(|row| row.stored.context.money).collect();
    let is_same = |(cell, money): (&Option<f64>, &Option<f64>)| cell > &Some(0.0) && cell == money;
    if cells.iter().zip(&converted).any(is_same) {
        return Ok(converted);
    }
    Ok(cells)
}

impl Trial<'_> {
    pub(super) fn judge_detection(&self, challenger: &Scored) -> Vec<GateResult> {
        let Some(positive) = self.table.positive_class() else { return Vec::new() };
        let mass = |(at, row): (usize, &Row<'_>)| {
            let amount = self.amounts.get(at).copied().flatten().unwrap_or(0.0);
            Mass::row(row.class == positive, row.weight, amount)
        };
        let masses: Vec<Mass> = self.split.test.iter().enumerate().map(mass).collect();
        let risks = [challenger, &self.champion]
            .map(|scored| Vec::from_iter(scored.test.iter().map(|it| f64::from(it[positive]))));
        let rankings = risks
            .each_ref()
            .map(|risks| Ranking::new(risks.iter().copied().zip(masses.iter().copied())));
        let mut gates = Vec::new();
        if rankings[0].total().is_rare() || self.limits.average_precision_gain_min.is_some() {
            gates.push(self.judge_average_precision(&risks, &masses, &rankings[0]));
        }
        if let Some(limits) = &self.limits.detection {
            gates.extend(self.judge_limits(limits, &rankings));
        }
        gates
    }

    fn judge_average_precision(
        &self,
        [new, old]: &[Vec<f64>; 2],
        masses: &[Mass],
        challenger: &Ranking,
    ) -> GateResult {
        const NAME: &str = "average_precision";
        let gain = average_precision_gain(new, old, masses);
        let Some((gain, value)) = gain.zip(challenger.average_precision()) else {
            return result(NAME, false, "No test row is positive: wait for more labels.");
        };
        let confidence = self.limits.confidence;
        let [least, most] = gain.interval(2.0 * (1.0 - confidence));
        let (side, bound, limit) = match self.limits.average_precision_gain_min {
            Some(margin) => ("least", least, margin),
            None if self.is_refitted => ("most", most, -self.tolerated_loss()),
            None => ("most", most, 0.0),
        };
        let detail = format!(
            "The average precision is {value:.4} against {:.4} of the champion. The gain is at \
             {side} {bound:.4} with a confidence of {confidence}, and must reach {limit}.",
            value - gain.value
        );
        measured(result(NAME, bound >= limit, detail), bound, Some(limit))
    }

    /// Reports every measure. One without a limit passes.
    fn judge_limits(&self, limits: &DetectionLimits, rankings: &[Ranking; 2]) -> Vec<GateResult> {
        let threshold = limits.threshold.unwrap_or(0.5);
        let [new, old] = rankings
            .each_ref()
            .map(|ranking| ranking.measures(threshold, limits.k, limits.amount.is_some()));
        let absent = self.amounts.iter().filter(|amount| amount.is_none()).count();
        let show =
            |value: Option<f64>| value.map_or("undefined".to_owned(), |it| format!("{it:.4}"));
        let mut gates = Vec::new();
        for ((name, new), (_, old)) in new.into_iter().zip(old) {
            let (passed, requirement, limit) = match limits.bounds(name) {
                [Some(low), _] => (new >= Some(low), format!("must reach {low}"), Some(low)),
                [_, Some(high)] => {
                    (new.is_some_and(|new| new <= high), format!("may reach {high}"), Some(high))
                }
                [None, None] => (true, "has no limit".to_owned(), None),
            };
            let mut detail = format!(
                "The challenger has {} against {} of the champion, and {requirement}.",
                show(new),
                show(old)
            );
            if absent > 0 && name.starts_with("amount_") {
                detail = format!("{detail} {absent} rows without an amount count as 0.");
            }
            let gate = result(&format!("detection:{name}"), passed, detail);
            gates.push(measured(gate, new.unwrap_or(f64::NAN), limit));
        }
        gates
    }
}
