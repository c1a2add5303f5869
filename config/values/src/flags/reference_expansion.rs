//! Expansion of references between the `$evaluators` of a flagd file.
//!
//! flagd replaces each `$ref` by the text of its condition, also inside other conditions. Shared
//! conditions of the catalogue contain no references, so they cannot form a cycle. The import of a
//! flagd file expands them once.

use serde_json::{Map, Value as Json};

use super::logic::{LOGIC_DEPTH_MAX, LOGIC_NODES_MAX};

/// Replaces the references in a file's conditions by the conditions that they name, and returns the
/// names of the changed conditions. A condition stays unchanged if a reference names nothing or
/// forms a cycle, or if the result would exceed the limits of a rule.
pub(super) fn expand_references(evaluators: &mut Map<String, Json>) -> Vec<String> {
    let mut written = Vec::new();
    let mut nodes_left = LOGIC_NODES_MAX;
    for (name, rule) in evaluators.iter().filter(|(_, rule)| has_reference(rule)) {
        let mut writer = Expander { evaluators, open: vec![name], nodes_left };
        let whole = writer.expand_value(rule, 0).filter(|whole| whole != rule);
        nodes_left = writer.nodes_left;
        written.extend(whole.map(|whole| (name.clone(), whole)));
    }
    let names = written.iter().map(|(name, _)| name.clone()).collect();
    for (name, whole) in written {
        evaluators.insert(name, whole);
    }
    names
}

/// Returns whether a value contains a reference. The parser limits the nesting of values.
fn has_reference(value: &Json) -> bool {
    match value {
        Json::Array(items) => items.iter().any(has_reference),
        Json::Object(fields) => {
            fields.iter().any(|(key, value)| key == "$ref" || has_reference(value))
        }
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => false,
    }
}

struct Expander<'e> {
    evaluators: &'e Map<String, Json>,
    /// The conditions that are being expanded, from the outermost inwards.
    open: Vec<&'e str>,
    /// Number of values that the conditions of the file may still add.
    nodes_left: usize,
}

impl<'e> Expander<'e> {
    fn expand_value(&mut self, value: &'e Json, depth: usize) -> Option<Json> {
        self.nodes_left = self.nodes_left.checked_sub(1)?;
        if depth > LOGIC_DEPTH_MAX {
            return None;
        }
        match value {
            Json::Array(items) => {
                let items = items.iter().map(|item| self.expand_value(item, depth + 1));
                items.collect::<Option<_>>().map(Json::Array)
            }
            Json::Object(fields) => match fields.get("$ref") {
                Some(Json::String(name)) if fields.len() == 1 => self.expand_reference(name, depth),
                _ => {
                    let fields = fields.iter().map(|(key, value)| {
                        Some((key.clone(), self.expand_value(value, depth + 1)?))
                    });
                    fields.collect::<Option<_>>().map(Json::Object)
                }
            },
            Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => Some(value.clone()),
        }
    }

    fn expand_reference(&mut self, name: &str, depth: usize) -> Option<Json> {
        let (name, condition) = self.evaluators.get_key_value(name)?;
        if self.open.contains(&name.as_str()) {
            return None;
        }
        self.open.push(name);
        let whole = self.expand_value(condition, depth + 1)?;
        self.open.pop();
        Some(whole)
    }
}
