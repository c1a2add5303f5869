//! The windows of a flow, and the events that decisions and labels add to them.
//!
//! The flow that reads a window also computes its events, even if they come from decisions of
//! another flow. A counted flow therefore does not change when a reader comes or goes.

use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::definition::{FlowDefinition, LabelDefinition, LabelValue, Outcome};
use verdict_config::schema::{Decimals, read_value_as};
use verdict_config::{Facts, TimestampMs, Value};
use verdict_rules::list_edits::ListEdits;
use verdict_rules::{DecisionFacts, Scratch, WindowCounter, WindowFunction, WindowRead};

use super::CompiledFlow;
use crate::record::DecisionRecord;

/// Event that a decision or a label adds to a window.
#[derive(Debug, Clone, PartialEq)]
pub struct WindowEvent {
    /// The window.
    pub read: Arc<WindowRead>,
    /// The key under which the event counts.
    pub key: Value,
    /// The value of the window's value field; `None` for a count or if the field is absent.
    pub value: Option<Value>,
    /// The time at which the decision counts, or that of the label in a window without a delay.
    pub at: TimestampMs,
}

/// A decision as windows see it: a recorded one, or an imported row.
#[derive(Debug, Clone, Copy)]
pub struct CountedDecision<'a> {
    /// The flow that decided.
    pub flow: &'a str,
    /// The input. A field that is absent or does not fit is unknown.
    pub input: &'a Map<String, Json>,
    /// The time for which the decision was made.
    pub as_of: TimestampMs,
    /// The outcome, if it is known.
    pub outcome: Option<Outcome>,
    /// A label with its time. If present, the events are those of the label alone.
    pub label: Option<(LabelValue, TimestampMs)>,
}

impl CompiledFlow {
    /// Returns the flows whose decisions or labels the windows count, each once.
    #[must_use]
    pub fn counted_flows(&self) -> &[Arc<str>] {
        &self.counted_flows
    }

    /// Returns the label object of a counted flow, if a window counts that flow's labels.
    #[must_use]
    pub fn counted_label(&self, flow: &str) -> Option<&LabelDefinition> {
        self.counters_of(flow).find_map(WindowCounter::label)
    }

    /// Returns the names of the fields by which this flow reads one of its windows.
    #[must_use]
    pub fn key_names(&self, read: &WindowRead) -> Vec<&str> {
        read.key_fields().iter().filter_map(|slot| Some(self.schema.field(*slot)?.0)).collect()
    }

    /// Returns the names of the unit and of the keys of all windows. A name may repeat.
    #[must_use]
    pub fn key_fields(&self) -> Vec<String> {
        let read = self.windows.iter().flat_map(|read| self.key_names(read)).map(str::to_owned);
        read.chain(self.definition.named_keys()).collect()
    }

    /// Returns whether the events of a window depend on the outcomes of decisions.
    #[must_use]
    pub fn counts_outcomes(&self, read: &WindowRead) -> bool {
        self.counters.iter().any(|it| it.reads_outcome() && it.read().text == read.text)
    }

    /// Returns the names of the counted flow's fields that one of this flow's windows needs.
    #[must_use]
    pub fn window_fields(&self, read: &WindowRead) -> Vec<&str> {
        if let Some(counter) = self.counters.iter().find(|it| it.read().text == read.text) {
            return counter.fields().map(|(name, _)| name).collect();
        }
        let keys = read.key_fields().iter().copied();
        let slots = keys.chain(read.value_field).chain(read.currency_field());
        slots.filter_map(|slot| Some(self.schema.field(slot)?.0)).collect()
    }

    /// Returns the names of the counted flow's fields by which a window only groups its events.
    #[must_use]
    pub fn grouping_fields(&self, read: &WindowRead) -> Vec<&str> {
        let counter = self.counters.iter().find(|counter| counter.read().text == read.text);
        let schema = counter.map_or(&self.schema, WindowCounter::schema);
        let key = counter.map_or(&*read.grouping, WindowCounter::key);

        let mut slots = key.fields().to_vec();
        slots.retain(|slot| key.revealed_fields().all(|revealed| revealed != *slot));
        slots.into_iter().filter_map(|slot| Some(schema.field(slot)?.0)).collect()
    }

