//! Tables of text cells.

use std::any::Any;
use std::collections::{BTreeSet, HashSet};
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::fault::BoundedFaults;
use crate::kinds::{CompiledInto, FileFormat, FileSpelling, Kind, Properties, parse_stored};
use crate::{Code, Date, EvaluationVersion, Fault, Faults};

/// Maximum number of rows in a table.
pub const ROWS_MAX: usize = 1_000_000;
/// Maximum number of columns in a table.
pub const COLUMNS_MAX: usize = 64;
/// The most rows that the hash of a rule set or a flow takes whole, and not as a digest.
const HASHED_WHOLE_MAX: usize = 1_000;

/// A table; the file is `tables/NAME.csv`. The user of the table defines the meaning of its
/// columns. In a decision table, columns named `then.*` are outputs and all others are conditions
/// on the field of that name. In a crosswalk, the flow names the key and the columns to read.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TableDefinition {
    /// Column names, from the header line.
    pub columns: Vec<String>,
    /// Rows, each with one cell per column.
    pub rows: Vec<Vec<String>>,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// What all readers of the table compute only once.
    #[serde(skip)]
    pub cache: TableCache,
}

/// The results that are computed from a table. A copy starts without them, because it may change.
#[derive(Debug, Default)]
pub struct TableCache {
    digest: OnceLock<[u8; 32]>,
    index: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl Clone for TableCache {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for TableCache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for TableCache {}

impl TableDefinition {
    /// Returns the index of the table, which the first caller builds.
    pub fn index<T: Any + Clone + Send + Sync>(&self, build: impl Fn() -> T) -> T {
        let index = self.cache.index.get_or_init(|| Box::new(build()));
        index.downcast_ref::<T>().cloned().unwrap_or_else(build)
    }

    /// Returns the hash that stands for a long table in the hashes of rule sets and flows.
    #[must_use]
    pub fn digest(&self, evaluation: EvaluationVersion) -> Option<Vec<u8>> {
        let compute = || Sha256::digest(serde_json::to_vec(self).unwrap_or_default()).into();
        let is_long = evaluation >= EvaluationVersion::V6 && self.rows.len() > HASHED_WHOLE_MAX;
        is_long.then(|| self.cache.digest.get_or_init(compute).to_vec())
    }
}

/// Reads the columns of a stored table. It need not read the rows, which usually come after them.
fn read_columns(text: &[u8]) -> Option<Vec<String>> {
    let leading = text.strip_prefix(br#"{"columns":"#).and_then(|rest| {
        let mut values = serde_json::Deserializer::from_slice(rest).into_iter::<Vec<String>>();
        values.next()?.ok()
    });
    leading.or_else(|| Some(parse_stored::<TableDefinition>(text)?.columns))
}

impl Kind for TableDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Tables",
        tab: Some(3),
        first_text: Some(r#"{"columns":["amount","then.points"],"rows":[["> 1000","100"]]}"#),
        compiled_into: CompiledInto::Flows,
        part_name: "column",
        creation_order: 1,
        file: Some(FileSpelling { folder: "tables", format: FileFormat::TableCsv }),
        has_compared_texts: true,
        example: ("codes", r#"{"columns":["mcc","risk"],"rows":[["7995","high"]]}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, _: &str) -> Faults {
        let mut faults = BoundedFaults::default();
        if self.columns.is_empty() || self.columns.len() > COLUMNS_MAX {
            let message = format!("a table has 1 to {COLUMNS_MAX} columns");
            faults.push(Fault::new(Code::LimitExceeded, "columns", message));
        }
        if self.rows.len() > ROWS_MAX {
            let message = format!("a table has at most {ROWS_MAX} rows");
            faults.push(Fault::new(Code::LimitExceeded, "rows", message));
        }
        let mut columns = HashSet::new();
        for (position, column) in self.columns.iter().enumerate() {
            if !columns.insert(column) {
                let path = format!("columns[{position}]");
                let message = format!("the column {column:?} is named twice: rename or remove one");
                faults.push(Fault::new(Code::DuplicateName, path, message));
            }
        }
        for (position, row) in self.rows.iter().enumerate() {
            if row.len() != self.columns.len() {
                let message = format!("expected {} cells, got {}", self.columns.len(), row.len());
                faults.push(Fault::new(Code::TableInvalid, format!("rows[{position}]"), message));
            }
        }
        faults.finish()
    }

    /// The columns.
    fn parts_in_text(text: &[u8]) -> BTreeSet<String> {
        read_columns(text).into_iter().flatten().collect()
    }

    /// The columns, in their order.
    fn interface_in_text(text: &[u8]) -> Option<Vec<Vec<u8>>> {
        Some(read_columns(text)?.into_iter().map(String::into_bytes).collect())
    }
}

/// DMN's hit policies (OMG DMN 1.5, 8.2.8).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HitPolicy {
    /// At most one row may match. Several matches are a fault (unknown at run time, a finding at
    /// publication).
    #[default]
    Unique,
    /// Any number of rows may match if all have the same output.
    Any,
    /// The match with the highest output priority (the more severe outcome, then more points).
    Priority,
    /// The first match in row order.
    First,
    /// All matches in row order.
    RuleOrder,
    /// All matches in order of priority.
    OutputOrder,
    /// All matches, in no order.
    Collect,
    /// The sum of the points of all matches.
    CollectSum,
    /// The smallest points of all matches.
    CollectMin,
    /// The largest points of all matches.
    CollectMax,
    /// The number of matches times the rule's points.
    CollectCount,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn columns_are_compared_in_a_set() {
        // A pairwise comparison of these columns would take hours.
        let mut columns: Vec<String> = (0..400_000).map(|column| format!("c{column}")).collect();
        columns.push("c7".to_owned());
        let json = json!({ "columns": columns, "rows": [] });
        let faults = TableDefinition::parse("t", &json).unwrap_err();
        let found: Vec<_> = faults.iter().map(|fault| (fault.code, fault.path.as_str())).collect();
        let twice = (Code::DuplicateName, "columns[400000]");
        assert_eq!(found, [(Code::LimitExceeded, "columns"), twice]);
    }
}
