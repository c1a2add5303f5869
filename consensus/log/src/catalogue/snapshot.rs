//! The binary form of a catalogue, used in snapshot files and Raft snapshot transfers.
//!
//! A table holds each value once. Objects and history entries refer to its position, because they
//! often share a value. References and indexes are left out and rebuilt on reading.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::definition::ListRows;
use verdict_config::{ObjectId, TimestampMs};

use super::audit::ChainV1;
use super::former_fields::{FormerFields, StoredName};
use super::history::History;
use super::reference_index;
use super::{
    AppliedPatch, AppliedRequest, Catalogue, ChangeHead, HistoryEntry, Limits, Object, RevisionGap,
    Version,
};
use crate::command::{
    Author, EnvelopeError, EvidenceV2, ObjectIdV1, Op, Restores, decode, open, seal,
};
use crate::digest::ContentHash;

const SNAPSHOT_MAGIC: [u8; 4] = *b"VDCS";
const SNAPSHOT_VERSION: u16 = 8;
/// The longest snapshot in bytes.
pub const SNAPSHOT_BYTES_MAX: usize = 1 << 30;

/// The payload common to all versions. Versions differ in the fields of a change set.
#[derive(Serialize, Deserialize)]
struct Payload<Head> {
    limits: Limits,
    revision: u64,
    at_ms: i64,
    bodies: Vec<Bytes>,
    objects: Vec<(ObjectIdV1, u32, u64)>,
    heads: Vec<Head>,
    entries: Vec<EntryV1>,
    restorable_from: u64,
    requests: Vec<([u8; 16], u64, i64, [u8; 32])>,
}

/// Version 4 adds the revision gaps of restored clusters.
#[derive(Serialize, Deserialize)]
struct PayloadV4 {
    payload: Payload<HeadV3>,
    /// `after` and `from` of each gap.
    gaps: Vec<(u64, u64)>,
}

/// Version 5 adds the audit.
#[derive(Deserialize)]
struct PayloadV5 {
    payload: PayloadV4,
    audit: ChainV1,
}

/// Version 6 adds the former fields of flows.
#[derive(Serialize, Deserialize)]
struct PayloadV6 {
    payload: PayloadV4,
    audit: Option<ChainV1>,
    former_fields: Vec<StoredName>,
}

/// Version 7 adds the patches of lists, by the revision and position of their history entries.
#[derive(Serialize, Deserialize)]
struct PayloadV7 {
    payload: PayloadV6,
    patches: Patches,
}

/// Version 8 adds the rows of lists.
#[derive(Serialize, Deserialize)]
struct PayloadV8 {
    payload: PayloadV7,
    rows: Vec<(ObjectIdV1, ListRows)>,
    dropped_patches_until: u64,
}

type Patches = BTreeMap<(u64, u32), Arc<AppliedPatch>>;

#[derive(Serialize, Deserialize)]
struct HeadV1 {
    revision: u64,
    log_index: u64,
    request_id: String,
    at_ms: i64,
    author: String,
    address: Option<String>,
    why: String,
    restores: Option<(u64, Vec<ObjectIdV1>)>,
}

/// Version 2 adds the position in a log entry that several change sets share.
#[derive(Serialize, Deserialize)]
struct HeadV2 {
    head: HeadV1,
    log_position: u32,
}

/// Version 3 adds the evidence of loaded models.
#[derive(Serialize, Deserialize)]
struct HeadV3 {
    head: HeadV2,
    evidence: Vec<EvidenceV2>,
}

#[derive(Serialize, Deserialize)]
struct EntryV1 {
    head: u32,
    position: u32,
    object: ObjectIdV1,
    op: Op,
    before: Option<VersionV1>,
    after: Option<VersionV1>,
}

#[derive(Serialize, Deserialize)]
struct VersionV1 {
    hash: [u8; 32],
    revision: u64,
    bytes: u64,
    body: Option<u32>,
}

/// Bytes that serde writes as one value instead of a sequence.
pub(crate) struct Bytes(pub(crate) Arc<[u8]>);

impl Serialize for Bytes {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl serde::de::Visitor<'_> for Visitor {
            type Value = Bytes;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("bytes")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(Bytes(bytes.into()))
            }

            fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Bytes, E> {
                Ok(Bytes(bytes.into()))
            }
        }
        deserializer.deserialize_byte_buf(Visitor)
    }
}

/// The table of values, indexed by hash.
#[derive(Default)]
struct BodyTable {
    places: BTreeMap<ContentHash, u32>,
    bodies: Vec<Bytes>,
}

impl BodyTable {
    fn insert(&mut self, hash: ContentHash, body: &Arc<[u8]>) -> u32 {
        *self.places.entry(hash).or_insert_with(|| {
            self.bodies.push(Bytes(Arc::clone(body)));
            u32::try_from(self.bodies.len() - 1).unwrap_or(u32::MAX)
        })
    }

