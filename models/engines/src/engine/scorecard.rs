//! Engine of scorecards. It reads its points from `scorecard.csv`, the table that people edit and
//! sign, and has no second copy of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::csv::{CsvOptions, read_csv};
use verdict_config::model::{
    ColumnKind, Contribution, ModelManifest, ModelOutput, ModelRow, ModelScores, ModelValue,
};
use verdict_trees::scorecard::{ColumnPoints, Scale};

use super::trees::{check_row, describe_cell};
use super::{Engine, EngineEntry};
use crate::folder::{read_file, read_json};
use crate::{ModelFiles, NeuralError};

/// Name of the network, and of the kernel in outputs and records.
const NAME: &str = "scorecard";
const TABLE: &str = "scorecard.csv";
const SCALE: &str = "scale.json";
/// Columns of the table that count. Others are comments, whose names begin with `#`.
pub const HEADER: [&str; 3] = ["column", "bin", "points"];
/// Bin of the line whose points every row gets. The line names no column.
pub const BASE: &str = "base";
/// Maximum size of the table in bytes.
const TABLE_BYTES_MAX: usize = 16 << 20;

pub const ENTRY: EngineEntry = EngineEntry {
    networks: &[NAME],
    read: |manifest, files| {
        let table = read_file(files, TABLE)?;
        Ok(Arc::new(ScorecardModel::new(manifest, read_json(files, SCALE)?, table)?))
    },
};

/// `scale.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScaleFile {
    /// The label that few points indicate.
    pub risky_label: String,
    pub scale: Scale,
}

/// A checked table of points.
#[derive(Debug, Clone)]
pub struct ScorecardModel {
    pub scale: ScaleFile,
    /// The file as people wrote it.
    table: Vec<u8>,
    /// Position of the risky label.
    risky: usize,
    base: i32,
    columns: Vec<ColumnPoints>,
}

impl ScorecardModel {
    /// Reads a table. Errors name its line.
    pub fn new(
        manifest: &ModelManifest,
        scale: ScaleFile,
        table: &[u8],
    ) -> Result<Self, NeuralError> {
        if manifest.labels.len() != 2 || manifest.temperature != 1.0 {
            let detail = "a scorecard has two labels and the `temperature` 1";
            return Err(NeuralError::folder("model.json", detail));
        }
        scale.scale.check().map_err(|error| NeuralError::folder(SCALE, error.to_string()))?;
        let risky = manifest.labels.iter().position(|label| *label == scale.risky_label);
        let risky = risky.ok_or_else(|| NeuralError::folder(SCALE, "`risky_label` is no label"))?;
        let (base, columns) =
            read_table(manifest, table).map_err(|detail| NeuralError::folder(TABLE, detail))?;
        Ok(Self { scale, table: table.to_vec(), risky, base, columns })
    }
}

