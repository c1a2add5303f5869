//! The ways in which the flows of a catalogue read one list.
//!
//! They decide whether the cluster stores the list's values as hashes. The words of the expressions are
//! enough for that, so the objects need not compile.

use serde_json::Value as Json;
use verdict_config::definition::FlowDefinition;
use verdict_config::kinds::{ExpressionNames, ListCall};
use verdict_config::{
    EvaluationVersion, Field, NormalForm, ObjectId, ObjectKind, ObjectName, personal,
};

use crate::CatalogueObjects;

/// The YAML field of flows and rules that holds their tests.
const TESTS: &str = "tests";
/// The function that converts a text to lower case.
const LOWER: &str = "lower";

/// A field that `listed` compares with a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ComparedField {
    /// The name of the field. It is empty for any expression but `lower` of a field.
    pub name: String,
    /// The normal form of its values.
    pub form: Option<NormalForm>,
    /// Whether it is the unit of its flow.
    pub is_unit: bool,
    /// Whether it is sensitive.
    pub is_sensitive: bool,
    /// Whether it says `sensitive: false`.
    pub is_public: bool,
    /// The values that tests give it.
    pub samples: Vec<String>,
}

/// The readers of a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListReaders {
    /// What `listed` compares with the list.
    pub fields: Vec<ComparedField>,
    /// Whether a function such as `name_match` or `keywords` needs the texts of the entries.
    pub needs_texts: bool,
}

impl ListReaders {
    /// Finds the readers of a list among flows and rule sets.
    #[must_use]
    pub fn find(list: &str, objects: &CatalogueObjects) -> Self {
        let mut readers = Self::default();
        for (id, object) in objects.objects.iter().filter(|(id, _)| Self::can_read(id.kind)) {
            if !std::str::from_utf8(&object.body).is_ok_and(|text| text.contains(list)) {
                continue;
            }
            let Ok(body) = object.json() else { continue };

            let mut calls = Vec::new();
            find_calls(&body, &mut calls);
            calls.retain(|call| call.list == list);
            readers.needs_texts |= calls.iter().any(|call| !call.is_comparison);
            calls.retain(|call| call.is_comparison);

            let flow = body["flow"].as_str().unwrap_or(id.name.as_str());
            readers.add_fields(&calls, &body, flow, objects);
        }
        readers
    }

    /// Returns whether objects of a kind have a say in the readers of lists.
    #[must_use]
    pub const fn can_read(kind: ObjectKind) -> bool {
        matches!(kind, ObjectKind::Flow | ObjectKind::RuleSet)
    }

    /// Returns whether the list's single values are those of a sensitive field, and hashes can replace them.
    #[must_use]
    pub fn has_secrets(&self) -> bool {
        !self.needs_texts && self.fields.iter().any(|field| field.is_sensitive)
    }

    /// Returns whether hashes replace at least the list's e-mail addresses and card numbers.
    #[must_use]
    pub fn may_hide(&self) -> bool {
        !self.needs_texts && self.fields.iter().any(|field| !field.is_public)
    }

    /// Returns whether a hash replaces an entry, if that is a single value.
    #[must_use]
    pub fn hides(&self, value: &str) -> bool {
        self.has_secrets() || (self.may_hide() && is_address_or_card(value))
    }

    /// Returns whether the JSON of a list may have such an entry. A long list takes seconds to parse.
    #[must_use]
    pub fn may_hide_in(&self, body: &[u8]) -> bool {
        self.has_secrets() || (self.may_hide() && personal::is_in_text(body))
    }

    fn add_fields(
        &mut self,
        calls: &[ListCall],
        reader: &Json,
        flow: &str,
        objects: &CatalogueObjects,
    ) -> Option<()> {
        calls.first()?;
        let name = ObjectName::new(ObjectKind::Flow, flow).ok()?;
        let object = objects.objects.get(&ObjectId { kind: ObjectKind::Flow, name })?;
        let definition: FlowDefinition = object.parse().ok()?;
        let body = object.json().ok()?;
        let fields = definition.all_fields();

        for call in calls {
            let name = call.field.clone().unwrap_or_default();
            let field = fields.get(&name);
            let form = field.and_then(|field| field.normalise);

            let mut samples = Vec::new();
            for value in [reader, &body] {
                find_samples(value, &[TESTS, &name], &mut samples);
            }
            let compared = ComparedField {
                form: form.map(|form| form.evaluated_by(EvaluationVersion::CURRENT)),
                is_unit: definition.unit.as_ref() == Some(&name),
                is_sensitive: field.is_some_and(Field::is_sensitive),
                is_public: field.is_some_and(|field| field.sensitive == Some(false)),
                name,
                samples,
            };
            if !self.fields.contains(&compared) {
                self.fields.push(compared);
            }
        }
        Some(())
    }
}

/// Returns whether a whole value is an e-mail address or a card number, which decisions redact.
fn is_address_or_card(value: &str) -> bool {
    let value = value.trim();
    let is_address = value.contains('@') && !value.contains([' ', '/']);
    let is_number = value.chars().all(|letter| matches!(letter, '0'..='9' | ' ' | '-' | '.'));
    (is_address || is_number) && personal::is_in_text(value)
}

/// Turns `lower(email)` and `email.lower()` into `email`. `listed` ignores case, so the field's hashes match
/// them too.
fn remove_lower(expression: &str) -> String {
    let mut kept = String::new();
    let mut rest = expression;
    while let Some((before, after)) = rest.split_once(LOWER) {
        let call = after.trim_start().strip_prefix('(').and_then(|inner| inner.split_once(')'));
        if let Some((argument, tail)) = call.filter(|(argument, _)| !argument.contains('(')) {
            kept.push_str(before.trim_end().strip_suffix('.').unwrap_or(before));
            kept.push_str(argument);
            rest = tail;
        } else {
            kept.push_str(before);
            kept.push_str(LOWER);
            rest = after;
        }
    }
    kept + rest
}

/// Collects the calls in all expressions of a flow or a rule set.
fn find_calls(value: &Json, calls: &mut Vec<ListCall>) {
    match value {
        Json::String(text) if text.contains('(') => {
            calls.extend(ExpressionNames::list_calls(&remove_lower(text)));
        }
        Json::Array(items) => items.iter().for_each(|item| find_calls(item, calls)),
        Json::Object(fields) => {
            for (name, field) in fields {
                if !matches!(name.as_str(), TESTS | "description" | "purpose") {
                    find_calls(field, calls);
                }
            }
        }
        _ => {}
    }
}

/// Collects the texts that lie under each of some JSON fields in turn, at any depth.
fn find_samples(value: &Json, path: &[&str], samples: &mut Vec<String>) {
    match value {
        Json::String(text) if path.is_empty() => samples.push(text.clone()),
        Json::Number(number) if path.is_empty() => samples.push(number.to_string()),
        Json::Array(items) => items.iter().for_each(|item| find_samples(item, path, samples)),
        Json::Object(fields) => {
            for (name, field) in fields {
                let rest = path.strip_prefix(&[name.as_str()]).unwrap_or(path);
                find_samples(field, rest, samples);
            }
        }
        _ => {}
    }
}
