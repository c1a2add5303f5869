//! The cursors of a lane, as this node last saw them. It is pure.
//!
//! A cursor is stored with the entries that it covers. So after a failover, a restore or a total loss
//! it shows exactly what each journal must send again.

use std::collections::BTreeMap;
use std::time::Duration;

use verdict_journal::{Journal, JournalId};

pub(super) const CURSOR_BYTES: usize = 32;

/// How much of one journal a lane has. An absent cursor is all zeros.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    pub place: u64,
    /// The time at which the sending process opened the journal.
    pub run: i64,
    /// The earliest time at which any member is known to have used Valkey.
    pub started_ms: i64,
    /// The server's time before which the journal recorded nothing that the lane lacks.
    pub complete_ms: i64,
}

impl Cursor {
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let words: [[u8; 8]; 4] = bytes.as_chunks().0.try_into().ok()?;
        let [place, run, started_ms, complete_ms] = words.map(i64::from_le_bytes);
        Some(Self { place: place.cast_unsigned(), run, started_ms, complete_ms })
    }

    /// Returns its words without the last, which the server sets.
    pub fn words(self) -> [[u8; 8]; 3] {
        [self.place.cast_signed(), self.run, self.started_ms].map(i64::to_le_bytes)
    }

    /// Returns the place from which a journal must send. A copy or an old disk ends before the cursor
    /// of an earlier process, and writes other frames from there.
    pub fn next_place(self, journal: &Journal) -> u64 {
        let outbox = journal.valkey();
        if self.run == outbox.opened_at.0 {
            return self.place;
        }
        self.place.min(outbox.unchanged_until(self.run).0).max(journal.valkey_from().0)
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Member {
    complete_ms: i64,
    /// The highest such time. The lane has lost entries if it is higher.
    highest_ms: i64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct View {
    cursors: BTreeMap<JournalId, Cursor>,
    members: BTreeMap<u64, Member>,
    /// The server's time, and this node's monotonic time of the request.
    server_ms: i64,
    pub asked: Duration,
    pub started_ms: Option<i64>,
}

impl View {
    /// Returns the view after a response.
    pub fn next(&self, bytes: &[u8], server_ms: i64, asked: Duration) -> Self {
        let read = |field: &[u8]| {
            let (id, cursor) = field.split_first_chunk()?;
            Some((JournalId(u64::from_le_bytes(*id)), Cursor::decode(cursor)?))
        };
        let cursors: BTreeMap<_, _> =
            bytes.chunks(size_of::<u64>() + CURSOR_BYTES).filter_map(read).collect();
        let mut members = self.members.clone();
        members.values_mut().for_each(|member| member.complete_ms = 0);
        for (id, cursor) in &cursors {
            let member = members.entry(id.node().into()).or_default();
            member.complete_ms = member.complete_ms.max(cursor.complete_ms);
            // The clock of a new primary may be behind.
            member.highest_ms = member.highest_ms.min(server_ms).max(member.complete_ms);
        }
        let started_ms = cursors.values().map(|it| it.started_ms).chain(self.started_ms).min();
        Self { cursors, members, server_ms, asked, started_ms }
    }

    pub fn cursor(&self, journal: JournalId) -> Cursor {
        self.cursors.get(&journal).copied().unwrap_or_default()
    }

    /// Returns how far the lane was behind a member at the request.
    pub fn age_of(&self, node: u64) -> Option<Duration> {
        let member = self.members.get(&node).filter(|it| it.complete_ms > 0)?;
        Some(self.age(member.complete_ms))
    }

    /// Returns the age of a server's time at the request.
    pub fn age(&self, at_ms: i64) -> Duration {
        Duration::from_millis(self.server_ms.abs_diff(at_ms))
    }

    /// Returns whether the lane has a node's entries until a wall time.
    pub fn has_until(&self, node: u64, at_ms: i64) -> bool {
        self.started_ms > Some(at_ms)
            || self.members.get(&node).is_some_and(|it| it.complete_ms >= at_ms)
    }

    /// Returns whether the lane has lost entries of a member, who has not sent them again yet.
    pub fn has_lost(&self, node: u64) -> bool {
        self.members.get(&node).is_some_and(|it| it.complete_ms < it.highest_ms)
    }
}
