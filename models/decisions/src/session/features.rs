//! The fields, windows and features of a decision, for observers such as drift monitoring.

use std::fmt;
use std::sync::Arc;

use verdict_config::Value;
use verdict_config::flags::Enrolment;
use verdict_config::model::{ColumnKind, ModelRow, ModelValue};

use super::{DecisionInputs, Session, Windows};
use crate::dependencies::ModelInterface;
use crate::flow::{CompiledFlow, FlowColumn};

/// The columns of a decision. It gives no access to sensitive values, because an erasure cannot
/// reach what an observer has copied; only the unit of an enrolment may be one. Clones share the values.
#[derive(Clone)]
pub struct Features(pub(super) Arc<DecisionInputs>, pub(super) Arc<Windows>);

impl Features {
    /// Returns the columns that are not sensitive, in the order of the flow. An unknown one is `None`.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Option<&Value>)> {
        let open = self.0.flow.columns.iter().filter(|column| !column.is_sensitive);
        open.map(|column| (&*column.name, self.open_value(column)))
    }

    /// Returns the value of a column of the flow, unless it is sensitive.
    #[must_use]
    pub fn open_value(&self, column: &FlowColumn) -> Option<&Value> {
        self.1.value(&self.0, column).filter(|_| !column.is_sensitive)
    }

    /// Returns the value of a numeric column that is not sensitive, by its position.
    #[must_use]
    pub fn number(&self, slot: u32) -> Option<f64> {
        self.open_value(self.0.flow.columns.get(slot as usize)?)?.as_f64()
    }

    /// Returns the flow.
    #[must_use]
    pub fn flow(&self) -> &Arc<CompiledFlow> {
        &self.0.flow
    }

    /// Returns the fields that are not sensitive as JSON, as the record has them.
    #[must_use]
    pub fn open_input(&self) -> &[u8] {
        &self.0.input_open
    }

    /// Returns the size of the whole input as JSON.
    #[must_use]
    pub fn input_bytes(&self) -> usize {
        self.0.input_open.len() + self.0.input_sensitive.len()
    }

    /// Returns the model with this content hash, and its row. A sensitive text has an asterisk for
    /// each character, so that monitoring detects a truncation. Other sensitive cells are missing.
    #[must_use]
    pub fn open_row(&self, content_hash: &str) -> Option<(&ModelInterface, ModelRow)> {
        let mut models = self.0.flow.models.values();
        let model = models.find(|model| *model.interface.content_hash == *content_hash)?;

        let mut row = model.row(|column| self.open_value(column));
        for (cell, read) in row.iter_mut().zip(&model.columns) {
            if read.column.is_sensitive
                && read.kind == ColumnKind::Text
                && let Some(Value::Text(text)) = self.1.value(&self.0, &read.column)
            {
                *cell = ModelValue::Text("*".repeat(text.chars().count()));
            }
        }
        Some((&model.interface, row))
    }

    /// Returns the unit and its enrolment for each run that the decision is in; nothing for a test.
    /// The unit may be sensitive, so the caller keeps only its keyed hash.
    pub fn enrolments(&self) -> impl Iterator<Item = (&str, Enrolment)> {
        self.0.enrolments.iter().filter_map(|found| {
            Some((found.unit.as_deref().or(self.0.unit.as_deref())?, found.enrolment))
        })
    }
}

impl fmt::Debug for Features {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Logs never contain input.
        write!(formatter, "Features({})", self.0.id)
    }
}

impl Session {
    /// Returns the columns, without copying them. Set the windows first.
    #[must_use]
    pub fn features(&self) -> Features {
        Features(Arc::clone(&self.inputs), Arc::clone(&self.windows))
    }
}