    /// Returns the part of another flow that this flow was compiled against: a flow without rules,
    /// with only the fields that windows need. This flow compiles to the same hash against it.
    #[must_use]
    pub fn counted_part(&self, other: &FlowDefinition) -> Json {
        let windows = self.definition.windows.values();
        let windows = windows.filter(|window| window.flow.as_ref() == Some(&other.flow));
        let mut names: Vec<&str> = windows.filter_map(|window| window.value.as_deref()).collect();
        names
            .extend(self.counters_of(&other.flow).flat_map(|it| it.fields().map(|(name, _)| name)));
        let record = &other.record.0;
        names.extend(other.currency_field().into_iter().chain(other.amount_field()));
        let money = serde_json::json!({
            "amount": record.amount,
            "currency": record.currency,
            "reporting_currency": record.reporting_currency,
            "rates": record.rates,
            "minor_units": record.minor_units,
        });

        let fields = other.fields.iter().filter(|(name, _)| names.contains(&name.as_str()));
        let fields: Map<String, Json> =
            fields.map(|(name, field)| (name.clone(), serde_json::json!(field))).collect();
        let label = self.counted_label(&other.flow).map(|label| &label.label);
        serde_json::json!({ "flow": other.flow, "label": label, "fields": fields, "record": money })
    }

    /// Returns the events that a recorded decision adds to this flow's windows, without those of
    /// its labels. The record may be of any version of any flow. Fields that do not fit, or whose
    /// unit was erased, are unknown. Tests add nothing.
    #[must_use]
    pub fn window_events(&self, record: &DecisionRecord) -> Vec<WindowEvent> {
        self.recorded_events(record, None, None)
    }

    /// Returns [`Self::window_events`] at the exchange rates of the flow that decided, if it is known.
    /// A recount then gives the sums that the decisions have read.
    #[must_use]
    pub fn recounted_events(
        &self,
        record: &DecisionRecord,
        decided_by: Option<&Self>,
    ) -> Vec<WindowEvent> {
        self.recorded_events(record, None, decided_by.map(|flow| &flow.definition))
    }

    /// Returns the events that a label of a recorded decision adds to this flow's windows.
    #[must_use]
    pub fn label_events(
        &self,
        record: &DecisionRecord,
        label: LabelValue,
        at: TimestampMs,
    ) -> Vec<WindowEvent> {
        self.recorded_events(record, Some((label, at)), None)
    }

    fn recorded_events(
        &self,
        record: &DecisionRecord,
        label: Option<(LabelValue, TimestampMs)>,
        decided_by: Option<&FlowDefinition>,
    ) -> Vec<WindowEvent> {
        let open = &record.open;
        let counts = !open.test && self.counted_flows.contains(&open.flow);
        let Some(input) = counts.then(|| record.input().ok()).flatten() else { return Vec::new() };
        let flow = &*open.flow;
        let outcome = Some(open.counted_outcome());
        let decision =
            CountedDecision { flow, input: &input, as_of: open.counted_at(), outcome, label };
        self.counted_events(&decision, decided_by, &self.recorded_lists(record))
    }

    /// Returns the events that a decision, or one of its labels, adds to this flow's windows.
    /// Several windows may share a series, which must count the decision once.
    #[must_use]
    pub fn window_events_of(&self, decision: &CountedDecision<'_>) -> Vec<WindowEvent> {
        self.window_events_with(
            decision,
            &self.past_lists(|lists| lists.move_to_time(decision.as_of, &[])),
        )
    }

    /// Returns [`Self::window_events_of`] with people's entries of another moment.
    #[must_use]
    pub fn window_events_with(
        &self,
        decision: &CountedDecision<'_>,
        lists: &ListEdits,
    ) -> Vec<WindowEvent> {
        self.counted_events(decision, None, lists)
    }

