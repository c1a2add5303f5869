//! Metrics with their limits, over all rows and over slices.

use verdict_config::definition::{
    DetectionLimits, QualityLimits, SliceTest, find_mixed_currencies,
};
use verdict_config::model::{ColumnKind, ModelValue};
use verdict_stats::calibration::{CALIBRATION_BINS, expected_calibration_error};
use verdict_stats::metrics::{Confusion, brier_binary, brier_multiclass};
use verdict_stats::ranking::{Mass, Ranking};
use verdict_stats::testing::{Proportion, wilson_interval};

use crate::check::{ALPHA, Check, Checks, require_rows};
use crate::data::{Scored, cells};
use crate::paired::delong_auc;
use crate::scorer::highest;

/// Measures all rows. Without limits, the model must be better than chance.
pub fn overall(data: &Scored<'_>, limits: Option<&QualityLimits>) -> Checks {
    let rows: Vec<usize> = (0..data.rows.len()).collect();
    let mut checks = measure(data, &rows, limits.unwrap_or(&QualityLimits::default()))?;
    if limits.is_none() {
        checks.push(skill(data)?);
    }
    Ok(checks)
}

pub fn slice(data: &Scored<'_>, test: &SliceTest) -> Checks {
    let cells = cells(data.table, &test.column)?;
    let is_inside = |row: &usize| {
        let cell = cells[*row].trim();
        let number = cell.parse().unwrap_or(f64::NAN);
        (test.values.is_empty() || test.values.iter().any(|value| value == cell))
            && test.from.is_none_or(|from| number >= from)
            && test.below.is_none_or(|below| number < below)
    };
    measure(data, &(0..cells.len()).filter(is_inside).collect::<Vec<_>>(), &test.quality)
}

fn select<T: Copy>(values: &[T], rows: &[usize]) -> Vec<T> {
    rows.iter().map(|row| values[*row]).collect()
}

fn accuracy_interval(truth: &[u32], predicted: &[u32]) -> Option<[f64; 2]> {
    let right = truth.iter().zip(predicted).filter(|(truth, predicted)| truth == predicted);
    let counts = Proportion { successes: right.count() as u64, units: truth.len() as u64 };
    wilson_interval(counts, ALPHA).ok()
}

fn measure(data: &Scored<'_>, rows: &[usize], limits: &QualityLimits) -> Checks {
    require_rows(rows.len(), limits.rows_min)?;
    let (truth, predicted) = (select(data.truth.as_ref()?, rows), select(&data.predicted, rows));
    let confusion = Confusion::new(data.classes(), &truth, &predicted);
    let risks = select(&data.risks, rows);
    let positives = data.positives().ok().map(|all| select(&all, rows));
    let auc = positives.as_ref().and_then(|positives| delong_auc(&risks, positives));
    let scores = || rows.iter().map(|row| &data.scores[*row]);
    let brier = match &positives {
        Some(positives) => brier_binary(&risks, positives),
        None => {
            let flat: Vec<f32> = scores().flatten().copied().collect();
            brier_multiclass(&flat, data.model.manifest().labels.len(), &truth)
        }
    };
    let judge = |(scores, truth): (&Vec<f32>, &u32)| {
        (f64::from(scores.iter().copied().fold(0.0, f32::max)), highest(scores) == *truth as usize)
    };
    let (confidences, right): (Vec<f64>, Vec<bool>) = scores().zip(&truth).map(judge).unzip();
    let ece = expected_calibration_error(&confidences, &right, CALIBRATION_BINS);
    // Anomaly scores are no probabilities.
    let [brier, ece] = [brier, ece].map(|value| value.filter(|_| !data.model.is_anomaly()));
    let count = rows.len();
    let checks = [
        Check::measured("accuracy", count, confusion.accuracy())
            .interval(accuracy_interval(&truth, &predicted))
            .at_least(limits.accuracy_min),
        Check::measured("macro_f1", count, confusion.macro_f1()).at_least(limits.macro_f1_min),
        Check::measured("auc", count, auc.map(|auc| auc.value))
            .interval(auc.map(|auc| auc.interval(ALPHA).map(|end| end.clamp(0.0, 1.0))))
            .at_least(limits.auc_min),
        Check::measured("brier", count, brier).at_most(limits.brier_max),
        Check::measured("ece", count, ece).at_most(limits.ece_max),
    ];
    let detection = match &limits.detection {
        Some(limits) => measure_detection(data, rows, limits)?,
        None if positives.is_some() => measure_detection(data, rows, &DetectionLimits::default())?,
        None => Vec::new(),
    };
    Ok(checks.into_iter().chain(detection).filter(|check| !check.is_empty()).collect())
}

fn measure_detection(data: &Scored<'_>, rows: &[usize], limits: &DetectionLimits) -> Checks {
    let positives = data.positives()?;
    let amounts = limits.amount.as_ref().map(|name| cells(data.table, name)).transpose()?;
    if let Some(name) = &limits.amount {
        require_one_currency(data, rows, name)?;
    }
    let (mut scored, mut absent) = (Vec::new(), 0);
    for &row in rows {
        let read = |cells: &Vec<&str>| data.model.scorer.read_cell(cells[row], ColumnKind::Number);
        let cell = amounts.as_ref().map(read).transpose();
        let amount = match cell.map_err(|error| format!("row {}, amount: {error}", row + 1))? {
            Some(ModelValue::Number(amount)) => amount,
            _ => {
                absent += 1;
                0.0
            }
        };
        scored.push((data.risks[row], Mass::row(positives[row], 1.0, amount)));
    }
    let threshold = limits.threshold.unwrap_or(data.model.threshold);
    let judge = |(name, value): (&str, Option<f64>)| {
        let [lowest, highest] = limits.bounds(name);
        let check = Check::measured(name, rows.len(), value).at_least(lowest).at_most(highest);
        if absent > 0 && name.starts_with("amount_") {
            return check.note(&format!("{absent} rows without an amount count as 0"));
        }
        check
    };
    let measures = Ranking::new(scored).measures(threshold, limits.k, amounts.is_some());
    Ok(measures.into_iter().map(judge).collect())
}

fn require_one_currency(data: &Scored<'_>, rows: &[usize], amount: &str) -> Result<(), String> {
    let cells = |column: usize| {
        let found = rows.iter().filter_map(move |row| data.table.rows[*row].get(column));
        found.map(String::as_str)
    };
    let columns = data.table.columns.iter().map(String::as_str);
    let Some(currency) = find_mixed_currencies(columns, amount, cells) else {
        return Ok(());
    };
    Err(format!(
        "{currency:?} has several currencies, so {amount:?} has no sum: name a converted column \
         that ends in one of them, such as \"{amount}_eur\""
    ))
}

/// Compares the model with one that ignores its input.
fn skill(data: &Scored<'_>) -> Result<Check, String> {
    let truth = data.truth.as_ref()?;
    let (measure, interval, chance) = if let Ok(positives) = data.positives() {
        ("AUC", delong_auc(&data.risks, &positives).map(|auc| auc.interval(ALPHA)), 0.5)
    } else {
        let mut counts = vec![0.0; data.classes()];
        truth.iter().for_each(|class| counts[*class as usize] += 1.0);
        let majority = counts.into_iter().fold(0.0, f64::max) / truth.len() as f64;
        ("accuracy", accuracy_interval(truth, &data.predicted), majority)
    };
    let lower = interval.map(|[lower, _]| lower);
    let requirement = format!("lower bound of the {measure} above {chance:.3}");
    let check = Check::measured("better_than_chance", truth.len(), lower);
    Ok(check.require(lower.map(|lower| lower > chance), &requirement))
}
