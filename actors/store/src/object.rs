//! The interface of both kinds of stores.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;

/// An object in a store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Object {
    /// Its whole name, without the prefix of the settings.
    pub name: String,
    /// Its size.
    pub bytes: u64,
}

/// Error of a store. Its text has no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store works, and has no object of this name.
    #[error("the store has no object {0}")]
    Absent(String),
    /// Any other failure, with its cause.
    #[error("{0}")]
    Failed(String),
}

impl StoreError {
    pub(crate) fn at(place: impl std::fmt::Display, cause: impl std::fmt::Display) -> Self {
        Self::Failed(format!("{place}: {cause}"))
    }
}

impl From<verdict_journal::JournalError> for StoreError {
    fn from(error: verdict_journal::JournalError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// The content of a new object.
#[derive(Clone, Copy)]
pub(crate) enum Content<'a> {
    Bytes(&'a [u8]),
    /// A piece of a file.
    File {
        file: &'a File,
        start: u64,
        bytes: u64,
    },
}

impl<'a> Content<'a> {
    pub fn bytes(self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::File { bytes, .. } => bytes,
        }
    }

    /// Returns a reader from its beginning.
    pub fn reader(self) -> io::Result<Box<dyn Read + 'a>> {
        match self {
            Self::Bytes(bytes) => Ok(Box::new(bytes)),
            Self::File { mut file, start, bytes } => {
                file.seek(SeekFrom::Start(start))?;
                Ok(Box::new(file.take(bytes)))
            }
        }
    }
}

/// The target of a download, which may have to begin again.
pub(crate) trait Output: Write {
    fn restart(&mut self) -> io::Result<()>;
}

impl Output for Vec<u8> {
    fn restart(&mut self) -> io::Result<()> {
        self.clear();
        Ok(())
    }
}

impl Output for File {
    fn restart(&mut self) -> io::Result<()> {
        self.set_len(0).and_then(|()| self.rewind())
    }
}

/// A folder or a bucket. [`crate::Store`] has checked the names.
pub(crate) trait Backend: Send + Sync {
    fn put(&self, name: &str, content: Content<'_>) -> Result<(), StoreError>;
    fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        output: &mut dyn Output,
    ) -> Result<(), StoreError>;
    fn list(&self, prefix: &str) -> Result<Vec<Object>, StoreError>;
    fn delete(&self, name: &str) -> Result<(), StoreError>;
}
