//! Metrics and warnings about categories and numbers that a model has not learnt. They name the
//! model and the column, but never the value, which may be sensitive.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use metrics::{Counter, counter};
use parking_lot::Mutex;
use verdict_config::model::{ColumnKind, ModelRow};
use verdict_engines::Model;
use verdict_engines::model::{
    CategoryTally, LearntRange, is_outside_share_high, is_unknown_share_high,
};

use super::model::ModelState;
use super::{Inference, InferenceError, TimedOutput};

/// Maximum number of models and of columns with their own series. The recorder never forgets one.
const MODELS_MAX: usize = 128;
const COLUMNS_MAX: usize = 1_024;
/// Label of all models and columns beyond these limits.
const OTHER: &str = "(other)";
/// Minimum number of rows from which a share is computed.
const PERIOD_ROWS_MIN: usize = 100;
/// Minimum time between two warnings about one column.
const PERIOD_MIN: Duration = Duration::from_secs(600);

/// The counts of one model's rows since its shares were last checked.
#[derive(Debug, Default)]
pub(super) struct CategoryPeriod {
    /// `None` for the first period, which ends as soon as it has enough rows.
    began: Option<Instant>,
    rows: usize,
    /// By the position of the column.
    unknown: BTreeMap<usize, usize>,
}

impl CategoryPeriod {
    /// Counts a row by its columns with unknown categories. Returns the period if the row ends it.
    fn add(&mut self, columns: &[usize], now: Instant) -> Option<Self> {
        self.rows += 1;
        for column in columns {
            *self.unknown.entry(*column).or_default() += 1;
        }
        let is_due = self.began.is_none_or(|began| now.duration_since(began) >= PERIOD_MIN);
        let next = Self { began: Some(now), ..Self::default() };
        (is_due && self.rows >= PERIOD_ROWS_MIN).then(|| std::mem::replace(self, next))
    }

    /// Returns the columns with a high share, and their counts.
    fn high_columns(
        &self,
        is_high: fn(usize, usize) -> bool,
    ) -> impl Iterator<Item = (usize, usize)> {
        let counts = self.unknown.iter().map(|(column, count)| (*column, *count));
        counts.filter(move |(_, count)| is_high(*count, self.rows))
    }
}

/// One model's counts of numbers far outside its ranges. Only a row with such a number takes a lock.
#[derive(Debug, Default)]
pub(super) struct NumberCounts {
    ranges: OnceLock<Vec<LearntRange>>,
    /// The usual rows that the period has not counted yet.
    usual_rows: AtomicUsize,
    period: Mutex<CategoryPeriod>,
}

/// The counters of all models.
#[derive(Default)]
struct Series {
    rows: BTreeMap<String, Counter>,
    /// By model and column.
    unknown: BTreeMap<(String, String), Counter>,
    outside: BTreeMap<(String, String), Counter>,
}

impl Series {
    fn add<'c>(&mut self, model: &str, columns: impl Iterator<Item = &'c str>) {
        let has_room = self.rows.len() < MODELS_MAX || self.rows.contains_key(model);
        let model = if has_room { model } else { OTHER };
        if let Some(rows) = self.rows.get(model) {
            rows.increment(1);
        } else {
            let rows = counter!("verdict_model_category_rows_total", "model" => model.to_owned());
            self.rows.entry(model.to_owned()).or_insert(rows).increment(1);
        }
        for column in columns {
            count_column(
                &mut self.unknown,
                "verdict_model_unknown_categories_total",
                model,
                column,
            );
        }
    }
}

fn count_column(
    counters: &mut BTreeMap<(String, String), Counter>,
    metric: &'static str,
    model: &str,
    column: &str,
) {
    let mut labels = (model.to_owned(), column.to_owned());
    if counters.len() >= COLUMNS_MAX && !counters.contains_key(&labels) {
        labels = (OTHER.to_owned(), OTHER.to_owned());
    }
    let counter = counters.entry(labels).or_insert_with_key(|labels| {
        let (model, column) = labels.clone();
        counter!(metric, "model" => model, "column" => column)
    });
    counter.increment(1);
}

/// The counts of categories of all models.
#[derive(Default)]
pub(super) struct CategoryCounts {
    series: Mutex<Series>,
    /// Tallies by the model's name, if they were requested.
    tallies: OnceLock<Mutex<BTreeMap<String, CategoryTally>>>,
}

