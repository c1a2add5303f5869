//! The entries that frames have for Valkey. The journal is their log, and Valkey is a view of it.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use verdict_config::TimestampMs;
use verdict_disk::state_files::WINDOWS_VALKEY;
use verdict_disk::{Stored, parse_text};
use verdict_windows::valkey::{Entry, Key, Outbox, Placed, Source};
use verdict_windows::{Event, UnitTag};

use super::head::{RecordHead, WindowEventsHead};
use super::keys::Keys;
use super::starts::{self, Start};
use super::windows::{ERASURE_FLOW, shared_request_hash};
use super::{JournalError, JournalRole, Place, events};

/// The point before which a journal has nothing for Valkey.
#[derive(Debug, Clone, Copy, Default)]
pub struct ValkeyStart {
    /// The place.
    pub place: Place,
    /// The time.
    pub at_ms: i64,
}

/// The entries of the frames that this process has written.
#[derive(Debug)]
pub struct ValkeyOutbox {
    /// Those that wait.
    pub waiting: Outbox,
    /// The end of the journal when it was opened.
    pub opened_end: Place,
    /// The time of the opening, which names this process in cursors.
    pub opened_at: TimestampMs,
    /// The number of the active segment. It changes under the writer lock.
    pub(super) segment: AtomicU64,
    start: OnceLock<ValkeyStart>,
    recent_starts: Vec<Start>,
}

impl ValkeyOutbox {
    pub(super) fn open(
        folder: &Path,
        role: JournalRole,
        end: Place,
        opened_at: TimestampMs,
    ) -> Self {
        let start = OnceLock::new();
        let stored = WINDOWS_VALKEY.read(folder, parse_text::<u128>);
        if stored != Stored::Absent {
            // An unreadable file gives the beginning of the journal.
            let both = stored.intact().unwrap_or(0);
            start.get_or_init(|| ValkeyStart {
                place: Place((both >> 64) as u64).min(end),
                at_ms: both as i64,
            });
        }

        let may_send = stored != Stored::Absent || role == JournalRole::Inherited;
        let recent_starts = if may_send {
            starts::record(folder, Start { at_ms: opened_at.0, end })
        } else {
            Vec::new()
        };

        Self {
            waiting: Outbox::new(end.0),
            opened_end: end,
            opened_at,
            segment: end.segment().into(),
            start,
            recent_starts,
        }
    }

    /// Returns the place up to which the journal has the frames that an earlier process had.
    /// `opened_ms` is the [`Self::opened_at`] of that process.
    #[must_use]
    pub fn unchanged_until(&self, opened_ms: i64) -> Place {
        let later = self.recent_starts.iter().filter(|start| start.at_ms > opened_ms);
        later.map(|start| start.end).fold(self.opened_end, Place::min)
    }

    /// Returns the start; `None` if the node has never had a Valkey, and in an inherited journal.
    #[must_use]
    pub fn start(&self) -> Option<ValkeyStart> {
        self.start.get().copied()
    }

    pub(super) fn store_start(
        &self,
        folder: &Path,
        start: ValkeyStart,
    ) -> Result<(), JournalError> {
        if self.start.set(start).is_err() {
            return Ok(());
        }
        let both = u128::from(start.place.0) << 64 | u128::from(start.at_ms.cast_unsigned());
        Ok(WINDOWS_VALKEY.write(folder, both.to_string().as_bytes())?)
    }

    /// Adds the entries of a frame. The caller holds the writer lock.
    pub(super) fn push(&self, offset: u32, entries: Vec<(Key, Entry)>) {
        for (key, entry) in entries {
            let place = Place::new(self.segment.load(Ordering::Relaxed), offset).0;
            self.waiting.push(Placed { place, key, entry: Arc::new(entry) });
        }
    }
}

/// `shared` is the [`shared_request_hash`] of the request, if the caller has it already.
pub fn entries_of_record(
    keys: &Keys,
    head: &RecordHead<'_>,
    events: &[Event],
    shared: Option<u128>,
) -> Vec<(Key, Entry)> {
    if !events.iter().any(|event| event.in_valkey) {
        return Vec::new();
    }
    let share = |request| shared.unwrap_or_else(|| shared_request_hash(keys, request));
    let request = head.live_request().map(share);
    Entry::of_frame(Source::new(head.id, request, head.written_ms()), events)
}

/// Returns `None` if the events cannot be decoded. A removal has the `received_ms` of what it undoes.
pub fn entries_of_events(
    keys: &Keys,
    head: &WindowEventsHead,
    received_ms: i64,
) -> Option<Vec<(Key, Entry)>> {
    if head.flow == ERASURE_FLOW {
        let erasure = Entry::erasure(TimestampMs(head.id as i64));
        return Some(vec![(Key::of_unit(UnitTag::of(head.id)), erasure)]);
    }
    let source = Source { takes_out: head.takes_out, ..Source::new(head.id, None, received_ms) };
    let events = events::decode(keys, head.id, &head.windows)?;
    let recorded = events::record_times(&head.windows);
    if recorded.is_empty() {
        return Some(Entry::of_frame(source, &events));
    }

    let mut entries = Vec::new();
    let mut rest = events.as_slice();
    for of_record in recorded.chunk_by(PartialEq::eq) {
        let events = rest.split_off(..of_record.len())?;
        entries.extend(Entry::of_frame(source.of_record(of_record[0]), events));
    }
    Some(entries)
}
