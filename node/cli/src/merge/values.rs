//! The merge of JSON values: maps field by field, rules by id, and entries by value.

use std::collections::HashMap;

use indexmap::IndexMap;
use serde_json::{Map, Value as Json};

use super::hashes::{Group, Groups, group, has_items, has_parts, matches, path_of, read_groups};

/// The most characters of a value in a message.
const SHOWN_CHARS_MAX: usize = 300;

/// One part on each side, or `None` where it is absent.
#[derive(Clone, Copy)]
pub(super) struct Sides<'a> {
    pub base: Option<&'a Json>,
    pub ours: Option<&'a Json>,
    pub theirs: Option<&'a Json>,
}

/// A part that has changed in the cluster, and differs from the folder's.
pub struct Edit {
    /// The part, such as `rule large` or `score.base`. It is empty for the whole object.
    pub place: String,
    /// The folder's value.
    pub ours: Option<Json>,
    /// The cluster's value.
    pub theirs: Option<Json>,
    /// Whether the folder has changed the part too.
    pub is_conflict: bool,
}

impl Edit {
    pub(super) fn new(place: &str, sides: Sides<'_>, is_conflict: bool) -> Self {
        let place = place.to_owned();
        Self { place, ours: sides.ours.cloned(), theirs: sides.theirs.cloned(), is_conflict }
    }

    /// Names the part for people.
    #[must_use]
    pub fn label(&self) -> &str {
        match (self.place.as_str(), &self.theirs) {
            ("", None) => "its deletion",
            ("", Some(_)) => "the whole object",
            (place, _) => place,
        }
    }

    /// Describes both values.
    #[must_use]
    pub fn describe_sides(&self) -> String {
        let ours = show(self.ours.as_ref(), self.theirs.as_ref());
        let theirs = show(self.theirs.as_ref(), self.ours.as_ref());
        format!("{}: the folder has {ours}, and the cluster has {theirs}", self.label())
    }
}

/// Returns a value for a message, without the fields and items that the other side has too.
fn show(value: Option<&Json>, other: Option<&Json>) -> String {
    let Some(mut value) = value.cloned() else { return "nothing".to_owned() };
    if let (Json::Object(fields), Some(other)) = (&mut value, other) {
        fields.retain(|name, field| other.get(name) != Some(&*field));
        for (name, field) in fields {
            if let (Json::Array(items), Json::Array(others)) = (field, &other[name]) {
                let same = items.iter().zip(others).take_while(|(item, other)| item == other);
                let count = same.count();
                items.drain(..count);
            }
        }
    }

    let text = value.to_string();
    let ending = if text.chars().count() > SHOWN_CHARS_MAX { "..." } else { "" };
    format!("{text:.SHOWN_CHARS_MAX$}{ending}")
}

/// Returns the place of a list's entry in an [`Edit`].
pub(crate) fn entry_place(value: &str) -> String {
    format!("entry {value:?}")
}

/// Merges the part at a path, and adds the cluster's edits of it.
pub(super) fn merge(path: &str, sides: Sides<'_>, edits: &mut Vec<Edit>) -> Option<Json> {
    let Sides { base, ours, theirs } = sides;
    if ours == theirs {
        return ours.cloned();
    }

    let in_parts = merge_fields(path, sides, edits).or_else(|| merge_items(path, sides, edits));
    if in_parts.is_some() {
        return in_parts;
    }
    if matches(base, theirs) {
        return ours.cloned();
    }

    let is_conflict = !matches(base, ours);
    edits.push(Edit::new(path, sides, is_conflict));
    if is_conflict { ours.cloned() } else { theirs.cloned() }
}

/// Returns `None` unless both sides are maps whose fields merge one by one.
fn merge_fields(path: &str, sides: Sides<'_>, edits: &mut Vec<Edit>) -> Option<Json> {
    let ours = sides.ours?.as_object()?;
    let theirs = sides.theirs?.as_object()?;
    if !sides.base.map_or(!path.is_empty() && has_parts(path), Json::is_object) {
        return None;
    }

    let mut merged = Map::new();
    for name in ours.keys().chain(theirs.keys().filter(|name| !ours.contains_key(*name))) {
        let base = sides.base.and_then(|base| base.get(name));
        let field = Sides { base, ours: ours.get(name), theirs: theirs.get(name) };
        if let Some(value) = merge(&path_of(path, name), field, edits) {
            merged.insert(name.clone(), value);
        }
    }
    Some(merged.into())
}

