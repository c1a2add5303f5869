//! The conversion of a file's rows to outcomes.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};
use sha2::{Digest, Sha256};
use verdict_api::{NodeStatus, ReportedOutcome};
use verdict_config::cell::{Spelling, parse_label};
use verdict_config::csv::quote_excerpt;
use verdict_config::definition::{FlowDefinition, LabelDefinition, LabelValue};
use verdict_config::{Code, Fault, ObjectKind};
use verdict_history_files::description::FileDescription;

use super::OutcomesArgs;
use crate::admin::changes;
use crate::client::{Client, HttpClient};
use crate::import::events::rows::{RowReader, read_id, read_time};
use crate::output::{Output, as_text};
use crate::{Failure, tables};

/// Maximum size of a cell. No node takes a longer one, and it must not refuse its whole batch.
const CELL_BYTES_MAX: usize = 4_096;
/// Maximum flows whose label one import reads.
const FLOWS_MAX: usize = 1_024;

/// The `metric` and the `value` of an outcome.
type Observation = (String, Json);

/// The meaning of a file's columns.
pub struct Converter {
    flow: Option<String>,
    id: String,
    time: Option<(String, Spelling)>,
    has_metric: bool,
    /// The column with the values, and its spelling if the file has it.
    values: String,
    value: Option<Spelling>,
    /// The first positive outcome of each flow, or the reason why it has none.
    positives: BTreeMap<Option<String>, Result<Observation, String>>,
}

impl Converter {
    pub fn new(
        arguments: &OutcomesArgs,
        named: &FileDescription,
        reader: &RowReader,
        client: &mut HttpClient,
        output: &Output,
    ) -> Result<Self, Failure> {
        let (file, listed) = (tables::name_of(&arguments.file), reader.columns.join(", "));
        let has = |name: &str| reader.columns.iter().any(|column| column == name);
        let lacks = |name: &str, option: &str| {
            Failure::new(format!(
                "{file} has no column `{name}`: name one of {listed} with {option}"
            ))
        };
        let choose = |given: &Option<String>, option, defaults: &[&str]| match given {
            Some(name) if !has(name) => Err(lacks(name, option)),
            Some(name) => Ok(Some(name.clone())),
            None => Ok(defaults
                .iter()
                .copied()
                .find(|name| has(name))
                .or(reader.table.find_name(defaults))
                .map(str::to_owned)),
        };
        let id = choose(&named.id, "--id", &["request_id", "decision_id", "id"])?;
        let id = id.ok_or_else(|| lacks("request_id", "--id"))?;
        let time =
            choose(&named.time.first().cloned(), "--time", &["at", "time", "timestamp", "as_of"])?;
        match &time {
            Some(column) => tables::note_zone(&reader.table, column, output),
            None => output.note("Note: without --time, each outcome has the time of its import."),
        }
        let named = [&id, time.as_deref().unwrap_or_default()];
        let values = crate::history::find_values(&reader.table, named, output)?;
        let mut converter = Self {
            flow: arguments.flow.clone(),
            id,
            time: time.map(|column| (column.clone(), reader.table.spelling(&column))),
            has_metric: has("metric"),
            values: values.to_owned(),
            value: has(values).then(|| reader.table.spelling(values)),
            positives: BTreeMap::new(),
        };
        if !converter.has_metric && (arguments.flow.is_some() || !has("flow")) {
            converter.positive(arguments.flow.clone(), client).map_err(Failure::new)?;
        }
        Ok(converter)
    }

    /// Returns the columns with the id and the time.
    pub fn named(&self) -> [&str; 2] {
        [&self.id, self.time.as_ref().map_or("", |(column, _)| column)]
    }

    /// Returns the columns without a meaning.
    pub fn ignored(&self, reader: &RowReader) -> Vec<String> {
        let [id, time] = self.named();
        let used = [id, time, "flow", "metric", &self.values];
        reader
            .columns
            .iter()
            .filter(|column| {
                !used.contains(&column.as_str()) && !reader.table.is_in_reading(column)
            })
            .cloned()
            .collect()
    }

    fn positive(
        &mut self,
        flow: Option<String>,
        client: &mut HttpClient,
    ) -> Result<Observation, String> {
        if self.positives.len() >= FLOWS_MAX && !self.positives.contains_key(&flow) {
            return Err(format!("the file names more than {FLOWS_MAX} flows"));
        }
        let read = |flow: &Option<String>| {
            read_positive(flow.as_deref(), client).map_err(|failure| match failure {
                Failure::Failed(text) => text,
                Failure::Faults(faults) => faults.iter().map(|it| it.message.as_str()).collect(),
            })
        };
        self.positives.entry(flow).or_insert_with_key(read).clone()
    }

