//! An object as a flat map of its fields, so that two versions can be compared field by field.

use std::collections::BTreeMap;

use serde_json::Value as Json;

/// The keys that lead to a field. An item of an array has its id or name as the key.
pub type Path = Vec<String>;
/// The value of each field.
pub type Fields = BTreeMap<Path, Json>;

/// Returns the fields of a value, at any depth.
#[must_use]
pub fn flatten(value: &Json) -> Fields {
    let mut fields = Fields::new();
    add_fields(&mut Path::new(), value, &mut fields);
    fields
}

fn add_fields(path: &mut Path, value: &Json, fields: &mut Fields) {
    let Some(members) = members_of(value) else {
        fields.insert(path.clone(), value.clone());
        return;
    };

    for (key, member) in members {
        path.push(key.to_owned());
        add_fields(path, member, fields);
        path.pop();
    }
}

/// Returns the members of a map, or the items of an array in which each has a key of its own.
fn members_of(value: &Json) -> Option<BTreeMap<&str, &Json>> {
    if let Json::Object(members) = value {
        return Some(members.iter().map(|(key, member)| (key.as_str(), member)).collect());
    }

    let items = value.as_array()?;
    let keyed = items.iter().filter_map(|item| {
        let keys = [&item["id"], &item["name"], &item["description"]];
        Some((keys.into_iter().find_map(Json::as_str)?, item))
    });
    let members: BTreeMap<&str, &Json> = keyed.collect();
    (members.len() == items.len()).then_some(members)
}
