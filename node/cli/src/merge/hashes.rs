//! The outline of a value: its shape, with a hash for each part that merges by itself.
//!
//! A map becomes a map of outlines. Rules and entries become an array of texts, each with the hash of
//! a key and the hash of its item. Anything else becomes one hash. Clusters and exports store
//! outlines, so these hashes must never change.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use indexmap::IndexMap;
use serde_json::Value as Json;
use sha2::{Digest, Sha256};

/// The bytes of a hash, and the characters of its text.
const HASH_BYTES: usize = 9;
const HASH_CHARS: usize = 12;
/// The most items of an array that merge one by one. Their outline fits into a checkpoint.
const ITEMS_MAX: usize = 100_000;
/// The value of a rule's `unknown` that was the default of all rules.
const NO_MATCH: &str = "no_match";

/// The items of an array that have the same key. Only a list can have more than one.
pub(super) struct Group<'a> {
    pub key: &'a str,
    pub items: Vec<&'a Json>,
}

/// The groups of an array, by the hash of their key.
pub(super) type Groups<'a> = IndexMap<String, Group<'a>>;

impl Group<'_> {
    fn digest(&self) -> String {
        match self.items[..] {
            // In older outlines, the plain hash also stands for a rule without this line.
            [rule] if rule["unknown"] == NO_MATCH => digest_all(&[rule, &Json::Null]),
            _ => digest_all(&self.items),
        }
    }

    /// Returns whether an outline's hash is that of the group. Before cluster version 14, outlines
    /// hashed a rule without `unknown` as one with `unknown: no_match`.
    pub fn has_digest(&self, hash: &str) -> bool {
        if self.digest() == hash {
            return true;
        }

        let [Json::Object(rule)] = self.items[..] else { return false };
        let mut spelt = rule.clone();
        spelt.entry("unknown").or_insert_with(|| NO_MATCH.into());
        digest(&Json::Object(spelt)) == hash
    }
}

/// Returns a hash of a value that ignores the order of fields.
pub(crate) fn digest(value: &Json) -> String {
    digest_all(&[value])
}

fn digest_all(values: &[&Json]) -> String {
    let mut hasher = Sha256::new();
    values.iter().for_each(|value| feed(&mut hasher, value));
    URL_SAFE_NO_PAD.encode(&hasher.finalize()[..HASH_BYTES])
}

fn feed(hasher: &mut Sha256, value: &Json) {
    match value {
        Json::Object(fields) => {
            hasher.update("{");
            let sorted: BTreeMap<&String, &Json> = fields.iter().collect();
            for (name, field) in sorted {
                hasher.update(format!("{}:{name}", name.len()));
                feed(hasher, field);
            }
        }
        Json::Array(items) => {
            hasher.update("[");
            items.iter().for_each(|item| feed(hasher, item));
        }
        scalar => hasher.update(scalar.to_string()),
    }
    hasher.update(";");
}

/// Returns whether the fields of the map at a path merge one by one. Deeper maps, such as one window,
/// stay whole, because half of each side's definition would be a definition that nobody wrote.
pub(super) fn has_parts(path: &str) -> bool {
    (!path.contains('.') && !matches!(path, "targeting" | "experiment")) || path == "score.levels"
}

pub(super) fn path_of(parent: &str, field: &str) -> String {
    if parent.is_empty() { field.to_owned() } else { format!("{parent}.{field}") }
}

/// Returns whether the items of the array at a path merge one by one.
pub(super) fn has_items(path: &str) -> bool {
    matches!(path, "rules" | "entries" | "tests" | "lists" | "flags")
}

/// Groups the items of an array, unless one of them has no key.
pub(super) fn group(array: &Json) -> Option<Groups<'_>> {
    let mut groups = Groups::new();
    for item in array.as_array()? {
        let keys = [item, &item["id"], &item["value"], &item["name"], &item["description"]];
        let key = keys.into_iter().find(|key| key.is_string())?;
        let empty = Group { key: key.as_str()?, items: Vec::new() };
        groups.entry(digest(key)).or_insert(empty).items.push(item);
    }
    Some(groups)
}

