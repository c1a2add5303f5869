//! The meaning of a change set for the lists that it puts.
//!
//! The API states this in the request id and the reason, because these fields pass through signatures,
//! drafts and the log as they are. Only this module reads these marks.

use verdict_config::TimestampMs;

use crate::catalogue::ChangeHead;
use crate::command::ChangeSet;
use crate::migrations::entries::is_unmarked_import;

/// The beginning of the request id of an import.
pub const EDITION_PREFIX: &str = "edition-";
/// The beginning of a reason that asks for an older edition.
pub const OLDER_EDITION_PREFIX: &str = "older edition: ";

/// The time of an import's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EditionTime {
    /// The time or the day in their content.
    Stated(TimestampMs),
    /// The time at which they were written. Their content can be much older.
    Downloaded(TimestampMs),
}

impl EditionTime {
    /// Returns the end of the import's request id.
    #[must_use]
    pub fn to_suffix(self) -> String {
        match self {
            Self::Stated(at) => format!("@{at}"),
            Self::Downloaded(at) => format!("~{at}"),
        }
    }

    fn read(id: &str) -> Option<Self> {
        let read_after = |mark: char| TimestampMs::parse(id.split_once(mark)?.1).ok();
        read_after('@').map(Self::Stated).or_else(|| read_after('~').map(Self::Downloaded))
    }
}

/// The source of a list's new value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A person or a folder.
    Edit,
    /// The files of a publisher.
    Import(Option<EditionTime>),
    /// An import by an earlier release, which read the same files into other entries.
    OldImport,
}

/// The meaning of a change set for its lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ListIntent {
    pub origin: Origin,
    /// Whether the author asks for an older edition, and gives a reason.
    pub asks_for_older: bool,
}

impl ListIntent {
    pub fn of_request(set: &ChangeSet) -> Self {
        Self::read(&set.request_id, &set.why)
    }

    pub fn of_history(head: &ChangeHead) -> Self {
        Self::of_stored(&head.request_id, &head.why)
    }

    /// Returns the intent of a change set that an earlier release may have stored.
    pub fn of_stored(request_id: &str, why: &str) -> Self {
        let mut intent = Self::read(request_id, why);
        if intent.origin == Origin::Edit && is_unmarked_import(why) {
            intent.origin = Origin::OldImport;
        }
        intent
    }

    fn read(request_id: &str, why: &str) -> Self {
        let import = request_id.strip_prefix(EDITION_PREFIX);
        let reason = why.strip_prefix(OLDER_EDITION_PREFIX);
        Self {
            origin: import.map_or(Origin::Edit, |id| Origin::Import(EditionTime::read(id))),
            asks_for_older: reason.is_some_and(|reason| !reason.trim().is_empty()),
        }
    }

    pub fn is_import(self) -> bool {
        self.origin != Origin::Edit
    }

    /// Returns the time of an import's files, if it states one.
    pub const fn time(self) -> Option<EditionTime> {
        match self.origin {
            Origin::Import(time) => time,
            Origin::Edit | Origin::OldImport => None,
        }
    }
}
