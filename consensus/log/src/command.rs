//! Change sets as clients propose them, and commands as the log stores them.

mod envelope;

pub use envelope::{EnvelopeError, decode_within, open, seal};
pub(crate) use envelope::{EvidenceV2, ObjectIdV1, decode};

use verdict_config::{
    Code, Fault, Faults, ObjectId, ObjectKind, ObjectName, ObjectType, TimestampMs,
};

use crate::digest::{ContentHash, PartsHasher};
use crate::json::make_compact;
use crate::proof::Proof;

/// The most objects in a change set.
pub const CHANGES_MAX: usize = 1_000;
/// The most bytes of all inline values of a change set together.
pub const BODY_BYTES_MAX: usize = 8 << 20;
/// The most bytes of all blobs of a change set together.
pub const STORED_BYTES_MAX: u64 = 128 << 20;
/// The longest value in bytes that the log stores inline. A longer one is a blob in the nodes'
/// stores, and the log holds its hash.
pub const INLINE_BYTES_MAX: usize = 32 << 10;
/// The most evidence entries in a change set: nodes times models.
pub const EVIDENCE_MAX: usize = 16_384;
/// The longest `request_id` in bytes.
pub const REQUEST_ID_BYTES_MAX: usize = 128;
/// The longest `why` in bytes.
pub const WHY_BYTES_MAX: usize = 2_048;

/// The operation of a change.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Op {
    /// Creates or replaces the object.
    Put,
    /// Deletes the object.
    Delete,
    /// Adds entries to a list, and removes entries from it.
    Patch,
}

/// One applied change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedChange {
    /// The object.
    pub object: ObjectId,
    /// The operation.
    pub op: Op,
}

impl serde::Serialize for AppliedChange {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeStruct;
        let mut change = serializer.serialize_struct("AppliedChange", 3)?;
        change.serialize_field("kind", &self.object.kind)?;
        change.serialize_field("name", &self.object.name)?;
        change.serialize_field("op", &self.op)?;
        change.end()
    }
}

impl Op {
    /// Returns the operation's name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Delete => "delete",
            Self::Patch => "patch",
        }
    }

    /// Returns the operation for responses and the history. Earlier clients read them, and to those a
    /// patch is a put of its result.
    pub(crate) const fn reported(self) -> Self {
        match self {
            Self::Put | Self::Patch => Self::Put,
            Self::Delete => Self::Delete,
        }
    }
}

/// A change of one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// The unchecked name of the object.
    pub name: String,
    /// The operation.
    pub op: Op,
    /// The revision of the object's last change as the author read it. 0 means that the object does
    /// not exist. `None` skips the comparison.
    pub expected_revision: Option<u64>,
    /// The value or the patch as JSON text.
    pub body: Option<Vec<u8>>,
    /// The reference to the blob that holds the value, if the log does not store it inline. `body`
    /// must be filled in before the change is applied.
    pub blob: Option<BlobRef>,
}

/// A reference to a value that is stored as a blob outside the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct BlobRef {
    /// SHA-256 of the blob.
    pub hash: ContentHash,
    /// Length of the blob in bytes.
    pub bytes: u64,
}

impl BlobRef {
    /// Creates the reference to a value.
    #[must_use]
    pub fn of(body: &[u8]) -> Self {
        Self { hash: ContentHash::of(body), bytes: body.len() as u64 }
    }
}

/// Evidence that a node had fetched, verified, loaded and warmed a model before a change activated
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Evidence {
    /// Content hash of the model folder.
    pub model: ContentHash,
    /// The node.
    pub node_id: u64,
    /// The time when the model was ready, by the node's own clock.
    pub at: TimestampMs,
}

impl Change {
    /// Creates a put.
    pub fn put(kind: ObjectKind, name: impl Into<String>, body: impl Into<Vec<u8>>) -> Self {
        let (name, body) = (name.into(), Some(body.into()));
        Self { kind, name, op: Op::Put, expected_revision: None, body, blob: None }
    }

    /// Creates a patch of a list.
    pub fn patch(name: impl Into<String>, body: impl Into<Vec<u8>>) -> Self {
        Self { op: Op::Patch, ..Self::put(ObjectKind::List, name, body) }
    }

    /// Creates a delete.
    pub fn delete(kind: ObjectKind, name: impl Into<String>) -> Self {
        let name = name.into();
        Self { kind, name, op: Op::Delete, expected_revision: None, body: None, blob: None }
    }

    /// Sets the expected revision of the object.
    #[must_use]
    pub fn expecting(mut self, revision: u64) -> Self {
        self.expected_revision = Some(revision);
        self
    }

