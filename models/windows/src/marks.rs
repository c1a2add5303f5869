//! Marks of evicted events, by the length of their window.
//!
//! A store cannot remember which series it evicted, only until when they had events. One mark for
//! each length keeps an evicted hourly window from making a 90-day window incomplete.

use serde::{Deserialize, Serialize};
use verdict_rules::window::WindowSpan;

/// Maximum lengths with a mark of their own. Further lengths share the mark for all windows.
const LENGTHS_MAX: usize = 256;
/// The length in a mark that applies to all windows.
pub const ALL_WINDOWS: u64 = 0;
/// A time before all events.
pub const NEVER: i64 = i64::MIN;

/// The time until which events of windows of one length may be missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub window_ms: u64,
    pub until_ms: i64,
    /// The highest sequence number of the evicted own parts; 0 where it has no use.
    pub sequence: u64,
}

/// A bounded set of marks, which only rise.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks(Vec<Mark>);

impl Marks {
    pub fn raise(&mut self, mut mark: Mark) {
        let is_known = self.0.iter().any(|known| known.window_ms == mark.window_ms);
        if !is_known && self.0.len() >= LENGTHS_MAX {
            mark.window_ms = ALL_WINDOWS;
        }
        match self.0.iter_mut().find(|known| known.window_ms == mark.window_ms) {
            Some(known) => {
                known.until_ms = known.until_ms.max(mark.until_ms);
                known.sequence = known.sequence.max(mark.sequence);
            }
            None => self.0.push(mark),
        }
    }

    /// Returns the time until which events of a window may be missing, or [`NEVER`].
    pub fn until_ms(&self, span: WindowSpan) -> i64 {
        let applies = |mark: &&Mark| [span.window_ms(), ALL_WINDOWS].contains(&mark.window_ms);
        self.0.iter().filter(applies).map(|mark| mark.until_ms).max().unwrap_or(NEVER)
    }

    pub fn iter(&self) -> impl Iterator<Item = Mark> {
        self.0.iter().copied()
    }

    /// Returns the marks of parts that changed after a sequence number.
    pub fn after(&self, sequence: u64) -> Self {
        Self(self.iter().filter(|mark| mark.sequence > sequence).collect())
    }

    pub const fn len(&self) -> usize {
        self.0.len()
    }

    pub const fn is_bounded(&self) -> bool {
        self.0.len() <= LENGTHS_MAX + 1
    }
}
