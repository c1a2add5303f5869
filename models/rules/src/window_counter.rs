//! Named windows of a flow, compiled against the flow whose decisions they count.
//!
//! A counter has its own copy of the counted flow's fields. So it gives the event of any input of
//! that flow: a live request, a record of an older version, or an imported row.

mod condition;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::definition::{
    LabelDefinition, LabelValue, ListDefinition, Outcome, TableDefinition, WindowAggregate,
    WindowDefinition,
};
use verdict_config::schema::{Decimals, read_value_as};
use verdict_config::{Code, Facts, Fault, Faults, Field, FieldType, Schema, TimestampMs, Value};

use crate::resources::{window_result, window_value_problem};
use crate::unknown_names::unknown_name;
use crate::window::{DELAY_LENGTHS_MAX, WINDOW_MS_MAX, WindowSpan};
use crate::{
    NamedWindow, RuleLimits, Scratch, Slot, WINDOW_PREFIX, WindowFunction, WindowRead, duration,
};
use condition::WindowCondition;

/// The context in which a named window is compiled.
#[derive(Debug, Clone, Copy)]
pub struct CounterContext<'a> {
    /// Fields of the flow that reads the window.
    pub schema: &'a Schema,
    /// Name of the counted flow, if it is another one.
    pub other_flow: Option<&'a str>,
    /// Fields of the counted flow.
    pub counted: &'a Schema,
    /// The label object of the counted flow.
    pub label: Option<&'a LabelDefinition>,
    /// Lists by name.
    pub lists: &'a BTreeMap<String, Arc<ListDefinition>>,
    /// Tables by name.
    pub tables: &'a BTreeMap<String, Arc<TableDefinition>>,
    /// Limits of the condition.
    pub limits: RuleLimits,
}

/// What a window's condition knows of a decision besides its input.
#[derive(Debug, Clone, Copy)]
pub struct DecisionFacts {
    /// The time for which the decision was made.
    pub as_of: TimestampMs,
    /// The outcome; `None` before the rules have run, or for an imported row without one.
    pub outcome: Option<Outcome>,
    /// The label that has arrived; `None` for the event of the decision itself.
    pub label: Option<LabelValue>,
}

/// A compiled named window.
#[derive(Debug)]
pub struct WindowCounter {
    read: Arc<WindowRead>,
    /// The fields of the counted flow, to which all slots below belong.
    schema: Schema,
    key: Slot,
    value: Option<Slot>,
    condition: Option<WindowCondition>,
    label: Option<LabelDefinition>,
    /// Key, value and the fields of the condition, without repetition.
    slots: Vec<Slot>,
}

impl WindowCounter {
    /// Compiles the window `name`.
    ///
    /// # Errors
    /// Every fault, with a path inside the window's definition (`key`, `where`).
    pub fn compile(
        name: &str,
        definition: &WindowDefinition,
        context: &CounterContext<'_>,
    ) -> Result<Self, Faults> {
        let mut check = Check { definition, context, faults: Faults::new() };
        let (times, keys, value) = (check.times(), check.keys(), check.value());
        let condition = definition.condition.as_ref().and_then(|text| {
            let compiled = WindowCondition::compile(text, context);
            compiled.map_err(|faults| check.faults.extend(faults)).ok()
        });
        check.exact(condition.as_ref());
        let (Some((length_ms, delay_ms)), Some((key_field, key)), true) =
            (times, keys, check.faults.is_empty())
        else {
            return Err(check.faults);
        };
        let counts_labels = condition.as_ref().is_some_and(|condition| condition.reads_label);
        let label = context.label.filter(|_| counts_labels);
        let value_type = value.and_then(|slot| Some(context.counted.field(slot)?.1.field_type));
        let function = function_of(definition.of);
        let named = NamedWindow {
            flow: context.other_flow.map(str::to_owned),
            series_text: series_text(definition, (length_ms, delay_ms), condition.as_ref(), label),
            value_type,
            has_source_key: source_key(definition) != definition.key,
            counts_labels,
            delay_ms,
        };
        let read = WindowRead {
            function,
            window_ms: length_ms + delay_ms,
            key_field,
            value_field: value.filter(|_| context.other_flow.is_none()),
            result: window_result(function, value_type),
            text: format!("{WINDOW_PREFIX}{name}"),
            exact: definition.exact,
            named: Some(Arc::new(named)),
        };
        let mut slots: Vec<Slot> = std::iter::once(key).chain(value).collect();
        slots.extend(condition.iter().flat_map(|condition| &condition.fields));
        slots.sort_unstable();
        slots.dedup();
        let (schema, label) = (context.counted.clone(), label.cloned());
        Ok(Self { read: Arc::new(read), schema, key, value, condition, label, slots })
    }

