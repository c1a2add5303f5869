//! Named windows of a flow, compiled against the flow whose decisions they count.
//!
//! A counter has its own copy of the counted flow's fields. So it gives the event of any input of
//! that flow: a live request, a record of an older version, or an imported row.

mod condition;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::definition::{
    FlowDefinition, LabelDefinition, LabelValue, ListDefinition, Outcome, TableDefinition,
    WindowAggregate, WindowDefinition,
};
use verdict_config::schema::{Decimals, read_value_as};
use verdict_config::{Code, Facts, Fault, Faults, Field, FieldType, Schema, TimestampMs, Value};

use crate::checker::compile_key_part;
use crate::grouping_key::PARTS_MAX;
use crate::list_edits::ListReader;
use crate::resources::{window_result, window_value_problem};
use crate::syntax::{NodeKind, describe_place, parse_expression_within};
use crate::unknown_names::unknown_name;
use crate::window::{DELAY_LENGTHS_MAX, EVER_MS, SHORT_MS_MAX, WINDOW_MS_MAX, WindowSpan};
use crate::{
    DerivedFacts, Environment, FlowMoney, GroupingKey, KeyPart, MIXED_SUFFIX, NamedWindow,
    RuleLimits, Scratch, Slot, WINDOW_PREFIX, WindowFunction, WindowRead, duration,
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
    /// The fields with the unit in the reading flow and in the counted one.
    pub units: [Option<&'a str>; 2],
    /// The money of the reading flow and of the counted one.
    pub money: Option<[&'a Arc<FlowMoney>; 2]>,
    /// Whether the reading flow has its windows in Valkey.
    pub in_valkey: bool,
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
    key: GroupingKey,
    value: Option<Slot>,
    condition: Option<WindowCondition>,
    label: Option<LabelDefinition>,
    /// The counted flow's money, if the window is over money in several currencies.
    money: Option<Arc<FlowMoney>>,
    /// Key, value, currency and the fields of the condition, without repetition.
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
        let money = context.money.filter(|[_, counted]| {
            !name.ends_with(MIXED_SUFFIX)
                && keys
                    .as_ref()
                    .is_none_or(|(_, key)| counted.spans_currencies(&key.plain_fields()))
        });
        let condition = definition.condition.as_ref().and_then(|text| {
            let compiled =
                WindowCondition::compile(text, money.map(|[_, counted]| counted), context);
            compiled.map_err(|faults| check.faults.extend(faults)).ok()
        });
        check.exact(condition.as_ref());
        let (Some((length_ms, delay_ms)), Some((own_key, key)), true) =
            (times, keys, check.faults.is_empty())
        else {
            return Err(check.faults);
        };
        let counts_labels = condition.as_ref().is_some_and(|condition| condition.reads_label);
        let label = context.label.filter(|_| counts_labels);
        let value_type = value.and_then(|slot| Some(context.counted.field(slot)?.1.field_type));
        let function = function_of(definition.of);
        let unit_position = unit_position(&own_key, &key, context);
        let erased_by = unit_position.filter(|_| length_ms > SHORT_MS_MAX);
        let mut series_text =
            series_text(definition, &key, (length_ms, delay_ms), condition.as_ref(), label);
        series_text.extend(erased_by.map(|position| format!(" erased by key {position}")));
        let named = NamedWindow {
            flow: context.other_flow.map(str::to_owned),
            series_text,
            value_type,
            has_source_key: definition.counted_key() != definition.key.fields(),
            counts_labels,
            delay_ms,
        };
        let money = money.filter(|[_, counted]| {
            value.is_some_and(|value| counted.would_mix(function, &key.plain_fields(), value))
                || condition.as_ref().is_some_and(WindowCondition::converts_money)
        });
        let read = WindowRead {
            money: money.and_then(|[own, counted]| own.with_rates_of(counted)).map(Arc::new),
            function,
            window_ms: length_ms + delay_ms,
            key_field: own_key.number(),
            grouping: Arc::new(own_key),
            value_field: value.filter(|_| context.other_flow.is_none()),
            result: window_result(function, value_type),
            text: format!("{WINDOW_PREFIX}{name}"),
            exact: definition.exact == Some(true),
            named: Some(Arc::new(named)),
            storage: crate::rule::WindowStorage { in_valkey: context.in_valkey, unit_position },
        };
        let mut slots: Vec<Slot> = key.fields().iter().copied().chain(value).collect();
        slots.extend(condition.iter().flat_map(|condition| &condition.fields));
        let money = money.map(|[_, counted]| Arc::clone(counted));
        slots.extend(money.iter().filter_map(|money| money.currency_field()));
        slots.sort_unstable();
        slots.dedup();
        let (schema, label) = (context.counted.clone(), label.cloned());
        Ok(Self { read: Arc::new(read), schema, key, value, condition, label, money, slots })
    }

    /// Returns the window as rules read it.
    #[must_use]
    pub const fn read(&self) -> &Arc<WindowRead> {
        &self.read
    }

    /// Returns the key under which the counted flow's events count.
    #[must_use]
    pub const fn key(&self) -> &GroupingKey {
        &self.key
    }

    /// Returns the fields of the counted flow, to which the key's slots belong.
    #[must_use]
    pub const fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Returns whether the window's events depend on the outcomes of decisions.
    #[must_use]
    pub fn reads_outcome(&self) -> bool {
        self.condition.as_ref().is_some_and(|condition| condition.reads_outcome)
    }

    /// Returns whether the window adds currencies, because the reading flow names none to read.
    #[must_use]
    pub fn mixes_currencies(&self) -> bool {
        self.money.is_some() && self.read.money.is_none()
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

    /// Returns the ways in which the condition reads lists.
    pub fn list_readers(&self) -> impl Iterator<Item = ListReader<'_>> {
        self.condition.iter().flat_map(WindowCondition::list_readers)
    }

    /// Reads the needed fields of an input of the counted flow. One that does not fit is absent.
    #[must_use]
    pub fn read_facts(&self, input: &Map<String, Json>) -> Facts {
        let read = |(slot, (name, field)): (Slot, (&str, &Field))| {
            self.slots.binary_search(&slot).ok()?;
            let json = input.get(name).filter(|json| !json.is_null())?;
            read_value_as(field, json, Decimals::Rounded).ok()
        };
        Facts::new((0..).zip(self.schema.fields()).map(read).collect())
    }

    /// Returns the key and the value of the event that a decision or its label adds. There is none
    /// without a key, or if the condition is false or unknown. `facts` have the counted flow's slots.
    /// `decided_by` is the flow whose exchange rates a recount uses.
    #[must_use]
    pub fn event(
        &self,
        facts: &Facts,
        decision: DecisionFacts,
        decided_by: Option<&FlowDefinition>,
        scratch: &mut Scratch,
    ) -> Option<(Value, Option<Value>)> {
        let counts = decision.label.is_some() == self.read.counts_labels()
            && self.condition.as_ref().is_none_or(|it| it.holds(facts, decision, scratch));
        let part = |slot: Slot| self.schema.window_key(slot, facts.get(slot)?.clone());
        let key = counts.then(|| self.key.value(part))??;

        // Distinct values are compared like keys.
        let is_distinct = self.read.function == WindowFunction::Distinct;
        let value = match is_distinct {
            true => self.value.and_then(part),
            false => self.read.event_value(self.value.and_then(|slot| facts.get(slot))).cloned(),
        };
        let Some(money) = self.money.as_ref().filter(|_| !self.mixes_currencies()) else {
            return Some((key, value));
        };

        let currency = money.currency_field().and_then(|slot| facts.get(slot));
        let value = match self.value.filter(|field| !is_distinct && money.converts(*field)) {
            Some(field) => value.map(|amount| money.convert(field, &amount, currency, decided_by)),
            None => value,
        };
        Some((money.key(key, currency), value))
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
        WindowAggregate::FirstSeen => WindowFunction::FirstSeen,
    }
}

/// Returns the position of the key's part that is a unit, in the counted flow or else in the reading one.
fn unit_position(
    own: &GroupingKey,
    counted: &GroupingKey,
    context: &CounterContext<'_>,
) -> Option<usize> {
    let [own_unit, counted_unit] = context.units;
    let own_unit = own_unit.and_then(|name| context.schema.slot(name));
    let counted_unit = counted_unit.and_then(|name| context.counted.slot(name));
    counted.unit_position(counted_unit).or_else(|| own.unit_position(own_unit))
}

/// Returns the text of [`WindowRead::series_text`]. Without a condition it is that of the equal call
/// in the counted flow, so that both share their series.
fn series_text(
    definition: &WindowDefinition,
    key: &GroupingKey,
    (length_ms, delay_ms): (u64, u64),
    condition: Option<&WindowCondition>,
    label: Option<&LabelDefinition>,
) -> String {
    let length =
        if length_ms == EVER_MS { "ever".to_owned() } else { duration::canonical(length_ms) };
    let mut text = format!("\"{length}\", {}", key.text());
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
        if over == "ever" {
            if delay.is_some() {
                return self.fault(Code::InvalidValue, "delay", "`ever` has no delay: remove it");
            }
            return Some((EVER_MS, 0));
        }
        let length = self.length("over", over, WINDOW_MS_MAX);
        let delay =
            delay.as_ref().map_or(Some(0), |delay| self.length("delay", delay, SHORT_MS_MAX));
        let (length, delay) = (length?, delay?);
        WindowSpan::delayed(length, delay).map(|_| (length, delay)).or_else(|| {
            let message = format!(
                "a delay is whole seconds, and at most {DELAY_LENGTHS_MAX} times the length of its \
                 window"
            );
            self.fault(Code::InvalidValue, "delay", message)
        })
    }

    fn length(&mut self, path: &str, text: &str, max_ms: u64) -> Option<u64> {
        let length =
            verdict_config::time::parse_duration_ms(text).and_then(|ms| ms.try_into().ok());
        length.filter(|length| (1_000..=max_ms).contains(length)).or_else(|| {
            let over: String = text.chars().take(64).collect();
            let days = max_ms / verdict_config::time::DAY_MS.unsigned_abs();
            let ever = if path == "over" { ", or ever" } else { "" };
            let message = format!(
                "got {over:?}: write a length of 1 second to {days} days, like \"30s\", \"1h\" or \"7d\"{ever}"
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

    /// Returns the key in the reading flow and in the counted one.
    fn keys(&mut self) -> Option<(GroupingKey, GroupingKey)> {
        let definition = self.definition;
        let own = self.key("key", definition.key.fields(), false)?;
        if let Some(fault) = own.find_fault() {
            self.faults.push(fault);
            return None;
        }
        if definition.source_key.is_none() && self.context.other_flow.is_none() {
            return Some((own.clone(), own));
        }

        let path = if definition.source_key.is_some() { "source_key" } else { "key" };
        if own.parts().len() != definition.counted_key().len() {
            return self.fault(Code::InvalidValue, path, "name as many fields as `key` has");
        }
        let counted = self.key(path, definition.counted_key(), true)?;

        let is_text =
            |part: &KeyPart| matches!(part.field_type, FieldType::Symbol | FieldType::String);
        for (own, counted) in own.parts().iter().zip(counted.parts()) {
            if own.field_type != counted.field_type && !(is_text(own) && is_text(counted)) {
                let message = format!(
                    "the key {} is {}, and the counted {} is {}, so no values are equal: give both \
                     one type",
                    own.text,
                    own.field_type.as_str(),
                    counted.text,
                    counted.field_type.as_str()
                );
                return self.fault(Code::RuleType, path, message);
            }
        }
        Some((own, counted))
    }

    fn key(&mut self, path: &str, texts: &[String], is_counted: bool) -> Option<GroupingKey> {
        // One part too many is enough for the fault.
        let texts = texts.iter().take(PARTS_MAX + 1);
        let parts = texts.map(|text| self.key_part(path, text, is_counted));
        parts.collect::<Option<_>>().map(GroupingKey::new)
    }

    fn key_part(&mut self, path: &str, text: &str, is_counted: bool) -> Option<KeyPart> {
        let CounterContext { lists, tables, limits, .. } = *self.context;
        let schema = if is_counted { self.context.counted } else { self.context.schema };

        // A field may have a name that the language reserves.
        let node = match parse_expression_within(text, &limits) {
            _ if schema.slot(text).is_some() => None,
            Ok(node) => Some(node).filter(|node| !matches!(node.kind, NodeKind::Name(_))),
            Err(error) => {
                let message = format!(
                    "{}: {}. In YAML, put a key with a comma in quotes",
                    describe_place(text, error.offset),
                    error.message
                );
                return self.fault(Code::RuleSyntax, path, message);
            }
        };
        let Some(node) = node else {
            let (slot, field) = self.field(path, text, is_counted)?;
            return Some(KeyPart::from_field(text, slot, field.field_type));
        };

        let derived = &DerivedFacts::default();
        let environment =
            Environment { schema, derived, windows: &[], money: None, lists, tables, limits };
        let compiled = compile_key_part(&node, text, path, &environment);
        compiled.map_err(|faults| self.faults.extend(faults)).ok()
    }

    /// Returns the slot of the value in the counted flow, if the function has one.
    fn value(&mut self) -> Option<Slot> {
        let (definition, function) = (self.definition, function_of(self.definition.of));
        let Some(name) = &definition.value else {
            if !function.has_value() {
                return None;
            }
            let message = "only count, since_last and first_seen need no value: name the field to compute over";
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
            && field.is_sensitive()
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
        } else if definition.counted_key() != definition.key.fields() {
            "adds under another key than it reads"
        } else if condition.is_some_and(|it| it.reads_outcome || it.reads_label) {
            "needs the outcome or the label, which come later"
        } else {
            return;
        };
        if definition.exact == Some(true) {
            let message = format!(
                "an exact window reads and adds in one step before the rules run, but this one \
                 {obstacle}: remove exact"
            );
            self.faults.push(Fault::new(Code::InvalidValue, "exact", message));
        }
    }
}