/// Returns `None` unless both sides are arrays whose items merge one by one.
fn merge_items(path: &str, sides: Sides<'_>, edits: &mut Vec<Edit>) -> Option<Json> {
    let base = match sides.base {
        Some(outline) => read_groups(outline.as_array()?),
        None => has_items(path).then(IndexMap::new)?,
    };
    let ours = group(sides.ours?)?;
    let theirs = group(sides.theirs?)?;

    let keys = if keeps_their_order(path, &base, &ours, &theirs, edits) {
        interleave(&theirs, &ours)
    } else {
        interleave(&ours, &theirs)
    };

    let mut merged = Vec::new();
    for key in keys {
        let own = ours.get(key);
        let other = theirs.get(key);
        let is_base = |side: Option<&Group<'_>>| match (side, base.get(key)) {
            (Some(group), Some(hash)) => group.has_digest(hash),
            (side, hash) => side.is_none() && hash.is_none(),
        };

        let mut chosen = own;
        if own.map(|group| &group.items) != other.map(|group| &group.items) && !is_base(other) {
            let is_conflict = !is_base(own);
            edits.push(Edit {
                place: own.or(other).map(|group| item_place(path, group)).unwrap_or_default(),
                ours: own.map(value_of),
                theirs: other.map(value_of),
                is_conflict,
            });
            chosen = if is_conflict { own } else { other };
        }
        if let Some(group) = chosen {
            merged.extend(group.items.iter().copied().cloned());
        }
    }
    Some(Json::Array(merged))
}

fn item_place(path: &str, group: &Group<'_>) -> String {
    match path {
        "entries" => entry_place(group.key),
        "rules" if group.items.iter().all(|item| item.is_object()) => format!("rule {}", group.key),
        _ => format!("{:?} in {path}", group.key),
    }
}

fn value_of(group: &Group<'_>) -> Json {
    match group.items[..] {
        [item] => item.clone(),
        _ => group.items.iter().copied().cloned().collect(),
    }
}

/// Returns whether the folder has left the order alone. Another order of rules in the cluster is an edit.
fn keeps_their_order(
    path: &str,
    base: &IndexMap<&str, &str>,
    ours: &Groups<'_>,
    theirs: &Groups<'_>,
    edits: &mut Vec<Edit>,
) -> bool {
    let order_of = |keys: &mut dyn Iterator<Item = &str>| -> Json {
        let shared = keys.filter(|key| base.contains_key(*key) && theirs.contains_key(*key));
        shared.filter_map(|key| Some(ours.get(key)?.key)).collect()
    };
    let before = order_of(&mut base.keys().copied());
    let own = order_of(&mut ours.keys().map(String::as_str));
    let other = order_of(&mut theirs.keys().map(String::as_str));

    if path == "rules" && other != before && other != own {
        let sides = Sides { base: None, ours: Some(&own), theirs: Some(&other) };
        edits.push(Edit::new("the order of rules", sides, own != before));
    }
    own == before
}

/// Returns the keys of `leading` in their order. Each key that only `other` has follows its predecessor.
fn interleave<'a>(leading: &'a Groups<'_>, other: &'a Groups<'_>) -> Vec<&'a str> {
    let mut followers: HashMap<&str, Vec<&str>> = HashMap::new();
    let mut predecessor = "";
    for key in other.keys().map(String::as_str) {
        if leading.contains_key(key) {
            predecessor = key;
        } else {
            followers.entry(predecessor).or_default().push(key);
        }
    }

    let mut keys = followers.remove("").unwrap_or_default();
    for key in leading.keys().map(String::as_str) {
        keys.push(key);
        keys.extend(followers.remove(key).unwrap_or_default());
    }
    keys
}
