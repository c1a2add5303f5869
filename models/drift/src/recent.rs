//! The newest rows of a model, in blocks that follow the count of rows and not the clock.
//!
//! An hour is too long at high traffic, and has too few rows at low traffic. Each block has the time
//! of its last row, so the blocks of several nodes merge into the newest rows of the cluster.

mod alarm;
mod examples;
mod new_texts;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::model::{ModelScores, ModelValue};

use crate::{Accumulator, Reference};
pub use alarm::{Alarm, InputProblems};
use examples::RowNote;
pub use new_texts::NewClasses;

/// The rows of the short span, which finds a broken text. Fewer rows are not judged.
pub const SHORT_ROWS: u64 = 100;
/// The rows of the long span. With older blocks of several nodes, it reaches about 1,000 rows back.
pub const LONG_ROWS: u64 = 800;
/// The rows of a new block.
const BLOCK_ROWS: u64 = 25;
/// The newest blocks, which cover the short span. Older ones join into blocks of [`SHORT_ROWS`].
const SMALL_BLOCKS: usize = 5;

/// One call of a model.
#[derive(Debug, Clone, Copy, Default)]
pub struct LiveRow<'a> {
    /// The time of the request.
    pub at: TimestampMs,
    /// ID of the decision; `None` for a direct call.
    pub decision: Option<&'a str>,
    /// The cells, in the order of the model's columns.
    pub values: &'a [ModelValue],
    /// The model's scores.
    pub output: Option<&'a ModelScores>,
    /// The model's embedding.
    pub embedding: Option<&'a [f32]>,
}

impl LiveRow<'_> {
    /// Counts the row.
    pub fn add_to(&self, rows: &mut Accumulator, reference: &Reference) {
        rows.observe(reference, self.values, self.output);
        if let Some(embedding) = self.embedding {
            rows.observe_embedding(embedding);
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Block {
    last_at: TimestampMs,
    rows: Accumulator,
}

/// The newest rows against one [`Reference`]. A node keeps at most 14 blocks.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RecentRows {
    /// Oldest first.
    blocks: Vec<Block>,
    /// The rows of the short span, oldest first. A model without a text column has none.
    notes: Vec<RowNote>,
}

impl RecentRows {
    /// Counts a row. Every call takes the same reference.
    pub fn observe(&mut self, reference: &Reference, row: &LiveRow<'_>) {
        if self.blocks.last().is_none_or(|block| block.rows.rows() >= BLOCK_ROWS) {
            self.blocks.push(Block { last_at: row.at, rows: Accumulator::new(reference) });
            self.join_older_blocks();
        }
        if let Some(block) = self.blocks.last_mut() {
            block.last_at = row.at;
            row.add_to(&mut block.rows, reference);
        }

        self.notes.extend(RowNote::new(reference, row));
        self.trim();
    }

    /// Adds the rows of another node or flow, and keeps the newest of both.
    pub fn merge(&mut self, other: &Self) {
        self.blocks.extend_from_slice(&other.blocks);
        self.blocks.sort_by_key(|block| block.last_at);
        self.notes.extend_from_slice(&other.notes);
        self.notes.sort_by_key(|note| note.at);
        self.trim();
    }

    /// Removes the rows from before a time.
    pub fn expire(&mut self, before: TimestampMs) {
        self.blocks.retain(|block| block.last_at >= before);
        self.notes.retain(|note| note.at >= before);
    }

    /// Returns the time of the newest row.
    #[must_use]
    pub fn last_at(&self) -> Option<TimestampMs> {
        self.blocks.last().map(|block| block.last_at)
    }

    /// Returns the number of rows.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.blocks.iter().map(|block| block.rows.rows()).fold(0, u64::saturating_add)
    }

    fn join_older_blocks(&mut self) {
        let Some(older) = self.blocks.len().checked_sub(SMALL_BLOCKS + 2) else { return };
        if self.blocks[older].rows.rows() >= SHORT_ROWS {
            return;
        }

        let newer = self.blocks.remove(older + 1);
        if self.blocks[older].rows.merge(&newer.rows).is_ok() {
            self.blocks[older].last_at = newer.last_at;
        }
    }

    fn trim(&mut self) {
        let unused_blocks = self.blocks.len() - self.newest_blocks(LONG_ROWS).len();
        self.blocks.drain(..unused_blocks);

        let unused_notes = self.notes.len().saturating_sub(SHORT_ROWS as usize);
        self.notes.drain(..unused_notes);
    }

    /// Returns the fewest newest blocks that have this number of rows, or else all blocks.
    fn newest_blocks(&self, rows_wanted: u64) -> &[Block] {
        let mut rows = 0_u64;
        let first = self.blocks.iter().rposition(|block| {
            rows = rows.saturating_add(block.rows.rows());
            rows >= rows_wanted
        });
        &self.blocks[first.unwrap_or(0)..]
    }
}
