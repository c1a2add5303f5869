//! The segments of a journal, with the indexes across them.
//!
//! One lock covers all of it. So each closed segment with ids is at any time either in a file of the
//! id index or among the unindexed segments, and a lookup misses none.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;

use super::id_file::{EXTENSION, IdFile};
use super::segment::Segment;
use super::segment_tree::{Extent, SegmentTree};
use super::sidecar::IdKind;
use super::{IMPORT_PREFIX, JournalError, files};

/// A reader that misses more changes than these lists all segments again.
const CHANGES_KEPT: usize = 1_024;

/// The index of one kind of ids.
#[derive(Default)]
pub struct IdIndex {
    pub files: Vec<Arc<IdFile>>,
    /// The closed segments that may have ids, and that no file covers.
    pub unindexed: BTreeMap<u64, Arc<Segment>>,
}

/// Segments, oldest first. The last one is active.
#[derive(Default)]
pub struct SegmentList {
    segments: Vec<Arc<Segment>>,
    pub tree: SegmentTree,
    ids: [IdIndex; 2],
    /// For each flow, the number of compacted segments that have it.
    packed_flows: BTreeMap<String, i64>,
    /// The segments of the last changes, newest first.
    changed: VecDeque<u64>,
    version: u64,
}

impl std::ops::Deref for SegmentList {
    type Target = [Arc<Segment>];

    fn deref(&self) -> &Self::Target {
        &self.segments
    }
}

impl SegmentList {
    /// Opens the files of the id index, and deletes those that are unfinished or corrupted.
    pub fn open(folder: &Path, segments: Vec<Arc<Segment>>) -> Result<Self, JournalError> {
        let mut list = Self::default();
        let names = files::names(folder)?;
        for kind in IdKind::ALL {
            for name in names.iter().filter(|name| name.starts_with(kind.file_prefix())) {
                let path = folder.join(name);
                match IdFile::open(path.clone()).filter(|_| name.ends_with(EXTENSION)) {
                    Some(file) => list.ids[kind as usize].files.push(Arc::new(file)),
                    None => drop(std::fs::remove_file(path)),
                }
            }
        }

        for segment in segments {
            list.push(segment);
        }
        Ok(list)
    }

    fn position(&self, number: u64) -> Result<usize, usize> {
        // Only retention by flow and losses leave gaps, so the distance from the end is mostly right.
        let distance = self.last().and_then(|last| last.number.checked_sub(number));
        let guess = distance.and_then(|distance| (self.len() - 1).checked_sub(distance as usize));
        match guess {
            Some(position) if self.segments[position].number == number => Ok(position),
            _ => self.binary_search_by_key(&number, |segment| segment.number),
        }
    }

    pub fn by_number(&self, number: u64) -> Option<&Arc<Segment>> {
        self.get(self.position(number).ok()?)
    }

    /// Adds a new active segment, which closes the one before it.
    pub fn push(&mut self, active: Arc<Segment>) {
        let closed = self.last().map(|segment| segment.number);
        self.count_flows(&active, 1);
        self.tree.set(active.number, Some(Extent::ACTIVE));
        self.segments.push(active);

        if let Some(number) = closed {
            self.refresh(number);
        }
    }

    /// Adds, replaces or removes a closed segment. Returns the old one, whose drop may delete files.
    pub fn replace(&mut self, number: u64, new: Option<Arc<Segment>>) -> Option<Arc<Segment>> {
        if let Some(new) = &new {
            self.count_flows(new, 1);
        }

        let positions = match self.position(number) {
            Ok(position) => position..position + 1,
            Err(position) => position..position,
        };
        let old = self.segments.splice(positions, new).next();
        if let Some(old) = &old {
            self.count_flows(old, -1);
        }

        self.refresh(number);
        old
    }

    /// Updates the indexes after a change of a closed segment or of its files.
    pub fn refresh(&mut self, number: u64) {
        let extent = self.by_number(number).map(|segment| segment.extent());
        self.tree.set(number, extent);
        for kind in IdKind::ALL {
            self.check_coverage(kind, number);
        }

        self.changed.push_front(number);
        self.changed.truncate(CHANGES_KEPT);
        self.version += 1;
    }

    fn count_flows(&mut self, segment: &Segment, change: i64) {
        let flows = segment.with_pack(|pack| pack.summary.flows.clone());
        for flow in flows.unwrap_or_default() {
            *self.packed_flows.entry(flow.name).or_default() += change;
        }
        self.packed_flows.retain(|_, count| *count > 0);
    }

    pub fn packed_flows(&self) -> Vec<String> {
        self.packed_flows.keys().cloned().collect()
    }

    /// Returns whether a compacted segment has records or imported events of a flow.
    pub fn has_packed_flow(&self, flow: &str) -> bool {
        self.packed_flows.contains_key(flow)
            || self.packed_flows.contains_key(&format!("{IMPORT_PREFIX}{flow}"))
    }

    pub fn disk_bytes(&self) -> u64 {
        self.tree.total().disk_bytes + self.last().map_or(0, |active| active.length())
    }

    /// Returns the number of changes of closed segments.
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns the closed segments that have changed since a version; `None` if it is too old.
    pub fn changed_since(&self, version: u64) -> Option<BTreeSet<u64>> {
        let count = self.version.checked_sub(version)? as usize;
        (count <= self.changed.len()).then(|| self.changed.iter().take(count).copied().collect())
    }

    pub const fn ids(&self, kind: IdKind) -> &IdIndex {
        &self.ids[kind as usize]
    }

    /// Adds a file to the id index. The caller checks the coverage of the segments that it adds.
    pub fn add_id_file(&mut self, kind: IdKind, file: Arc<IdFile>) {
        self.ids[kind as usize].files.push(file);
    }

    /// Removes a file from the id index, and returns whether it was there. Other files must cover
    /// all its segments but those in `uncovered`.
    pub fn remove_id_file(&mut self, kind: IdKind, file: &Arc<IdFile>, uncovered: &[u64]) -> bool {
        let files = &mut self.ids[kind as usize].files;
        let position = files.iter().position(|other| Arc::ptr_eq(other, file));
        let Some(position) = position else { return false };

        files.swap_remove(position);
        for &number in uncovered {
            self.check_coverage(kind, number);
        }
        true
    }

    /// Determines whether lookups must ask a segment itself.
    pub fn check_coverage(&mut self, kind: IdKind, number: u64) {
        let segment = self.by_number(number).cloned();
        let index = &mut self.ids[kind as usize];
        index.unindexed.remove(&number);
        let Some(segment) = segment else { return };

        let is_indexed = segment.with_sidecar(|sidecar| {
            let is_covered = |stamp| index.files.iter().any(|file| file.covers(number, stamp));
            let is_indexed = sidecar.stamp(kind).is_none_or(is_covered);
            sidecar.set_indexed(kind, is_indexed);
            is_indexed
        });
        if is_indexed != Some(true) {
            index.unindexed.insert(number, segment);
        }
    }
}
