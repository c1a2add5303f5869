//! The file of a set: `[magic][length u32][manifest][length u32][rows]...`.
//!
//! The node's own key encrypts each part. If the flow allows sensitive fields, the key of a row's
//! unit encrypts its cells first, so an erasure destroys them without a write to this file. The file
//! is only a cache: a reader that finds any fault gathers the set again.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::Path;

use bincode::config::standard;
use serde::Serialize;
use serde::de::DeserializeOwned;
use verdict_actors::RuntimeError;
use verdict_config::Code;
use verdict_config::definition::SetManifest;
use verdict_journal::{Journal, JournalError, files};
use verdict_learning::set::{SetRow, TrainingSet};

use crate::erasure::{is_erased, unit_id};
use crate::error::SetError;

const FILE_NAME: &str = "set";
const MAGIC: [u8; 12] = *b"VERDICTS\x01\0\0\0";
/// A part ends with the row that makes it larger than this many bytes.
const PART_BYTES: usize = 256 << 10;
/// The most memory that a forged length can make the decoder allocate.
const DECODED_BYTES_MAX: usize = 256 << 20;

/// A row. With sealed cells, its own are empty. Its context follows if the query has a `stage`, and
/// its provenance if it has a `classifier`.
type StoredRow = (SetRow, Option<Vec<u8>>);

fn encode(value: &impl Serialize) -> Result<Vec<u8>, RuntimeError> {
    bincode::serde::encode_to_vec(value, standard()).map_err(RuntimeError::internal)
}

/// Decodes a value from the start of some bytes, and moves past it.
fn decode<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    let config = standard().with_limit::<DECODED_BYTES_MAX>();
    let (value, read) = bincode::serde::decode_from_slice(bytes, config).ok()?;
    *bytes = bytes.get(read..)?;
    Some(value)
}

fn remove(path: &Path) -> Result<(), JournalError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(JournalError::io(path, &error))
        }
        _ => Ok(()),
    }
}

pub(super) fn store(
    journal: &Journal,
    folder: &Path,
    set: &TrainingSet,
    bytes_max: u64,
) -> Result<(), SetError> {
    let path = folder.join(FILE_NAME);
    files::make_folder(folder)?;
    remove(&path)?;
    let file = files::open_private(&path)?;
    let written = Writer { journal, path: &path, file, bytes: 0, bytes_max }.write_set(set);
    // This follows the creation of the keys. A later erasure finds them.
    let mut has_erased = false;
    for unit in set.all_rows().filter(|row| is_erased(journal, row)).filter_map(unit_id) {
        has_erased = true;
        journal.erase_sealing_key(unit)?;
    }
    if has_erased || written.is_err() {
        remove(&path)?;
    }
    if has_erased {
        let detail = "a unit of the set was erased meanwhile: the set must be gathered again";
        return Err(SetError { retryable: true, ..SetError::new(Code::UnitErased, detail) });
    }
    written
}

struct Writer<'a> {
    journal: &'a Journal,
    path: &'a Path,
    file: File,
    bytes: u64,
    bytes_max: u64,
}

impl Writer<'_> {
    fn write_set(mut self, set: &TrainingSet) -> Result<(), SetError> {
        self.write(&MAGIC)?;
        self.write_part(&serde_json::to_vec(&set.manifest).map_err(RuntimeError::internal)?)?;
        let has_sensitive = !set.manifest.query.training.sensitive.is_empty();
        let mut part = Vec::new();
        for row in set.all_rows() {
            let mut stored: StoredRow = (row.clone(), None);
            if has_sensitive && row.unit.is_some() {
                let cells = encode(&std::mem::take(&mut stored.0.cells))?;
                stored.1 =
                    Some(self.journal.seal(unit_id(row), &cells, &row.decision.to_le_bytes())?);
            }
            part.extend(encode(&stored)?);
            if set.manifest.query.stage.is_some() {
                part.extend(encode(&row.context)?);
            }
            if set.is_for_classifier() {
                part.extend(encode(&row.context.provenance)?);
            }
            if part.len() > PART_BYTES {
                self.write_part(&std::mem::take(&mut part))?;
            }
        }
        self.write_part(&part)
    }

    fn write_part(&mut self, plain: &[u8]) -> Result<(), SetError> {
        let sealed = self.journal.seal(None, plain, &MAGIC)?;
        self.write(&u32::try_from(sealed.len()).map_err(RuntimeError::internal)?.to_le_bytes())?;
        self.write(&sealed)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), SetError> {
        self.bytes += bytes.len() as u64;
        if self.bytes > self.bytes_max {
            let detail = format!(
                "the set needs more than {} bytes of disk: raise budget.disk_mib, or lower \
                 data.rows_max",
                self.bytes_max
            );
            return Err(SetError::new(Code::JobLimit, detail));
        }
        Ok(self.file.write_all(bytes).map_err(|error| JournalError::io(self.path, &error))?)
    }
}

pub(super) fn load(journal: &Journal, folder: &Path) -> Result<Option<TrainingSet>, SetError> {
    let path = folder.join(FILE_NAME);
    let file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(|error| JournalError::io(&path, &error))?,
    };
    let set = read_set(journal, &mut BufReader::new(file));
    if set.is_none() {
        tracing::info!(file = %path.display(), "a training set is corrupted or has an erased unit: it is deleted");
        remove(&path)?;
    }
    Ok(set)
}

fn read_set(journal: &Journal, file: &mut impl Read) -> Option<TrainingSet> {
    read_array(file).filter(|magic| *magic == MAGIC)?;
    let manifest: SetManifest = serde_json::from_slice(&read_part(journal, file)?).ok()?;
    let mut set = TrainingSet { manifest, rows: Vec::new(), unlabelled: Vec::new() };

    // The hash detects a missing part.
    while let Some(part) = read_part(journal, file) {
        let mut rest = &part[..];
        while !rest.is_empty() {
            let (mut row, sealed): StoredRow = decode(&mut rest)?;
            if let Some(sealed) = sealed {
                row.cells =
                    decode(&mut &journal.unseal(&sealed, &row.decision.to_le_bytes())?[..])?;
            }
            if set.manifest.query.stage.is_some() {
                row.context = decode(&mut rest)?;
            }
            if set.is_for_classifier() {
                row.context.provenance = decode(&mut rest)?;
            }
            set.push(row);
        }
    }

    let is_whole = set.content_hash() == set.manifest.content_hash;
    let has_erased = set.all_rows().any(|row| is_erased(journal, row));
    (is_whole && !has_erased).then_some(set)
}

fn read_array<const N: usize>(file: &mut impl Read) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact(&mut bytes).ok().map(|()| bytes)
}

fn read_part(journal: &Journal, file: &mut impl Read) -> Option<Vec<u8>> {
    let (length, mut sealed) = (u32::from_le_bytes(read_array(file)?), Vec::new());
    file.take(length.into()).read_to_end(&mut sealed).ok()?;
    if sealed.len() != length as usize {
        return None;
    }
    journal.unseal(&sealed, &MAGIC)
}
