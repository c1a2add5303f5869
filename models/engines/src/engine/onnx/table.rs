//! Conversion of the columns of a table to the inputs of a graph.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};
use verdict_config::model::{ColumnKind, ModelColumn, ModelManifest, ModelRow, ModelValue};

use super::categories::marker;
use crate::features::text;
use crate::onnx::{Data, ElementType, GraphInput, Result, Tensor, ensure};

/// Maximum number of values in all inputs, which is that of the columns of a data file.
pub const COLUMNS_MAX: usize = 4_096;

/// Assignment of columns to the inputs of a graph.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableLayout {
    /// Columns of each input.
    pub inputs: BTreeMap<String, Vec<String>>,
    /// Values of each column that the graph reads as a code.
    pub categories: BTreeMap<String, Vec<String>>,
    /// Whether a missing string is the category that an encoder learnt for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub learnt_missing: bool,
}

/// Returns the number of values that an input takes from a row, or `None` if it is free.
pub fn row_width(input: &GraphInput) -> Option<usize> {
    match input.shape.as_slice() {
        [] | [None] => Some(1),
        [width] => *width,
        [_, axes @ ..] => {
            axes.iter().try_fold(1, |width, axis| Some((*axis)?.saturating_mul(width)))
        }
    }
}

#[derive(Debug)]
struct BoundInput {
    kind: ElementType,
    shape: Vec<usize>,
    /// Positions in a row.
    columns: Vec<usize>,
}

/// A checked [`TableLayout`].
#[derive(Debug)]
pub struct TableFeed {
    inputs: Vec<BoundInput>,
    /// For each column, the code of each category.
    codes: Vec<HashMap<String, u32>>,
}

impl TableFeed {
    pub fn new(
        inputs: &[GraphInput],
        layout: &TableLayout,
        columns: &[ModelColumn],
    ) -> Result<Self> {
        let count: usize = layout.inputs.values().map(Vec::len).sum();
        ensure!(count <= COLUMNS_MAX, "the inputs have more than {COLUMNS_MAX} columns");
        let positions: HashMap<&String, usize> =
            columns.iter().map(|it| &it.name).zip(0..).collect();
        ensure!(positions.len() == columns.len(), "model.json has a column twice");
        let mut bound = Vec::new();
        for input in inputs {
            let GraphInput { name, kind, .. } = input;
            let names = layout.inputs.get(name).filter(|names| !names.is_empty());
            let names = names.ok_or_else(|| format!("the input `{name}` has no columns"))?;
            let find = |column: &String| {
                let position = positions.get(column).copied();
                let position = position.ok_or_else(|| format!("there is no column `{column}`"))?;
                let reads_text =
                    *kind == ElementType::Text || layout.categories.contains_key(column);
                let has_text = columns[position].kind != ColumnKind::Number;
                ensure!(reads_text == has_text, "column `{column}` has not the type of `{name}`");
                Ok(position)
            };
            let columns = names.iter().map(find).collect::<Result<_>>()?;
            bound.push(BoundInput { kind: *kind, shape: row_shape(input, names.len())?, columns });
        }
        let codes = columns.iter().map(|column| {
            layout.categories.get(&column.name).into_iter().flatten().cloned().zip(0..).collect()
        });
        Ok(Self { inputs: bound, codes: codes.collect() })
    }

    /// Converts a row that passed [`check_row`]. A missing value is NaN or the empty string.
    pub fn convert(&self, columns: &[ModelColumn], row: &ModelRow) -> Result<Vec<Tensor>> {
        let convert = |input: &BoundInput| {
            let positions = input.columns.iter().copied();
            let data = if input.kind == ElementType::Text {
                Data::Text(positions.map(|at| text(&row[at]).unwrap_or("").into()).collect())
            } else {
                let numbers = positions.map(|at| {
                    let number = to_number(&row[at], &self.codes[at], input.kind);
                    number.map_err(|detail| format!("column `{}` {detail}", columns[at].name))
                });
                Data::from_numbers(numbers.collect::<Result<_>>()?, input.kind)
            };
            Tensor::new(input.shape.clone(), data)
        };
        self.inputs.iter().map(convert).collect()
    }

    /// Returns whether a category has a code, or `None` if the column has no codes.
    pub fn has_code(&self, column: usize, category: &str) -> Option<bool> {
        let codes = self.codes.get(column).filter(|codes| !codes.is_empty())?;
        Some(codes.contains_key(category))
    }

