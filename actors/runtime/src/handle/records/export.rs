//! The JSON of found decisions and of exported records.
//!
//! An export copies the stored texts of the response and of the input, and does not parse them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};
use verdict_config::{FieldType, personal};
use verdict_decisions::decision::REDACTED;
use verdict_decisions::{ColumnSource, CompiledFlow, DecisionRecord, OpenRecord};
use verdict_experiments::event::UnitId;
use verdict_journal::{Hit, Match, StoredRecord};
use verdict_labels::fate::Waiver;

use super::recorded_flow::flow_of;
use super::replay::{double_of, outcomes_of};
use super::search::labels::{Labels, shadow_waiver};
use crate::aliases::Aliases;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;

/// The writer of one page.
pub(super) struct Writer<'a> {
    core: &'a RuntimeCore,
    sees_sensitive: bool,
    /// The deciding flows by their hashes; `None` for one that is gone.
    flows: HashMap<[u8; 32], Option<Arc<CompiledFlow>>>,
    /// The ids of their windows.
    window_ids: HashMap<[u8; 32], Vec<String>>,
    /// The ids of their calls on lists.
    list_ids: HashMap<[u8; 32], BTreeSet<String>>,
}

/// The score in a response.
#[derive(Default, Deserialize)]
struct Scored {
    risk: Option<Risk>,
}

#[derive(Deserialize)]
struct Risk {
    score: Option<i32>,
}

/// Appends a text and a value.
fn push(out: &mut Vec<u8>, before: &str, value: &impl Serialize) -> Result<(), RuntimeError> {
    out.extend_from_slice(before.as_bytes());
    serde_json::to_writer(out, value).map_err(RuntimeError::internal)
}

/// Returns the text between the braces of an object.
fn members(object: &[u8]) -> &[u8] {
    object.get(1..object.len().saturating_sub(1)).unwrap_or_default()
}

impl<'a> Writer<'a> {
    pub fn new(core: &'a RuntimeCore, sees_sensitive: bool) -> Self {
        Self {
            core,
            sees_sensitive,
            flows: HashMap::new(),
            window_ids: HashMap::new(),
            list_ids: HashMap::new(),
        }
    }

    fn read(&self, hit: &Hit) -> Result<(StoredRecord, DecisionRecord), RuntimeError> {
        let stored = super::units::stored_of(&self.core.recording.journal, hit)?;
        let record = self.core.recording.decode(&stored)?;
        Ok((stored, record))
    }

    /// Returns what the index has of a decision. With `labels`, it adds the parts of the record.
    pub fn summary(&self, hit: &Hit, labels: Option<&mut Labels>) -> String {
        let Hit { id, at, flow, outcome, reasons, test, .. } = hit;
        let mut summary = json!({
            "decision_id": id.to_string(), "at": at, "flow": flow, "outcome": outcome,
            "reasons": reasons, "test": test,
        });
        if let Some(Err(error)) = labels.map(|labels| self.add_details(&mut summary, hit, labels)) {
            summary["unreadable"] = format!("{} {error}", error.code()).into();
        }
        summary.to_string()
    }

    fn add_details(
        &self,
        summary: &mut Json,
        hit: &Hit,
        labels: &mut Labels,
    ) -> Result<(), RuntimeError> {
        let (journal, (_, record)) = (&self.core.recording.journal, self.read(hit)?);
        let unit = self.core.log.unit_key().zip(record.unit());
        let unit = unit.map(|(key, unit)| UnitId::new(&key, unit));
        let Hit { id, at, outcome, .. } = *hit;
        let is_erased = record.is_erased() || unit.is_some_and(|unit| journal.is_erased(unit, at));
        let unit = unit.filter(|_| !is_erased);
        let found = Match {
            flow: &hit.flow,
            id,
            at_ms: at.0,
            outcome,
            amount: 0,
            unit,
            is_erased,
            numbers: &[],
            names: &[],
        };
        labels.load(self.core, &found)?;

        let shadow_outcome = record.open.shadow_outcome();
        let control_group = record.open.control_weight().map(|_| Waiver::ControlGroup);
        let waiver = shadow_waiver(shadow_outcome).or(control_group);
        let fate = labels.facts(&found, waiver).fate();
        let label = labels.label(&hit.flow, fate);
        summary["label"] = label.map_or_else(|| json!("unknown"), |label| json!(label));
        summary["fate"] = json!(fate);
        self.add_record(summary, &record)
    }

