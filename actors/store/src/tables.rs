//! The tables of decisions, outcomes and exposures: their schemas, and the rows of one segment.
//!
//! docs/internals/records/archive.md describes the columns. Add a new one at the end.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use parquet::errors::ParquetError;
use serde::Deserialize;
use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_decisions::{DecisionRecord, OpenRecord};
use verdict_journal::{Journal, JournalError, Policy, SegmentEntry, StoredOutcome};

use crate::flow_columns::{FlowColumns, FlowFinder};
use crate::parquet_file::ParquetFile;

/// The partition of rows without a flow. No flow has this name.
const NO_FLOW: &str = "_none";
/// Estimated bytes of waiting rows after which all files write a row group. It bounds the memory.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// The name and the schema of a table.
type Table<'a> = (&'a str, &'a str);

const DECISIONS: Table<'static> = (
    "decisions",
    "message decisions {
        optional binary decision_id (STRING);
        optional int64 received_at (TIMESTAMP(MILLIS, true));
        optional int64 as_of (TIMESTAMP(MILLIS, true));
        optional binary request_id (STRING);
        optional binary unit_hash (STRING);
        optional boolean test;
        optional int64 revision;
        optional binary outcome (STRING);
        optional int64 score;
        optional binary classification (STRING);
        optional double amount;
        optional double control_weight;
        optional int64 took_us;
        required group reasons (LIST) { repeated group list { required binary element (STRING); } }
        required group rules (LIST) { repeated group list { required binary element (STRING); } }
        required group degraded (LIST) { repeated group list { required binary element (STRING); } }
        optional binary models (STRING);
        optional binary input (STRING);
        optional binary shadow_outcome (STRING);
        optional boolean imported;
    }",
);

/// The last columns of decisions under `archive.backtest_columns`.
const BACKTEST_COLUMNS: &str = "
    optional boolean erased;
    optional binary pseudonyms (STRING);
    optional binary windows (STRING);
    required group window_ids (LIST) { repeated group list { required binary element (STRING); } }
";

const OUTCOMES: Table<'static> = (
    "outcomes",
    "message outcomes {
        optional binary outcome_id (STRING);
        optional binary decision_id (STRING);
        optional binary unit_hash (STRING);
        optional int64 received_at (TIMESTAMP(MILLIS, true));
        optional int64 observed_at (TIMESTAMP(MILLIS, true));
        optional binary metric (STRING);
        optional double value;
        optional binary text (STRING);
        optional binary source (STRING);
    }",
);

const EXPOSURES: Table<'static> = (
    "exposures",
    "message exposures {
        optional binary decision_id (STRING);
        optional int64 received_at (TIMESTAMP(MILLIS, true));
        optional binary unit_hash (STRING);
        optional boolean test;
        optional binary kind (STRING);
        optional binary name (STRING);
        optional binary flag (STRING);
        optional binary arm (STRING);
        optional boolean forced;
    }",
);

/// The parts of a response that the record has nowhere else. Every release may lack some.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Response {
    risk: Json,
    classification: Json,
    rules: Json,
    models: Vec<Json>,
    degraded: Json,
    took_us: Json,
    control_group: Json,
}

/// The files of one segment.
pub(crate) struct SegmentTables {
    /// The content of each file, by its name in the store.
    pub files: BTreeMap<String, Vec<u8>>,
    /// Older segments whose files have outcomes of a unit that this one erases.
    pub outdated: BTreeSet<u64>,
}

struct Builder<'a> {
    journal: &'a Journal,
    decisions: Table<'a>,
    find_flow: Option<&'a FlowFinder>,
    /// By the hash of the flow.
    flows: BTreeMap<[u8; 32], FlowColumns>,
    /// The last part of each file's name.
    file_name: String,
    policy: Policy,
    files: BTreeMap<String, ParquetFile>,
    waiting_bytes: usize,
}

fn hex(hash: Option<u128>) -> Json {
    hash.map(|hash| format!("{hash:032x}")).into()
}

