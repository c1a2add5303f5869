//! Positions in a journal, which readers store to continue later.

use serde::{Deserialize, Serialize};

/// A position in a journal: the segment in the upper half, and the offset in the lower one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Place(pub u64);

impl Place {
    /// Creates the place of an offset in a segment.
    pub const fn new(segment: u64, offset: u32) -> Self {
        Self(segment << 32 | offset as u64)
    }

    /// Returns the number of the segment.
    pub const fn segment(self) -> u64 {
        self.0 >> 32
    }

    /// Returns the offset in the segment.
    pub const fn offset(self) -> u32 {
        self.0 as u32
    }

    /// Returns a place after the frame that begins here, and before the next frame.
    pub const fn after(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// The position of a follower in one journal. The default is before the oldest item.
///
/// A place alone is not enough: a journal that has lost its end writes other frames at the same
/// places. So a cursor stands directly after the last row that it has passed, and names that row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The place from which the follower goes on.
    pub(super) place: Place,
    /// Bits of the id of the row before `place`; 0 if the cursor names no row.
    pub(super) mark: u32,
    /// A time in seconds that is before all frames which may replace that row.
    pub(super) written_s: u32,
    /// The newest segment that the follower has read.
    pub(super) reached: u32,
    /// A checksum of what retention had dropped of the follower's flows.
    pub(super) expiry: u32,
}

impl Cursor {
    /// The cursor after everything that a journal has when it is read.
    pub const END: Self = Self::at(Place(u64::MAX));

    /// Creates a cursor from a place, which is all that programs below cluster version 12 keep.
    pub const fn at(place: Place) -> Self {
        Self { place, mark: 0, written_s: 0, reached: place.segment() as u32, expiry: 0 }
    }

    /// Returns the place that stands for the cursor in those programs.
    pub fn to_place(self) -> Place {
        self.place.max(Place::new(self.reached.into(), 0))
    }

    /// Reads the text of a cursor.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let place = Place(u64::from_str_radix(parts.next()?, 16).ok()?);
        let numbers = parts.map(|part| u32::from_str_radix(part, 16).ok());
        match numbers.collect::<Option<Vec<u32>>>()?[..] {
            [] => Some(Self::at(place)),
            [mark, written_s, reached, expiry] => {
                Some(Self { place, mark, written_s, reached, expiry })
            }
            _ => None,
        }
    }
}

impl std::fmt::Display for Cursor {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { place, mark, written_s, reached, expiry } = *self;
        write!(formatter, "{:x}", place.0)?;
        if *self == Self::at(place) {
            return Ok(());
        }
        write!(formatter, ".{mark:x}.{written_s:x}.{reached:x}.{expiry:x}")
    }
}

/// The end of the frames from which a reader has computed a stored result, such as a tally.
///
/// The result is valid only while the journal has the same outcomes and samples before that end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedEnd {
    pub(super) end: Place,
    /// The cursor after the last row before `end` in the index of outcomes.
    pub(super) last_row: Cursor,
}

/// A position between the events of a journal. The default is the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventCursor {
    /// Number of the segment.
    pub segment: u64,
    /// Offset in the segment in bytes.
    pub offset: u64,
}
