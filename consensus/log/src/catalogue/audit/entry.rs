//! An entry of the audit, as one line of JSON.
//!
//! ```text
//!   {"previous":"HASH","position":7,"revision":5,…,"restores":null,"hash":"HASH"}
//!   └────────────────── `hash` is the SHA-256 of these bytes ─────┘
//! ```
//!
//! Every node computes the same bytes, so their form must never change.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::{ObjectId, ObjectName, TimestampMs};

use super::super::{ChangeHead, HistoryEntry, Version};
use crate::command::{Author, Evidence, Op, Restores};
use crate::digest::ContentHash;

/// The `kind` of an entry that changed no object.
pub const ACCESS_KIND: &str = "access";

/// A change of one object without its values, or an access. The fields are those of the history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The hash of the entry before; zeros for the first one.
    pub previous: ContentHash,
    /// The number of entries before it.
    pub position: u64,
    /// The revision that the change made, or that was current when the log took the access.
    pub revision: u64,
    /// The position in the change set, from 0.
    pub part: u32,
    pub(super) log_index: u64,
    pub(super) request_id: String,
    /// The time in RFC 3339.
    pub at: String,
    /// The name of the author's key.
    pub author: String,
    /// The address of the request.
    pub address: Option<String>,
    /// The reason of a change, or the node that reported an access.
    pub why: String,
    /// The kind of the object, or [`ACCESS_KIND`].
    pub kind: String,
    /// The name of the object, or the subject of the access.
    pub name: String,
    /// The operation.
    pub op: String,
    pub(super) before: Option<Digest>,
    pub(super) after: Option<Digest>,
    pub(super) evidence: Vec<Readiness>,
    pub(super) restores: Option<u64>,
    /// The hash of a patch of rows, which the hashes of the list's value do not cover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) patch_hash: Option<ContentHash>,
}

/// A version of an object without its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Digest {
    revision: u64,
    hash: ContentHash,
    bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Readiness {
    node_id: u64,
    model: ContentHash,
    at: String,
}

impl Entry {
    pub(super) fn of_change(part: u32, change: &HistoryEntry) -> Self {
        let head = &change.head;
        let digest =
            |it: &Version| Digest { revision: it.revision, hash: it.hash, bytes: it.bytes };
        let readiness = |it: &Evidence| Readiness {
            node_id: it.node_id,
            model: it.model,
            at: it.at.to_string(),
        };
        let patch = change.patch.as_ref().filter(|_| change.is_of_rows());
        Self {
            patch_hash: patch.map(|patch| ContentHash::of(&patch.body)),
            revision: head.revision,
            part,
            log_index: head.log_index,
            request_id: head.request_id.clone(),
            at: head.at.to_string(),
            author: head.author.name.clone(),
            address: head.author.address.clone(),
            why: head.why.clone(),
            kind: change.object.kind.as_str().to_owned(),
            name: change.object.name.as_str().to_owned(),
            op: change.op.as_str().to_owned(),
            before: change.before.as_ref().map(digest),
            after: change.after.as_ref().map(digest),
            evidence: head.evidence.iter().filter(|_| part == 0).map(readiness).collect(),
            restores: head.restores.as_ref().map(|restores| restores.to_revision),
            ..Self::default()
        }
    }

    /// Returns the line with its line break, and its hash. Only the first entry of a change set has
    /// the evidence, which may be long.
    #[must_use]
    pub fn into_line(mut self) -> (String, ContentHash) {
        if self.part > 0 {
            self.evidence.clear();
        }
        // Texts and numbers always serialize.
        let mut line = serde_json::to_string(&self).unwrap_or_default();
        line.pop();
        let hash = ContentHash::of(line.as_bytes());
        line.push_str(&line_end(hash));
        (line, hash)
    }

    /// Returns the place in the order of the history. An access follows the changes of its revision.
    #[must_use]
    pub fn key(&self) -> (u64, u32) {
        (self.revision, if self.kind == ACCESS_KIND { u32::MAX } else { self.part })
    }

    /// Returns the change as the history has it once its values are gone, or `None` for an access.
    #[must_use]
    pub fn to_change(&self) -> Option<HistoryEntry> {
        let kind = self.kind.parse().ok()?;
        let time = |text: &str| TimestampMs::parse(text).unwrap_or(TimestampMs::FOR_EVER);
        let version = |&Digest { revision, hash, bytes }: &Digest| Version {
            hash,
            revision,
            bytes,
            body: None,
        };
        let evidence =
            |it: &Readiness| Evidence { model: it.model, node_id: it.node_id, at: time(&it.at) };
        let head = ChangeHead {
            revision: self.revision,
            log_index: self.log_index,
            log_position: 0,
            request_id: self.request_id.clone(),
            at: time(&self.at),
            author: Author { address: self.address.clone(), ..Author::named(&self.author) },
            why: self.why.clone(),
            restores: self.restores.map(|to| Restores { to_revision: to, objects: Vec::new() }),
            evidence: self.evidence.iter().map(evidence).collect(),
        };
        Some(HistoryEntry {
            patch: None,
            head: Arc::new(head),
            object: ObjectId { kind, name: ObjectName::new(kind, self.name.as_str()).ok()? },
            op: if self.after.is_some() { Op::Put } else { Op::Delete },
            before: self.before.as_ref().map(version),
            after: self.after.as_ref().map(version),
        })
    }
}

fn line_end(hash: ContentHash) -> String {
    format!(",\"hash\":\"{hash}\"}}\n")
}

/// Returns the hash of the entry before a line, and the line's own. `None` means that the line is
/// corrupted.
#[must_use]
pub fn links(line: &[u8]) -> Option<(ContentHash, ContentHash)> {
    const END_BYTES: usize = ",\"hash\":\"\"}\n".len() + 64;
    let (hashed, end) = line.split_at(line.len().checked_sub(END_BYTES)?);
    let (mut previous, hash) = (ContentHash::default(), ContentHash::of(hashed));
    let digits = hashed.strip_prefix(b"{\"previous\":\"")?.get(..64)?;
    hex::decode_to_slice(digits, &mut previous.0).ok()?;
    (end == line_end(hash).as_bytes()).then_some((previous, hash))
}
