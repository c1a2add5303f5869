//! The list of a journal's corrupted or missing parts, from their detection until their repair.
//!
//! A part on the list is not pushed, and no copy loses its files of that part. The list is durable,
//! because some damage shows only at the start that finds it.

mod detection;
mod restoration;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use super::checks::{segment_of, strip_checksum};
use super::core::JournalCore;
use super::head::{push_head, read_head};
use super::keys::notes::UNITS_FILE;
use super::segment::Segment;
use super::{Journal, JournalError, JournalRole, Place, files};
pub use restoration::RepairSource;

const FILE_NAME: &str = "repairs";
/// The time after a start for which followers wait for a repair.
const FOLLOWERS_WAIT_MAX: Duration = Duration::from_secs(60);
pub const MASTER_FILE: &str = "keys/master";

/// What is checked and repaired as a whole.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum JournalPart {
    /// A segment, compacted or not.
    Segment(u64),
    /// The keys of units.
    UnitKeys,
    /// The master key or a file of flows, by its path within the journal's folder.
    File(String),
}

impl JournalPart {
    /// Returns the part to which a file belongs.
    #[must_use]
    pub fn of(name: &str) -> Option<Self> {
        match segment_of(name) {
            Some(number) => Some(Self::Segment(number)),
            None if name == UNITS_FILE => Some(Self::UnitKeys),
            None if name == MASTER_FILE || name.starts_with("flows/") => {
                Some(Self::File(name.to_owned()))
            }
            None => None,
        }
    }

    /// Returns the files that can repair it, among those of a copy or an archive.
    #[must_use]
    pub fn sources(&self, names: &[String]) -> Vec<String> {
        // The name of a manifest changes after its hash.
        let stem = |name: &str| name.split(['-', '.']).next().map(str::to_owned);
        let names = names.iter();
        match self {
            Self::Segment(number) => {
                let own = names.filter(|name| segment_of(name) == Some(*number));
                own.filter(|name| !name.ends_with(".vi")).cloned().collect()
            }
            Self::UnitKeys => vec![UNITS_FILE.to_owned()],
            Self::File(own) if own == MASTER_FILE => vec![own.clone()],
            Self::File(own) => names.filter(|name| stem(name) == stem(own)).cloned().collect(),
        }
    }
}

impl std::fmt::Display for JournalPart {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Segment(number) => write!(formatter, "segment {number}"),
            Self::UnitKeys => formatter.write_str("keys of units"),
            Self::File(name) => formatter.write_str(name),
        }
    }
}

/// The parts that are not intact.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repairs {
    /// The parts that wait for a repair, each with the least length of its segment: `u64::MAX` if only a
    /// source that has the whole segment can show it.
    pub pending: BTreeMap<JournalPart, u64>,
    /// The parts that nothing could repair, each with a checksum of its damage.
    pub lost: BTreeMap<JournalPart, u32>,
}

impl Repairs {
    /// Returns the numbers of the segments that wait for a repair.
    pub fn pending_segments(&self) -> impl Iterator<Item = u64> {
        self.pending.keys().filter_map(|part| match part {
            JournalPart::Segment(number) => Some(*number),
            JournalPart::UnitKeys | JournalPart::File(_) => None,
        })
    }
}

/// The file of [`Repairs`], and its content in memory. Readers never wait for the disk.
pub struct RepairsFile {
    current: ArcSwap<Repairs>,
    writing: Mutex<()>,
    opened_at: Instant,
}

impl RepairsFile {
    pub fn open(folder: &Path) -> Self {
        let bytes = std::fs::read(folder.join(FILE_NAME)).unwrap_or_default();
        let stored = strip_checksum(&bytes).and_then(|body| read_head::<Repairs>(body).ok());
        let (repairs, _) = stored.unwrap_or_default();
        Self {
            current: ArcSwap::from_pointee(repairs),
            writing: Mutex::new(()),
            opened_at: Instant::now(),
        }
    }
}

impl JournalCore {
    pub fn repairs(&self) -> Arc<Repairs> {
        self.repairs.current.load_full()
    }

    /// Changes the list, also if the disk then refuses it.
    pub fn update_repairs(&self, change: impl FnOnce(&mut Repairs)) {
        let _writing = self.repairs.writing.lock();
        let before = self.repairs();
        let mut next = Repairs::clone(&before);
        change(&mut next);
        if next == *before || self.role == JournalRole::Copy {
            return;
        }
        let mut bytes = Vec::new();
        let encoded = push_head(&mut bytes, &next).map_err(JournalError::Failed);
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        self.repairs.current.store(Arc::new(next));
        self.note_change();
        if let Err(error) =
            encoded.and_then(|()| files::replace_file(&self.folder, FILE_NAME, &bytes))
        {
            tracing::warn!(%error, "the list of corrupted files cannot be written: check the disk");
        }
    }

    pub fn is_pending(&self, part: &JournalPart) -> bool {
        self.repairs().pending.contains_key(part)
    }

    /// Puts a part on the list. `length` is the least length of a segment, or 0.
    pub fn note_corrupted(&self, part: JournalPart, length: u64) {
        if !self.is_pending(&part) {
            let folder = self.folder.display();
            tracing::warn!(%folder, %part, "a part of a journal is corrupted or gone: check the disk");
            metrics::counter!("verdict_journal_corrupted_total", "in" => "journal").increment(1);
        }
        self.update_repairs(|repairs| {
            let wanted = repairs.pending.entry(part).or_default();
            *wanted = length.max(*wanted);
        });
    }

    pub fn find_segment(&self, number: u64) -> Option<Arc<Segment>> {
        let segments = self.segments.read();
        let position = segments.binary_search_by_key(&number, |segment| segment.number).ok()?;
        segments.get(position).cloned()
    }
}

impl Journal {
    /// Returns the parts that wait for a repair.
    #[must_use]
    pub fn corrupted_parts(&self) -> Vec<JournalPart> {
        self.core().repairs().pending.keys().cloned().collect()
    }

    /// Returns whether no segment waits for a repair.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.core().repairs().pending_segments().next().is_none()
    }

    /// Returns the start of the first segment, from that of a place on, whose repair may add rows to
    /// its index. A start finds these, and a repair that takes long must not hold up later rows.
    pub(crate) fn first_lacking(&self, from: Place) -> Option<Place> {
        if self.core().repairs.opened_at.elapsed() > FOLLOWERS_WAIT_MAX {
            return None;
        }
        let repairs = self.core().repairs();
        let mut later = repairs.pending.range(JournalPart::Segment(from.segment())..);
        later.find_map(|(part, length)| match part {
            JournalPart::Segment(number) if *length > 0 => Some(Place::new(*number, 0)),
            _ => None,
        })
    }

    /// Returns the first and the last time of a part's records, as far as the indexes show them.
    #[must_use]
    pub fn period_of(&self, part: &JournalPart) -> (Option<TimestampMs>, Option<TimestampMs>) {
        let JournalPart::Segment(number) = part else { return (None, None) };
        let segments = self.core().newest_first();
        let with_frames = || segments.iter().filter(|it| it.span().at_min <= it.span().at_max);
        // The index of the segment itself may lack the lost records.
        let older = with_frames().find(|segment| segment.number < *number);
        let since = older.map(|segment| TimestampMs(segment.span().at_min));
        let newer = with_frames().rfind(|segment| segment.number > *number);
        let until = newer.map_or(self.core().now(), |segment| TimestampMs(segment.span().at_max));
        (since, Some(until))
    }
}