impl CategoryCounts {
    pub(super) fn add(&self, name: &str, state: &ModelState, model: &Model, row: &ModelRow) {
        if let Some(tallies) = self.tallies.get() {
            tallies.lock().entry(name.to_owned()).or_default().add(model, row);
        }
        self.add_numbers(name, &state.numbers, model, row);
        let columns = &model.manifest().columns;
        if columns.iter().all(|column| column.kind != ColumnKind::Category) {
            return;
        }
        let unknown: Vec<usize> = model.unknown_categories(row).map(|(column, _)| column).collect();
        self.series.lock().add(name, unknown.iter().map(|column| columns[*column].name.as_str()));
        let Some(ended) = state.categories.lock().add(&unknown, Instant::now()) else { return };
        for (column, count) in ended.high_columns(is_unknown_share_high) {
            tracing::warn!(
                model = name,
                column = columns[column].name.as_str(),
                unknown = count,
                rows = ended.rows,
                "many rows have a category that the model has not learnt: correct the client, or retrain"
            );
        }
    }

    fn add_numbers(&self, name: &str, counts: &NumberCounts, model: &Model, row: &ModelRow) {
        let ranges = counts.ranges.get_or_init(|| LearntRange::of_model(model.manifest()));
        let outside = ranges.iter().filter(|range| range.excludes(row));
        let outside: Vec<usize> = outside.map(|range| range.column).collect();
        if outside.is_empty() {
            counts.usual_rows.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let columns = &model.manifest().columns;
        for column in &outside {
            let metric = "verdict_model_numbers_outside_total";
            count_column(&mut self.series.lock().outside, metric, name, &columns[*column].name);
        }
        let mut period = counts.period.lock();
        period.rows += counts.usual_rows.swap(0, Ordering::Relaxed);
        let Some(ended) = period.add(&outside, Instant::now()) else { return };
        drop(period);
        for (column, count) in ended.high_columns(is_outside_share_high) {
            tracing::warn!(
                model = name,
                column = columns[column].name.as_str(),
                outside = count,
                rows = ended.rows,
                "many rows have a number far outside the range that the model has learnt: check the unit"
            );
        }
    }
}

impl Inference {
    /// Computes a client's row like [`Self::infer`], and counts its unknown categories for the model
    /// of this name. Explanations, replays and shadow runs repeat rows, so they do not use it.
    ///
    /// # Errors
    /// [`InferenceError`].
    pub async fn infer_counted(
        &self,
        name: &str,
        content_hash: &Arc<str>,
        row: ModelRow,
        deadline: Instant,
    ) -> Result<TimedOutput, InferenceError> {
        let state = self.shared.model_state(content_hash);
        if let Some(model) = state.loaded.load_full() {
            self.shared.categories.add(name, &state, &model, &row);
            return self.infer_with(&state, row, deadline).await;
        }
        // Only the loaded model can compare the categories, and this call loads it.
        let output = self.infer_with(&state, row.clone(), deadline).await;
        if let Some(model) = state.loaded.load_full() {
            self.shared.categories.add(name, &state, &model, &row);
        }
        output
    }

    /// Begins to tally unknown categories with examples. The tallies keep values of rows and are
    /// never cleared, so they are for a process that decides one file.
    pub fn start_category_tallies(&self) {
        self.shared.categories.tallies.get_or_init(Mutex::default);
    }

    /// Returns the tallies since [`Self::start_category_tallies`], by the model's name.
    #[must_use]
    pub fn category_tallies(&self) -> BTreeMap<String, CategoryTally> {
        let tallies = self.shared.categories.tallies.get();
        tallies.map(|tallies| tallies.lock().clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_high_share_is_reported_once_in_a_period() {
        let (mut period, start) = (CategoryPeriod::default(), Instant::now());
        let mut add = |rows: usize, columns: &[usize], now: Instant| {
            let ended = (0..rows).filter_map(|_| period.add(columns, now));
            ended
                .flat_map(|ended| Vec::from_iter(ended.high_columns(is_unknown_share_high)))
                .collect::<Vec<_>>()
        };
        assert_eq!(add(4, &[1, 2], start), []);
        assert_eq!(add(1, &[2], start), []);
        assert_eq!(add(95, &[], start), [(2, 5)]);
        assert_eq!(add(1_000, &[1], start), []);
        assert_eq!(add(1, &[], start + PERIOD_MIN), [(1, 1_000)]);
        assert_eq!(add(99, &[1], start + 2 * PERIOD_MIN), []);
    }

    #[test]
    fn the_number_of_series_is_bounded() {
        let mut series = Series::default();
        for number in 0..2 * COLUMNS_MAX {
            let name = number.to_string();
            series.add(&name, [name.as_str()].into_iter());
        }
        assert_eq!((series.rows.len(), series.unknown.len()), (MODELS_MAX + 1, COLUMNS_MAX + 1));
    }
}