    pub fn summary_of(&self, id: &str) -> Result<Json, RuntimeError> {
        crate::handle::apply_policy(self.core);
        let (StoredRecord { at, flow, test, .. }, record) = self.core.recording.read(id)?;
        let outcome = record.open.outcome;
        let mut summary =
            json!({ "decision_id": id, "at": at, "flow": flow, "outcome": outcome, "test": test });
        self.add_record(&mut summary, &record).map(|()| summary)
    }

    fn add_record(&self, summary: &mut Json, record: &DecisionRecord) -> Result<(), RuntimeError> {
        let mut input = Vec::new();
        self.push_input(&mut input, record)?;
        let scored: Scored = serde_json::from_slice(&record.open.answer).unwrap_or_default();
        summary["unit"] = self.unit(record).into();
        summary["request_id"] = record.open.request.as_ref().map(|it| &*it.request_id).into();
        summary["score"] = scored.risk.and_then(|risk| risk.score).into();
        summary["revision"] = record.open.revision.into();
        summary["erased"] = record.is_erased().into();
        summary["input"] = serde_json::from_slice(&input).map_err(RuntimeError::internal)?;
        if let Some(outcome) = record.open.shadow_outcome() {
            summary["shadow_outcome"] = outcome.as_str().into();
        }
        if record.open.is_imported() {
            summary["imported"] = true.into();
        }
        let (reasons, why) = record.open.listed_reasons();
        summary["reasons"] = reasons.into();
        if let Some(why) = why {
            summary["why"] = why.into();
        }
        let (unit_alias, aliases) = aliases_of(self.core, record);
        if let Some(alias) = unit_alias {
            summary["unit_alias"] = alias.into();
        }
        if !aliases.is_empty() {
            summary["aliases"] = json!(aliases);
        }
        Ok(())
    }

    /// Returns a record, or its error and `true`.
    pub fn record_or_error(&mut self, hit: &Hit) -> (String, bool) {
        match self.record(hit) {
            Ok(record) => (record, false),
            Err(error) => {
                let (id, code) = (hit.id.to_string(), error.code().to_string());
                let error = json!({ "decision_id": id, "code": code, "detail": error.to_string() });
                (error.to_string(), true)
            }
        }
    }

    fn record(&mut self, hit: &Hit) -> Result<String, RuntimeError> {
        let (stored, record) = self.read(hit)?;
        let (core, open) = (self.core, &record.open);
        let mut out = Vec::with_capacity(open.answer.len() + open.input.len() + 1_024);
        push(&mut out, "{\"at\":", &hit.at)?;
        out.extend_from_slice(b",\"decision\":");
        out.extend_from_slice(&open.answer);
        push(&mut out, ",\"flow_hash\":", &hex::encode(open.flow_hash))?;
        out.extend_from_slice(b",\"input\":");
        self.push_input(&mut out, &record)?;
        // Only the flow has the names and types. The rest of the record is still worth its export.
        let flow = self.flows.entry(open.flow_hash).or_insert_with(|| {
            let flow = flow_of(core, open, OpenRecord::stored_flow(&stored.open));
            let warn = |error: &RuntimeError| {
                tracing::warn!(%error, id = %hit.id, "exported records lack their windows and features");
            };
            flow.inspect_err(warn).ok()
        });
        if let Some(flow) = flow {
            if !open.windows.is_empty() {
                push_computed(&mut out, flow, &record, self.sees_sensitive)?;

                let ids =
                    flow.computed_columns().iter().filter_map(|column| flow.window_id(column));
                let ids = self.window_ids.entry(open.flow_hash).or_insert_with(|| ids.collect());
                if !ids.is_empty() {
                    push(&mut out, ",\"window_ids\":", &*ids)?;
                }
            }
            push(&mut out, ",\"types\":", &hidden_types(flow))?;
        }
        self.push_lists(&mut out, &record)?;
        push(&mut out, ",\"unit\":", &self.unit(&record))?;
        push(&mut out, ",\"erased\":", &record.is_erased())?;
        let sees_values = self.sees_sensitive && !record.is_erased();
        let mut observed = outcomes_of(core, &open.decision_id, sees_values)?;
        for outcome in observed.iter_mut().filter_map(Json::as_object_mut) {
            outcome.shift_remove("key");
        }
        push(&mut out, ",\"observed\":", &observed)?;
        if open.request.is_some()
            && let Some(first) = double_of(core, &open.decision_id)?
        {
            push(&mut out, ",\"double_of\":", &first)?;
        }
        out.push(b'}');
        String::from_utf8(out).map_err(RuntimeError::internal)
    }