    /// Returns the outcome of a row. The node checks its id and its value.
    pub fn convert(
        &mut self,
        row: &Map<String, Json>,
        client: &mut HttpClient,
    ) -> Result<ReportedOutcome, Fault> {
        let invalid = |column: &str, message: &str| Fault::new(Code::InvalidValue, column, message);
        let empty = |column: &str| invalid(column, "the cell is empty");
        let cell = |column: &str| row.get(column).filter(|it| !it.is_null() && **it != "");
        for column in [self.id.as_str(), "flow", "metric", "value"] {
            if cell(column).is_some_and(|it| as_text(it).len() > CELL_BYTES_MAX) {
                return Err(invalid(
                    column,
                    &format!("the cell has more than {CELL_BYTES_MAX} bytes"),
                ));
            }
        }
        let target = cell(&self.id).map(read_id).ok_or_else(|| empty(&self.id))?;
        let flow = cell("flow").map(as_text).or_else(|| self.flow.clone());
        if self.flow.is_some() && flow != self.flow {
            let other = quote_excerpt(flow.as_deref().unwrap_or_default());
            return Err(invalid(
                "flow",
                &format!("the row is of the flow {other}: import it apart"),
            ));
        }
        let at = self.time.as_ref().map(|(column, spelling)| {
            read_time((column.as_str(), cell(column).ok_or_else(|| empty(column))?), spelling)
        });
        let at = at.transpose()?;
        let given =
            cell("value").zip(self.value.as_ref()).map(|(it, spelling)| read_value(it, spelling));
        let mut given = given.transpose().map_err(|reason| invalid("value", &reason))?;
        if self.values != "value" {
            let occurred = cell(&self.values).and_then(|it| parse_label(&as_text(it)));
            let occurred = occurred.ok_or_else(|| invalid(&self.values, "write 1 or 0"))?;
            given = (!occurred || self.has_metric).then_some(occurred.into());
        }
        let (metric, value) = if self.has_metric {
            let metric = cell("metric").map(as_text).ok_or_else(|| empty("metric"))?;
            let value = match given {
                Some(value) => value,
                None if self.value.is_none() => Json::Bool(true),
                // An amount that is missing must not count as 1.
                None => {
                    let positive = self.positive(flow.clone(), client).ok();
                    positive.filter(|(name, _)| *name == metric).ok_or_else(|| empty("value"))?.1
                }
            };
            (metric, value)
        } else {
            let positive = self.positive(flow.clone(), client);
            let (metric, value) = positive.map_err(|reason| invalid("flow", &reason))?;
            (metric, given.unwrap_or(value))
        };
        let (decision_id, request_id, flow) = match self.id.as_str() {
            "decision_id" => (Some(target), None, None),
            _ => (None, Some(target), flow),
        };
        let (id, unit, source) = (String::new(), None, None);
        let outcome =
            ReportedOutcome { id, decision_id, request_id, flow, unit, metric, value, at, source };
        Ok(ReportedOutcome { id: content_id(&outcome, None), ..outcome })
    }
}

/// Returns an id from the content of an outcome. The first choice has no flow, so that a file counts
/// once whether or not the command names the flow.
pub fn content_id(outcome: &ReportedOutcome, flow: Option<&str>) -> String {
    let ReportedOutcome { decision_id, request_id, metric, value, at, .. } = outcome;
    let content = serde_json::to_vec(&(decision_id, request_id, flow, metric, value, at));
    format!("import-{}", hex::encode(&Sha256::digest(content.unwrap_or_default())[..16]))
}

/// Returns the id for an outcome that equals one of another flow.
pub fn id_with_flow(outcome: &ReportedOutcome) -> String {
    content_id(outcome, outcome.flow.as_deref())
}

/// Reads a cell as a boolean, a number or a text. Equal numbers get one form in every file format.
fn read_value(cell: &Json, spelling: &Spelling) -> Result<Json, String> {
    let number = match cell {
        Json::String(text) => {
            let text = text.trim();
            if let Ok(truth) = text.to_lowercase().parse::<bool>() {
                return Ok(truth.into());
            }
            let number = spelling.plain_number(text)?.and_then(|it| it.parse::<f64>().ok());
            let Some(number) = number else { return Ok(text.into()) };
            number
        }
        Json::Number(number) => number.as_f64().unwrap_or_default(),
        Json::Bool(_) => return Ok(cell.clone()),
        Json::Null | Json::Array(_) | Json::Object(_) => {
            return Err("write a number, true, false or a text".to_owned());
        }
    };
    Ok(number.to_string().parse::<i64>().map_or_else(|_| number.into(), Json::from))
}

/// Returns the first positive outcome of a flow's label. Without a flow, all labels must agree.
fn read_positive(flow: Option<&str>, client: &mut HttpClient) -> Result<Observation, Failure> {
    let flows = match flow {
        Some(flow) => vec![flow.to_owned()],
        None => client.status()?.read::<NodeStatus>()?.flows,
    };
    let mut found: Vec<Observation> = Vec::new();
    for flow in &flows {
        let flow: FlowDefinition = changes::value(&changes::read(client, ObjectKind::Flow, flow)?)?;
        let Some(label) = &flow.label else { continue };
        let label: LabelDefinition =
            changes::value(&changes::read(client, ObjectKind::Label, label)?)?;
        let rule = label.outcomes.into_iter().find(|rule| rule.means == LabelValue::Positive);
        found.extend(
            rule.map(|it| (it.outcome, it.values.into_iter().next().unwrap_or(true.into()))),
        );
    }
    found.dedup();
    match (&found[..], flow) {
        ([only], _) => Ok(only.clone()),
        (_, Some(flow)) => Err(Failure::new(format!(
            "the flow {flow} has no label with a positive outcome: add one, or a column `metric`"
        ))),
        (_, None) => Err(Failure::new(
            "the outcome of the rows is unknown: name a flow that has a label with --flow, or add a \
             column `metric`",
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_value_has_one_form_in_every_format() {
        let read = |cell: Json| read_value(&cell, &Spelling::default());
        for cell in [json!("12"), json!("12.0"), json!(12), json!(12.0)] {
            assert_eq!(read(cell), Ok(json!(12)));
        }
        assert_eq!(read(json!("19.9")), Ok(json!(19.9)));
        assert_eq!(read(json!("TRUE")), Ok(json!(true)));
        assert_eq!(read(json!(" fraud ")), Ok(json!("fraud")));
        assert!(read(json!([1])).is_err());
    }
}
