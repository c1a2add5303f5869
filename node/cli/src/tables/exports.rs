//! A file of `export-decisions` as a table, with the columns that models read.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufWriter, Write};

use serde_json::{Map, Value as Json};
use verdict_decisions::decision::REDACTED;
use verdict_history_files::{RECORD_MEMBER, attachment_of};
use verdict_tables::{EXPORT_COLUMNS, ReadOptions, TableReader};

use super::Purpose;
use crate::Failure;
use crate::output::Output;

/// Maximum names of redacted columns or of flows in a warning.
const NAMES_MAX: usize = 32;

/// Returns whether a table has the columns of an export.
#[must_use]
pub fn is_export(columns: &[String]) -> bool {
    EXPORT_COLUMNS.iter().all(|name| columns.iter().any(|it| it == name))
}

/// The rows of a part of an export, in a temporary file.
struct Rows {
    writer: BufWriter<File>,
    count: u64,
    redacted: BTreeSet<String>,
}

impl Rows {
    fn new() -> anyhow::Result<Self> {
        let writer = BufWriter::new(tempfile::tempfile()?);
        Ok(Self { writer, count: 0, redacted: BTreeSet::new() })
    }

    fn add(&mut self, mut row: Map<String, Json>) -> anyhow::Result<()> {
        for (name, value) in row.iter_mut().filter(|(_, value)| **value == REDACTED) {
            self.redacted.extend((self.redacted.len() < NAMES_MAX).then(|| name.clone()));
            *value = Json::Null;
        }
        self.count += 1;
        Ok(writeln!(self.writer, "{}", Json::Object(row))?)
    }
}

/// Returns a table with one row for each record. If some records are of `flow`, it has only those.
pub(super) fn flatten(
    mut export: TableReader,
    purpose: Purpose,
    flow: Option<&str>,
    output: &Output,
) -> Result<TableReader, Failure> {
    let mut own = Rows::new()?;
    let mut others = Rows::new()?;
    let mut other_flows = BTreeSet::new();
    let mut tests = 0_u64;

    while let Some(read) = export.read() {
        let record = read.map_err(|fault| vec![fault])?.to_object(export.header());
        let row =
            if purpose == Purpose::History { request_of(&record) } else { Some(row_of(&record)) };
        let Some(row) = row else {
            tests += 1;
            continue;
        };

        let recorded = record.get("decision").and_then(|decision| decision["flow"].as_str());
        if flow.is_some() && recorded == flow {
            own.add(row)?;
        } else {
            other_flows
                .extend(recorded.filter(|_| other_flows.len() < NAMES_MAX).map(str::to_owned));
            others.add(row)?;
        }
    }

    if tests > 0 {
        output.note(format!("{}: {tests} test decisions are left out.", export.name()));
    }

    let is_mixed = other_flows.len() > 1;
    let names = Vec::from_iter(other_flows).join(", ");
    if own.count > 0 && others.count > 0 {
        let count = others.count;
        output.note(format!(
            "{}: {count} decisions of other flows are left out ({names}).",
            export.name()
        ));
    } else if is_mixed {
        output.warn(format!(
            "{} mixes the flows {names}, and every row counts: export one flow with --flow.",
            export.name()
        ));
    }

    let Rows { writer, redacted, .. } = if own.count > 0 { own } else { others };
    if !redacted.is_empty() {
        output.warn(format!(
            "{}: redacted values count as missing ({}): export with a key of the role operator.",
            export.name(),
            Vec::from_iter(redacted).join(", ")
        ));
    }

    let file = writer.into_inner().map_err(|error| anyhow::Error::from(error.into_error()))?;
    let mut table =
        TableReader::open(file, export.name(), &ReadOptions::default(), &mut |_, _| {})?;
    table.detach(RECORD_MEMBER);
    Ok(table)
}

/// Returns the fields, the ids, the time and the outcome of a record, unless it is a test.
fn request_of(record: &Map<String, Json>) -> Option<Map<String, Json>> {
    let decision = record.get("decision").filter(|decision| decision["test"] != true)?;
    let mut row = record.get("input").and_then(Json::as_object).cloned().unwrap_or_default();
    for name in ["decision_id", "request_id", "as_of", "outcome"] {
        if !decision[name].is_null() {
            row.entry(name).or_insert_with(|| decision[name].clone());
        }
    }
    row.insert(RECORD_MEMBER.to_owned(), attachment_of(record));
    Some(row)
}

/// Returns the fields, windows and features of a record, its id and time, and its newest outcomes.
fn row_of(record: &Map<String, Json>) -> Map<String, Json> {
    let parts = ["input", "windows", "features"].map(|name| record.get(name)?.as_object());
    let mut row: Map<String, Json> = parts.into_iter().flatten().flat_map(Map::clone).collect();
    for name in ["decision_id", "as_of"] {
        if let Some(value) = record.get("decision").and_then(|decision| decision.get(name)) {
            row.entry(name).or_insert_with(|| value.clone());
        }
    }
    for outcome in record.get("observed").and_then(Json::as_array).into_iter().flatten() {
        if let Some(metric) = outcome["metric"].as_str() {
            row.insert(format!("observed.{metric}"), outcome["value"].clone());
        }
    }
    row
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_record_becomes_the_columns_of_a_model() {
        let record = json!({
            "decision": {"decision_id": "d", "as_of": "t", "outcome": "review"}, "flow_hash": "00",
            "input": {"amount": 5}, "windows": {"n_1d": 2}, "features": {"ratio": null},
            "observed": [{"metric": "review", "value": "fine"}, {"metric": "review", "value": "fraud"}],
        });
        let expected = json!({
            "amount": 5, "n_1d": 2, "ratio": null, "decision_id": "d", "as_of": "t",
            "observed.review": "fraud",
        });
        assert_eq!(Json::Object(row_of(record.as_object().unwrap())), expected);
    }
}
