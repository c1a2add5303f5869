//! Rows that come with an imported model: golden rows that test it, and reference rows that describe
//! its usual input.

use serde::Serialize;
use verdict_config::csv::{CsvRecord, CsvText};
use verdict_config::model::{ColumnKind, ModelColumn, ModelOutput, ModelRow, ModelTask};
use verdict_engines::features::number;
use verdict_engines::{Dataset, Model, NeuralError, reference_profile};

use super::{Imported, refuse};

/// Largest allowed absolute difference from a golden value. For a regression it is a share of the
/// largest golden value.
pub const GOLDEN_TOLERANCE: f64 = 1e-5;
/// Number of differing rows that an error lists.
const SHOWN_MAX: usize = 5;

/// Result of a comparison that succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct GoldenReport {
    /// Number of compared rows, at least 1.
    pub rows: usize,
    /// Largest absolute difference of a value, within [`GOLDEN_TOLERANCE`].
    pub difference_max: f64,
}

impl Imported {
    /// Compares the model with the outputs of its original, and marks it as verified.
    ///
    /// The table has the model's columns, and `score` (the probability of the last label) or
    /// `e0`, `e1` and so on (the whole output). If an input has such a name, the expected column has
    /// the prefix `verdict_`. `on_row` gets the numbers of compared rows and of all rows.
    ///
    /// # Errors
    /// [`NeuralError::Data`] for faults of the file; [`NeuralError::Folder`] if a row fails or differs.
    pub fn verify(
        &mut self,
        table: &CsvText,
        on_row: &mut dyn FnMut(usize, usize),
    ) -> Result<GoldenReport, NeuralError> {
        let names = self.expected_columns(&table.header);
        let is_last_score = names.iter().all(|name| name.ends_with("score"));
        let dataset = self.read_rows(table, &names, "golden")?;
        let mut report = GoldenReport { rows: dataset.rows.len(), difference_max: 0.0 };
        // The rounding errors of a regression grow with its values.
        let scale = match self.model.manifest().task {
            ModelTask::Regression => {
                let values = dataset.rows.iter().filter_map(|row| number(row.last()?));
                values.map(f64::abs).fold(0.0, f64::max)
            }
            _ => 1.0,
        };
        let tolerance = GOLDEN_TOLERANCE * scale;
        let (mut differing, mut examples) = (0, String::new());
        for (mut row, position) in dataset.rows.into_iter().zip(1..) {
            let failed = |detail: &str| refuse(format!("golden row {position}: {detail}"));
            let expected = row.split_off(row.len() - names.len());
            let Some(expected) = expected.iter().map(number).collect::<Option<Vec<f64>>>() else {
                return failed("an expected value is missing");
            };
            let computed = match compute(&self.model, &row) {
                Err(NeuralError::Input { detail, .. }) => return failed(&detail),
                Ok(scores) if is_last_score => scores.last().copied().into_iter().collect(),
                other => other?,
            };
            if computed.len() != expected.len() {
                let (has, needs) = (expected.len(), computed.len());
                return failed(&format!("it has {has} values from e0 on; the model gives {needs}"));
            }
            let differences =
                computed.iter().zip(&expected).map(|(a, b)| (f64::from(*a) - b).abs());
            let largest = differences.enumerate().max_by(|left, right| left.1.total_cmp(&right.1));
            let (worst, difference) = largest.unwrap_or_default();
            report.difference_max = report.difference_max.max(difference);
            if difference > tolerance || difference.is_nan() {
                differing += 1;
                if differing <= SHOWN_MAX {
                    let (name, expected, computed) =
                        (&names[worst], expected[worst], computed[worst]);
                    examples +=
                        &format!("\n  row {position}: {name} is {computed}, not {expected}");
                }
            }
            on_row(position, report.rows);
        }
        if differing > 0 {
            let advice = match self.model.manifest().labels.last() {
                Some(label) => format!("that `score` is the probability of the label `{label}`"),
                None if is_last_score => "that `score` is the predicted value".to_owned(),
                None => "the pooling, normalisation and truncation".to_owned(),
            };
            return refuse(format!(
                "{differing} of {} golden rows differ by more than {tolerance:.0e}, at most by \
                 {:.1e}. Check the order of the columns, and {advice}.{examples}",
                report.rows, report.difference_max
            ));
        }
        self.model.manifest_mut().verified = Some(true);
        Ok(report)
    }

    /// Stores the distribution of typical rows in the manifest, for drift and explanations.
    ///
    /// # Errors
    /// [`NeuralError::Data`] if the table has faults or lacks a column of the model.
    pub fn set_reference(&mut self, table: &CsvText) -> Result<(), NeuralError> {
        let dataset = self.read_rows(table, &[], "reference")?;
        let mut profile = reference_profile(&dataset);
        for (index, column) in dataset.columns.iter().enumerate() {
            let mut values: Vec<f64> =
                dataset.rows.iter().filter_map(|it| number(&it[index])).collect();
            values.sort_by(f64::total_cmp);
            if let Some(median) = values.get(values.len() / 2) {
                profile["columns"][&column.name]["median"] = (*median).into();
            }
        }
        self.model.manifest_mut().reference_profile = Some(profile);
        Ok(())
    }

    /// Returns the columns with expected values, at least one.
    fn expected_columns(&self, header: &CsvRecord) -> Vec<String> {
        let manifest = self.model.manifest();
        let own_name = |name: String| match manifest.columns.iter().any(|it| it.name == name) {
            true => format!("verdict_{name}"),
            false => name,
        };
        let score = own_name("score".to_owned());
        let vector = (0..).map(|index| own_name(format!("e{index}")));
        let has = |name: &String| header.iter().any(|own| own == name);
        let count = vector.clone().take_while(has).count();
        if manifest.task != ModelTask::Embedding && (count == 0 || has(&score)) {
            return vec![score];
        }
        vector.take(count.max(1)).collect()
    }

    /// Reads the model's columns and then further ones with numbers, and notes the file's others.
    fn read_rows(
        &mut self,
        table: &CsvText,
        further: &[String],
        role: &str,
    ) -> Result<Dataset, NeuralError> {
        let mut manifest = self.model.manifest().clone();
        let column = |name: &String| ModelColumn { name: name.clone(), kind: ColumnKind::Number };
        manifest.columns.extend(further.iter().map(column));
        let mut dataset =
            Dataset::table_for_model(table, &manifest, None).map_err(|mut faults| {
                // Without names for its inputs, a model misses every column in the same way.
                faults.truncate(SHOWN_MAX);
                NeuralError::Data(faults)
            })?;
        self.notes.append(&mut dataset.notes);
        let is_read = |name: &str| manifest.columns.iter().any(|column| column.name == name);
        let mut unread: Vec<&str> = table.header.iter().collect();
        // LightGBM writes the spaces of a name as underscores.
        unread.retain(|name| !is_read(name) && !is_read(&name.replace(' ', "_")));
        if !unread.is_empty() {
            self.notes.push(format!("the {role} rows have unused columns: {}", unread.join(", ")));
        }
        Ok(dataset)
    }
}

fn compute(model: &Model, row: &ModelRow) -> Result<Vec<f32>, NeuralError> {
    Ok(match model.run(&[&model.prepare(row)?])?.pop() {
        Some(ModelOutput::Scores(output)) => output.scores,
        Some(ModelOutput::Embedding(vector)) => vector.values,
        None => Vec::new(),
    })
}
