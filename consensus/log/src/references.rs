//! The check of references between objects. No change set may break them.
//!
//! A reference is a name and the required parts of the named object: fields of a flow or columns of
//! a table. The [table of kinds](verdict_config::kinds) finds them in values. It does not compile
//! rule expressions, because the compiler is in another layer: a change set carries further results
//! of the compilation as its requirements.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use verdict_config::kinds::Reference;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::{Catalogue, Object};
use crate::digest::{ContentHash, PartsHasher};

/// Checks the references of changed objects, and references of other objects to them.
pub fn check_references(next: &Catalogue, touched: &[ObjectId]) -> Faults {
    let mut faults = Faults::new();
    for (position, id) in touched.iter().enumerate() {
        let Some(object) = next.get(id) else { continue };
        let path = format!("changes[{position}].body");
        faults.extend(unmet_references(next, object).map(|fault| fault.under(&path)));
    }
    let touched_set: BTreeSet<&ObjectId> = touched.iter().collect();
    for (position, id) in touched.iter().enumerate() {
        for referrer in next.referrers_of(id).filter(|referrer| !touched_set.contains(referrer)) {
            let Some(object) = next.get(referrer) else { continue };
            for reference in object.references.iter().filter(|reference| reference.refers_to(id)) {
                if let Some(message) = unmet_reference(next, reference) {
                    let message =
                        format!("{referrer} at {} relies on it: {message}", reference.path);
                    let path = format!("changes[{position}]");
                    faults.push(Fault::new(Code::UnknownReference, path, message));
                }
            }
        }
    }
    faults
}

fn unmet_references<'own>(
    next: &'own Catalogue,
    object: &'own Object,
) -> impl Iterator<Item = Fault> + 'own {
    object.references.iter().filter_map(|reference| {
        let message = unmet_reference(next, reference)?;
        Some(Fault::new(Code::UnknownReference, reference.path.as_str(), message))
    })
}

fn unmet_reference(next: &Catalogue, reference: &Reference) -> Option<String> {
    let name = &reference.name;
    let Some(target) = reference.targets().find_map(|id| next.get(&id)) else {
        let kinds: Vec<_> = reference.kinds.iter().map(|kind| kind.as_str()).collect();
        return Some(format!("there is no {} named {name:?}", kinds.join(" or ")));
    };
    if reference.parts.is_empty() {
        return None;
    }
    let object_type = target.id.object_type();
    let has = object_type.parts_in_text(&target.body);
    let missing: Vec<_> =
        reference.parts.iter().filter(|part| !has.contains(part.as_str())).cloned().collect();
    let what = object_type.properties().part_name;
    (!missing.is_empty()).then(|| format!("{} has no {what} {}", target.id, missing.join(", ")))
}

/// Returns the name of each `$ref` in a value. The parser limits the nesting of values.
pub(crate) fn find_shared_conditions(value: &Json) -> Vec<&str> {
    match value {
        Json::Array(items) => items.iter().flat_map(find_shared_conditions).collect(),
        Json::Object(fields) => {
            let own = fields.get("$ref").and_then(Json::as_str);
            fields.values().flat_map(find_shared_conditions).chain(own).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the objects that a value names although they need not exist.
pub(crate) fn find_loose_targets(kind: ObjectKind, value: &Json) -> Vec<(ObjectKind, &str)> {
    let values = |field: &str| value[field].as_object().into_iter().flat_map(|it| it.values());
    let mut targets = Vec::new();
    if kind == ObjectKind::Flag {
        let segments = find_shared_conditions(value).into_iter();
        targets.extend(segments.map(|name| (ObjectKind::Segment, name)));
        for name in values("variants").flat_map(find_texts) {
            targets.extend([(ObjectKind::Model, name), (ObjectKind::Alias, name)]);
        }
    } else {
        let rules = value["rules"].as_array().into_iter().flatten();
        let switches = values("switches").chain(rules.map(|rule| &rule["flag"]));
        targets.extend(switches.filter_map(Json::as_str).map(|name| (ObjectKind::Flag, name)));
    }
    targets
}

/// Returns the texts in a value. In a variant, each can be the name of a model.
fn find_texts(value: &Json) -> Vec<&str> {
    match value {
        Json::String(text) => vec![text.as_str()],
        Json::Array(items) => items.iter().flat_map(find_texts).collect(),
        Json::Object(fields) => fields.values().flat_map(find_texts).collect(),
        _ => Vec::new(),
    }
}

/// Returns the hash of the interface that other objects are compiled against.
///
/// The interface is the fields and types of a flow, the columns of a table, the qualifiers of a
/// list, or the inputs and labels of a model. For other kinds it is the whole value. Values with
/// the same interface can replace each other without a new compilation.
#[must_use]
pub fn interface_hash(object: &Object) -> ContentHash {
    let mut hasher = PartsHasher::new("verdict interface 1");
    hasher.part(object.id.kind.as_str().as_bytes());
    let interface = match object.id.kind {
        ObjectKind::List => object.list().ok().map(|list| list.interface()),
        _ => object.id.object_type().interface_in_text(&object.body),
    };
    for part in interface.unwrap_or_else(|| vec![object.hash.0.to_vec()]) {
        hasher.part(&part);
    }
    hasher.finish()
}