/// Returns the hashes of the groups in an array's outline, by the hash of their key.
pub(super) fn read_groups(outline: &[Json]) -> IndexMap<&str, &str> {
    outline.iter().filter_map(|pair| pair.as_str()?.split_at_checked(HASH_CHARS)).collect()
}

fn outline_items(array: &Json) -> Option<Json> {
    let groups = group(array)?.into_iter();
    Some(groups.map(|(key, group)| format!("{key}{}", group.digest())).collect())
}

/// Returns the outline of the value at a path.
pub(super) fn outline(path: &str, value: &Json) -> Json {
    let parts = match value {
        Json::Object(fields) if has_parts(path) => {
            let outlines = fields
                .iter()
                .map(|(name, field)| (name.clone(), outline(&path_of(path, name), field)));
            Some(Json::Object(outlines.collect()))
        }
        Json::Array(items) if has_items(path) && items.len() <= ITEMS_MAX => outline_items(value),
        _ => None,
    };
    parts.unwrap_or_else(|| digest(value).into())
}

/// Returns whether a value has an outline, or whether both are absent.
pub(crate) fn matches(outline: Option<&Json>, value: Option<&Json>) -> bool {
    match (outline, value) {
        (None, None) => true,
        (Some(Json::String(hash)), Some(value)) => *hash == digest(value),
        (Some(Json::Object(parts)), Some(Json::Object(fields))) => {
            parts.len() == fields.len()
                && parts.iter().all(|(name, part)| matches(Some(part), fields.get(name)))
        }
        (Some(Json::Array(pairs)), Some(value)) => group(value).is_some_and(|groups| {
            let mut sides = read_groups(pairs).into_iter().zip(&groups);
            groups.len() == pairs.len()
                && sides.all(|((key, hash), (name, items))| key == name && items.has_digest(hash))
        }),
        _ => false,
    }
}

/// Returns an exported outline with each part that was applied since. `earlier` was the applied
/// outline at the time of the export.
pub(crate) fn rebase(
    earlier: Option<&Json>,
    exported: Option<&Json>,
    applied: Option<&Json>,
) -> Option<Json> {
    match (exported, applied) {
        _ if applied == earlier => exported.cloned(),
        (Some(Json::Object(exported)), Some(Json::Object(applied))) => {
            let added = applied.keys().filter(|name| !exported.contains_key(*name));
            let parts = exported.keys().chain(added).filter_map(|name| {
                let before = earlier.and_then(|earlier| earlier.get(name));
                Some((name.clone(), rebase(before, exported.get(name), applied.get(name))?))
            });
            Some(Json::Object(parts.collect()))
        }
        (Some(Json::Array(exported)), Some(Json::Array(applied))) => {
            let earlier = earlier.and_then(Json::as_array).map(Vec::as_slice).unwrap_or_default();
            Some(rebase_items([earlier, exported.as_slice(), applied.as_slice()].map(read_groups)))
        }
        _ => applied.cloned(),
    }
}

fn rebase_items([earlier, exported, applied]: [IndexMap<&str, &str>; 3]) -> Json {
    let is_in_order = applied.keys().filter_map(|key| earlier.get_index_of(key)).is_sorted();
    let mut ordered = if is_in_order { exported.clone() } else { applied.clone() };
    for side in [&exported, &applied] {
        let mut position = 0;
        for (key, hash) in side {
            match ordered.get_index_of(key) {
                Some(found) => position = found,
                None => _ = ordered.shift_insert(position, *key, *hash),
            }
            position += 1;
        }
    }

    let items = ordered.keys().filter_map(|key| {
        let side = if applied.get(key) == earlier.get(key) { &exported } else { &applied };
        Some(format!("{key}{}", side.get(key)?))
    });
    items.collect()
}
