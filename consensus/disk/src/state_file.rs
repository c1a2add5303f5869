//! A small file of a node's state, which is read and replaced as a whole.
//!
//! The type checks the file and reports its corruption. The file's owner supplies the parser, because
//! the stored types live in higher crates. [`crate::state_files`] is the table of all such files.

use std::borrow::Cow;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::text_checksum::Syntax;
use crate::{Access, Durability, write_atomically};

/// The check that a file must pass before its owner parses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    /// The first line has the CRC-32 of the text. Files of earlier releases lack it.
    Text,
    /// The first field has the CRC-32 of the JSON. Files of earlier releases lack it.
    Json,
    /// Like [`Self::Json`], and the field `version` equals [`StateFile::version`].
    VersionedJson,
    /// The file ends with the CRC-32 of its body.
    Crc32,
    /// The file ends with the SHA-256 of its body.
    Sha256,
}

/// A node's reaction to a corrupted file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnDamage {
    /// The node does not start, because no substitute for the content is safe.
    Stop,
    /// The node continues, and logs a warning with this effect.
    Continue(&'static str),
}

/// The places outside its node that get a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replication {
    /// None.
    Local,
    /// The journal's copy on another member.
    Copy,
    /// That copy, and the backups of the journal.
    CopyAndBackup,
}

/// The description of a small state file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateFile {
    /// The usual folder below the state folder. `*` stands for any name.
    pub folder: &'static str,
    /// The name, or a pattern with `*` for files that [`Self::read_at`] reads.
    pub name: &'static str,
    /// The newest version of the format.
    pub version: u32,
    /// The size above which the file counts as corrupted.
    pub bytes_max: u64,
    /// How corruption is detected.
    pub check: Check,
    /// What corruption causes.
    pub on_damage: OnDamage,
    /// Where the file is sent.
    pub replication: Replication,
}

/// The result of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stored<T> {
    /// The file does not exist.
    Absent,
    /// The file's content.
    Intact(T),
    /// The file is unusable. The read has logged that.
    Corrupted,
}

impl<T> Stored<T> {
    /// Returns the content of an intact file.
    pub fn intact(self) -> Option<T> {
        match self {
            Self::Intact(value) => Some(value),
            Self::Absent | Self::Corrupted => None,
        }
    }

    /// Returns whether the file is unusable.
    pub const fn is_corrupted(&self) -> bool {
        matches!(self, Self::Corrupted)
    }
}

/// An error of a state file.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The file system failed.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The content is corrupted.
    #[error("{} is corrupted: {detail}", .path.display())]
    Corrupted {
        /// The file.
        path: PathBuf,
        /// The check that failed.
        detail: String,
    },
}

impl StateFile {
    /// Returns the file's path in a folder.
    #[must_use]
    pub fn path(&self, folder: &Path) -> PathBuf {
        folder.join(self.name)
    }