    fn version(&mut self, version: &Version) -> VersionV1 {
        VersionV1 {
            hash: version.hash.0,
            revision: version.revision,
            bytes: version.bytes,
            body: version.body.as_ref().map(|body| self.insert(version.hash, body)),
        }
    }
}

/// Encodes a catalogue as a versioned envelope.
///
/// # Errors
/// [`EnvelopeError::TooLong`] beyond [`SNAPSHOT_BYTES_MAX`].
pub fn encode_snapshot(catalogue: &Catalogue) -> Result<Vec<u8>, EnvelopeError> {
    let mut table = BodyTable::default();
    let objects = catalogue
        .objects()
        .map(|object| {
            ((&object.id).into(), table.insert(object.hash, &object.body), object.revision)
        })
        .collect();
    let mut heads: Vec<HeadV3> = Vec::new();
    let mut entries = Vec::new();
    for ((_, position), entry) in catalogue.history.entries.iter() {
        if heads.last().is_none_or(|last| last.head.head.revision != entry.head.revision) {
            heads.push(HeadV3::from(&*entry.head));
        }
        entries.push(EntryV1 {
            head: u32::try_from(heads.len() - 1).unwrap_or(u32::MAX),
            position: *position,
            object: (&entry.object).into(),
            op: entry.op,
            before: entry.before.as_ref().map(|version| table.version(version)),
            after: entry.after.as_ref().map(|version| table.version(version)),
        });
    }
    let requests = catalogue
        .requests
        .iter()
        .map(|(id, request)| (*id, request.revision, request.at.0, request.digest.0))
        .collect();
    let snapshot = Payload {
        limits: catalogue.limits,
        revision: catalogue.revision,
        at_ms: catalogue.at.0,
        bodies: table.bodies,
        objects,
        heads,
        entries,
        restorable_from: catalogue.history.restorable_from,
        requests,
    };
    let gaps = catalogue.gaps.iter().map(|gap| (gap.after, gap.from)).collect();
    let former_fields = catalogue.former_fields.stored();
    let history = catalogue.history.entries.iter();
    let patches: Patches =
        history.filter_map(|(key, it)| Some((*key, it.patch.clone()?))).collect();
    let audit = catalogue.audit.as_ref().map(ChainV1::from);

    let payload = PayloadV4 { payload: snapshot, gaps };
    let payload = PayloadV6 { payload, audit, former_fields };
    let payload = PayloadV8 {
        payload: PayloadV7 { payload, patches },
        rows: catalogue.rows.iter().map(|(id, rows)| (id.into(), rows.clone())).collect(),
        dropped_patches_until: catalogue.history.dropped_patches_until,
    };
    let bytes = seal(SNAPSHOT_MAGIC, SNAPSHOT_VERSION, &payload)?;
    if bytes.len() > SNAPSHOT_BYTES_MAX {
        return Err(EnvelopeError::TooLong { bytes: bytes.len(), limit: SNAPSHOT_BYTES_MAX });
    }
    Ok(bytes)
}

impl From<&ChangeHead> for HeadV3 {
    fn from(head: &ChangeHead) -> Self {
        let restores = head.restores.as_ref().map(|restores| {
            (restores.to_revision, restores.objects.iter().map(Into::into).collect())
        });
        let log_position = head.log_position;
        let evidence = head.evidence.iter().map(Into::into).collect();
        let head = HeadV1 {
            revision: head.revision,
            log_index: head.log_index,
            request_id: head.request_id.clone(),
            at_ms: head.at.0,
            author: head.author.name.clone(),
            address: head.author.address.clone(),
            why: head.why.clone(),
            restores,
        };
        let head = HeadV2 { head, log_position };
        Self { head, evidence }
    }
}

impl From<HeadV1> for HeadV3 {
    fn from(head: HeadV1) -> Self {
        HeadV2 { head, log_position: 0 }.into()
    }
}

impl From<HeadV2> for HeadV3 {
    fn from(head: HeadV2) -> Self {
        Self { head, evidence: Vec::new() }
    }
}

impl TryFrom<HeadV3> for ChangeHead {
    type Error = EnvelopeError;

    fn try_from(HeadV3 { head, evidence }: HeadV3) -> Result<Self, EnvelopeError> {
        let HeadV2 { head, log_position } = head;
        let restores = head.restores.map(|(to_revision, objects)| {
            let objects: Result<_, _> = objects.into_iter().map(ObjectId::try_from).collect();
            Ok::<_, EnvelopeError>(Restores { to_revision, objects: objects? })
        });
        Ok(Self {
            revision: head.revision,
            log_index: head.log_index,
            log_position,
            request_id: head.request_id,
            at: TimestampMs(head.at_ms),
            author: Author { name: head.author, address: head.address, proof: None },
            why: head.why,
            restores: restores.transpose()?,
            evidence: evidence.into_iter().map(Into::into).collect(),
        })
    }
}