    /// Returns the window as rules read it.
    #[must_use]
    pub const fn read(&self) -> &Arc<WindowRead> {
        &self.read
    }

    /// Returns whether the window's events depend on the outcomes of decisions.
    #[must_use]
    pub fn reads_outcome(&self) -> bool {
        self.condition.as_ref().is_some_and(|condition| condition.reads_outcome)
    }

    /// Returns the label object, if the window counts labels.
    #[must_use]
    pub const fn label(&self) -> Option<&LabelDefinition> {
        self.label.as_ref()
    }

    /// Returns the fields of the counted flow that the window needs.
    pub fn fields(&self) -> impl Iterator<Item = (&str, &Field)> {
        self.slots.iter().filter_map(|slot| self.schema.field(*slot))
    }

    /// Reads the needed fields of an input of the counted flow. One that does not fit is absent.
    #[must_use]
    pub fn read_facts(&self, input: &Map<String, Json>) -> Facts {
        let read = |(slot, (name, field)): (Slot, (&str, &Field))| {
            self.slots.binary_search(&slot).ok()?;
            let json = input.get(name).filter(|json| !json.is_null())?;
            read_value_as(field, json, Decimals::Rounded).ok()
        };
        Facts { slots: (0..).zip(self.schema.fields()).map(read).collect() }
    }

    /// Returns the key and the value of the event that a decision or its label adds. There is none
    /// without a key, or if the condition is false or unknown. `facts` have the counted flow's slots.
    #[must_use]
    pub fn event<'f>(
        &self,
        facts: &'f Facts,
        decision: DecisionFacts,
        scratch: &mut Scratch,
    ) -> Option<(&'f Value, Option<&'f Value>)> {
        let key = facts.get(self.key)?;
        let counts = decision.label.is_some() == self.read.counts_labels()
            && self.condition.as_ref().is_none_or(|it| it.holds(facts, decision, scratch));
        counts.then(|| (key, self.read.event_value(self.value.and_then(|slot| facts.get(slot)))))
    }
}

const fn function_of(aggregate: WindowAggregate) -> WindowFunction {
    match aggregate {
        WindowAggregate::Count => WindowFunction::Count,
        WindowAggregate::Sum => WindowFunction::Sum,
        WindowAggregate::Min => WindowFunction::Min,
        WindowAggregate::Max => WindowFunction::Max,
        WindowAggregate::Mean => WindowFunction::Mean,
        WindowAggregate::Distinct => WindowFunction::Distinct,
        WindowAggregate::Last => WindowFunction::Last,
        WindowAggregate::Stddev => WindowFunction::Stddev,
        WindowAggregate::SinceLast => WindowFunction::SinceLast,
    }
}

fn source_key(definition: &WindowDefinition) -> &str {
    definition.source_key.as_ref().unwrap_or(&definition.key)
}

/// Returns the text of [`WindowRead::series_text`]. Without a condition it is that of the equal call
/// in the counted flow, so that both share their series.
fn series_text(
    definition: &WindowDefinition,
    (length_ms, delay_ms): (u64, u64),
    condition: Option<&WindowCondition>,
    label: Option<&LabelDefinition>,
) -> String {
    let mut text = format!("\"{}\", {}", duration::canonical(length_ms), source_key(definition));
    if let Some(value) = &definition.value
        && function_of(definition.of).has_value()
    {
        text.extend([", ", value]);
    }
    text.push(')');
    if delay_ms > 0 {
        text.extend([" delay ", &duration::canonical(delay_ms)]);
    }
    if let Some(condition) = condition {
        text.extend([" where ", &condition.text]);
    }
    // A label with other outcomes counts other events. Its name and maturity do not matter.
    for rule in label.iter().flat_map(|label| &label.outcomes) {
        let values = Json::from(rule.values.clone()).to_string();
        text.extend(["; ", &rule.outcome, &values, " means ", condition::label_text(rule.means)]);
    }
    text
}

/// The checks of a definition, which collect their faults.
struct Check<'a> {
    definition: &'a WindowDefinition,
    context: &'a CounterContext<'a>,
    faults: Faults,
}

impl<'a> Check<'a> {
    fn fault<T>(&mut self, code: Code, path: &str, message: impl Into<String>) -> Option<T> {
        self.faults.push(Fault::new(code, path, message));
        None
    }