    /// Reads the file, and leaves errors of the file system to the caller.
    ///
    /// # Errors
    /// The file system fails, or a file with [`OnDamage::Stop`] is corrupted.
    pub fn try_read<T>(
        &self,
        folder: &Path,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Result<Stored<T>, StateError> {
        match self.load(&self.path(folder), parse) {
            Err(error @ StateError::Corrupted { .. }) if self.on_damage != OnDamage::Stop => {
                self.report(&error);
                Ok(Stored::Corrupted)
            }
            result => result,
        }
    }

    /// Reads a file with [`OnDamage::Continue`]. An unreadable file counts as corrupted.
    pub fn read<T>(
        &self,
        folder: &Path,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Stored<T> {
        self.read_at(&self.path(folder), parse)
    }

    /// Like [`Self::read`], for a file whose name the caller chooses.
    pub fn read_at<T>(
        &self,
        path: &Path,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Stored<T> {
        debug_assert_ne!(self.on_damage, OnDamage::Stop, "{} needs try_read", self.name);

        self.load(path, parse).unwrap_or_else(|error| {
            self.report(&error);
            Stored::Corrupted
        })
    }

    /// Replaces the file atomically and durably. Only its owner can read it.
    ///
    /// # Errors
    /// The file system fails.
    pub fn write(&self, folder: &Path, body: &[u8]) -> Result<(), StateError> {
        self.write_at(&self.path(folder), body)
    }

    /// Like [`Self::write`], with a value as JSON.
    ///
    /// # Errors
    /// The file system fails, or JSON cannot represent the value.
    pub fn write_json(&self, folder: &Path, value: &impl Serialize) -> Result<(), StateError> {
        match serde_json::to_vec(value) {
            Ok(body) => self.write(folder, &body),
            Err(error) => Err(io_error(&self.path(folder), error.into())),
        }
    }

    /// Like [`Self::write`], for a file whose name the caller chooses.
    ///
    /// # Errors
    /// The file system fails.
    pub fn write_at(&self, path: &Path, body: &[u8]) -> Result<(), StateError> {
        let temporary = path.with_added_extension("tmp");

        write_atomically(path, &temporary, &self.encode(body), Access::Owner, Durability::Full)
            .map_err(|source| io_error(path, source))
    }

    /// Writes in place and without a sync. The body must not be shorter than the previous one.
    ///
    /// # Errors
    /// The file system fails.
    pub fn overwrite(&self, folder: &Path, body: &[u8]) -> Result<(), StateError> {
        let path = self.path(folder);
        let opened =
            OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path);

        opened
            .and_then(|file| file.write_all_at(&self.encode(body), 0))
            .map_err(|source| io_error(&path, source))
    }

    /// Returns the file's bytes: the body and its checksum.
    #[must_use]
    pub fn encode(&self, body: &[u8]) -> Vec<u8> {
        match self.check {
            Check::Text => Syntax::Text.encode(body),
            Check::Json | Check::VersionedJson => Syntax::Json.encode(body),
            Check::Crc32 => [body, &crc32fast::hash(body).to_le_bytes()].concat(),
            Check::Sha256 => [body, &Sha256::digest(body)[..]].concat(),
        }
    }

    /// Returns the body of a file's bytes.
    ///
    /// # Errors
    /// The check that has failed.
    pub fn decode<'a>(&self, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, String> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }

        let body = match self.check {
            Check::Text => Syntax::Text.decode(bytes),
            Check::Json | Check::VersionedJson => Syntax::Json.decode(bytes),
            Check::Crc32 => self.strip_checksum(bytes, size_of::<u32>()),
            Check::Sha256 => self.strip_checksum(bytes, Sha256::output_size()),
        };
        let body = body.ok_or("the checksum does not match")?;

        if self.check == Check::VersionedJson {
            let Versioned { version } = parse_json(&body)?;
            if version != self.version {
                return Err(format!("version {version} is not known to this program"));
            }
        }

        Ok(body)
    }

    /// Gives a file of an earlier release its checksum, atomically. A file that is absent, or
    /// visibly corrupted, stays as it is: its owner reports that.
    ///
    /// # Errors
    /// The write fails.
    pub fn add_checksum(&self, folder: &Path) -> Result<(), StateError> {
        let Ok(Some(bytes)) = self.read_bytes(&self.path(folder)) else { return Ok(()) };

        let lacks_checksum = self.decode(&bytes).is_ok_and(|body| *body == *bytes);
        let is_well_formed = match self.check {
            Check::Text => str::from_utf8(&bytes).is_ok(),
            _ => parse_json::<IgnoredAny>(&bytes).is_ok(),
        };
        if lacks_checksum && is_well_formed { self.write(folder, &bytes) } else { Ok(()) }
    }

    /// Returns what the file's corruption causes, for a message.
    #[must_use]
    pub const fn effect(&self) -> &'static str {
        match self.on_damage {
            OnDamage::Stop => "the node does not start",
            OnDamage::Continue(effect) => effect,
        }
    }

    fn load<T>(
        &self,
        path: &Path,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Result<Stored<T>, StateError> {
        let Some(bytes) = self.read_bytes(path)? else { return Ok(Stored::Absent) };

        match self.decode(&bytes).and_then(|body| parse(&body)) {
            Ok(value) => Ok(Stored::Intact(value)),
            Err(detail) => Err(StateError::Corrupted { path: path.to_owned(), detail }),
        }
    }

    fn read_bytes(&self, path: &Path) -> Result<Option<Vec<u8>>, StateError> {
        if path.metadata().is_ok_and(|file| file.len() > self.bytes_max) {
            let detail = "it is too long".to_owned();
            return Err(StateError::Corrupted { path: path.to_owned(), detail });
        }

        match fs::read(path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(source) => Err(io_error(path, source)),
        }
    }

    fn strip_checksum<'a>(&self, bytes: &'a [u8], length: usize) -> Option<Cow<'a, [u8]>> {
        let body = &bytes[..bytes.len().checked_sub(length)?];

        (self.encode(body) == bytes).then_some(Cow::Borrowed(body))
    }

    fn report(&self, error: &StateError) {
        tracing::warn!(%error, effect = self.effect(), "a state file is unusable: check the disk");
    }
}

fn io_error(path: &Path, source: io::Error) -> StateError {
    StateError::Io { path: path.to_owned(), source }
}

/// Parses a body of JSON.
///
/// # Errors
/// The position of the error. It quotes no content, which may be a secret.
pub fn parse_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    serde_json::from_slice(body).map_err(|error| {
        format!("unexpected content at line {}, column {}", error.line(), error.column())
    })
}

/// Parses a body that is the text of one value, such as a number.
///
/// # Errors
/// The body is no such text.
pub fn parse_text<T: FromStr>(body: &[u8]) -> Result<T, String> {
    let value = str::from_utf8(body).ok().and_then(|text| text.parse().ok());

    value.ok_or_else(|| "unexpected content".to_owned())
}

/// Parses a body of `N` little-endian numbers.
///
/// # Errors
/// The body has another length.
pub fn parse_numbers<const N: usize>(body: &[u8]) -> Result<[u64; N], String> {
    let (words, rest) = body.as_chunks::<8>();

    match <[[u8; 8]; N]>::try_from(words) {
        Ok(words) if rest.is_empty() => Ok(words.map(u64::from_le_bytes)),
        _ => Err(format!("expected {N} numbers")),
    }
}

#[cfg(test)]
mod tests;
