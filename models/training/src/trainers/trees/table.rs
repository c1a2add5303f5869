//! Conversion of a data set to the columns of numbers that trees and scorecards learn from.

use verdict_config::model::{ColumnKind, ModelManifest};
use verdict_engines::engine::trees::{check_row, encode};
use verdict_engines::features::category::CategoryValues;
use verdict_engines::features::text;
use verdict_engines::{Dataset, NeuralError};
use verdict_trees::inputs::{Encoding, Inputs};
use verdict_trees::{Column, Table, Trend};

use crate::trainers::{TrainOptions, label_weights};

/// Returns the position of the positive one of two labels.
pub fn positive_label(manifest: &ModelManifest) -> usize {
    usize::from(manifest.positive_label.as_ref() != manifest.labels.first())
}

/// Returns the constraint of a column on the second label, which the trees predict.
pub fn find_trend(
    monotone: &[(String, Trend)],
    column: &str,
    manifest: &ModelManifest,
) -> Option<Trend> {
    let (_, trend) = monotone.iter().find(|(name, _)| name == column)?;
    Some(if positive_label(manifest) == 1 { *trend } else { trend.reversed() })
}

/// Encodes all rows by the categories of the rows `train`.
pub fn build(
    dataset: &Dataset,
    train: &[usize],
    options: &TrainOptions,
    manifest: &ModelManifest,
) -> Result<(Table, Inputs), NeuralError> {
    for (index, row) in dataset.rows.iter().enumerate() {
        check_row(manifest, row).map_err(|error| error.moved_by(index))?;
    }
    let (mut columns, mut inputs) = (Vec::new(), Inputs::default());
    for (index, column) in dataset.columns.iter().enumerate() {
        let (encoding, categories) = match column.kind {
            ColumnKind::Number => (Encoding::Number, None),
            ColumnKind::Text => (Encoding::Text, None),
            ColumnKind::Category => {
                // A category of a single row teaches nothing, and may identify a person.
                let cells = train.iter().map(|row| text(&dataset.rows[*row][index]));
                let names = CategoryValues::fit(cells, 2).values;
                (Encoding::from_names(&names), Some(names))
            }
        };
        let values = dataset.rows.iter().map(|row| encode(&encoding, &row[index])).collect();
        let trend = find_trend(&options.trees.monotone, &column.name, manifest);
        columns.push(Column { values, categories, trend });
        inputs.columns.push(encoding);
    }
    let label_weights = label_weights(dataset, train, options).into_iter().map(f64::from).collect();
    Ok((Table { columns, labels: dataset.labels.clone(), label_weights }, inputs))
}
