//! The serialized form of a list's rows. Snapshots store it, so it is fixed.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smol_str::SmolStr;

use super::{ListRow, ListRows, RowChange};
use crate::TimestampMs;

#[derive(Serialize, Deserialize)]
struct StoredRows {
    last_id: u64,
    revision: u64,
    /// Each change once, because the rows of one patch share it.
    changes: Vec<Arc<RowChange>>,
    rows: Vec<StoredRow>,
}

#[derive(Serialize, Deserialize)]
struct StoredRow {
    id: u64,
    value: SmolStr,
    hides: bool,
    expires_ms: Option<i64>,
    comment: Option<SmolStr>,
    qualifiers: Box<[(String, String)]>,
    /// The positions in `changes`.
    added: usize,
    removed: Option<usize>,
    /// Whether the row counts against no limit any more.
    is_ended: bool,
}

impl Serialize for ListRows {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut changes = Vec::new();
        let mut positions = BTreeMap::new();
        let mut position_of = |change: &Arc<RowChange>| {
            *positions.entry(Arc::clone(change)).or_insert_with(|| {
                changes.push(Arc::clone(change));
                changes.len() - 1
            })
        };

        let mut rows = Vec::with_capacity(self.by_id.len());
        for row in self.iter() {
            rows.push(StoredRow {
                id: row.id,
                value: row.value.clone(),
                hides: row.hides,
                expires_ms: row.expires.map(|expires| expires.0),
                comment: row.comment.clone(),
                qualifiers: row.qualifiers.clone(),
                added: position_of(&row.added),
                removed: row.removed.as_ref().map(&mut position_of),
                is_ended: row.end().is_some_and(|end| self.ended.contains(&(end, row.id))),
            });
        }
        StoredRows { last_id: self.last_id, revision: self.revision, changes, rows }
            .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ListRows {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let StoredRows { last_id, revision, changes, rows } =
            StoredRows::deserialize(deserializer)?;
        let change_at = |position: usize| {
            changes.get(position).cloned().ok_or_else(|| D::Error::custom("a row lacks its change"))
        };

        let mut restored = Self { last_id, revision, ..Self::default() };
        for row in rows {
            let expires = row.expires_ms.map(TimestampMs);
            restored.put(ListRow {
                id: row.id,
                value: row.value,
                hides: row.hides,
                expires,
                comment: row.comment,
                qualifiers: row.qualifiers,
                added: change_at(row.added)?,
                removed: row.removed.map(change_at).transpose()?,
            });
            if let Some(expires) = expires.filter(|_| row.is_ended) {
                restored.mark_ended((expires, row.id));
            }
        }
        Ok(restored)
    }
}
