//! The key `sources` of a flow: what it asks other services, and what it reads of their answers.

use std::collections::BTreeSet;

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{FlowDefinition, is_field_name};
use crate::party::PartyType;
use crate::time::{DAY_MS, DurationMs};
use crate::{Code, Fault, Faults, Field, FieldType};

const SOURCES_MAX: usize = 8;
const SOURCE_FIELDS_MAX: usize = 32;
const PARTY_FIELDS: [&str; 8] =
    ["name", "type", "born", "country", "countries", "identifier", "identifiers", "role"];
const POINTERS_BYTES_MAX: usize = 256;

/// A call of the service that the settings have under the same name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlowSource {
    /// A condition over the fields. The node calls only if it is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<String>,
    /// Path and query after the `url` of the settings. `{FIELD}` stands for a field's value.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    /// The JSON of a POST, with `{FIELD}` in its texts. Without it the call is a GET.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<Json>,
    /// The time for which a node reuses the answer to an equal call, at most one day; one minute if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<DurationMs>,
    /// The parts of the answer that the flow reads.
    pub fields: IndexMap<String, SourceField>,
}

/// A typed part of an answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SourceField {
    /// Its type.
    #[serde(rename = "type")]
    pub field_type: FieldType,
    /// Its JSON pointer, which may go on inside a text that holds JSON; `/NAME` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Whether it is sensitive. By default it is if the call sends a sensitive field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sensitive: Option<bool>,
    /// Maximum length in characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_chars: Option<u32>,
    /// Maximum number of items of a set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_items: Option<u32>,
    /// For parties: the JSON pointers of each field of a party within an item, such as
    /// `name: /first /last`. `type` and `role` may be constants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub party: Option<IndexMap<String, String>>,
}

impl SourceField {
    /// Returns what is wrong with `party`.
    fn party_error(&self) -> Option<String> {
        let mapping = self.party.as_ref()?;
        if self.field_type != FieldType::Parties {
            return Some("this needs `type: parties`".to_owned());
        }
        if !mapping.contains_key("name") {
            return Some("add the pointer of the name, such as `name: /full_name`".to_owned());
        }

        for (field, pointers) in mapping {
            if !PARTY_FIELDS.contains(&field.as_str()) {
                return Some(format!("a party has no `{field}`, only {}", PARTY_FIELDS.join(", ")));
            }
            if pointers.len() > POINTERS_BYTES_MAX {
                return Some(format!("`{field}` has at most {POINTERS_BYTES_MAX} bytes"));
            }

            // A forgotten slash must not give every party the same name.
            let is_constant =
                field == "role" || (field == "type" && PartyType::parse(pointers).is_some());
            if !is_constant && !pointers.starts_with('/') {
                return Some(format!("write a JSON pointer for `{field}`, such as /{pointers}"));
            }
        }
        None
    }
}

/// Replaces each `{FIELD}` of a template. A value is never read as a template.
pub fn fill_template(template: &str, mut value: impl FnMut(&str) -> String) -> String {
    let mut pieces = template.split('{');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_once('}').filter(|(name, _)| is_field_name(name)) {
            Some((name, rest)) => text.extend([&value(name), rest]),
            None => text.extend(["{", piece]),
        }
    }
    text
}

impl FlowSource {
    /// Returns the fields whose values leave the node.
    #[must_use]
    pub fn sent_fields(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for template in self.body.iter().map(Json::to_string).chain([self.path.clone()]) {
            fill_template(&template, |name| {
                names.insert(name.to_owned());
                String::new()
            });
        }
        names
    }
}

impl FlowDefinition {
    /// Returns the sensitive fields that a source gets.
    #[must_use]
    pub fn sensitive_sent(&self, source: &FlowSource) -> BTreeSet<String> {
        let mut names = source.sent_fields();
        names.retain(|name| self.fields.get(name).is_some_and(|field| field.is_sensitive()));
        names
    }

    /// Returns `sources.NAME` with the state of each call, and its `sources.NAME.FIELD`.
    pub(super) fn source_fields(&self) -> Vec<(String, Field)> {
        let mut fields = Vec::new();
        for (name, source) in &self.sources {
            let state = Field { learn: Some(false), ..Field::plain(FieldType::Symbol) };
            fields.push((format!("sources.{name}"), state));
            let gets_sensitive = !self.sensitive_sent(source).is_empty();
            for (part, it) in &source.fields {
                let field = Field {
                    sensitive: it.sensitive.or(gets_sensitive.then_some(true)),
                    max_chars: it.max_chars,
                    max_items: it.max_items,
                    ..Field::plain(it.field_type)
                };
                fields.push((format!("sources.{name}.{part}"), field));
            }
        }
        fields
    }

    pub(super) fn source_faults(&self) -> Faults {
        let mut faults = Faults::new();
        for (position, (name, source)) in self.sources.iter().enumerate().take(SOURCES_MAX + 1) {
            let mut require = |holds: bool, key: &str, message: &str| {
                let path = format!("sources.{name}{key}");
                faults.extend((!holds).then(|| Fault::new(Code::InvalidValue, path, message)));
            };
            let is_small = position < SOURCES_MAX && source.fields.len() <= SOURCE_FIELDS_MAX;
            require(
                is_small,
                "",
                &format!("at most {SOURCES_MAX} sources of {SOURCE_FIELDS_MAX} fields"),
            );
            let has_names = source.fields.keys().chain([name]).all(|name| is_field_name(name));
            require(has_names, "", "names have letters, digits and `_`");
            let message =
                "a path begins with `/` or `?`, and has no `..`, `#`, space or stray brace";
            require(is_path(&source.path), ".path", message);
            require(
                source.cache.is_none_or(|it| (0..=DAY_MS).contains(&it.0)),
                ".cache",
                "at most 1d",
            );
            for field in source.sent_fields() {
                require(
                    self.fields.contains_key(&field),
                    "",
                    &format!("the flow has no field {field}"),
                );
            }
            for (part, field) in &source.fields {
                let is_pointer =
                    field.at.as_ref().is_none_or(|at| at.is_empty() || at.starts_with('/'));
                require(
                    is_pointer,
                    &format!(".fields.{part}.at"),
                    "write a JSON pointer, such as /items/0/name",
                );
                let is_few = field.field_type != FieldType::Parties
                    || field.max_items <= Some(crate::party::PARTIES_MAX);
                require(is_few, &format!(".fields.{part}.max_items"), "these are too many parties");

                if let Some(message) = field.party_error() {
                    require(false, &format!(".fields.{part}.party"), &message);
                }
            }
        }
        faults
    }
}

/// Returns whether a template stays below the address of the settings.
fn is_path(template: &str) -> bool {
    let path = fill_template(template, |_| "x".to_owned()).to_lowercase().replace("%2e", ".");
    (path.is_empty() || path.starts_with(['/', '?']))
        && !path.contains("..")
        && path.chars().all(|it| it.is_ascii_graphic() && !"#{}\\".contains(it))
}
