//! The plan of counting: the windows that every record from now on must count in.
//!
//! A request pins a serving state, which may be older than a window. So the plan is separate from
//! the serving state, and a record is written under its lock. That makes the seam exact: the records
//! before a change of the plan are backfilled, and all later ones count by themselves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use verdict_config::FieldType;
use verdict_decisions::{CompiledFlow, DecisionRecord, WindowEvent};
use verdict_journal::content_hash;
use verdict_rules::WindowRead;
use verdict_rules::window::WindowMeasure;

use super::ledger::WindowId;

/// A window, with one of the flows that read it.
#[derive(Debug, Clone)]
pub(super) struct Counter {
    pub id: WindowId,
    pub reader: Arc<CompiledFlow>,
    pub read: Arc<WindowRead>,
}

impl Counter {
    /// Returns the flow whose decisions the window counts.
    pub fn flow(&self) -> &str {
        self.read.counted_flow(self.reader.name())
    }
}

/// Returns the id of a window. Windows that add up the same series have the same one, whichever flow
/// reads them. A key or a value of another type is another one: 5 is not "5".
pub(crate) fn window_id(reader: &CompiledFlow, read: &WindowRead) -> WindowId {
    let type_of = |slot| Some(reader.schema().field(slot)?.1.field_type);
    let value = read.named.as_ref().map_or(read.value_field.and_then(type_of), |it| it.value_type);
    let (measure, value) = match WindowMeasure::of(read.function) {
        WindowMeasure::Events => ("events", None),
        WindowMeasure::Amounts => ("amounts", None),
        WindowMeasure::Squares => ("squares", None),
        WindowMeasure::Values => ("values", value),
        WindowMeasure::Last => ("last", value),
    };
    let [key, value] = [type_of(read.key_field), value].map(|field_type| match field_type {
        None | Some(FieldType::Symbol | FieldType::String) => "",
        Some(other) => other.as_str(),
    });
    let (flow, series) =
        (read.counted_flow(reader.name()), read.series_text() + read.storage_text());
    content_hash([flow, measure, key, value, &*series].join("\n").as_bytes()) as u64
}

/// The windows that count.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    pub(super) counters: BTreeMap<WindowId, Counter>,
    /// The flows of the catalogue, of a change that waits, and of overlays.
    pub(super) readers: Vec<Arc<CompiledFlow>>,
    /// The flows of overlays with a window that the catalogue lacks.
    pub(super) overlays: Vec<Arc<CompiledFlow>>,
    /// States before this revision may lack a window.
    pub(super) revision: u64,
    /// The last time at which the names of series changed.
    pub(super) renamed_at: Option<Instant>,
}

impl Plan {
    /// Adds the windows of a flow. Returns whether any was new.
    pub(super) fn add(&mut self, reader: &Arc<CompiledFlow>) -> bool {
        let known = self.readers.iter().any(|known| Arc::ptr_eq(known, reader));
        if known || reader.windows().is_empty() {
            return false;
        }
        self.readers.push(Arc::clone(reader));
        let before = self.counters.len();
        for read in reader.windows() {
            let id = window_id(reader, read);
            let counter = Counter { id, reader: Arc::clone(reader), read: Arc::clone(read) };
            self.counters.entry(id).or_insert(counter);
        }
        self.counters.len() > before
    }

    /// Adds the windows of an overlay's flow.
    pub(super) fn add_overlay(&mut self, reader: &Arc<CompiledFlow>) {
        if self.add(reader) {
            self.overlays.push(Arc::clone(reader));
        }
    }

    /// Returns the flows with a window that counts `flow`.
    pub fn readers_of(&self, flow: &str) -> Vec<Arc<CompiledFlow>> {
        let counts = |it: &&Arc<CompiledFlow>| it.counted_flows().iter().any(|it| **it == *flow);
        self.readers.iter().filter(counts).cloned().collect()
    }

    /// Returns the names of the outcomes that decide a label which a window counts.
    pub fn label_outcomes(&self) -> impl Iterator<Item = &str> {
        let labels = self.counters.values().filter_map(|it| it.reader.counted_label(it.flow()));
        labels.flat_map(|label| label.outcome_names())
    }

    /// Adds the events that the record's own revision may not know. The journal counts each series
    /// of a record once.
    pub fn complete_events(&self, record: &DecisionRecord, events: &mut Vec<WindowEvent>) {
        let is_older = record.open.revision < self.revision;
        for reader in if is_older { &self.readers } else { &self.overlays } {
            let is_known = |read| events.iter().any(|event| Arc::ptr_eq(&event.read, read));
            if !reader.windows().iter().all(is_known) {
                events.extend(reader.window_events(record));
            }
        }
    }

    /// Returns whether a request that arrived at `received` may have read series under old names.
    pub fn has_renamed_since(&self, received: Instant) -> bool {
        self.renamed_at.is_some_and(|at| received <= at)
    }
}
