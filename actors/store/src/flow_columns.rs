//! The columns of a decision that only its flow can name: pseudonyms and recorded windows.
//!
//! With them a backtest outside the cluster has the windows that the node had, and no sensitive value.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::schema::read_value;
use verdict_decisions::{CompiledFlow, DecisionRecord, FlowColumn, OpenRecord};
use verdict_journal::Journal;

/// A pseudonym has 19 digits, so that it is valid for a text and for an int.
const PSEUDONYM_MIN: u128 = 10_u128.pow(18);
const PSEUDONYMS: u128 = 8 * PSEUDONYM_MIN;

/// A function that returns the flow of a record, given the stored flow that the record names.
pub type FlowFinder =
    Box<dyn Fn(&OpenRecord, Option<[u8; 32]>) -> Option<Arc<CompiledFlow>> + Send + Sync>;

/// What one version of a flow adds to its rows. The default stands for a flow that is lost.
#[derive(Default)]
pub(crate) struct FlowColumns {
    flow: Option<Arc<CompiledFlow>>,
    compared: BTreeSet<String>,
    /// The named windows that reveal nothing sensitive, with their ids.
    windows: Vec<(FlowColumn, String)>,
}

impl FlowColumns {
    pub fn new(flow: Arc<CompiledFlow>) -> Self {
        let open = flow.computed_columns().iter().filter(|column| !column.is_sensitive);
        let windows = open.filter_map(|column| Some((column.clone(), flow.window_id(column)?)));
        let windows = windows.collect();
        Self { compared: flow.compared_fields(), windows, flow: Some(flow) }
    }

    /// Returns a JSON object with each sensitive field of a record, and its pseudonym or null.
    pub fn pseudonyms(&self, record: &DecisionRecord, journal: &Journal) -> String {
        let input = record.sensitive.as_ref().map_or(&[][..], |part| &part.input);
        let mut fields: Map<String, Json> = serde_json::from_slice(input).unwrap_or_default();
        fields.retain(|_, value| !value.is_null());

        for (name, value) in &mut fields {
            *value = self.pseudonym(name, value, journal).into();
        }
        Json::Object(fields).to_string()
    }

    /// Only keys and indexed fields get one. For a field with few values, counts would reveal them.
    fn pseudonym(&self, name: &str, value: &Json, journal: &Journal) -> Option<String> {
        let schema = self.flow.as_ref()?.schema();
        let (_, field) = schema.field(schema.slot(name)?)?;
        if !field.indexed && !self.compared.contains(name) {
            return None;
        }

        // A request may have `3.0` for 3.
        let canonical = read_value(field, value).ok()?.to_json().to_string();
        let hash = journal.table_hash(&canonical)?;
        Some((PSEUDONYM_MIN + hash % PSEUDONYMS).to_string())
    }

    /// Returns a JSON object with the windows that a decision has read.
    pub fn windows(&self, record: &DecisionRecord) -> Option<String> {
        let flow = self.flow.as_ref().filter(|_| record.open.windows_read)?;
        let values = self.windows.iter().map(|(column, _)| {
            let value = flow.recorded_value(column, record);
            let value = value.filter(|_| !flow.is_sensitive_in(column, record));
            (&*column.name, value.map_or(Json::Null, |value| value.to_json()))
        });
        Some(values.collect::<Json>().to_string())
    }

    pub fn window_ids(&self) -> Vec<&str> {
        self.windows.iter().map(|(_, id)| id.as_str()).collect()
    }
}
