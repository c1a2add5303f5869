//! The rows of a history that a model may learn from, with the cells that a node would give it.

use serde::Serialize;
use sha2::{Digest, Sha256};
use verdict_config::definition::LabelValue;
use verdict_config::model::{ColumnKind, ModelRow, ModelValue};
use verdict_config::{Code, Fault};
use verdict_decisions::flow::{FlowColumn, cell};
use verdict_experiments::label::LabelState;
use verdict_tables::Progress;

use crate::{FeatureRow, FeatureRows};

/// What became of the rows of the period. Each row counts once, for the first cause that applies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct TrainingCounts {
    /// All rows.
    pub rows: u64,
    /// Rows without a time, or that the flow rejects.
    pub invalid: u64,
    /// Rows with a window that reaches back before the history begins.
    pub not_warm: u64,
    /// Rows whose label is not mature.
    pub immature: u64,
    /// Rows whose label is unknown.
    pub unlabelled: u64,
    /// The remaining rows.
    pub used: u64,
    /// Those of them with the label 1.
    pub positives: u64,
}

/// Rows for a training, in the order of time.
#[derive(Debug, Default)]
pub struct TrainingRows {
    /// The cells.
    pub rows: Vec<ModelRow>,
    /// 1 or 0 for each row; empty if the history has no labels.
    pub labels: Vec<u32>,
    /// The line of each row.
    pub lines: Vec<u32>,
    /// The time of each row in milliseconds.
    pub times: Vec<f64>,
    /// The SHA-256 of all cells, labels and times.
    pub sha256: [u8; 32],
    /// The counts.
    pub counts: TrainingCounts,
}

impl FeatureRows<'_> {
    /// Reads the whole period, and keeps the rows with warm windows and a mature label.
    ///
    /// # Errors
    /// A file cannot be read, or more than `rows_max` rows remain.
    pub fn collect_training_rows(
        &mut self,
        columns: &[(&FlowColumn, ColumnKind)],
        rows_max: u64,
        progress: Progress<'_>,
    ) -> Result<TrainingRows, Fault> {
        let (mut set, mut hash) = (TrainingRows::default(), Sha256::new());
        let has_labels = self.history.knowledge().labels;
        while let Some(FeatureRow { row, session, is_warm }) = self.read(progress)? {
            let counts = &mut set.counts;
            counts.rows += 1;
            let Some(session) = session else {
                counts.invalid += 1;
                continue;
            };
            let cause = match row.label {
                _ if !is_warm => Some(&mut counts.not_warm),
                LabelState::Immature => Some(&mut counts.immature),
                LabelState::Unknown if has_labels => Some(&mut counts.unlabelled),
                LabelState::Known(_) | LabelState::Unknown => None,
            };
            if let Some(count) = cause {
                *count += 1;
                continue;
            }
            let is_positive = matches!(row.label, LabelState::Known(LabelValue::Positive));
            counts.used += 1;
            counts.positives += u64::from(is_positive);
            if counts.used > rows_max {
                let message =
                    format!("a training has at most {rows_max} rows: give a later --since");
                let fault = Fault::new(Code::LimitExceeded, "", message);
                return Err(fault.at(self.history.table().name(), row.row.line, 1));
            }
            let cells: ModelRow =
                columns.iter().map(|(column, kind)| cell(*kind, session.value(column))).collect();
            hash_row(&mut hash, &cells);
            hash.update(session.as_of().0.to_le_bytes());
            hash.update([u8::from(is_positive)]);
            set.rows.push(cells);
            set.labels.extend(has_labels.then_some(u32::from(is_positive)));
            set.lines.push(row.row.line);
            set.times.push(session.as_of().0 as f64);
        }
        set.sha256 = hash.finalize().into();
        Ok(set)
    }
}

fn hash_row(hash: &mut Sha256, cells: &[ModelValue]) {
    for cell in cells {
        match cell {
            ModelValue::Missing => hash.update(f64::NAN.to_le_bytes()),
            ModelValue::Number(number) => hash.update(number.to_le_bytes()),
            ModelValue::Text(text) => {
                hash.update((text.len() as u64).to_le_bytes());
                hash.update(text);
            }
        }
    }
}
