//! The start of a store: the files of the shards, and then the logs.
//!
//! Only wrong checksums and missing bytes count as corruption. Valid frames that this program cannot
//! read come from a newer one, and the store refuses to open.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use verdict_config::settings::ExperimentsSettings;
use verdict_experiments::event::SHARDS;
use verdict_experiments::table::Table;

use super::{RowStore, Shard, Slot};
use crate::error::RowsError;
use crate::folder::{Folder, Manifest, ShardFile, log_name};
use crate::frame;
use crate::log::Log;
use crate::record::Record;

struct Recovery<'a> {
    folder: &'a Folder,
    settings: &'a ExperimentsSettings,
    shards: Vec<Shard>,
    corrupted: BTreeSet<u16>,
    /// The number of the last record that was read.
    sequence: u64,
}

impl Recovery<'_> {
    fn replay(&mut self, number: u16, record: Record) -> Result<(), RowsError> {
        let shard = &mut self.shards[usize::from(number)];
        match record {
            Record::Table(change) => {
                shard.table.replay(&change).map_err(|_| self.folder.newer())?
            }
            Record::Metadata(metadata) => shard.metadata = metadata,
            Record::Clear => shard.clear(self.settings),
        }
        shard.needs_snapshot |= shard.table.take_has_deleted();
        Ok(())
    }

    fn read_shard(&mut self, number: u16, file: &ShardFile) -> Result<(), RowsError> {
        let mut bytes = self.folder.read(&file.name(number))?;
        bytes.truncate(usize::try_from(file.bytes).unwrap_or(usize::MAX));
        let (payloads, mut is_intact) = frame::read_all(&bytes);
        self.shards.push(Shard {
            number,
            table: Table::new(self.settings.unit_events_max),
            metadata: Vec::new(),
            unflushed: Vec::new(),
            sequence: file.sequence,
            needs_snapshot: false,
        });
        for payload in payloads {
            for (shard, record) in Record::read_all(payload).ok_or_else(|| self.folder.newer())? {
                is_intact &= shard == number;
                if shard == number {
                    self.replay(number, record)?;
                }
            }
        }
        if !is_intact || bytes.len() as u64 != file.bytes {
            self.corrupted.insert(number);
        }
        Ok(())
    }

    /// Replays the logs, and returns the number of the last one.
    fn read_logs(&mut self, manifest: &Manifest) -> Result<u64, RowsError> {
        let (mut last, mut has_first) = (manifest.log, manifest.log == 0);
        for number in self.folder.logs()?.into_iter().filter(|number| *number >= manifest.log) {
            let bytes = self.folder.read(&log_name(number))?;
            // A killed process may have written records that it did not sync.
            self.folder.write(&log_name(number), bytes.len() as u64, &[])?;
            for payload in frame::read_all(&bytes).0 {
                has_first |= number == manifest.log;
                self.read_frame(payload)?;
            }
            last = number;
        }
        let flushed = manifest.shards.iter().map(|file| file.sequence).max().unwrap_or(0);
        if !has_first || self.sequence < flushed {
            self.corrupted.extend(0..SHARDS);
        }
        self.sequence = self.sequence.max(flushed);
        Ok(last)
    }

    fn read_frame(&mut self, payload: &[u8]) -> Result<(), RowsError> {
        let (before, records) = payload.split_first_chunk().ok_or_else(|| self.folder.newer())?;
        let mut sequence = u64::from_le_bytes(*before);
        if sequence > self.sequence {
            // The missing records may belong to any shard.
            self.corrupted.extend(0..SHARDS);
        }
        for (number, record) in Record::read_all(records).ok_or_else(|| self.folder.newer())? {
            sequence = sequence.saturating_add(1);
            let shard = &mut self.shards[usize::from(number)];
            if sequence > shard.sequence {
                shard.sequence = sequence;
                record.write(number, &mut shard.unflushed);
                self.replay(number, record)?;
            }
        }
        self.sequence = self.sequence.max(sequence);
        Ok(())
    }
}

impl RowStore {
    /// Opens the store in a folder, or creates it. The caller holds the lock of the state folder.
    ///
    /// # Errors
    /// [`RowsError::Newer`] or [`RowsError::Io`]. Corruption is no error: see
    /// [`Self::corrupted_shards`].
    pub fn open(path: &Path, settings: &ExperimentsSettings) -> Result<Self, RowsError> {
        let folder = Folder::open(path)?;
        let (manifest, is_intact) = folder.read_manifest()?;
        let mut recovery = Recovery {
            folder: &folder,
            settings,
            shards: Vec::new(),
            corrupted: (0..SHARDS).filter(|_| !is_intact).collect(),
            sequence: manifest.sequence,
        };
        for (number, file) in (0..).zip(&manifest.shards) {
            recovery.read_shard(number, file)?;
        }
        let last_log = recovery.read_logs(&manifest)?;
        let Recovery { mut shards, corrupted, sequence, .. } = recovery;
        if !corrupted.is_empty() {
            tracing::error!(folder = %path.display(), shards = ?corrupted, "rows corrupted");
        }
        let log = Log::create(&folder, last_log.saturating_add(1), sequence)?;
        for shard in &mut shards {
            log.unflushed_bytes.fetch_add(shard.unflushed.len() as u64, Ordering::Relaxed);
            if corrupted.contains(&shard.number) {
                shard.metadata.clear();
                shard.needs_snapshot = true;
            }
        }
        let slot = |shard| Slot {
            shard: Mutex::new(shard),
            rows: 0.into(),
            memory_bytes: 0.into(),
            unexposed_rows: 0.into(),
            unexposed_bytes: 0.into(),
        };
        let store = Self {
            folder,
            settings: settings.clone(),
            slots: shards.into_iter().map(slot).collect(),
            log,
            manifest: Mutex::new(manifest),
            file_bytes: AtomicU64::new(0),
            needs_purge: AtomicBool::new(false),
            purged: Mutex::new(None),
            designs: Mutex::new(None),
            corrupted: corrupted.into_iter().collect(),
        };
        store.flush_from(0).map(|()| store)
    }

    /// Returns the shards that had lost data when the store opened, without blocking. They keep the
    /// rows that were readable. Their metadata is empty, also after a further restart.
    #[must_use]
    pub fn corrupted_shards(&self) -> Vec<u16> {
        self.corrupted.clone()
    }
}
