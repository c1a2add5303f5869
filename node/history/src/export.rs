//! The parts of an exported record that are no columns: its outcomes, windows and hits of lists.
//!
//! A node's windows have counted events that the export lacks, such as older and imported ones.

use std::collections::BTreeSet;

use serde_json::{Map, Value as Json, json};
use verdict_config::definition::Outcome;
use verdict_config::schema::read_value;
use verdict_config::{Field, TimestampMs, Value};
use verdict_decisions::decision::REDACTED;
use verdict_decisions::{ColumnSource, CompiledFlow};
use verdict_experiments::event::{OutcomeValue, TextHash};
use verdict_experiments::label::Label;
use verdict_labels::fate::Waiver;
pub use verdict_tables::RECORD_MEMBER;
use verdict_tables::Row;

use crate::FileOutcome;
use crate::labelled::Labelled;

/// Returns the value of [`RECORD_MEMBER`] for a line of an export.
#[must_use]
pub fn attachment_of(record: &Map<String, Json>) -> Json {
    let part = |name: &str| record.get(name).unwrap_or(&Json::Null);
    let decision = part("decision");

    // An imported payment had the outcome of its file, whatever the flow says.
    let shadow_outcome = decision.get("shadow_outcome").filter(|_| decision["imported"] != true);
    json!({
        "observed": part("observed"),
        "windows": part("windows"),
        "window_ids": part("window_ids"),
        "list_results": part("list_results"),
        "list_ids": part("list_ids"),
        "shadow_outcome": shadow_outcome,
        "control_percent": decision["control_group"]["percent"],
        "is_complete": part("observed").is_array() && *part("erased") != true && part("double_of").is_null(),
    })
}

/// The attachment of a row.
#[derive(Clone, Copy)]
pub(crate) struct Record<'r>(pub &'r Json);

impl<'r> Record<'r> {
    pub fn of(row: &'r Row) -> Option<Self> {
        row.typed.as_ref()?.get(RECORD_MEMBER).map(Self)
    }

    pub fn window_ids(self) -> impl Iterator<Item = &'r str> {
        self.0["window_ids"].as_array().into_iter().flatten().filter_map(Json::as_str)
    }

    pub fn list_results(self) -> Vec<u8> {
        let results = Some(&self.0["list_results"]).filter(|results| results.is_object());
        results.map(|results| results.to_string().into_bytes()).unwrap_or_default()
    }

    pub fn list_ids(self) -> BTreeSet<String> {
        let ids = self.0["list_ids"].as_array().into_iter().flatten();
        ids.filter_map(Json::as_str).map(str::to_owned).collect()
    }

    pub fn shadow_outcome(self) -> Option<Outcome> {
        Outcome::ALL.iter().copied().find(|outcome| self.0["shadow_outcome"] == outcome.as_str())
    }

    pub fn waiver(self) -> Option<Waiver> {
        if self.shadow_outcome() > Some(Outcome::Approve) {
            return Some(Waiver::ShadowMode);
        }
        self.control_weight().map(|_| Waiver::ControlGroup)
    }

    pub fn control_weight(self) -> Option<f64> {
        let percent = self.0["control_percent"].as_f64()?;
        (percent > 0.0).then(|| 100.0 / percent)
    }

    pub fn outcomes(self, line: u32, id: &str) -> Vec<FileOutcome> {
        let read = |outcome: &Json| {
            Some(FileOutcome {
                line,
                id: id.to_owned(),
                metric: outcome["metric"].as_str()?.to_owned(),
                value: outcome["value"].clone(),
                at: outcome["at"].as_str().and_then(|text| TimestampMs::parse(text).ok()),
            })
        };
        self.0["observed"].as_array().into_iter().flatten().filter_map(read).collect()
    }

    /// An outcome without a time arrives when its decision is mature, like a label without one.
    pub fn labelled(self, label: &Label, as_of: TimestampMs, newest: TimestampMs) -> Labelled {
        let mature_at = TimestampMs(as_of.0.saturating_add(label.mature_after_ms()));
        let read = |outcome: FileOutcome| {
            let seen = (TextHash::new(&outcome.metric), OutcomeValue::from_json(&outcome.value)?);
            Some((outcome.at.unwrap_or(mature_at).max(as_of), seen))
        };
        let mut outcomes: Vec<_> = self.outcomes(0, "").into_iter().filter_map(read).collect();
        outcomes.sort_by_key(|(at, _)| *at);

        let mut labelled = Labelled::of_outcomes(label, &outcomes, newest);
        labelled.is_complete = self.0["is_complete"] == true;
        labelled
    }
}

/// The characters of a decision id, and those at its start that hold the time of the decision.
const ID_LENGTH: usize = 26;
const ID_TIME_LENGTH: usize = 10;

/// Returns a text that sorts by the millisecond in which a node made the decision of a row.
fn id_time(row: &Row) -> Option<&str> {
    let id = row.typed.as_ref()?.get("decision_id")?.as_str()?;
    id.get(..ID_TIME_LENGTH).filter(|_| id.len() == ID_LENGTH)
}

/// The order of an export's decisions that share one time, as those of a batch do.
///
/// The times in their ids order them. Within a millisecond, only the file has the journal's order.
#[derive(Default)]
pub(crate) struct ExportOrder {
    first_id_time: Option<String>,
    last_at: Option<TimestampMs>,
    is_newest_first: bool,
    has_equal_times: bool,
}

impl ExportOrder {
    /// Notes the next row of the file.
    pub fn add(&mut self, row: &Row, at: TimestampMs) {
        let Some(time) = id_time(row) else { return };
        let first = self.first_id_time.get_or_insert_with(|| time.to_owned());
        self.is_newest_first = time <= first.as_str();
        self.has_equal_times |= self.last_at.replace(at) == Some(at);
    }

    /// Returns whether the file has rows of one time in reverse order.
    pub const fn is_reversed(&self) -> bool {
        self.is_newest_first && self.has_equal_times
    }

    /// Returns the sort key of a row among those of its time, or `None` if it is no record.
    pub fn rank<'r>(&self, row: &'r Row, number: u64) -> Option<(&'r str, u64)> {
        let time = id_time(row).filter(|_| self.first_id_time.is_some())?;
        Some((time, if self.is_newest_first { u64::MAX - number } else { number }))
    }
}

/// A named window of a flow, as records have it.
pub(crate) struct RecordedWindow {
    pub position: usize,
    pub id: String,
    name: String,
    field: Field,
}

impl RecordedWindow {
    pub fn all_of(flow: &CompiledFlow) -> Vec<Self> {
        let columns = flow.computed_columns().iter();
        let windows = columns.filter_map(|column| {
            let ColumnSource::Window(position) = column.source else { return None };
            let field = Field::plain(column.field_type);
            Some(Self {
                position,
                id: flow.window_id(column)?,
                name: column.name.to_string(),
                field,
            })
        });
        windows.collect()
    }

    /// Returns the recorded value of the window at a position, which may be unknown.
    /// Returns `None` if the window must be computed.
    pub fn value(all: &[Self], position: usize, record: Option<&Json>) -> Option<Option<Value>> {
        let record = record?;
        let window = all.iter().find(|window| window.position == position)?;
        Record(record).window_ids().find(|id| *id == window.id)?;

        match record["windows"].get(&window.name).filter(|value| **value != REDACTED)? {
            Json::Null => Some(None),
            value => read_value(&window.field, value).ok().map(Some),
        }
    }
}
