//! Imported events in the journal.
//!
//! An event is stored as a record of the flow `import:NAME`, with its sensitive fields under the key
//! of its unit. So recovery, retention, erasure and later backfills treat it like a decision.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_compiler::ServingState;
use verdict_config::TimestampMs;
use verdict_config::definition::{LabelValue, Outcome};
use verdict_decisions::{CompiledFlow, CountedDecision, DecideRequest, WindowEvent};
use verdict_journal::{
    DecisionId, IMPORT_PREFIX, Journal, JournalError, Place as Offset, Sensitive, StoredRecord,
};

use crate::labels::{LabelEvents, TimedOutcome, collect_events};

/// Returns the name under which the journal stores the imported events of a flow.
pub fn import_flow(flow: &str) -> String {
    format!("{IMPORT_PREFIX}{flow}")
}

/// Returns the flow of a decision or of an imported event.
pub fn counted_flow(stored: &StoredRecord) -> &str {
    stored.flow.strip_prefix(IMPORT_PREFIX).unwrap_or(&stored.flow)
}

/// The time of the first decision of each flow with imports, or the offset up to which it has none.
#[derive(Debug, Default)]
pub struct FirstDecisions(BTreeMap<String, (Offset, Option<i64>)>);

impl FirstDecisions {
    /// Returns the time of a flow's first live decision. Blocking.
    pub fn find(&mut self, journal: &Journal, flow: &str) -> Result<Option<i64>, JournalError> {
        let ((from, first_ms), end) =
            (self.0.entry(flow.to_owned()).or_default(), journal.places().end);
        while first_ms.is_none() && *from < end {
            let page = journal.decisions_in(flow, &(*from..end))?;
            for (offset, row) in page.rows {
                if !journal.is_imported(offset, &row)? {
                    *first_ms = Some(row.at_ms);
                    break;
                }
            }
            *from = page.next;
        }
        Ok(*first_ms)
    }
}

/// An imported event. Its JSON is the open part of its record.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ImportedRow {
    /// Its time.
    pub at: TimestampMs,
    /// The outcome that it had.
    pub outcome: Option<Outcome>,
    /// The label that came with it, and when that became known.
    pub label: Option<(LabelValue, TimestampMs)>,
    /// Its fields.
    pub input: Map<String, Json>,
    /// The fields that the flow marked. The sensitive part also has those with a personal value.
    pub hidden: Vec<String>,
    /// The field of `input` with the unit, which the journal takes out after an erasure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_field: Option<String>,
}

impl ImportedRow {
    /// Returns the open and the sensitive part.
    pub fn encode(mut self) -> serde_json::Result<(Vec<u8>, Option<Vec<u8>>)> {
        let is_hidden = |(name, value): &(String, Json)| {
            self.hidden.contains(name) || verdict_config::personal::is_in_json(value)
        };
        let (hidden, open): (Map<_, _>, Map<_, _>) = self.input.into_iter().partition(is_hidden);
        self.input = open;
        let hidden = (!hidden.is_empty()).then(|| serde_json::to_vec(&hidden)).transpose()?;
        Ok((serde_json::to_vec(&self)?, hidden))
    }

    /// Reads a record. The row of an erased unit lacks its sensitive fields.
    pub fn decode(stored: &StoredRecord) -> Option<Self> {
        let mut row: Self = serde_json::from_slice(&stored.open).ok()?;
        if let Sensitive::Plain(hidden) = &stored.sensitive {
            row.input.extend(serde_json::from_slice::<Map<_, _>>(hidden).ok()?);
        }
        Some(row)
    }

    /// Does what [`Self::decode`] does. Rows of earlier releases do not name their unit, so the flow shows whether it is erased.
    pub fn read(stored: &StoredRecord, journal: &Journal, state: &ServingState) -> Option<Self> {
        let mut row = Self::decode(stored)?;
        let served = state.flows.get(counted_flow(stored)).filter(|_| row.unit_field.is_none());
        if let Some((unit, field)) = served.and_then(|served| row.unit(&served.flow))
            && journal.is_name_erased(&unit, stored.at)
        {
            row.input.remove(&**field);
        }
        Some(row)
    }

    /// Returns the unit and its field.
    pub fn unit<'f>(&self, flow: &'f CompiledFlow) -> Option<(Arc<str>, &'f Arc<str>)> {
        flow.unit_in(&DecideRequest { input: self.input.clone(), ..DecideRequest::default() })
    }

    /// Returns the events that this row of `flow` and its label add to the windows of a reader.
    pub fn events(&self, reader: &CompiledFlow, flow: &str) -> Vec<WindowEvent> {
        let (input, as_of, outcome) = (&self.input, self.at, self.outcome);
        let decision = CountedDecision { flow, input, as_of, outcome, label: None };
        let mut events = reader.window_events_of(&decision);
        if let Some(label) = self.label {
            events.extend(self.label_events(reader, flow, label));
        }
        events
    }

    /// Returns the events that a label of this row adds to the windows of a reader.
    pub fn label_events(
        &self,
        reader: &CompiledFlow,
        flow: &str,
        label: (LabelValue, TimestampMs),
    ) -> Vec<WindowEvent> {
        let (input, as_of, outcome, label) = (&self.input, self.at, self.outcome, Some(label));
        reader.window_events_of(&CountedDecision { flow, input, as_of, outcome, label })
    }
}

/// Returns the events that the outcomes of an imported row of `flow` add. The row's record has
/// counted the label that came with it.
pub fn imported_label_events(
    readers: &[Arc<CompiledFlow>],
    id: DecisionId,
    flow: &str,
    row: &ImportedRow,
    outcomes: &[TimedOutcome],
) -> Vec<LabelEvents> {
    collect_events(readers, id, flow, outcomes, |reader, value, at| {
        let is_counted = row.label.is_some_and(|(own, _)| own == value);
        if is_counted { Vec::new() } else { row.label_events(reader, flow, (value, at)) }
    })
}
