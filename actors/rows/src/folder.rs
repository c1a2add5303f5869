//! The folder of the store, and the manifest that says which bytes in it are valid.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use verdict_experiments::event::SHARDS;

use crate::error::RowsError;
use crate::frame;
use crate::record::{deserialise, serialise};

/// The format of all files and of exported pieces.
pub(crate) const FORMAT: u8 = 1;
const MANIFEST: &str = "manifest";
const NEXT_MANIFEST: &str = "manifest.next";
const PAGE_BYTES: usize = 4_096;

/// The state of the folder at the last flush.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The number of the first log; 0 before there is one.
    pub log: u64,
    /// The number of the last record before that log.
    pub sequence: u64,
    pub shards: Vec<ShardFile>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct ShardFile {
    pub generation: u64,
    /// The valid bytes. A flush that did not finish may have left more.
    pub bytes: u64,
    pub snapshot_bytes: u64,
    /// The number of the last record that the file includes.
    pub sequence: u64,
}

impl ShardFile {
    pub(crate) fn name(&self, shard: u16) -> String {
        format!("shard-{shard:02}-{}", self.generation)
    }
}

pub(crate) fn log_name(number: u64) -> String {
    format!("log-{number}")
}

fn parse_number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|number| *number < u64::MAX / 2)
}

fn parse_log_name(name: &str) -> Option<u64> {
    parse_number(name.strip_prefix("log-")?)
}

fn parse_shard_name(name: &str) -> Option<(usize, u64)> {
    let (shard, generation) = name.strip_prefix("shard-")?.split_once('-')?;
    let shard = shard.parse().ok().filter(|shard| *shard < usize::from(SHARDS))?;
    Some((shard, parse_number(generation)?))
}

/// The folder. Only its owner can read it.
#[derive(Debug)]
pub(crate) struct Folder {
    pub path: PathBuf,
    handle: File,
}

impl Folder {
    pub(crate) fn open(path: &Path) -> Result<Self, RowsError> {
        let open = || {
            DirBuilder::new().recursive(true).mode(0o700).create(path)?;
            File::open(path.join(".."))?.sync_all()?;
            File::open(path)
        };
        Ok(Self { path: path.to_owned(), handle: open().map_err(RowsError::io(path))? })
    }

    pub(crate) fn newer(&self) -> RowsError {
        RowsError::Newer(self.path.display().to_string())
    }

    /// Makes the names in the folder durable.
    pub(crate) fn sync(&self) -> Result<(), RowsError> {
        self.handle.sync_all().map_err(RowsError::io(&self.path))
    }

    fn names(&self) -> Result<Vec<String>, RowsError> {
        let entries = fs::read_dir(&self.path).map_err(RowsError::io(&self.path))?;
        let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        names.collect::<Result<_, _>>().map_err(RowsError::io(&self.path))
    }

    /// Returns the numbers of the logs, ascending.
    pub(crate) fn logs(&self) -> Result<Vec<u64>, RowsError> {
        let mut logs: Vec<u64> = self.names()?.iter().filter_map(|n| parse_log_name(n)).collect();
        logs.sort_unstable();
        Ok(logs)
    }

    /// Reads a file. A missing one is empty.
    pub(crate) fn read(&self, name: &str) -> Result<Vec<u8>, RowsError> {
        let path = self.path.join(name);
        match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            other => other.map_err(RowsError::io(&path)),
        }
    }

    /// Replaces a file's content from `offset` on, and syncs the file.
    pub(crate) fn write(&self, name: &str, offset: u64, bytes: &[u8]) -> Result<File, RowsError> {
        let path = self.path.join(name);
        let write = || {
            let mut options = OpenOptions::new();
            let file = options.write(true).create(true).truncate(false).mode(0o600).open(&path)?;
            file.set_len(offset)?;
            file.write_all_at(bytes, offset)?;
            file.sync_data().map(|()| file)
        };
        write().map_err(RowsError::io(&path))
    }

    /// Reads the manifest, or creates the first one. If it is lost, the result names the files that
    /// are there, with false.
    pub(crate) fn read_manifest(&self) -> Result<(Manifest, bool), RowsError> {
        let bytes = self.read(MANIFEST)?;
        if let Some(payload) = frame::read_all(&bytes).0.first() {
            let manifest = payload.strip_prefix(&[FORMAT]).and_then(deserialise::<Manifest>);
            let manifest = manifest.filter(|manifest| manifest.shards.len() == usize::from(SHARDS));
            return Ok((manifest.ok_or_else(|| self.newer())?, true));
        }
        let shards = vec![ShardFile::default(); usize::from(SHARDS)];
        let mut manifest = Manifest { log: 0, sequence: 0, shards };
        let mut is_new = bytes.is_empty() && self.logs()?.is_empty();
        for (shard, generation) in self.names()?.iter().filter_map(|name| parse_shard_name(name)) {
            let file = &mut manifest.shards[shard];
            // A newer generation beside an older one may be incomplete.
            if file.bytes == 0 || generation < file.generation {
                *file = ShardFile { generation, bytes: u64::MAX, ..*file };
            }
            is_new = false;
        }
        if is_new {
            self.prepare_manifest(&manifest)?;
            self.switch_manifest()?;
        }
        Ok((manifest, is_new))
    }

    /// Writes the next manifest, twice and on separate pages: all shards depend on it.
    pub(crate) fn prepare_manifest(&self, manifest: &Manifest) -> Result<(), RowsError> {
        let mut bytes = Vec::new();
        frame::write(&serialise(&(FORMAT, manifest)), &mut bytes);
        bytes.resize(bytes.len().next_multiple_of(PAGE_BYTES), 0);
        self.write(NEXT_MANIFEST, 0, &bytes.repeat(2))?;
        self.sync()
    }

    /// Makes the prepared manifest the valid one.
    pub(crate) fn switch_manifest(&self) -> Result<(), RowsError> {
        let path = self.path.join(MANIFEST);
        fs::rename(self.path.join(NEXT_MANIFEST), &path).map_err(RowsError::io(&path))?;
        self.sync()
    }

    /// Deletes the logs and the files of shards that the manifest does not name.
    pub(crate) fn delete_unused(&self, manifest: &Manifest) -> Result<(), RowsError> {
        let is_unused = |(shard, generation): (usize, u64)| {
            manifest.shards[shard].generation != generation || manifest.shards[shard].bytes == 0
        };
        for name in self.names()? {
            let is_old_log = parse_log_name(&name).is_some_and(|log| log < manifest.log);
            if is_old_log || parse_shard_name(&name).is_some_and(is_unused) {
                let path = self.path.join(name);
                fs::remove_file(&path).map_err(RowsError::io(&path))?;
            }
        }
        Ok(())
    }
}
