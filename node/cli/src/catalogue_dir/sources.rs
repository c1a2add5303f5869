//! The texts of a folder's YAML files, which travel beside the changes of their objects.

use verdict_config::ObjectId;
use verdict_config::catalogue::{CatalogueText, plain_text};
use verdict_config::definition::SourceValue;
use verdict_consensus::sources::put_source;
use verdict_consensus::{Change, Op};

use super::batches;

/// Returns the change that stores an object's text. A text that the program would write itself needs
/// none, unless it replaces a stored one.
#[must_use]
pub fn source_change(folder: &CatalogueText, id: &ObjectId, is_stored: bool) -> Option<Change> {
    let (text, body) = (folder.yaml_text(id)?, &folder.objects.get(id)?.body);
    let is_needed = is_stored || plain_text(id, body).as_deref() != Some(text);
    put_source(id, text).filter(|_| is_needed)
}

/// Returns the deletes of the stored texts whose objects some changes delete.
pub fn source_deletes(changes: &[Change], is_stored: impl Fn(&ObjectId) -> bool) -> Vec<Change> {
    let deletes = changes.iter().filter(|change| change.op == Op::Delete);
    let ids = deletes.filter_map(|change| change.object().ok()).filter(is_stored);
    let sources = ids.filter_map(|id| SourceValue::id_for(&id));
    sources.map(|source| Change::delete(source.kind, source.name.as_str())).collect()
}

/// Returns whether a change of a source comes with a change of its object.
#[must_use]
pub fn accompanies(source: &Change, changes: &[Change]) -> bool {
    let described = SourceValue::described(&source.name);
    changes.iter().any(|change| change.object().ok() == described)
}

/// Splits changes into change sets. The texts join the last one if they fit, so they never part objects.
#[must_use]
pub fn batches_with_sources(changes: Vec<Change>, sources: Vec<Change>) -> Vec<Vec<Change>> {
    let mut parts = batches(changes);
    let last = parts.pop().unwrap_or_default();
    let joined = batches(last.iter().chain(&sources).cloned().collect());
    if joined.len() == 1 {
        parts.extend(joined);
    } else {
        parts.push(last);
        parts.extend(batches(sources));
    }
    parts.retain(|part| !part.is_empty());
    parts
}