    /// Returns the length and the delay.
    fn times(&mut self) -> Option<(u64, u64)> {
        let WindowDefinition { over, delay, .. } = self.definition;
        let length = self.length("over", over);
        let delay = delay.as_ref().map_or(Some(0), |delay| self.length("delay", delay));
        let (length, delay) = (length?, delay?);
        WindowSpan::delayed(length, delay).map(|_| (length, delay)).or_else(|| {
            let message = format!(
                "a delay is whole seconds, and at most {DELAY_LENGTHS_MAX} times the length of its \
                 window"
            );
            self.fault(Code::InvalidValue, "delay", message)
        })
    }

    fn length(&mut self, path: &str, text: &str) -> Option<u64> {
        let length =
            verdict_config::time::parse_duration_ms(text).and_then(|ms| ms.try_into().ok());
        length.filter(|length| (1_000..=WINDOW_MS_MAX).contains(length)).or_else(|| {
            let over: String = text.chars().take(64).collect();
            let message = format!(
                "got {over:?}: write a length of 1 second to 90 days, like \"30s\", \"1h\" or \"7d\""
            );
            self.fault(Code::InvalidValue, path, message)
        })
    }

    /// Finds a field of the reading flow, or of the counted one.
    fn field(&mut self, path: &str, name: &str, is_counted: bool) -> Option<(Slot, &'a Field)> {
        let schema = if is_counted { self.context.counted } else { self.context.schema };
        let found = schema.slot(name).and_then(|slot| Some((slot, schema.field(slot)?.1)));
        found.or_else(|| {
            let mut message = unknown_name("field", name, schema.fields().map(|(name, _)| name));
            if let Some(flow) = self.context.other_flow.filter(|_| is_counted) {
                message = format!("in flow {flow} {message}");
                if path == "key" {
                    message
                        .push_str(" (if the key has another name there, write it as source_key)");
                }
            }
            self.fault(Code::RuleUnknownField, path, message)
        })
    }

    /// Returns the slots of the key in the reading flow and in the counted one.
    fn keys(&mut self) -> Option<(Slot, Slot)> {
        let definition = self.definition;
        let path = if definition.source_key.is_some() { "source_key" } else { "key" };
        let (slot, own) = self.field("key", &definition.key, false)?;
        let (counted_slot, counted) = self.field(path, source_key(definition), true)?;
        let (own, counted) = (own.field_type, counted.field_type);
        if own == FieldType::Set {
            return self.fault(Code::RuleType, "key", "a set cannot be the key of a window");
        }
        let is_text = |of| matches!(of, FieldType::Symbol | FieldType::String);
        if own != counted && !(is_text(own) && is_text(counted)) {
            let message = format!(
                "the key {} is {}, and the counted {} is {}, so no values are equal: give both one \
                 type",
                definition.key,
                own.as_str(),
                source_key(definition),
                counted.as_str()
            );
            return self.fault(Code::RuleType, path, message);
        }
        Some((slot, counted_slot))
    }

    /// Returns the slot of the value in the counted flow, if the function has one.
    fn value(&mut self) -> Option<Slot> {
        let (definition, function) = (self.definition, function_of(self.definition.of));
        let Some(name) = &definition.value else {
            if !function.has_value() {
                return None;
            }
            let message = "only count and since_last need no value: name the field to compute over";
            return self.fault(Code::MissingKey, "value", message);
        };
        let (slot, field) = self.field("value", name, true)?;
        if !function.has_value() {
            return None;
        }
        if let Some(problem) = window_value_problem(function, field) {
            return self.fault(Code::RuleType, "value", format!("{name} {problem}"));
        }
        if let Some(flow) = self.context.other_flow
            && field.sensitive
            && function != WindowFunction::Distinct
        {
            let message = format!(
                "{name} is sensitive in flow {flow}, and an erasure there would not reach this \
                 flow's records: use count or distinct"
            );
            return self.fault(Code::InvalidValue, "value", message);
        }
        Some(slot)
    }

    /// Rejects an exact window whose event is not known when its key's home reads it.
    fn exact(&mut self, condition: Option<&WindowCondition>) {
        let definition = self.definition;
        let obstacle = if self.context.other_flow.is_some() {
            "counts another flow"
        } else if definition.delay.is_some() {
            "ends earlier"
        } else if source_key(definition) != definition.key {
            "adds under another key than it reads"
        } else if condition.is_some_and(|it| it.reads_outcome || it.reads_label) {
            "needs the outcome or the label, which come later"
        } else {
            return;
        };
        if definition.exact {
            let message = format!(
                "an exact window reads and adds in one step before the rules run, but this one \
                 {obstacle}: remove exact"
            );
            self.faults.push(Fault::new(Code::InvalidValue, "exact", message));
        }
    }
}