    /// Returns the inputs of a trial in which each string is the [`marker`] of its column.
    pub fn mark(&self) -> Result<Vec<Tensor>> {
        let mark = |(input, invented): (&BoundInput, Tensor)| {
            if input.kind != ElementType::Text {
                return Ok(invented);
            }
            let markers = input.columns.iter().map(|at| marker(*at).into()).collect();
            Tensor::new(input.shape.clone(), Data::Text(markers))
        };
        self.inputs.iter().zip(self.invent(1.0)?).map(mark).collect()
    }

    /// Returns the inputs of a trial. Codes and integers are 0, because they may be indices.
    pub fn invent(&self, level: f64) -> Result<Vec<Tensor>> {
        let invent = |input: &BoundInput| {
            let is_real = matches!(input.kind, ElementType::Float | ElementType::Double);
            let value =
                |at: &usize| if is_real && self.codes[*at].is_empty() { level } else { 0.0 };
            let data = Data::from_numbers(input.columns.iter().map(value).collect(), input.kind);
            Tensor::new(input.shape.clone(), data)
        };
        self.inputs.iter().map(invent).collect()
    }
}

/// Returns the shape of an input for one row of `width` columns.
fn row_shape(input: &GraphInput, width: usize) -> Result<Vec<usize>> {
    let (name, needed) = (&input.name, row_width(input).unwrap_or(width));
    ensure!(needed == width, "the input `{name}` takes {needed} columns, but {width} are named");
    match input.shape.as_slice() {
        [] => Ok(Vec::new()),
        [_] => Ok(vec![width]),
        // Exporters often declare the size of their example batch. The trial shows if it matters.
        [_, axes @ ..] => {
            let fixed = axes.iter().flatten().fold(1, |fixed, axis| axis.saturating_mul(fixed));
            Ok([1].into_iter().chain(axes.iter().map(|it| it.unwrap_or(width / fixed))).collect())
        }
    }
}

fn to_number(cell: &ModelValue, codes: &HashMap<String, u32>, kind: ElementType) -> Result<f64> {
    let number = match cell {
        ModelValue::Number(number) => *number,
        ModelValue::Text(category) => codes.get(category).map_or(f64::NAN, |code| (*code).into()),
        ModelValue::Missing => f64::NAN,
    };
    let (least, most): (i64, i64) = match kind {
        ElementType::Float | ElementType::Double | ElementType::Text => return Ok(number),
        ElementType::Bool => (0, 1),
        ElementType::Int8 => (-128, 127),
        ElementType::Uint8 => (0, 255),
        ElementType::Integer => (-(1 << 53), 1 << 53),
    };
    ensure!(!number.is_nan(), "is empty or an unknown category, and the model needs a value");
    let fits = number.fract() == 0.0 && (least..=most).contains(&(number as i64));
    ensure!(fits, "must be a whole number from {least} to {most}");
    Ok(number)
}

/// Checks the number and the kinds of the cells of a row.
pub fn check_row(columns: &[ModelColumn], row: &ModelRow) -> Result<()> {
    ensure!(row.len() == columns.len(), "{} cells, the model reads {}", row.len(), columns.len());
    for (cell, ModelColumn { name, kind }) in row.iter().zip(columns) {
        let fault = match (cell, *kind == ColumnKind::Number) {
            (ModelValue::Number(number), true) if !number.is_finite() => "not a finite number",
            (ModelValue::Number(_), false) => "a number, the model reads text",
            (ModelValue::Text(_), true) => "text, the model reads a number",
            _ => continue,
        };
        return Err(format!("column `{name}` is {fault}"));
    }
    Ok(())
}

/// Puts typical values into the cells that a variant of a row omits, because most graphs have no
/// output for a missing value. Without a reference profile, the typical number is 0.
pub fn fill_omitted(manifest: &ModelManifest, row: &ModelRow, variant: &ModelRow) -> ModelRow {
    let profile = manifest.reference_profile.as_ref().unwrap_or_default();
    let fill = |((column, original), cell): ((&ModelColumn, &ModelValue), &ModelValue)| {
        if cell == original || *cell != ModelValue::Missing {
            return cell.clone();
        }
        let profile = &profile["columns"][&column.name];
        if column.kind == ColumnKind::Number {
            return ModelValue::Number(profile["median"].as_f64().unwrap_or(0.0));
        }
        let commonest = profile["category"]["categories"][0][0].as_str();
        commonest.map_or(ModelValue::Missing, |category| ModelValue::Text(category.to_owned()))
    };
    manifest.columns.iter().zip(row).zip(variant).map(fill).collect()
}
