//! The values that a recorded decision saw, as cells of a training row.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::Value;
use verdict_config::model::{ModelColumn, ModelValue};
use verdict_config::schema::{Decimals, read_value_as};
use verdict_rules::{FEATURE_PREFIX, WindowRead};

use super::columns::is_sensitive_window;
use super::{ColumnSource, CompiledFlow, FlowColumn, cell};
use crate::record::DecisionRecord;

impl CompiledFlow {
    /// Returns the value that a window or a feature has in a record of this flow. It is `None` for a
    /// field, for an unknown value, and for a sensitive one without the record's sensitive part.
    #[must_use]
    pub fn recorded_value(&self, column: &FlowColumn, record: &DecisionRecord) -> Option<Value> {
        let is_bound =
            !record.open.windows_read && matches!(column.source, ColumnSource::Window(_));
        record.computed(self.recorded_position(column)?).filter(|_| !is_bound)
    }

    const fn recorded_position(&self, column: &FlowColumn) -> Option<usize> {
        match column.source {
            ColumnSource::Field(_) => None,
            ColumnSource::Window(at) => Some(at),
            ColumnSource::Feature(at) => Some(self.windows.len() + at),
        }
    }

    /// Returns whether a column is sensitive in a record of this flow: by the flow's own mark, by a
    /// later one, or by the form of its value.
    #[must_use]
    pub fn is_sensitive_in(&self, column: &FlowColumn, record: &DecisionRecord) -> bool {
        column.is_sensitive
            || match self.recorded_position(column) {
                Some(position) => record.is_sealed(position),
                None => record.sealed_fields().contains(&*column.name),
            }
    }

    /// Returns what a record has sealed although this flow does not mark it, by the names that rules use.
    pub(crate) fn unmarked_secrets(&self, record: &DecisionRecord) -> BTreeSet<String> {
        let mut names = record.sealed_fields();
        names.retain(|name| !self.schema.slot(name).is_some_and(|slot| self.is_sensitive(slot)));

        for (position, read) in self.windows.iter().enumerate() {
            if record.is_sealed(position) && !is_sensitive_window(read, &self.schema) {
                names.insert(read.text.clone());
            }
        }
        for column in self.computed_columns().iter().skip(self.counters.len()) {
            if !column.is_sensitive && self.is_sensitive_in(column, record) {
                names.insert(format!("{FEATURE_PREFIX}{}", column.name));
            }
        }
        names
    }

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

    /// Returns the key by which a decision with this input reads one of this flow's windows.
    #[must_use]
    pub fn recorded_key(&self, read: &WindowRead, input: &Map<String, Json>) -> Option<Value> {
        read.key(|slot| {
            let (name, field) = self.schema.field(slot)?;
            let value = read_value_as(field, input.get(name)?, Decimals::Rounded).ok()?;
            self.schema.window_key(slot, value)
        })
    }

    /// Returns a window of the flow by `windows.NAME` or by the text of its call, in any spelling.
    #[must_use]
    pub fn find_window(&self, call: &str) -> Option<&Arc<WindowRead>> {
        let text = self.canonical_window(call);
        self.windows.iter().find(|read| read.text == text)
    }

    /// Returns the position of the window that has the values of a window of another version.
    pub(crate) fn position_of(&self, version: &Self, read: &WindowRead) -> Option<usize> {
        let key = version.key_names(read);
        let has_key = |own: &WindowRead| {
            self.key_names(own) == key && own.grouping.text() == read.grouping.text()
        };
        let is_same = |own: &Arc<WindowRead>| own.has_same_value(read) && has_key(own);
        // A flow may read one series both exactly and not.
        let alike = self.windows.iter().position(|own| is_same(own) && own.exact == read.exact);
        alike.or_else(|| self.windows.iter().position(is_same))
    }

    /// Returns the value that a window of any version has in a record of this flow. Returns `None`
    /// if this flow has no such window, or if the decision read no complete windows.
    #[must_use]
    pub fn recorded_window(
        &self,
        version: &Self,
        read: &WindowRead,
        record: &DecisionRecord,
    ) -> Option<ModelValue> {
        let open = &record.open;
        let position = self.position_of(version, read)?;
        if !open.windows_read || open.windows_partial {
            return None;
        }
        let number = record.computed(position).and_then(|value| value.as_f64());
        Some(number.map_or(ModelValue::Missing, ModelValue::Number))
    }
}
