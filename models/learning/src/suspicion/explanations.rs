//! The honest causes of a burst of labels: a file that covers days, and a real attack.

use std::collections::BTreeMap;

use verdict_config::model::ModelValue;
use verdict_config::time::{DAY_MS, HOUR_MS};

use crate::rows::{Row, Table};
use crate::set::SetRow;

/// The decisions of a file span at least this time.
const FILE_SPAN_MS_MIN: i64 = 12 * HOUR_MS;
/// A file stands for at most this time.
const FILE_SPAN_MS_MAX: i64 = 31 * DAY_MS;
/// A file has at most this many times the usual labels of its time.
const FILE_FACTOR_MAX: f64 = 2.0;
/// The least share of positive labels in the burst of an attack.
const ATTACK_POSITIVES_MIN: f64 = 0.9;
/// The factor by which an attack makes its kind of payment more frequent.
const ATTACK_GROWTH_MIN: f64 = 2.0;
/// The share of a burst that this growth must account for.
const ATTACK_SHARE_MIN: f64 = 0.25;
/// The fewest decisions before an attack that show the usual traffic.
const USUAL_ROWS_MIN: usize = 500;

/// Returns whether a burst has no more labels than the time of its decisions usually brings.
/// `earlier` has the labels of all senders before it.
pub fn is_file(burst: &[&Row<'_>], earlier: &[&Row<'_>]) -> bool {
    let span_ms = decision_span_ms(burst).min(FILE_SPAN_MS_MAX);
    let usual_rate = earlier.len() as f64 / decision_span_ms(earlier).max(span_ms).max(1) as f64;

    span_ms >= FILE_SPAN_MS_MIN
        && burst.len() as f64 <= FILE_FACTOR_MAX * usual_rate * span_ms as f64
}

fn decision_span_ms(rows: &[&Row<'_>]) -> i64 {
    let times = || rows.iter().map(|row| row.stored.at.0);
    times().max().zip(times().min()).map_or(0, |(last, first)| last.saturating_sub(first))
}

/// Returns whether a burst reports fraud on a kind of payment that is new in the traffic. Forged
/// labels can single out a kind of payment too, but they do not make it more frequent.
pub fn is_attack(table: &Table<'_>, burst: &[&Row<'_>]) -> bool {
    let positives = burst.iter().filter(|row| Some(row.class) == table.positive_class());
    let mut times: Vec<i64> = positives.map(|row| row.stored.at.0).collect();
    if times.is_empty() || (times.len() as f64) < ATTACK_POSITIVES_MIN * burst.len() as f64 {
        return false;
    }

    // The oldest labels of the burst belong to the usual fraud.
    times.sort_unstable();
    let traffic = table.set.traffic();
    let end = traffic.partition_point(|row| row.at.0 <= times[times.len() - 1]);
    let start = traffic[..end].partition_point(|row| row.at.0 < times[times.len() / 10]);
    let (before, during) = traffic[..end].split_at(start);
    if before.len() < USUAL_ROWS_MIN {
        return false;
    }

    let all = count(during, &|_| true);
    let scale = all / count(before, &|_| true);
    let labels = burst.len() as f64;
    let is_pattern = |is_of_kind: &dyn Fn(&SetRow) -> bool| {
        let usual = scale * count(before, is_of_kind);
        let now = count(during, is_of_kind);
        let has_grown =
            now >= ATTACK_GROWTH_MIN * usual && now - usual >= ATTACK_SHARE_MIN * labels;

        // A month or a counter is new in all rows, and does not single out the labelled ones.
        let labelled = burst.iter().filter(|row| is_of_kind(row.stored)).count() as f64;
        has_grown && labelled / labels >= ATTACK_GROWTH_MIN * now / all
    };

    (0..table.champion.columns.len()).any(|column| match typical_value(burst, column) {
        ModelValue::Number(median) => [1.0, -1.0].into_iter().any(|side: f64| {
            is_pattern(&|row| match row.cells.get(column) {
                Some(ModelValue::Number(number)) => side * (number - median) >= 0.0,
                _ => false,
            })
        }),
        typical => is_pattern(&|row| row.cells.get(column) == Some(&typical)),
    })
}

fn count(rows: &[&SetRow], counts: &dyn Fn(&SetRow) -> bool) -> f64 {
    rows.iter().filter(|row| counts(row)).map(|row| row.context.traffic.max(1.0)).sum()
}

/// Returns the median of a column's numbers, or else its most frequent text.
fn typical_value(rows: &[&Row<'_>], column: usize) -> ModelValue {
    let mut numbers = Vec::new();
    let mut texts: BTreeMap<&str, u64> = BTreeMap::new();
    for row in rows {
        match row.stored.cells.get(column) {
            Some(ModelValue::Number(number)) => numbers.push(*number),
            Some(ModelValue::Text(text)) => *texts.entry(text).or_default() += 1,
            _ => {}
        }
    }

    numbers.sort_by(f64::total_cmp);
    if let Some(median) = numbers.get(numbers.len() / 2) {
        return ModelValue::Number(*median);
    }
    let most_frequent = texts.into_iter().max_by_key(|(_, count)| *count);
    most_frequent.map_or(ModelValue::Missing, |(text, _)| ModelValue::Text(text.to_owned()))
}
