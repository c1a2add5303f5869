//! The list of a journal's corrupted or missing parts, and its file.
//!
//! The list is durable, because some damage shows only at the start that finds it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_disk::state_files::REPAIRS;

use super::checks::segment_of;
use super::head::read_head;
use super::keys::notes::UNITS_FILE;
use super::tombstones;

pub const MASTER_FILE: &str = "keys/master";
/// The files that have the same name in a copy.
const WHOLE_FILES: [&str; 2] = [MASTER_FILE, tombstones::FILE_NAME];

/// What is checked and repaired as a whole.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum JournalPart {
    /// A segment, compacted or not.
    Segment(u64),
    /// The keys of units.
    UnitKeys,
    /// The master key, the tombstones or a file of flows, by its path within the journal's folder.
    File(String),
}

impl JournalPart {
    /// Returns the parts that an erasure changes, each with its file.
    #[must_use]
    pub fn of_erasures() -> [(Self, &'static str); 2] {
        let tombstones = Self::File(tombstones::FILE_NAME.to_owned());
        [(Self::UnitKeys, UNITS_FILE), (tombstones, tombstones::FILE_NAME)]
    }

    /// Returns the part to which a file belongs.
    #[must_use]
    pub fn of(name: &str) -> Option<Self> {
        match segment_of(name) {
            Some(number) => Some(Self::Segment(number)),
            None if name == UNITS_FILE => Some(Self::UnitKeys),
            None if WHOLE_FILES.contains(&name) || name.starts_with("flows/") => {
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
            Self::File(own) if WHOLE_FILES.contains(&own.as_str()) => vec![own.clone()],
            Self::File(own) => names.filter(|name| stem(name) == stem(own)).cloned().collect(),
        }
    }
}

impl std::fmt::Display for JournalPart {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Segment(number) => write!(formatter, "segment {number}"),
            Self::UnitKeys => formatter.write_str("keys of units"),
            Self::File(name) if name == tombstones::FILE_NAME => {
                formatter.write_str("tombstones (repeat the erasures)")
            }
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
    pub current: ArcSwap<Repairs>,
    pub writing: Mutex<()>,
    pub opened_at: Instant,
}

impl RepairsFile {
    pub fn open(folder: &Path) -> Self {
        let stored = REPAIRS.read(folder, |body| Ok(read_head::<Repairs>(body)?.0));
        let repairs = stored.intact().unwrap_or_default();

        Self {
            current: ArcSwap::from_pointee(repairs),
            writing: Mutex::new(()),
            opened_at: Instant::now(),
        }
    }
}
