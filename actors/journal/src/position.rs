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

/// A position between the events of a journal. The default is the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventCursor {
    /// Number of the segment.
    pub segment: u64,
    /// Offset in the segment in bytes.
    pub offset: u64,
}
