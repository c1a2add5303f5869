//! The cursor of one journal in one lane. It is pure.
//!
//! A cursor is stored with the entries that it covers. So after a failover, a restore or a total loss
//! it shows exactly what the journal must send again.

use verdict_windows::valkey::Placed;

/// The entries before a cursor's offset that the lane still lacks, because newer ones went first.
///
/// A stage sends those of one span of time in the journal's order. A removal has the time of its
/// addition, so it follows that addition in the same stage. An erasure never waits, and may arrive twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Gap {
    /// The offsets between which entries are missing.
    pub start: u64,
    pub end: u64,
    /// The newest time of receipt of a missing entry, and the newest time of its events.
    pub received_ms: i64,
    pub events_ms: i64,
    /// The present stage has the entries received after this time; `i64::MIN` for the last one.
    pub stage_after_ms: i64,
    /// The offset before which it has sent them.
    pub stage_offset: u64,
}

impl Gap {
    /// Returns whether the lane still lacks an entry.
    pub fn contains(&self, placed: &Placed) -> bool {
        let received_ms = placed.entry.source.received_ms;
        let is_sent = received_ms > self.stage_after_ms && placed.place < self.stage_offset;
        (self.start..self.end).contains(&placed.place)
            && received_ms <= self.received_ms
            && !is_sent
    }
}

/// How much of one journal a lane has. An absent cursor is all zeros.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    pub offset: u64,
    /// The time at which the sending process opened the journal. The holder of a replica writes the
    /// time of the replica's newest frame, negated.
    pub run: i64,
    /// The earliest time at which any member is known to have used Valkey.
    pub started_ms: i64,
    /// The server's time before which the journal recorded nothing beyond `offset`.
    pub complete_ms: i64,
    /// The offset after the newest entry. A cursor of the first layout lacks it.
    pub entries_end: Option<u64>,
    pub gap: Option<Gap>,
}

impl Cursor {
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (words, _) = bytes.as_chunks::<8>();
        let signed = |index: usize| words.get(index).copied().map(i64::from_le_bytes);
        let unsigned = |index: usize| signed(index).map(i64::cast_unsigned);
        let read_gap = || {
            Some(Gap {
                start: unsigned(5)?,
                end: unsigned(6)?,
                received_ms: signed(7)?,
                events_ms: signed(8)?,
                stage_after_ms: signed(9)?,
                stage_offset: unsigned(10)?,
            })
        };

        Some(Self {
            offset: unsigned(0)?,
            run: signed(1)?,
            started_ms: signed(2)?,
            complete_ms: signed(3)?,
            entries_end: unsigned(4),
            gap: read_gap(),
        })
    }

    /// Returns the bytes that a write compares.
    pub fn encode_expected(&self) -> Vec<u8> {
        self.encode(vec![self.offset.cast_signed(), self.run])
    }

    /// Returns its bytes without `complete_ms`, which the server sets.
    pub fn encode_next(&self) -> Vec<u8> {
        self.encode(vec![self.offset.cast_signed(), self.run, self.started_ms])
    }

    fn encode(&self, mut words: Vec<i64>) -> Vec<u8> {
        words.extend(self.entries_end.map(u64::cast_signed));
        if let Some(gap) = self.gap {
            words.extend([gap.start.cast_signed(), gap.end.cast_signed()]);
            words.extend([gap.received_ms, gap.events_ms]);
            words.extend([gap.stage_after_ms, gap.stage_offset.cast_signed()]);
        }
        words.into_iter().flat_map(i64::to_le_bytes).collect()
    }

    /// Moves it to the offset at which another process continues. The frames from there on are new.
    pub fn resume_at(&mut self, offset: u64) {
        self.offset = offset;
        self.entries_end = self.entries_end.map(|end| end.min(offset));
        if let Some(gap) = &mut self.gap {
            gap.start = gap.start.min(offset);
            gap.end = gap.end.min(offset);
            gap.stage_offset = gap.stage_offset.min(offset);
        }
    }

    /// Moves it over the next entries, and keeps those that go with it. The others belong to the gap.
    pub fn advance(&mut self, entries: &mut Vec<Placed>, end: u64) {
        self.offset = end;
        if let Some((known, last)) = self.entries_end.as_mut().zip(entries.last()) {
            *known = last.place + 1;
        }

        let Some(gap) = &mut self.gap else { return };
        entries.retain(|placed| {
            let goes =
                placed.entry.is_erasure() || placed.entry.source.received_ms > gap.received_ms;
            if !goes {
                gap.end = placed.place + 1;
            }
            goes
        });
    }

    /// Moves the stage over the next entries, and keeps those of the stage.
    pub fn advance_stage(&mut self, entries: &mut Vec<Placed>, end: u64) {
        let Some(gap) = &mut self.gap else { return };
        gap.stage_offset = end.min(gap.end);

        entries.retain(|placed| {
            let received_ms = placed.entry.source.received_ms;
            let is_in_stage = gap.stage_after_ms < received_ms && received_ms <= gap.received_ms;
            placed.place < gap.end && (is_in_stage || placed.entry.is_erasure())
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_has_the_released_bytes_until_it_is_extended() {
        let released = Cursor { offset: 1, run: 2, started_ms: 3, ..Cursor::default() };
        let extended = Cursor { entries_end: Some(4), ..released };
        let gap = Gap {
            start: 5,
            end: 6,
            received_ms: 7,
            events_ms: 8,
            stage_after_ms: i64::MIN,
            stage_offset: 9,
        };
        let with_gap = Cursor { gap: Some(gap), ..extended };

        for (cursor, length) in [(released, 32), (extended, 40), (with_gap, 88)] {
            let next = cursor.encode_next();
            let stored = [&next[..24], &[0; 8][..], &next[24..]].concat();

            assert_eq!(stored.len(), length);
            assert_eq!(Cursor::decode(&stored), Some(cursor));
            assert_eq!(cursor.encode_expected(), [&stored[..16], &stored[32..]].concat());
        }
    }
}