    /// Returns the id of the object.
    ///
    /// # Errors
    /// The fault of the name, at path `name`.
    pub fn object(&self) -> Result<ObjectId, Fault> {
        ObjectName::new(self.kind, self.name.as_str())
            .map(|name| ObjectId { kind: self.kind, name })
    }

    /// Returns the row of the object in the table of kinds. The name need not be valid.
    #[must_use]
    pub fn object_type(&self) -> ObjectType {
        ObjectType::of(self.kind, &self.name)
    }
}

/// An interface that a change set was compiled against.
///
/// If the object has another interface ([`interface_hash`](crate::interface_hash)) when the change
/// set is applied, the change set is rejected. Otherwise two edits, each valid on its own, could
/// together make a catalogue that no node can compile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requirement {
    /// The object.
    pub object: ObjectId,
    /// The hash of the interface, or `None` if the object must be absent.
    pub interface: Option<ContentHash>,
}

/// The state that a rollback restores. The change set of a rollback is applied like any other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restores {
    /// The revision whose state is restored.
    pub to_revision: u64,
    /// The requested objects. Empty means all.
    pub objects: Vec<ObjectId>,
}

/// A set of changes that is applied whole or not at all.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChangeSet {
    /// Identifies retries, so that a change set is applied once. 1 to [`REQUEST_ID_BYTES_MAX`]
    /// bytes.
    pub request_id: String,
    /// The reason for the change, for people and the audit.
    pub why: String,
    /// The changes, at most one for each object.
    pub changes: Vec<Change>,
    /// The interfaces that the change set was compiled against.
    pub requires: Vec<Requirement>,
    /// The restored state, if the change set is a rollback.
    pub restores: Option<Restores>,
    /// The nodes that had loaded the models which the change set activates. A retry may differ in
    /// it.
    pub evidence: Vec<Evidence>,
}

impl ChangeSet {
    /// Creates a change set.
    pub fn new(
        request_id: impl Into<String>,
        why: impl Into<String>,
        changes: Vec<Change>,
    ) -> Self {
        Self { request_id: request_id.into(), why: why.into(), changes, ..Self::default() }
    }

    /// Marks every large value to be stored as a blob. The caller must write the blobs to the
    /// nodes' stores before it proposes the change set.
    #[must_use]
    pub fn with_large_values_as_blobs(mut self) -> Self {
        // A patch stays in the log, because no version of an object would keep its blob.
        for change in self.changes.iter_mut().filter(|change| change.op != Op::Patch) {
            let large = change.body.as_mut().filter(|body| body.len() > INLINE_BYTES_MAX);
            // `normalised` reports invalid JSON later, with its path.
            if let Some(body) = large
                && make_compact(body).is_ok()
            {
                change.blob = (body.len() > INLINE_BYTES_MAX).then(|| BlobRef::of(body));
            }
        }
        self
    }

    /// Checks sizes, names and values, and brings values into their stored form. A log may append
    /// the result.
    ///
    /// # Errors
    /// Every fault, with paths like `changes[2].name`.
    pub fn normalised(mut self) -> Result<Self, Faults> {
        let mut faults = self.size_faults();
        if faults.iter().any(|fault| fault.code == Code::LimitExceeded) {
            return Err(faults);
        }
        for (position, change) in self.changes.iter_mut().enumerate() {
            let path = format!("changes[{position}]");
            if let Err(fault) = change.object() {
                faults.push(fault.under(&path));
            }
            match (change.op, change.body.as_mut()) {
                (Op::Put | Op::Patch, Some(body)) => match make_compact(body) {
                    Ok(()) => {
                        if change.blob.is_some_and(|stored| stored != BlobRef::of(body)) {
                            let message = "the body is not the one that its hash names";
                            let path = format!("{path}.body");
                            faults.push(Fault::new(Code::InvalidValue, path, message));
                        }
                    }
                    Err(fault) => faults.push(fault.under(&format!("{path}.body"))),
                },
                (Op::Put | Op::Patch, None) => faults.push(Fault::new(
                    Code::MissingKey,
                    format!("{path}.body"),
                    format!("a {} needs a body", change.op.as_str()),
                )),
                (Op::Delete, Some(_)) => faults.push(Fault::new(
                    Code::InvalidValue,
                    format!("{path}.body"),
                    "a delete takes no body: remove it",
                )),
                (Op::Delete, None) => {}
            }
        }
        if faults.is_empty() { Ok(self) } else { Err(faults) }
    }