fn missing_value(what: &str) -> EnvelopeError {
    EnvelopeError::Payload(format!("{what} is named but absent"))
}

/// Decodes a catalogue.
///
/// # Errors
/// The bytes are not exactly one snapshot of a known version.
pub fn decode_snapshot(bytes: &[u8]) -> Result<Catalogue, EnvelopeError> {
    let (version, payload) = open(SNAPSHOT_MAGIC, SNAPSHOT_VERSION, SNAPSHOT_BYTES_MAX, bytes)?;
    let catalogue = match version {
        1 => restore::<HeadV1>(decode(payload)?),
        2 => restore::<HeadV2>(decode(payload)?),
        3 => restore::<HeadV3>(decode(payload)?),
        4 => restore_with_gaps(decode(payload)?),
        5 => {
            let PayloadV5 { payload, audit } = decode(payload)?;
            Ok(Catalogue { audit: Some(audit.into()), ..restore_with_gaps(payload)? })
        }
        6 => {
            let payload = decode(payload)?;
            return restore_with_patches(PayloadV7 { payload, patches: Patches::new() });
        }
        7 => return restore_with_patches(decode(payload)?),
        _ => return restore_with_rows(decode(payload)?),
    }?;
    Ok(Catalogue { former_fields: FormerFields::of_history(&catalogue), ..catalogue })
}

fn restore_with_rows(stored: PayloadV8) -> Result<Catalogue, EnvelopeError> {
    let mut catalogue = restore_with_patches(stored.payload)?;
    for (id, rows) in stored.rows {
        catalogue.rows.insert(id.try_into()?, rows);
    }
    catalogue.history.dropped_patches_until = stored.dropped_patches_until;
    Ok(catalogue)
}

fn restore_with_patches(stored: PayloadV7) -> Result<Catalogue, EnvelopeError> {
    let PayloadV6 { payload, audit, former_fields } = stored.payload;
    let mut catalogue = restore_with_gaps(payload)?;
    for (key, patch) in stored.patches {
        catalogue.history.attach(key, patch).ok_or_else(|| missing_value("a change"))?;
    }
    catalogue.audit = audit.map(Into::into);
    catalogue.former_fields.add(former_fields);
    Ok(catalogue)
}

fn restore_with_gaps(PayloadV4 { payload, gaps }: PayloadV4) -> Result<Catalogue, EnvelopeError> {
    let gaps = gaps.into_iter().map(|(after, from)| RevisionGap { after, from }).collect();
    Ok(Catalogue { gaps, ..restore(payload)? })
}

fn restore<Head: Into<HeadV3>>(snapshot: Payload<Head>) -> Result<Catalogue, EnvelopeError> {
    let body = |place: u32| {
        let bytes = snapshot.bodies.get(place as usize).ok_or_else(|| missing_value("a body"))?;
        Ok::<_, EnvelopeError>(Arc::clone(&bytes.0))
    };
    let mut catalogue = Catalogue::new(snapshot.limits);
    catalogue.revision = snapshot.revision;
    catalogue.at = TimestampMs(snapshot.at_ms);
    for (id, place, revision) in snapshot.objects {
        let (id, body) = (ObjectId::try_from(id)?, body(place)?);
        let object = Object::new(id.clone(), body, revision);
        catalogue.objects.insert(id, Arc::new(object));
    }
    let heads =
        snapshot.heads.into_iter().map(|head| ChangeHead::try_from(head.into()).map(Arc::new));
    let heads = heads.collect::<Result<Vec<_>, _>>()?;
    let version = |version: VersionV1| {
        let body = version.body.map(body).transpose()?;
        let hash = ContentHash(version.hash);
        Ok::<_, EnvelopeError>(Version {
            hash,
            revision: version.revision,
            bytes: version.bytes,
            body,
        })
    };
    let mut history = History::default();
    history.restorable_from = snapshot.restorable_from;
    for entry in snapshot.entries {
        let head = heads.get(entry.head as usize).ok_or_else(|| missing_value("a change set"))?;
        let restored = HistoryEntry {
            head: Arc::clone(head),
            object: entry.object.try_into()?,
            op: entry.op,
            before: entry.before.map(version).transpose()?,
            after: entry.after.map(version).transpose()?,
            patch: None,
        };
        history.push(entry.position, restored);
    }
    catalogue.history = history;
    for (id, revision, at_ms, digest) in snapshot.requests {
        let digest = ContentHash(digest);
        let request = AppliedRequest { revision, at: TimestampMs(at_ms), digest };
        catalogue.requests_by_revision.insert(revision, id);
        catalogue.requests.insert(id, request);
    }
    reference_index::rebuild(&mut catalogue);
    Ok(catalogue)
}