    fn counted_events(
        &self,
        decision: &CountedDecision<'_>,
        decided_by: Option<&FlowDefinition>,
        lists: &ListEdits,
    ) -> Vec<WindowEvent> {
        let CountedDecision { flow, input, as_of, outcome, label } = *decision;
        if label.is_none() && input.contains_key(verdict_config::schema::CAUSE_FIELD) {
            return Vec::new();
        }
        let known = DecisionFacts { as_of, outcome, label: label.map(|(label, _)| label) };
        let (at, mut scratch) = (label.map_or(as_of, |(_, at)| at), Scratch::new());
        let counters = self.counters_of(flow);
        let mut events: Vec<WindowEvent> = counters
            .filter(|counter| counter.read().counts_labels() == label.is_some())
            .filter_map(|counter| {
                let mut facts = counter.read_facts(input);
                lists.attach_to(&mut facts);
                named_event(counter, &facts, known, at, decided_by, &mut scratch)
            })
            .collect();
        if flow == &*self.name && label.is_none() {
            let read = |slot| {
                let (name, field) = self.schema.field(slot)?;
                let json = input.get(name).filter(|json| !json.is_null())?;
                read_value_as(field, json, Decimals::Rounded).ok()
            };
            events.extend(self.call_events(read, as_of, decided_by));
        }
        events
    }

    /// Returns the events that a decision of this flow adds to this flow's windows.
    pub(crate) fn own_window_events(
        &self,
        facts: &Facts,
        decision: DecisionFacts,
        scratch: &mut Scratch,
    ) -> Vec<WindowEvent> {
        let named = self.counters_of(&self.name);
        let named =
            named.filter_map(|it| named_event(it, facts, decision, decision.as_of, None, scratch));
        let mut events = Vec::with_capacity(self.windows.len());
        events.extend(named);
        events.extend(self.call_events(|slot| facts.get(slot).cloned(), decision.as_of, None));
        events
    }

    fn counters_of<'a>(&'a self, flow: &str) -> impl Iterator<Item = &'a WindowCounter> {
        self.counters.iter().filter(move |it| it.read().counted_flow(&self.name) == flow)
    }

    /// Returns the events of the windows that rules call. They follow the named ones.
    fn call_events(
        &self,
        value_of: impl Fn(u32) -> Option<Value>,
        at: TimestampMs,
        decided_by: Option<&FlowDefinition>,
    ) -> impl Iterator<Item = WindowEvent> {
        self.windows.iter().skip(self.counters.len()).filter_map(move |read| {
            let key_of = |slot| self.schema.window_key(slot, value_of(slot)?);
            let key = read.key(key_of)?;
            let mut value = match read.function == WindowFunction::Distinct {
                true => read.value_field.and_then(key_of),
                false => read.value_field.and_then(&value_of),
            };
            if let Some(money) = &read.money {
                let currency = read.currency_field().and_then(&value_of);
                value = read.value_field.zip(value).map(|(field, amount)| {
                    money.convert(field, &amount, currency.as_ref(), decided_by)
                });
            }
            let value = read.event_value(value.as_ref()).cloned();
            Some(WindowEvent { read: Arc::clone(read), key, value, at })
        })
    }
}

fn named_event(
    counter: &WindowCounter,
    facts: &Facts,
    decision: DecisionFacts,
    at: TimestampMs,
    decided_by: Option<&FlowDefinition>,
    scratch: &mut Scratch,
) -> Option<WindowEvent> {
    let (key, value) = counter.event(facts, decision, decided_by, scratch)?;
    let read = Arc::clone(counter.read());
    let at = if read.delay_ms() > 0 { decision.as_of } else { at };
    let is_time = read.function == WindowFunction::FirstSeen;
    let value = if is_time { Some(Value::Int(at.0)) } else { value };
    Some(WindowEvent { read, key, value, at })
}
