//! The way back from a list's text to an earlier one, and the text after a patch of cluster version 13.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::entries::{HASH_STEP_BYTES, OPENING, Packed, complete_states, write_entry};
use super::{ListDefinition, ListDelta, ListEntries, ListEntry};

/// The way from a patched text back to the earlier one. Snapshots store it, so its form is fixed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextUndo {
    /// The length of the common beginning.
    common: usize,
    /// The rest: each part has bytes that the patch dropped, and then a range of the patched text.
    parts: Vec<(Vec<u8>, Range<usize>)>,
}

impl TextUndo {
    /// Creates the undo that replaces any text.
    #[must_use]
    pub fn whole(text: &[u8]) -> Self {
        Self { common: 0, parts: vec![(text.to_vec(), 0..0)] }
    }

    /// Creates the way from one whole list back to another. It compares the text between opening
    /// braces, so it fits any spelling and any order of entries.
    #[must_use]
    pub fn between(earlier: &[u8], later: &[u8]) -> Self {
        Self::between_pieces(earlier, later, b'{')
    }

    /// Creates the way from one table back to another, row by row.
    #[must_use]
    pub fn between_tables(earlier: &[u8], later: &[u8]) -> Self {
        Self::between_pieces(earlier, later, b'[')
    }

    fn between_pieces(earlier: &[u8], later: &[u8], opening: u8) -> Self {
        let common = earlier.iter().zip(later).take_while(|(old, new)| old == new).count();
        let is_opening = |byte: &u8| *byte == opening;

        let mut starts = BTreeMap::new();
        let mut offset = common;
        for piece in later[common..].split_inclusive(is_opening) {
            starts.entry(piece).or_insert(offset);
            offset += piece.len();
        }

        let mut parts: Vec<(Vec<u8>, Range<usize>)> = Vec::new();
        let mut dropped = Vec::new();
        for piece in earlier[common..].split_inclusive(is_opening) {
            if let Some((_, kept)) = parts.last_mut()
                && dropped.is_empty()
                && later[kept.end..].starts_with(piece)
            {
                kept.end += piece.len();
            } else if let Some(&start) = starts.get(piece) {
                parts.push((std::mem::take(&mut dropped), start..start + piece.len()));
            } else {
                dropped.extend_from_slice(piece);
            }
        }
        parts.push((dropped, 0..0));

        let undo = Self { common, parts };
        if undo.bytes() < earlier.len() { undo } else { Self::whole(earlier) }
    }

    /// Returns the bytes that the undo holds.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.parts.iter().map(|(dropped, _)| dropped.len() + 40).sum()
    }

    /// Returns the earlier text, or `None` if the undo does not fit this one.
    #[must_use]
    pub fn apply(&self, mut text: Vec<u8>) -> Option<Vec<u8>> {
        let mut rest = Vec::new();
        for (dropped, kept) in &self.parts {
            rest.extend_from_slice(dropped);
            rest.extend_from_slice(text.get(kept.clone())?);
        }
        text.truncate(self.common);
        text.append(&mut rest);
        Some(text)
    }
}

struct Splicer<'a> {
    old: &'a ListEntries,
    new: Packed,
    pieces: Vec<Cow<'a, [u8]>>,
    /// The length of all pieces.
    length: usize,
    undo: TextUndo,
    /// The length of the old text that the undo restores so far.
    restored: usize,
}

impl<'a> Splicer<'a> {
    fn write(&mut self, piece: impl Into<Cow<'a, [u8]>>) {
        let piece = piece.into();
        self.length += piece.len();
        self.pieces.push(piece);
    }

    fn separate(&mut self) {
        if !self.new.ends.is_empty() {
            self.write(b",".as_slice());
        }
    }

    fn keep(&mut self, positions: Range<usize>) {
        if positions.is_empty() {
            return;
        }
        self.separate();
        let old: &'a Packed = &self.old.0;
        let span = self.old.span(positions.clone());
        if positions.start == 0 {
            self.undo.common = span.end;
        } else {
            let dropped = old.text[self.restored..span.start].to_vec();
            self.undo.parts.push((dropped, self.length..self.length + span.len()));
        }
        self.restored = span.end;
        let shift = self.length.wrapping_sub(span.start) as u32;
        self.new.ends.extend(old.ends[positions.clone()].iter().map(|end| end.wrapping_add(shift)));
        self.new.tags.extend_from_slice(&old.tags[positions]);
        self.write(&old.text[span]);
    }

    fn add(&mut self, entry: &ListEntry) {
        self.separate();
        let mut text = Vec::new();
        write_entry(&mut text, entry);
        self.write(text);
        self.new.push(&entry.value, self.length);
    }

    /// Joins the pieces in their final place. A vector would be copied once more.
    fn join(&self) -> Arc<[u8]> {
        let mut text: Arc<[u8]> = std::iter::repeat_n(0, self.length).collect();
        let target = Arc::make_mut(&mut text);
        let mut offset = 0;
        for piece in &self.pieces {
            target[offset..offset + piece.len()].copy_from_slice(piece);
            offset += piece.len();
        }
        text
    }
}

impl ListDefinition {
    /// Applies a delta of this list's entries. Also returns the way back to their stored text.
    #[must_use]
    pub fn patched(&self, delta: &ListDelta) -> (Self, TextUndo) {
        let old = &self.entries;
        let mut splicer = Splicer {
            old,
            new: Packed::default(),
            pieces: vec![OPENING.into()],
            length: OPENING.len(),
            undo: TextUndo { common: OPENING.len(), parts: Vec::new() },
            restored: OPENING.len(),
        };
        splicer.new.ends.reserve_exact(old.len() + delta.added.len());
        splicer.new.tags.reserve_exact(old.len() + delta.added.len());
        let mut added = delta.added.values();
        let mut next = 0;
        for &position in delta.removed.keys() {
            splicer.keep(next..position);
            next = position + 1;
            if delta.gaps.binary_search(&position).is_err()
                && let Some(updated) = added.next()
            {
                splicer.add(updated);
            }
        }
        splicer.keep(next..old.len());
        added.for_each(|entry| splicer.add(entry));
        splicer.write(self.text_without_entries().split_off(OPENING.len()));
        let text = splicer.join();
        let Splicer { new, mut undo, restored, .. } = splicer;
        undo.parts.push((old.0.text[restored..].to_vec(), 0..0));
        let states = old.states()[..undo.common / HASH_STEP_BYTES].to_vec();
        let states = complete_states(states, &text).into();
        let entries = ListEntries(Arc::new(Packed { text, states, ..new }));
        (Self { entries, ..self.clone() }, undo)
    }
}