    /// Returns the faults of counts and lengths, and objects that are named twice.
    pub(crate) fn size_faults(&self) -> Faults {
        let mut faults = Faults::new();
        let mut limit = |path: &str, message: String| {
            faults.push(Fault::new(Code::LimitExceeded, path, message));
        };
        if self.changes.len() > CHANGES_MAX || self.requires.len() > CHANGES_MAX {
            let message = format!("at most {CHANGES_MAX} objects, got {}", self.changes.len());
            limit("changes", message);
        }
        let inline = self.changes.iter().filter(|change| change.blob.is_none());
        let bytes: usize = inline.filter_map(|change| change.body.as_ref()).map(Vec::len).sum();
        if bytes > BODY_BYTES_MAX {
            limit("changes", format!("bodies of at most {BODY_BYTES_MAX} bytes, got {bytes}"));
        }
        let stored = self.changes.iter().filter_map(|change| change.blob);
        let bytes = stored.fold(0u64, |sum, stored| sum.saturating_add(stored.bytes));
        if bytes > STORED_BYTES_MAX {
            let message = format!("large bodies of at most {STORED_BYTES_MAX} bytes, got {bytes}");
            limit("changes", message);
        }
        if self.evidence.len() > EVIDENCE_MAX {
            let message =
                format!("evidence of at most {EVIDENCE_MAX}, got {}", self.evidence.len());
            limit("evidence", message);
        }
        if self.why.len() > WHY_BYTES_MAX {
            limit("why", format!("at most {WHY_BYTES_MAX} bytes, got {}", self.why.len()));
        }
        let restored = self.restores.as_ref().map_or(0, |restores| restores.objects.len());
        if restored > CHANGES_MAX {
            limit("objects", format!("at most {CHANGES_MAX} objects, got {restored}"));
        }
        if self.changes.is_empty() {
            faults.push(Fault::new(
                Code::MissingKey,
                "changes",
                "a change set needs at least one change",
            ));
        }
        let id_fits = (1..=REQUEST_ID_BYTES_MAX).contains(&self.request_id.len())
            && !self.request_id.chars().any(char::is_control);
        if !id_fits {
            let message =
                format!("1 to {REQUEST_ID_BYTES_MAX} bytes of text without control characters");
            faults.push(Fault::new(Code::InvalidValue, "request_id", message));
        }
        let mut seen = std::collections::BTreeSet::new();
        for (position, change) in self.changes.iter().enumerate().take(CHANGES_MAX) {
            if !seen.insert((change.kind, change.name.as_str())) {
                let message =
                    format!("{}/{} is named twice: keep one of the two", change.kind, change.name);
                let path = format!("changes[{position}]");
                faults.push(Fault::new(Code::DuplicateName, path, message));
            }
        }
        faults
    }

    /// Returns the hash that a retry must match. It covers the changes, or for a rollback the
    /// requested state, because a repeated rollback may plan other changes.
    #[must_use]
    pub fn digest(&self) -> ContentHash {
        let mut hasher = PartsHasher::new("verdict change set 1");
        hasher.part(self.why.as_bytes());
        if let Some(restores) = &self.restores {
            hasher.part(b"restores").number(restores.to_revision);
            for object in &restores.objects {
                hasher.part(object.kind.as_str().as_bytes()).part(object.name.as_str().as_bytes());
            }
            return hasher.finish();
        }
        for change in &self.changes {
            hasher.part(change.kind.as_str().as_bytes()).part(change.name.as_bytes());
            hasher.part(change.op.as_str().as_bytes());
            hasher
                .number(change.expected_revision.map_or(0, |revision| revision.saturating_add(1)));
            hasher.part(change.body.as_deref().unwrap_or_default());
        }
        hasher.finish()
    }
}

/// The author of a change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Author {
    /// The name of the key or operator.
    pub name: String,
    /// The address of the request, if it came over a network. The node that received the request
    /// reports it; there is no proof.
    pub address: Option<String>,
    /// The author's proof, for a leader on another node. It is dropped with the proposal: the log,
    /// the history and snapshots never contain it.
    pub proof: Option<Proof>,
}

impl Author {
    /// Creates an author without an address.
    pub fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), address: None, proof: None }
    }

    /// Removes the proof. The log stores authors in this form.
    #[must_use]
    pub fn without_proof(self) -> Self {
        Self { proof: None, ..self }
    }
}

/// A proposed change set with its author and time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Propose {
    /// The normalised change set.
    pub change_set: ChangeSet,
    /// The author.
    pub author: Author,
    /// The time by the leader's clock.
    pub at: TimestampMs,
}

/// A command in the log. New variants go at the end, because the stored form depends on their
/// order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// A change set.
    Propose(Propose),
}
