//! The stored YAML of objects: reading it from the catalogue and its history, and changing it.

use verdict_config::catalogue::fit_text;
use verdict_config::definition::{SOURCE_BYTES_MAX, SourceValue};
use verdict_config::{FromText, ObjectId};

use crate::catalogue::{Catalogue, HistoryQuery, Object};
use crate::command::Change;

/// The most earlier texts among which one is chosen.
const TEXTS_MAX: usize = 32;

impl Catalogue {
    /// Returns the source of an object.
    #[must_use]
    pub fn source_of(&self, id: &ObjectId) -> Option<&Object> {
        self.get(&SourceValue::id_for(id)?).map(|object| &**object)
    }

    /// Returns the texts that were stored for an object up to a revision, newest first.
    #[must_use]
    pub fn texts_of(&self, id: &ObjectId, revision: u64) -> Vec<String> {
        let Some(source) = SourceValue::id_for(id) else { return Vec::new() };
        let (kind, name) = (Some(source.kind), Some(source.name.to_string()));
        let query = HistoryQuery { kind, name, limit: TEXTS_MAX, cursor: None };
        let entries = self.history(&query).unwrap_or_default().entries;
        let earlier = entries.iter().filter_map(|entry| entry.before.as_ref());
        let earlier = earlier.filter_map(|it| Some((it.revision, it.body.as_ref()?)));
        let versions = self.get(&source).map(|it| (it.revision, &it.body)).into_iter();
        let bodies = versions.chain(earlier).filter(|(stored, _)| *stored <= revision);
        bodies.filter_map(|(_, body)| Some(SourceValue::from_text(body).ok()?.text)).collect()
    }

    /// Returns an object's YAML with its comments, if a text is stored that can express its value.
    #[must_use]
    pub fn text_of(&self, id: &ObjectId) -> Option<String> {
        fit_text(id, &self.get(id)?.json().ok()?, &self.texts_of(id, u64::MAX))
    }
}

/// Returns the change that stores an object's text, unless it has no YAML file or the text is too long.
#[must_use]
pub fn put_source(id: &ObjectId, text: &str) -> Option<Change> {
    let source = SourceValue::id_for(id).filter(|_| text.len() <= SOURCE_BYTES_MAX)?;
    let body = serde_json::to_vec(&SourceValue { text: text.to_owned() }).ok()?;
    Some(Change::put(source.kind, source.name.as_str(), body))
}