impl Builder<'_> {
    /// Adds a row, which is an array in the order of the schema.
    fn push(
        &mut self,
        (table, schema): Table<'_>,
        flow: &str,
        at: TimestampMs,
        row: Json,
    ) -> Result<(), ParquetError> {
        let Json::Array(row) = row else { return Ok(()) };
        let day: String = at.to_string().chars().take(10).collect();
        let name = format!("parquet/{table}/flow={flow}/day={day}/{}", self.file_name);
        let file = match self.files.entry(name) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(ParquetFile::new(schema)?),
        };
        let size = |cell: &Json| {
            let items = cell.as_array().map_or(0, Vec::len);
            size_of::<Json>() * (1 + 2 * items) + cell.as_str().map_or(0, str::len)
        };
        self.waiting_bytes += row.iter().map(size).sum::<usize>();
        file.rows.push(row);
        if self.waiting_bytes > WAITING_BYTES_MAX {
            self.waiting_bytes = 0;
            self.files.values_mut().try_for_each(ParquetFile::write_group)?;
        }
        Ok(())
    }

    fn decision_row(&self, record: &OpenRecord, unit_hash: Option<u128>) -> Json {
        let response: Response = serde_json::from_slice(&record.answer).unwrap_or_default();
        let field = self.policy.flows.get(&*record.flow).and_then(|flow| flow.amount.as_ref());
        let amount = field.and_then(|field| {
            let input: Json = serde_json::from_slice(&record.input).ok()?;
            input[field].as_f64().or_else(|| input[field].as_str()?.parse().ok())
        });
        // The detail of a model's failure may quote its input.
        let keys = ["stage", "model", "role", "score", "label", "failure"];
        let select = |model: &Json| keys.into_iter().map(|key| (key, model[key].clone())).collect();
        let models = Json::Array(response.models.iter().map(select).collect());
        let has_control = !response.control_group.is_null();
        json!([
            record.decision_id,
            record.received_at.0,
            record.as_of.0,
            record.request.as_ref().map(|request| &request.request_id),
            hex(unit_hash),
            record.test,
            record.revision,
            record.outcome.as_str(),
            response.risk["score"],
            response.classification["label"],
            amount,
            has_control.then(|| record.control_weight()).flatten(),
            response.took_us,
            record.reasons,
            response.rules["hits"],
            response.degraded,
            models.to_string(),
            String::from_utf8_lossy(&record.input),
            record.shadow_outcome(),
            record.is_imported(),
        ])
    }

    /// Returns the last cells of a decision. After an erasure, nothing may link it to others.
    fn flow_cells(
        &mut self,
        record: &DecisionRecord,
        stored_flow: Option<[u8; 32]>,
        is_erased: bool,
    ) -> Vec<Json> {
        let Some(find_flow) = self.find_flow else { return Vec::new() };
        if is_erased {
            return vec![true.into()];
        }

        let columns = self.flows.entry(record.open.flow_hash).or_insert_with(|| {
            find_flow(&record.open, stored_flow).map(FlowColumns::new).unwrap_or_default()
        });
        let pseudonyms = columns.pseudonyms(record, self.journal);
        let windows = columns.windows(record);
        let window_ids = windows.as_ref().map(|_| columns.window_ids());
        vec![false.into(), pseudonyms.into(), windows.into(), window_ids.into()]
    }

    fn add(&mut self, entry: SegmentEntry<'_>) -> Result<(), ParquetError> {
        match entry {
            SegmentEntry::Decision { record, stored_flow, is_erased, unit_hash, exposures } => {
                let mut cells = self.decision_row(&record.open, unit_hash);
                if let Json::Array(cells) = &mut cells {
                    cells.extend(self.flow_cells(record, stored_flow, is_erased));
                }

                let record = &record.open;
                let (id, at, test) = (&record.decision_id, record.received_at, record.test);
                for (it, hash) in exposures {
                    let row = json!([
                        id,
                        at.0,
                        hex(hash),
                        test,
                        it.kind,
                        it.key,
                        it.flag,
                        it.arm,
                        it.forced
                    ]);
                    self.push(EXPOSURES, &record.flow, at, row)?;
                }
                self.push(self.decisions, &record.flow, at, cells)
            }
            SegmentEntry::Exposure { record: it, unit_hash } => {
                let (hash, kind) = (hex(unit_hash), "experiment");
                let row = json!([
                    it.id,
                    it.at.0,
                    hash,
                    false,
                    kind,
                    it.experiment,
                    it.flag,
                    it.arm,
                    it.forced
                ]);
                self.push(EXPOSURES, NO_FLOW, it.at, row)
            }
            SegmentEntry::Outcome { outcome, flow, unit_hash } => {
                let row = outcome_row(&outcome, unit_hash);
                self.push(OUTCOMES, flow.unwrap_or(NO_FLOW), outcome.received_at, row)
            }
        }
    }
}

fn outcome_row(outcome: &StoredOutcome, unit_hash: Option<u128>) -> Json {
    let body: Json = serde_json::from_slice(&outcome.body).unwrap_or_default();
    let observed_at = TimestampMs::deserialize(&body["at"]).unwrap_or(outcome.received_at);
    let value = Some(&body["value"]).filter(|value| !verdict_config::personal::is_in_json(value));
    let value = value.unwrap_or(&Json::Null);
    json!([
        Some(&outcome.id).filter(|id| !id.is_empty()),
        body["decision_id"],
        hex(unit_hash),
        outcome.received_at.0,
        observed_at.0,
        body["metric"],
        value.as_f64().or(value.as_bool().map(f64::from)),
        // A note on a case may quote sensitive fields.
        value.as_str().filter(|_| body["metric"] != verdict_config::definition::NOTE_OUTCOME),
        outcome.sender.source,
    ])
}

/// Builds the files of a segment. Their names depend only on the journal and its content, so that a
/// second try, also by another node, replaces them. With `find_flow` they have the columns for backtests.
pub(crate) fn build_tables(
    journal: &Journal,
    find_flow: Option<&FlowFinder>,
    segment: u64,
) -> Result<SegmentTables, JournalError> {
    let failed = |error: ParquetError| JournalError::Failed(format!("Parquet: {error}"));
    let file_name = format!("{}-{segment:010}.parquet", journal.id());
    let policy = journal.policy();

    let (table, schema) = DECISIONS;
    let added = if find_flow.is_some() { BACKTEST_COLUMNS } else { "" };
    let schema = [schema.trim_end_matches('}'), added, "}"].concat();

    let mut builder = Builder {
        journal,
        decisions: (table, schema.as_str()),
        find_flow,
        flows: BTreeMap::new(),
        file_name,
        policy,
        files: BTreeMap::new(),
        waiting_bytes: 0,
    };
    let outdated =
        journal.read_entries(segment, &mut |entry| builder.add(entry).map_err(failed))?;
    let mut files = BTreeMap::new();
    for (name, file) in builder.files {
        files.insert(name, file.finish().map_err(failed)?);
    }
    Ok(SegmentTables { files, outdated })
}
