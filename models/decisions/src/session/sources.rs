//! The calls of a flow's sources, and the reading of their answers.
//!
//! An answer becomes fields of the input. So records, replays and backtests have it like any other.

mod parties;

use std::borrow::Cow;
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::definition::fill_template;
use verdict_config::schema::read_value;
use verdict_config::{Facts, FieldType, TimestampMs, Value};

use super::{DecisionInputs, Session};
use crate::flow::CompiledFlow;

/// The state of a source that has answered.
pub const ANSWERED: &str = "ok";
/// The state of a source whose condition did not hold, or whose path or text lacks a value.
pub const SKIPPED: &str = "skipped";
/// The state of a source without an answer.
pub const FAILED: &str = "failed";
/// The state of a source that does not know the subject.
pub const NOT_FOUND: &str = "not_found";
/// The state of a source with a value that cannot be sent, or a part of another type in its answer.
const INVALID: &str = "invalid";
/// The fields in which services usually report a failure.
const ERROR_FIELDS: [&str; 2] = ["error", "errors"];

/// A request to a source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceCall {
    /// Path and query, encoded.
    pub path: String,
    /// The JSON of a POST.
    pub body: Option<String>,
}

fn text_of(value: Json) -> String {
    match value {
        Json::String(text) => text,
        Json::Null => String::new(),
        other => other.to_string(),
    }
}

/// Finds a part by its pointer. A language model gives its JSON as a text, often between fences.
fn find_part(answer: &Json, pointer: &str) -> Option<Json> {
    let mut part = Cow::Borrowed(answer);
    for step in pointer.split('/').skip(1) {
        if let Some(text) = part.as_str() {
            let text = text.trim().trim_start_matches("```json").trim_matches('`');
            part = Cow::Owned(serde_json::from_str(text).ok()?);
        }
        part = Cow::Owned(part.pointer(&format!("/{step}")).cloned().unwrap_or_default());
    }
    Some(part.into_owned())
}

impl Session {
    /// Returns each source's call, or its state if there is none, in the order of the flow.
    #[must_use]
    pub fn source_calls(&self) -> Vec<Result<SourceCall, &'static str>> {
        self.inputs.source_calls()
    }

    /// Returns the sources that were due and have neither a state nor a part, as in a test or a backtest.
    pub fn unanswered_sources(&self) -> impl Iterator<Item = &String> {
        self.inputs.unanswered_sources()
    }
}

impl DecisionInputs {
    pub(super) fn field_json(&self, name: &str) -> Option<Json> {
        let slot = self.flow.schema.slot(name)?;
        Some(self.facts.get(slot).map(Value::to_json).unwrap_or_default())
    }

    fn fill_body(&self, body: &Json, is_whole: &mut bool) -> Json {
        match body {
            Json::Array(items) => items.iter().map(|item| self.fill_body(item, is_whole)).collect(),
            Json::Object(members) => {
                members.iter().map(|(key, it)| (key, self.fill_body(it, is_whole))).collect()
            }
            Json::String(text) => {
                // A field that stands alone keeps its type.
                let name = text.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
                let value = |name: &str| {
                    let value = self.field_json(name).unwrap_or_default();
                    *is_whole &= !value.is_null();
                    text_of(value)
                };
                let alone =
                    name.filter(|name| !name.contains('.')).and_then(|name| self.field_json(name));
                alone.unwrap_or_else(|| fill_template(text, value).into())
            }
            other => other.clone(),
        }
    }

