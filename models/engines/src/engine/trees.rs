//! Engine of tree ensembles, trained here or imported.

mod folder;
mod text;

use std::sync::Arc;

use verdict_config::model::{
    ColumnKind, Contribution, ModelManifest, ModelOutput, ModelRow, ModelScores, ModelValue,
};
use verdict_trees::inputs::{Encoding, Inputs};
use verdict_trees::{Forest, TreeError};

use super::{Engine, EngineEntry, RowCost};
use crate::{ModelFiles, NeuralError};
pub use text::TextScorer;

/// Name of the network, and of the kernel in outputs and records.
pub const NAME: &str = "trees";

pub const ENTRY: EngineEntry = EngineEntry {
    networks: &[NAME],
    read: |manifest, files| Ok(Arc::new(folder::read(manifest, files)?)),
};

/// Number of visited nodes that cost as much as one plain row.
const STEPS_PER_UNIT: usize = 8_192;
/// Maximum number of characters of a cell in an explanation.
const EXCERPT_CHARS_MAX: usize = 200;

/// A forest with the conversion of rows to its features.
#[derive(Debug, Clone)]
pub struct TreeModel {
    pub forest: Forest,
    pub inputs: Inputs,
    /// Scores of the text columns. They follow the features of `inputs`.
    pub text: Option<TextScorer>,
}

impl Engine for TreeModel {
    type Input = Vec<f64>;

    fn name(&self) -> &'static str {
        NAME
    }

    fn knows(&self, _: &ModelManifest, column: usize, category: &str) -> Option<bool> {
        self.inputs.knows(column, category)
    }

    fn prepare(&self, manifest: &ModelManifest, row: &ModelRow) -> Result<Vec<f64>, NeuralError> {
        check_row(manifest, row)?;
        let mut features = Vec::with_capacity(self.forest.parts().features);
        features.extend(self.inputs.columns.iter().zip(row).map(|(how, cell)| match cell {
            ModelValue::Missing if self.inputs.missing_is_empty => how.encode_text(Some("")),
            _ => encode(how, cell),
        }));
        self.inputs.complete(&mut features);
        if let Some(text) = &self.text {
            features.extend(text.score(&text.encode(row)).into_iter().map(f64::from));
        }
        Ok(features)
    }

    fn is_instant(&self) -> bool {
        self.text.is_none() && self.forest.steps() < 2 * STEPS_PER_UNIT
    }

    fn cost(&self, _: &Vec<f64>) -> RowCost {
        RowCost { units: 1 + (self.forest.steps() / STEPS_PER_UNIT) as u32, ..RowCost::ROW }
    }

    fn run(
        &self,
        _: &ModelManifest,
        inputs: &[&Vec<f64>],
    ) -> Result<Vec<ModelOutput>, NeuralError> {
        let rows: Vec<&[f64]> = inputs.iter().map(|row| row.as_slice()).collect();
        let margins = self.forest.margins(&rows).map_err(input_error)?;
        let parts = self.forest.parts();
        let outputs = margins.chunks(parts.base.len()).enumerate().map(|(row, margins)| {
            let scores: Vec<f32> =
                parts.link.probabilities(margins).iter().map(|one| *one as f32).collect();
            // The value of a regression can overflow.
            if !scores.iter().all(|score| score.is_finite()) {
                return Err(NeuralError::Input { row, detail: NeuralError::NOT_FINITE.to_owned() });
            }
            let kernel = NAME.to_owned();
            Ok(ModelOutput::Scores(ModelScores { scores, ood_distance: None, kernel }))
        });
        outputs.collect()
    }

    /// Returns the SHAP value of each column for the label's margin, before any calibration.
    fn explain(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        let outputs = self.forest.parts().base.len();
        let (output, sign) = match (outputs, label) {
            _ if self.forest.parts().link.is_regression() => (label, 1.0),
            (1, 0) => (0, -1.0),
            (1, 1) => (0, 1.0),
            _ => (label, 1.0),
        };
        let features = self.prepare(manifest, row)?;
        let mut values = self.forest.shap_values(&features, output).map_err(input_error)?;
        let text_values = values.split_off(self.inputs.features());
        let mut values = self.inputs.attribute(values);
        let text_columns = self.text.iter().flat_map(|text| &text.columns);
        for (column, scores) in text_columns.zip(text_values.chunks(outputs)) {
            values[*column] += scores.iter().sum::<f64>();
        }
        let cells = manifest.columns.iter().zip(row).zip(values);
        let contributions = cells.map(|((column, cell), value)| Contribution {
            column: column.name.clone(),
            feature: describe_cell(cell),
            value: (sign * value) as f32,
            span: None,
        });
        Ok(contributions.collect())
    }

    fn bytes(&self) -> usize {
        self.forest.bytes() + self.inputs.bytes() + self.text.as_ref().map_or(0, TextScorer::bytes)
    }

    fn files(&self) -> ModelFiles {
        folder::write(self)
    }
}

fn input_error(error: TreeError) -> NeuralError {
    NeuralError::input(error.to_string())
}

/// Returns the feature of a cell.
pub fn encode(encoding: &Encoding, cell: &ModelValue) -> f64 {
    match cell {
        ModelValue::Number(number) => encoding.encode_number(*number),
        ModelValue::Text(text) => encoding.encode_text(Some(text)),
        ModelValue::Missing => encoding.encode_text(None),
    }
}

/// Returns the kind of the cells that an encoding reads.
pub const fn column_kind(encoding: &Encoding) -> ColumnKind {
    match encoding {
        Encoding::Number | Encoding::NumberCodes(_) => ColumnKind::Number,
        Encoding::Codes(_) | Encoding::CatBoostHash => ColumnKind::Category,
        Encoding::Text => ColumnKind::Text,
    }
}

/// Checks that a row has a cell of the right kind for every column.
pub fn check_row(manifest: &ModelManifest, row: &ModelRow) -> Result<(), NeuralError> {
    let columns = manifest.columns.len();
    if row.len() != columns {
        return Err(NeuralError::input(format!("{} cells, the model reads {columns}", row.len())));
    }
    for (cell, column) in row.iter().zip(&manifest.columns) {
        let fault = match (cell, column.kind == ColumnKind::Number) {
            (ModelValue::Number(number), true) if !number.is_finite() => "not a finite number",
            (ModelValue::Number(_), false) => "a number, the model reads text",
            (ModelValue::Text(_), true) => "text, the model reads a number",
            _ => continue,
        };
        return Err(NeuralError::input(format!("column `{}` is {fault}", column.name)));
    }
    Ok(())
}

/// Returns a cell as explanations show it.
pub fn describe_cell(cell: &ModelValue) -> String {
    match cell {
        ModelValue::Number(number) => number.to_string(),
        ModelValue::Text(text) => text.chars().take(EXCERPT_CHARS_MAX).collect(),
        ModelValue::Missing => "missing".to_owned(),
    }
}
