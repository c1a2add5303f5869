//! The files of a journal, for its copy, its archive and its backups.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};
use verdict_disk::{Replication, state_files};

use super::core::JournalCore;
use super::{Journal, JournalError, JournalId, Place, files, segment};

/// How a file of a journal changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileKind {
    /// Keys. With them, the other files reveal sensitive fields.
    Key,
    /// A small file that is replaced or extended.
    State,
    /// A file that never has another content under its name.
    Fixed,
    /// Such a file that only the archive has.
    Evicted,
    /// A segment that is not compacted. It only grows.
    Growing,
}

/// A file of a journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalFile {
    /// The path within the journal's folder.
    pub name: String,
    /// The size.
    pub bytes: u64,
    /// How it changes.
    pub kind: FileKind,
}

impl JournalCore {
    pub fn note_change(&self) {
        self.changes.fetch_add(1, Ordering::Release);
    }

    /// Leaves the folder of a copy to its pushes, and to a later opening while this one has readers.
    pub fn detach_copy(&self) {
        self.keys.detach();
        let _ = std::fs::remove_file(self.folder.join(segment::OVERLAY_NAME));
        *self.lock.lock() = None;
    }
}

impl Journal {
    /// Returns the journal's identity.
    #[must_use]
    pub fn id(&self) -> JournalId {
        self.core().shelf.journal
    }

    /// Returns the number of segments.
    #[must_use]
    pub fn segment_count(&self) -> usize {
        self.core().segments.read().len()
    }

    /// Returns the number of changes of closed segments.
    #[must_use]
    pub fn segments_version(&self) -> u64 {
        self.core().segments.read().version()
    }

    /// Returns the closed segments that have changed since a version; `None` if it is too old.
    #[must_use]
    pub fn changed_segments(&self, version: u64) -> Option<BTreeSet<u64>> {
        self.core().segments.read().changed_since(version)
    }

    /// Returns the closed segments that leave the disk next, oldest first.
    #[must_use]
    pub fn oldest_local_segments(&self, count: usize) -> Vec<u64> {
        self.core().local_segments().take(count).map(|segment| segment.number).collect()
    }

    /// Returns whether this handle has a clone.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.handle) > 1
    }

    /// Returns a place before which everything survives a machine crash. It was the end at the call.
    ///
    /// # Errors
    /// [`JournalError::Failed`].
    pub async fn sync_to_end(&self) -> Result<Place, JournalError> {
        let end = self.places().end;
        self.sync_all_written().await.map(|()| end)
    }

    /// Returns a number that changes with [`Self::files`], apart from the keys of units and the growth
    /// of the active segment.
    #[must_use]
    pub fn files_version(&self) -> u64 {
        let core = self.core();
        core.changes.load(Ordering::Acquire) + core.flows.changes() + core.keys.window_key_changes()
    }

    /// Returns the files that the frames before `end` need, each after those that it needs, and the
    /// newest segment first. Windows have a file of their own. Upkeep may delete a listed file at any
    /// time. Blocking.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn files(&self, end: Place) -> Result<Vec<JournalFile>, JournalError> {
        self.files_of(&self.core().newest_first(), end)
    }

    /// Returns what [`Self::files`] does, but only of some segments.
    pub(crate) fn files_of(
        &self,
        segments: &[Arc<segment::Segment>],
        end: Place,
    ) -> Result<Vec<JournalFile>, JournalError> {
        let folder = self.folder();
        // A manifest that is renamed meanwhile would be missing.
        let frozen = self.flows().freeze();
        let flows = files::names(&folder.join("flows"))?.into_iter();
        let flows = flows.filter(|name| !name.ends_with(".tmp"));
        let mut flows: Vec<_> = flows.map(|it| (format!("flows/{it}"), FileKind::Fixed)).collect();
        flows.sort_by_key(|(name, _)| name.ends_with(".flow"));
        let keys = ["keys/master", "keys/windows", "keys/units"].map(|it| (it, FileKind::Key));
        let state = state_files::ALL
            .iter()
            .filter(|file| file.replication == Replication::CopyAndBackup)
            .map(|file| file.name)
            .chain(["tombstones"])
            .map(|name| (name, FileKind::State));
        let small = keys.into_iter().chain(state).map(|(name, kind)| (name.to_owned(), kind));
        let found = |(name, kind): (String, FileKind)| {
            Some(JournalFile { bytes: folder.join(&name).metadata().ok()?.len(), name, kind })
        };
        let mut listed: Vec<JournalFile> = small.chain(flows).filter_map(found).collect();
        drop(frozen);
        for segment in segments.iter().filter(|segment| segment.number <= end.segment()) {
            let packed = segment.with_pack(|pack| {
                let kind = if pack.is_local() { FileKind::Fixed } else { FileKind::Evicted };
                vec![
                    (pack.name.blocks(), pack.summary.bytes, kind),
                    (pack.name.index(), pack.index.file_bytes(), FileKind::Fixed),
                ]
            });
            let is_last = segment.number == end.segment();
            let bytes = if is_last { end.offset().into() } else { segment.length() };
            let plain = || vec![(segment::name(segment.number), bytes, FileKind::Growing)];
            let of_segment = packed.unwrap_or_else(plain).into_iter();
            listed.extend(of_segment.map(|(name, bytes, kind)| JournalFile { name, bytes, kind }));
        }
        Ok(listed)
    }
}