    fn source_calls(&self) -> Vec<Result<SourceCall, &'static str>> {
        let conditions = &self.flow.source_conditions;
        let values = conditions.evaluate(&self.facts, &[], self.as_of, |_| None);
        let mut calls = Vec::new();
        for (name, source) in &self.flow.definition.sources {
            let condition = conditions.features.iter().position(|it| *it.name == **name);
            let mut is_due = self.stages.flow
                && condition.is_none_or(|at| values[at] == Some(Value::Bool(true)));
            let path = fill_template(&source.path, |name| {
                let text = text_of(self.field_json(name).unwrap_or_default());
                is_due &= !text.is_empty();
                verdict_config::encoding::percent_encode(&text)
            });
            let body = source.body.as_ref().map(|it| self.fill_body(it, &mut is_due).to_string());
            calls.push(match is_due {
                false => Err(SKIPPED),
                true if path.split(['/', '?']).any(|step| [".", ".."].contains(&step)) => {
                    Err(INVALID)
                }
                true => Ok(SourceCall { path, body }),
            });
        }
        calls
    }

    fn unanswered_sources(&self) -> impl Iterator<Item = &String> {
        let has = |name: String| {
            self.field_json(&name).is_some_and(|value| !value.is_null() && value != SKIPPED)
        };
        let sources = self.flow.definition.sources.iter().enumerate();
        sources.filter_map(move |(at, (name, source))| {
            let is_given = has(format!("sources.{name}"))
                || source.fields.keys().any(|part| has(format!("sources.{name}.{part}")));
            (!is_given && self.source_calls()[at] != Err(SKIPPED)).then_some(name)
        })
    }

    /// Returns whether a field is absent because its source has failed. `not_found` is an answer.
    pub(super) fn lacks_answer(&self, slot: u32, source: &str) -> bool {
        if self.facts.get(slot).is_some() {
            return false;
        }

        let state = self.field_json(&format!("sources.{source}")).unwrap_or_default();
        state.as_str().is_some_and(|state| ![ANSWERED, SKIPPED, NOT_FOUND].contains(&state))
            || self.unanswered_sources().any(|name| name == source)
    }

    /// Returns the entries of `degraded` for sources and stale lists.
    pub(super) fn outside_marks(&self) -> impl Iterator<Item = Arc<str>> {
        let flow = &self.flow;
        let sources = flow.definition.sources.keys().filter_map(|name| {
            let state = self.field_json(&format!("sources.{name}"))?;
            let state = state.as_str().filter(|state| ![ANSWERED, SKIPPED].contains(state))?;
            Some(format!("source_{state}:{name}"))
        });
        let sources =
            sources.chain(self.unanswered_sources().map(|name| format!("source_{FAILED}:{name}")));
        let lists = flow.stale_lists(self.received_at).map(|name| format!("list_stale:{name}"));
        sources.chain(lists).map(Arc::from)
    }
}

impl CompiledFlow {
    /// Drops the answers that a record, a file or a test has for sources whose condition does not hold.
    pub(super) fn drop_undue_answers(&self, facts: &mut Facts, as_of: TimestampMs) {
        let conditions = &self.source_conditions;
        if conditions.features.is_empty() {
            return;
        }
        let values = conditions.evaluate(facts, &[], as_of, |_| None);
        let undue =
            conditions.features.iter().zip(values).filter(|it| it.1 != Some(Value::Bool(true)));
        for (source, _) in undue {
            let prefix = format!("sources.{}", source.name);
            for ((name, _), slot) in self.schema.fields().zip(&mut facts.slots) {
                match name.strip_prefix(&prefix) {
                    Some("") => *slot = Some(Value::Text(SKIPPED.into())),
                    Some(part) if part.starts_with('.') => *slot = None,
                    _ => {}
                }
            }
        }
    }

    /// Returns the fields for the answer of a source, or for its state without one.
    #[must_use]
    pub fn read_answer(&self, source: &str, answer: Result<&Json, &str>) -> Map<String, Json> {
        let (mut fields, mut state) = (Map::new(), answer.err().unwrap_or(ANSWERED));
        for (part, written) in self.definition.sources.get(source).iter().flat_map(|it| &it.fields)
        {
            let Ok(answer) = answer else { break };
            let name = format!("sources.{source}.{part}");
            let field = self.schema.slot(&name).and_then(|slot| self.schema.field(slot));
            let found =
                match find_part(answer, written.at.as_deref().unwrap_or(&format!("/{part}"))) {
                    Some(Json::Null) => continue,
                    // Registries give codes as numbers.
                    Some(Json::Number(code)) if written.field_type == FieldType::Symbol => {
                        Some(code.to_string().into())
                    }
                    found => found,
                };
            let found = match &written.party {
                Some(mapping) => found.map(|items| parties::map_parties(&items, mapping)),
                None => found,
            };

            let typed = field.zip(found);
            match typed.and_then(|((_, field), json)| read_value(field, &json).ok()) {
                Some(value) => drop(fields.insert(name, value.to_json())),
                None => state = INVALID,
            }
        }
        // Some services send their errors with the status 200.
        if state == ANSWERED && fields.is_empty() {
            let is_error = answer.is_ok_and(|answer| {
                ERROR_FIELDS.iter().any(|name| match &answer[*name] {
                    Json::Null | Json::Bool(false) => false,
                    Json::Array(errors) => !errors.is_empty(),
                    _ => true,
                })
            });
            state = if is_error { INVALID } else { NOT_FOUND };
        }
        fields.insert(format!("sources.{source}"), state.into());
        fields
    }
}