    /// Appends what a backtest needs of people's entries in lists.
    fn push_lists(
        &mut self,
        out: &mut Vec<u8>,
        record: &DecisionRecord,
    ) -> Result<(), RuntimeError> {
        // The hashes of the results have no key, so they would give a hidden value away.
        let lists = &self.core.serving.state().lists;
        let results = record.list_results();
        if (lists.is_empty() && results.is_empty()) || !self.shows_whole_input(record) {
            return Ok(());
        }
        if !results.is_empty() {
            out.extend_from_slice(b",\"list_results\":");
            out.extend_from_slice(results);
        }

        let hash = record.open.flow_hash;
        let Some(Some(flow)) = self.flows.get(&hash) else { return Ok(()) };
        let ids = self.list_ids.entry(hash).or_insert_with(|| flow.list_ids(lists));
        push(out, ",\"list_ids\":", &*ids)
    }

    fn shows_whole_input(&self, record: &DecisionRecord) -> bool {
        let is_open = || record.sensitive.is_none() && !personal::is_in_text(&record.open.input);
        !record.is_erased() && (self.sees_sensitive || is_open())
    }

    fn unit<'r>(&self, record: &'r DecisionRecord) -> Option<&'r str> {
        let is_visible = self.sees_sensitive || record.open.unit.is_some();
        record.unit().map(|unit| if is_visible { &**unit } else { REDACTED })
    }

    /// Appends the input. Sensitive fields are redacted unless the reader may see them.
    fn push_input(&self, out: &mut Vec<u8>, record: &DecisionRecord) -> Result<(), RuntimeError> {
        let hidden = record.sensitive.as_ref().map_or(&[][..], |part| &part.input);
        let mut redacted = Vec::new();
        if !self.sees_sensitive && !hidden.is_empty() {
            let names: BTreeMap<String, IgnoredAny> =
                serde_json::from_slice(hidden).map_err(RuntimeError::internal)?;
            let fields = names.into_keys().map(|name| (name, Json::from(REDACTED)));
            push(&mut redacted, "", &fields.collect::<Map<String, Json>>())?;
        }
        let hidden = members(if self.sees_sensitive { hidden } else { &redacted });
        let open = members(&record.open.input);
        out.push(b'{');
        out.extend_from_slice(open);
        out.extend((!open.is_empty() && !hidden.is_empty()).then_some(b','));
        out.extend_from_slice(hidden);
        out.push(b'}');
        Ok(())
    }
}

/// Returns the aliases of a record's unit, and of the fields that its flow indexes now.
pub(super) fn aliases_of(
    core: &RuntimeCore,
    record: &DecisionRecord,
) -> (Option<String>, BTreeMap<String, String>) {
    let aliases = Aliases { unit_key: core.log.unit_key() };
    let state = core.serving.state();
    let flow = state.flows.get(&*record.open.flow).map(|served| served.flow.definition());
    let is_indexed =
        |name: &str| flow.and_then(|it| it.fields.get(name)).is_some_and(|it| it.indexed);
    (aliases.of_unit(record), aliases.of_fields(record, is_indexed))
}

/// Returns the types that the JSON of a record does not show. A request may have `3.0` for 3.
fn hidden_types(flow: &CompiledFlow) -> BTreeMap<&str, FieldType> {
    let hidden = flow.columns().iter().filter(|column| match column.field_type {
        FieldType::Decimal | FieldType::Time => true,
        FieldType::Int | FieldType::Float => matches!(column.source, ColumnSource::Field(_)),
        _ => false,
    });
    hidden.map(|column| (&*column.name, column.field_type)).collect()
}

/// Appends the named windows and the features, each unless there are none.
fn push_computed(
    out: &mut Vec<u8>,
    flow: &CompiledFlow,
    record: &DecisionRecord,
    sees_sensitive: bool,
) -> Result<(), RuntimeError> {
    for (mut before, are_windows) in [(",\"windows\":{", true), (",\"features\":{", false)] {
        for column in flow.computed_columns() {
            if matches!(column.source, ColumnSource::Window(_)) != are_windows {
                continue;
            }
            let value = match (flow.is_sensitive_in(column, record), record.is_erased()) {
                (true, true) => continue,
                (true, false) if !sees_sensitive => REDACTED.into(),
                _ => flow.recorded_value(column, record).map_or(Json::Null, |it| it.to_json()),
            };
            push(out, std::mem::replace(&mut before, ","), &&*column.name)?;
            push(out, ":", &value)?;
        }
        out.extend((before == ",").then_some(b'}'));
    }
    Ok(())
}
