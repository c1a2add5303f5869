//! The three-way merge of a folder's object with the cluster's. It has no IO.
//!
//! *Ours* is the folder, *theirs* the cluster, and the *base* what the folder last applied. A merge only
//! asks whether a part still equals the base, so the base has hashes and no values.

mod changes;
mod editions;
mod experiments;
mod hashed_lists;
mod hashes;
mod rule_texts;
mod settings;
#[cfg(test)]
mod tests;
mod values;

use std::borrow::Cow;

use serde_json::{Map, Value as Json};
use verdict_config::catalogue::read_yaml;
use verdict_config::kinds::ObjectValue;
use verdict_config::{ObjectId, ObjectKind};

pub(crate) use changes::wanted_value;
pub use changes::{FolderObject, MergedChange, Strategy};
pub use editions::take_edition;
pub(crate) use experiments::inline_form;
pub(crate) use hashes::{digest, matches, rebase};
pub(crate) use rule_texts::merge_texts;
pub(crate) use settings::DEFAULTS_VERSION;
pub use settings::FolderSettings;
pub use values::Edit;
pub(crate) use values::entry_place;

/// The beginning of the reason that a node gives for the saves in a folder that it watches.
pub const WATCHED_REASON: &str = "saved in the catalogue folder";

/// The fields of a model that follow from its content hash, apart from the version's number.
const MODEL_CONTENT: [&str; 2] = ["manifest", "files"];

/// Returns the base of an object that a folder has.
#[must_use]
pub fn base_of(id: &ObjectId, body: &Json) -> Json {
    match id.kind {
        // The reader of a list's file has normalised it, and a long list is slow to copy.
        ObjectKind::List => hashes::outline("", body),
        _ if is_indivisible(id) => whole_base_of(id, body),
        _ => hashes::outline("", &normalise(id, body)),
    }
}

/// Returns the smallest base of an object. With it, any two changes of the object conflict.
pub(crate) fn whole_base_of(id: &ObjectId, body: &Json) -> Json {
    digest(&normalise(id, body)).into()
}

/// The rows of a table have no identity, and a segment is one condition.
const fn is_indivisible(id: &ObjectId) -> bool {
    matches!(id.kind, ObjectKind::Table | ObjectKind::Segment)
}

/// Returns a value in one spelling, so that a written default is no edit.
pub(crate) fn normalise<'a>(id: &ObjectId, body: &'a Json) -> Cow<'a, Json> {
    let normal = match id.parse(body) {
        Ok(ObjectValue::List(list) | ObjectValue::SnoozeList(list)) => {
            serde_json::to_value(&*list).ok()
        }
        Ok(ObjectValue::Model(_)) => body.as_object().cloned().map(|mut fields| {
            fields.retain(|field, _| !MODEL_CONTENT.contains(&field.as_str()));
            Json::Object(fields)
        }),
        Ok(_) if id.kind == ObjectKind::Flag => experiments::normalise_flag(body),
        Ok(value) if id.object_type().properties().is_yaml() => {
            value.to_yaml().ok().and_then(|text| Some(read_yaml("", &text).ok()?.json))
        }
        _ => None,
    };
    normal.map_or(Cow::Borrowed(body), Cow::Owned)
}

/// The folder's side of a merge. `None` stands for an absent object.
#[derive(Clone, Copy)]
pub struct FolderSide<'a> {
    /// The object.
    pub id: &'a ObjectId,
    /// The result of [`base_of`] when the folder was last applied.
    pub base: Option<&'a Json>,
    /// The folder's value.
    pub value: Option<&'a Json>,
}

/// The result of a merge.
pub struct Merged {
    /// The merged object. Where both sides conflict, it has the folder's part.
    pub value: Option<Json>,
    /// The cluster's changes since the base that the folder lacks.
    pub edits: Vec<Edit>,
    /// Whether the cluster has the merged value already.
    pub is_applied: bool,
}

impl Merged {
    /// Returns whether both sides have changed the same part.
    #[must_use]
    pub fn has_conflict(&self) -> bool {
        self.edits.iter().any(|edit| edit.is_conflict)
    }
}

impl FolderSide<'_> {
    /// Merges the folder's value with the cluster's.
    #[must_use]
    pub fn merge(&self, present: Option<&Json>) -> Merged {
        let ours = self.value.map(|body| normalise(self.id, body));
        let theirs = present.map(|body| normalise(self.id, body));

        let lacks_base = self.base.is_none() && ours.is_some() && theirs.is_some();
        let empty = Json::Object(Map::new());
        let base = if lacks_base && !is_indivisible(self.id) { Some(&empty) } else { self.base };

        let mut edits = Vec::new();
        let sides = values::Sides { base, ours: ours.as_deref(), theirs: theirs.as_deref() };
        let value = values::merge("", sides, &mut edits);
        let mut merged = Merged { is_applied: value.as_ref() == sides.theirs, value, edits };

        // Without a base, a part that only the folder has may be one that somebody has removed.
        if lacks_base && !merged.is_applied && !merged.has_conflict() {
            merged.edits.push(Edit::new("", sides, true));
        }

        if let Some(model) = merged.value.as_mut().filter(|_| self.id.kind == ObjectKind::Model) {
            let mut candidates = present.into_iter().chain(self.value);
            if let Some(side) =
                candidates.find(|side| side["content_hash"] == model["content_hash"])
            {
                for field in MODEL_CONTENT {
                    model[field] = side[field].clone();
                }
            }
        }
        merged
    }
}
