//! The manifest of a stored flow: its record template, and the chunks of each of its objects.
//!
//! A manifest's name is the SHA-256 of its JSON. Its file has the JSON twice, because one flipped
//! bit would otherwise make every record of the flow unreadable.

use std::path::Path;

use serde::{Deserialize, Serialize};
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::ContentHash;
use verdict_decisions::RecordTemplate;

use crate::JournalError;

/// Format version of the manifests that this program writes.
pub const VERSION: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
pub struct Manifest {
    pub version: u32,
    /// Hash of the compiled flow. Records that are not compact name only this one.
    pub compiled: ContentHash,
    #[serde(serialize_with = "write_hex", deserialize_with = "read_hex")]
    pub template: Vec<u8>,
    pub objects: Vec<ObjectEntry>,
}

/// One catalogue object of a stored flow.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ObjectEntry {
    pub id: ObjectId,
    /// The revision that last changed it. Responses name rule sets with it.
    pub revision: u64,
    /// Hash of the whole value.
    pub hash: ContentHash,
    pub chunks: Vec<Chunk>,
}

/// A part of a value, stored in a file named by its hash.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Chunk {
    pub hash: ContentHash,
    pub bytes: u64,
}

impl Manifest {
    /// Returns the manifest's hash and the content of its file.
    pub fn encode(&self) -> Result<(ContentHash, Vec<u8>), JournalError> {
        let mut json =
            serde_json::to_vec(self).map_err(|error| JournalError::Failed(error.to_string()))?;
        json.push(b'\n');
        Ok((ContentHash::of(&json), json.repeat(2)))
    }

    /// Reads the first intact copy in a file.
    pub fn read(path: &Path, hash: ContentHash) -> Result<Self, JournalError> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let bytes = std::fs::read(path).map_err(|error| JournalError::io(path, &error))?;
        let (first, second) = bytes.split_at(bytes.len() / 2);
        // The halves survive a corrupted line break, and the lines survive a changed length.
        let lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let intact =
            [first, second].into_iter().chain(lines).find(|copy| ContentHash::of(copy) == hash);
        let json = intact
            .ok_or_else(|| JournalError::corrupted(path, 0, "neither copy matches its hash"))?;
        let invalid =
            |error: serde_json::Error| JournalError::corrupted(path, 0, error.to_string());
        let Versioned { version } = serde_json::from_slice(json).map_err(invalid)?;
        if version > VERSION {
            let folder = path.display().to_string();
            return Err(JournalError::Newer { folder, found: version, known: VERSION });
        }
        serde_json::from_slice(json).map_err(invalid)
    }

    pub fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.objects.iter().flat_map(|object| &object.chunks)
    }

    /// Returns the name of the flow, and those of the flows whose windows it reads.
    pub fn flow_names(&self) -> Vec<String> {
        let flows = self.objects.iter().filter(|object| object.id.kind == ObjectKind::Flow);
        flows.map(|object| object.id.name.as_str().to_owned()).collect()
    }

    pub fn record_template(&self, hash: ContentHash) -> RecordTemplate {
        RecordTemplate::new(hash.0, self.template.clone())
    }
}

fn write_hex<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&hex::encode(bytes))
}

fn read_hex<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    hex::decode(String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

/// Returns `HASH.flow`, or `HASH-SEGMENT.flow` for a flow whose last record is known.
pub fn file_name(hash: ContentHash, last_segment: Option<u64>) -> String {
    match last_segment {
        Some(segment) => format!("{hash}-{segment}.flow"),
        None => format!("{hash}.flow"),
    }
}

/// Reverses [`file_name`].
pub fn parse_file_name(name: &str) -> Option<(ContentHash, Option<u64>)> {
    let stem = name.strip_suffix(".flow")?;
    match stem.split_once('-') {
        Some((hash, segment)) => Some((parse_hash(hash)?, Some(segment.parse().ok()?))),
        None => Some((parse_hash(stem)?, None)),
    }
}

pub fn parse_hash(text: &str) -> Option<ContentHash> {
    let mut hash = ContentHash::default();
    hex::decode_to_slice(text, &mut hash.0).ok().map(|()| hash)
}