/// Returns the base points and the points of each column.
fn read_table(manifest: &ModelManifest, bytes: &[u8]) -> Result<(i32, Vec<ColumnPoints>), String> {
    if bytes.len() > TABLE_BYTES_MAX {
        return Err(format!("more than {TABLE_BYTES_MAX} bytes"));
    }
    let options = CsvOptions {
        trim: true,
        comment_columns: true,
        skip_blank_rows: true,
        ..Default::default()
    };
    let table = read_csv(bytes, &options).map_err(|faults| {
        let faults = faults.iter().map(|fault| format!("line {}: {}", fault.line, fault.message));
        faults.collect::<Vec<_>>().join("; ")
    })?;
    let mut header = table.header.iter();
    if header.by_ref().take(HEADER.len()).ne(HEADER) || !header.all(|name| name.starts_with('#')) {
        return Err("line 1: write `column,bin,points`, then only names that begin with `#`".into());
    }
    let positions: BTreeMap<&str, usize> =
        manifest.columns.iter().map(|column| column.name.as_str()).zip(0..).collect();
    let (mut base, mut columns) = (None, vec![ColumnPoints::default(); manifest.columns.len()]);
    let mut read_line = |[name, bin, points]: [&str; 3]| -> Result<(), String> {
        let points = points.parse().map_err(|_| format!("`{points:.40}` is no whole number"))?;
        if name.is_empty() && bin == BASE {
            return base
                .replace(points)
                .map_or(Ok(()), |_| Err("a second `base`: remove one".into()));
        }
        let column =
            *positions.get(name).ok_or(format!("model.json has no column `{name:.80}`"))?;
        let is_number = manifest.columns[column].kind == ColumnKind::Number;
        let added = bin.parse().and_then(|bin| columns[column].add_line(is_number, &bin, points));
        added.map_err(|error| format!("column `{name}`: {error}"))
    };
    for row in table.rows.iter() {
        read_line([0, 1, 2].map(|cell| row.get(cell).unwrap_or_default()))
            .map_err(|detail| format!("line {}: {detail}", row.position(0).0))?;
    }
    for (points, column) in columns.iter().zip(&manifest.columns) {
        points.check_complete().map_err(|error| format!("column `{}`: {error}", column.name))?;
    }
    Ok((base.ok_or("the base points are missing: add a line such as `,base,500`")?, columns))
}

fn points_of(column: &ColumnPoints, cell: &ModelValue) -> i64 {
    i64::from(match cell {
        ModelValue::Number(number) => column.for_number(*number),
        ModelValue::Text(name) => column.for_category(name.trim()),
        ModelValue::Missing => column.for_missing(),
    })
}

impl Engine for ScorecardModel {
    /// The total of points.
    type Input = i64;

    fn name(&self) -> &'static str {
        NAME
    }

    fn knows(&self, _: &ModelManifest, column: usize, category: &str) -> Option<bool> {
        self.columns.get(column)?.lists(category)
    }

    fn is_instant(&self) -> bool {
        true
    }

    fn prepare(&self, manifest: &ModelManifest, row: &ModelRow) -> Result<i64, NeuralError> {
        check_row(manifest, row)?;
        let points = self.columns.iter().zip(row).map(|(column, cell)| points_of(column, cell));
        Ok(i64::from(self.base) + points.sum::<i64>())
    }

    fn run(&self, _: &ModelManifest, totals: &[&i64]) -> Result<Vec<ModelOutput>, NeuralError> {
        let outputs = totals.iter().map(|total| {
            let risk = self.scale.scale.risk(**total);
            let mut scores = vec![(1.0 - risk) as f32; 2];
            scores[self.risky] = risk as f32;
            ModelOutput::Scores(ModelScores { scores, ood_distance: None, kernel: NAME.to_owned() })
        });
        Ok(outputs.collect())
    }

    /// Returns the points that each column lost against its best bin. The value is in log-odds, as
    /// for other engines, and the text has the whole points.
    fn explain(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        check_row(manifest, row)?;
        if label >= manifest.labels.len() {
            return Err(NeuralError::input(format!("the model has no label {label}")));
        }
        let sign = if label == self.risky { 1.0 } else { -1.0 };
        let cells = manifest.columns.iter().zip(&self.columns).zip(row);
        let contributions = cells.map(|((column, points), cell)| {
            let lost = i64::from(points.best()) - points_of(points, cell);
            Contribution {
                column: column.name.clone(),
                feature: format!("{} (points lost: {lost})", describe_cell(cell)),
                value: (sign * lost as f64 / self.scale.scale.factor()) as f32,
                span: None,
            }
        });
        Ok(contributions.collect())
    }

    fn bytes(&self) -> usize {
        // The text, and about three times as much for its parsed lines.
        4 * self.table.len() + size_of_val(self.columns.as_slice())
    }

    fn files(&self) -> ModelFiles {
        let scale = serde_json::to_vec_pretty(&self.scale).unwrap_or_default();
        ModelFiles::from([(TABLE.to_owned(), self.table.clone()), (SCALE.to_owned(), scale)])
    }
}
