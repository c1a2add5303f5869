//! The conversion of a registry's officers into parties.
//!
//! A birth or a type that cannot be read is left out, so that the name is still screened.

use indexmap::IndexMap;
use serde_json::Value as Json;
use verdict_config::party::{Birth, PartyType};

/// Returns one party for each item. `mapping` has the pointers for each field of a party.
pub(super) fn map_parties(found: &Json, mapping: &IndexMap<String, String>) -> Json {
    items_of(found).iter().map(|item| map_party(item, mapping)).collect()
}

/// Some services give a single item without an array.
fn items_of(value: &Json) -> &[Json] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn map_party(item: &Json, mapping: &IndexMap<String, String>) -> Json {
    let fields = mapping.iter().filter_map(|(field, pointers)| {
        let value = combine(field, read_texts(item, pointers))?;
        Some((field.clone(), value))
    });
    Json::Object(fields.collect())
}

/// Returns the texts at pointers such as `/first /last`. Anything but a pointer is a constant.
fn read_texts(item: &Json, pointers: &str) -> Vec<String> {
    let Some(pointers) = pointers.strip_prefix('/') else { return vec![pointers.to_owned()] };

    let values = pointers.split(" /").filter_map(|path| item.pointer(&format!("/{}", path.trim())));
    values.flat_map(items_of).filter_map(read_text).collect()
}

fn read_text(value: &Json) -> Option<String> {
    match value {
        Json::String(text) if !text.trim().is_empty() => Some(text.trim().to_owned()),
        Json::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

fn combine(field: &str, texts: Vec<String>) -> Option<Json> {
    let first = texts.first()?;

    match field {
        "name" | "role" => Some(texts.join(" ").into()),
        "countries" | "identifiers" => Some(texts.into()),
        "type" => PartyType::parse(first).map(|party_type| party_type.as_str().into()),
        "born" => {
            let joined = texts.join("-");
            let date = joined.split(['T', ' ']).next()?;
            Birth::parse(date).map(|_| date.into())
        }
        _ => Some(first.as_str().into()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn map(found: &Json, mapping: Json) -> Json {
        map_parties(found, &serde_json::from_value(mapping).unwrap())
    }

    #[test]
    fn pointers_join_names_and_births_and_collect_numbers() {
        let mapping = json!({ "name": "/first name /last", "type": "person",
            "born": "/birth/year /birth/month /birth/day", "identifiers": "/passports /tax" });
        let officer = json!({ "first name": "Orlan", "last": "Vestrakov", "links": {},
            "birth": { "year": 1970, "month": 1 }, "passports": ["A1", ""], "tax": 77 });

        let party = json!({ "name": "Orlan Vestrakov", "type": "person", "born": "1970-1",
            "identifiers": ["A1", "77"] });
        assert_eq!(map(&officer, mapping), json!([party]));
    }

    #[test]
    fn an_unreadable_detail_keeps_the_party_and_no_item_is_dropped() {
        let mapping = json!({ "name": "/n", "type": "/t", "born": "/b" });
        let officers = json!([
            { "n": "Ann", "t": "Individual", "b": "1970-01-31T00:00:00Z" },
            { "n": "Bo", "t": "director", "b": "01/02/1970" },
            { "other": "Cy" },
        ]);

        let ann = json!({ "name": "Ann", "type": "person", "born": "1970-01-31" });
        assert_eq!(map(&officers, mapping), json!([ann, { "name": "Bo" }, {}]));
    }
}
