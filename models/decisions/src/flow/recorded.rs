//! The values that a recorded decision saw, as cells of a training row.

use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::Value;
use verdict_config::model::{ModelColumn, ModelValue};
use verdict_config::schema::{Decimals, read_value_as};
use verdict_rules::WindowRead;

use super::{CompiledFlow, cell};
use crate::record::DecisionRecord;

impl CompiledFlow {
    /// Returns the cell that a model with this column gets for a recorded input of this flow, or
    /// `None` if the flow has no such field. No model needs to have run.
    #[must_use]
    pub fn recorded_cell(
        &self,
        column: &ModelColumn,
        input: &Map<String, Json>,
    ) -> Option<ModelValue> {
        let (name, field) = self.schema.field(self.schema.slot(&column.name)?)?;
        let value =
            input.get(name).and_then(|json| read_value_as(field, json, Decimals::Rounded).ok());
        Some(cell(column.kind, value.as_ref()))
    }

    /// Returns a window of the flow by the text of its call, in any spelling.
    #[must_use]
    pub fn find_window(&self, call: &str) -> Option<&Arc<WindowRead>> {
        let text = self.canonical_window(call);
        self.windows.iter().find(|read| read.text == text)
    }

    /// Returns the value of a window in a record of this flow. Returns `None` if the flow has no
    /// such window, or if the decision read no complete windows.
    #[must_use]
    pub fn recorded_window(&self, text: &str, record: &DecisionRecord) -> Option<ModelValue> {
        let open = &record.open;
        let position = self.windows.iter().position(|read| read.text == text)?;
        if !open.windows_read || open.windows_partial {
            return None;
        }
        let mut hidden = record.sensitive.iter().flat_map(|part| &part.windows);
        let hidden = hidden.find(|(at, _)| *at as usize == position).map(|(_, value)| value);
        let number = open.windows.get(position)?.as_ref().or(hidden);
        let number = number.and_then(|stored| Value::from(stored).as_f64());
        Some(number.map_or(ModelValue::Missing, ModelValue::Number))
    }
}
