//! Profile of the inputs and labels of the training data, as a reference for drift measures.

use serde_json::{Map, Value, json};
use verdict_config::model::{ColumnKind, ModelValue};
use verdict_stats::sketch::{CategoryReference, ReferenceBins};

use crate::Dataset;
use crate::features::{number, text};

/// Number of bins for a number.
const BINS: usize = 10;
/// Maximum number of categories.
const CATEGORIES: usize = 50;

/// Returns the profile of a data set. Number columns have bins, and category columns have the most
/// frequent values. Text columns have bins of their length in characters. The profile also contains
/// the number of rows per label.
#[must_use]
pub fn reference_profile(dataset: &Dataset) -> Value {
    let mut columns = Map::new();
    for (index, column) in dataset.columns.iter().enumerate() {
        let cells = || dataset.rows.iter().map(|row| &row[index]);
        let bins = |values: Vec<f64>| json!(ReferenceBins::from_values(&values, BINS));
        let profile = match column.kind {
            ColumnKind::Number => {
                let values = cells().map(|cell| number(cell).unwrap_or(f64::NAN)).collect();
                json!({ "number": bins(values) })
            }
            ColumnKind::Text => {
                let length = |cell: &ModelValue| {
                    text(cell).map_or(f64::NAN, |text| text.chars().count() as f64)
                };
                json!({ "text_characters": bins(cells().map(length).collect()) })
            }
            ColumnKind::Category => {
                let reference =
                    CategoryReference::from_values(cells().filter_map(text), CATEGORIES);
                let missing = cells().filter(|cell| text(cell).is_none()).count();
                json!({ "category": reference, "missing": missing })
            }
        };
        columns.insert(column.name.clone(), profile);
    }
    let mut labels = Map::new();
    for (index, name) in dataset.label_names.iter().enumerate() {
        let rows = dataset.labels.iter().filter(|label| **label as usize == index).count();
        labels.insert(name.clone(), json!(rows));
    }
    json!({ "rows": dataset.rows.len(), "columns": columns, "labels": labels })
}
