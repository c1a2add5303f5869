//! The file of a compacted segment's frames: `[magic][version u32]`, then blocks.
//!
//! A block has two parts, each after its length: the records, and all other frames. So a reader of
//! outcomes decompresses no record. A part has three streams, because like bytes compress best together:
//!
//! ```text
//! heads    for each frame: [gap to the one before u32][its length in the segment u32][kind u8]
//!          [whether the id is marked u8][length of the ciphertext u32], then its start and its nonce
//! bodies   the open parts, with a mark in place of the text of the id
//! rest     the ciphertexts, not compressed, and their crc32
//! ```
//!
//! The first two are `[length u32][plain length u32][Zstandard frame with a checksum]`.

use std::cell::RefCell;
use std::io::Write;
use std::ops::Range;
use std::sync::LazyLock;

use memchr::memmem;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use zstd::bulk::Compressor;
use zstd::stream::write::Encoder;
use zstd::zstd_safe::CParameter;

use crate::event_part::Parts;
use crate::frame::KIND_RECORD;
use crate::head::{push_part, split_part};
use crate::{DecisionId, JournalError};

const FILE_HEAD: [u8; 12] = *b"VERDICTP\x01\0\0\0";
const PLAIN_BYTES_MAX: usize = 1 << 30;
/// It is as long as the text of an id, and no start of it is also its end.
const ID_MARK: &[u8; 26] = b"<the id of this decision.>";
const NONCE_BYTES: usize = 24;

static ID_MARK_FINDER: LazyLock<memmem::Finder> = LazyLock::new(|| memmem::Finder::new(ID_MARK));

/// A choice between space and time. A reader needs no knowledge of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Effort {
    level: i32,
    /// Plain bytes at which a block is full.
    block_bytes: usize,
    /// Plain bytes between two pauses. A decision on the same processor may wait for them.
    slice_bytes: usize,
}

impl Effort {
    /// Larger blocks save little, and make a single read slower.
    pub const THOROUGH: Self = Self { level: 7, block_bytes: 512 << 10, slice_bytes: 32 << 10 };
    /// Small blocks stay in the processor's cache.
    const QUICK: Self = Self { level: 1, block_bytes: 128 << 10, slice_bytes: 128 << 10 };

    /// Returns the effort for a segment. A node that writes 2 MB a second for long needs its processors.
    pub const fn of_segment(bytes: u64, filled_in_ms: u64) -> Self {
        let is_busy = bytes >= 8 << 20 && bytes / 2_000 >= filled_in_ms;
        if is_busy { Self::QUICK } else { Self::THOROUGH }
    }
}

/// A frame of a compacted segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// The offsets that it had in its segment.
    pub offsets: Range<u32>,
    pub kind: u8,
    pub payload: Vec<u8>,
    /// The id, if it is a record.
    pub id: Option<u128>,
}

#[derive(Debug, Clone, Copy)]
pub enum Part {
    Records,
    Others,
}

/// The entry of a block in the index.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Block {
    /// The offset in the segment at which its last frame ended.
    pub end: u32,
    /// The times in the ids of its records, without imported events.
    pub id_min: i64,
    pub id_max: i64,
    position: u64,
    lengths: [u32; 2],
}

impl Block {
    const EMPTY: Self =
        Self { end: 0, id_min: i64::MAX, id_max: i64::MIN, position: 0, lengths: [0; 2] };

    /// Returns the place of a part in the file.
    pub fn range(&self, part: Part) -> Range<u64> {
        let before = match part {
            Part::Records => 4,
            Part::Others => 8 + u64::from(self.lengths[0]),
        };
        self.position + before..self.position + before + u64::from(self.lengths[part as usize])
    }
}

/// A call at which a long step may give way to decisions.
pub type Pause<'a> = &'a mut dyn FnMut();

/// A compressor that keeps its memory from one stream to the next.
struct StreamCompressor {
    compressor: Compressor<'static>,
    effort: Effort,
}

impl StreamCompressor {
    fn new(effort: Effort) -> Self {
        Self { compressor: Compressor::default(), effort }
    }

    fn compress(&mut self, plain: &[u8], pause: Pause<'_>) -> Result<Vec<u8>, JournalError> {
        let packed = self.write_frame(plain, pause);
        let packed = packed.map_err(|error| JournalError::io("a block".as_ref(), &error))?;
        Ok([&(plain.len() as u32).to_le_bytes()[..], &packed].concat())
    }

    /// Returns one Zstandard frame. Its bytes do not depend on the pauses.
    fn write_frame(&mut self, plain: &[u8], pause: Pause<'_>) -> std::io::Result<Vec<u8>> {
        self.compressor.set_parameter(CParameter::CompressionLevel(self.effort.level))?;
        self.compressor.set_parameter(CParameter::ChecksumFlag(true))?;
        if plain.len() <= self.effort.slice_bytes {
            pause();
            return self.compressor.compress(plain);
        }

        let mut encoder = Encoder::with_context(Vec::new(), self.compressor.context_mut());
        encoder.set_pledged_src_size(Some(plain.len() as u64))?;
        for slice in plain.chunks(self.effort.slice_bytes) {
            pause();
            encoder.write_all(slice)?;
            // Otherwise the library only collects the slices.
            encoder.flush()?;
        }
        encoder.finish()
    }
}

pub fn compress(plain: &[u8], effort: Effort) -> Result<Vec<u8>, JournalError> {
    StreamCompressor::new(Effort { slice_bytes: usize::MAX, ..effort }).compress(plain, &mut || ())
}

thread_local! {
    /// A new context would cost more than the table of a segment, which each lookup of an old id reads.
    static DECOMPRESSOR: RefCell<zstd::bulk::Decompressor<'static>> = RefCell::default();
}

pub fn decompress(bytes: &[u8]) -> Option<Vec<u8>> {
    let (length, packed) = bytes.split_first_chunk()?;
    let length = u32::from_le_bytes(*length) as usize;
    if length > PLAIN_BYTES_MAX {
        return None;
    }
    DECOMPRESSOR.with_borrow_mut(|decompressor| decompressor.decompress(packed, length)).ok()
}

/// Returns the id of a record, which is the first member of its head.
fn id_of(kind: u8, payload: &[u8]) -> Option<u128> {
    let parts = Parts::split(kind, payload).ok().filter(|parts| parts.kind == KIND_RECORD)?;
    let head = split_part(parts.plain)?.0;
    Some(bincode::serde::decode_from_slice(head, bincode::config::standard()).ok()?.0)
}

/// Replaces all occurrences of some bytes by as many others.
fn replace(mut bytes: &mut [u8], finder: &memmem::Finder, to: &[u8]) {
    let from = finder.needle();
    while let Some(at) = finder.find(bytes) {
        let (found, rest) = std::mem::take(&mut bytes)[at..].split_at_mut(from.len());
        found.iter_mut().zip(to).for_each(|(byte, new)| *byte = *new);
        bytes = rest;
    }
}

/// Replaces the text of an id by its mark. Preparing a finder would take longer than this search.
fn mark_id(body: &mut [u8], id: u128) {
    let mut text = [0; ulid::ULID_LEN];
    ulid::Ulid(id).array_to_str(&mut text);
    // The last capital letters are rare in a record.
    let rare = (0..text.len()).max_by_key(|position| text[*position]).unwrap_or(0);

    let mut start = 0;
    while let Some(skipped) =
        body.get(start + rare..).and_then(|rest| memchr::memchr(text[rare], rest))
    {
        start += skipped;
        match body[start..].first_chunk_mut::<{ ulid::ULID_LEN }>() {
            Some(found) if *found == text => *found = *ID_MARK,
            _ => start += 1,
        }
    }
}

/// Reads the frames of a part.
pub fn decode(part: &[u8]) -> Option<Vec<Frame>> {
    if part.is_empty() {
        return Some(Vec::new());
    }
    let (heads, rest) = split_part(part)?;
    let (bodies, rest) = split_part(rest)?;
    let (mut rest, checksum) = rest.split_last_chunk()?;
    let is_intact = crc32fast::hash(rest) == u32::from_le_bytes(*checksum);
    let (heads, bodies) = (decompress(heads).filter(|_| is_intact)?, decompress(bodies)?);
    let (mut heads, mut bodies) = (heads.as_slice(), bodies.as_slice());
    let (mut frames, mut end) = (Vec::new(), 0u32);
    while let Some((entry, after)) = heads.split_first_chunk::<14>() {
        let word = |at: usize| Some(u32::from_le_bytes(*entry[at..].first_chunk()?));
        let (start, kind) = (end.checked_add(word(0)?)?, entry[8]);
        end = start.checked_add(word(4)?)?;
        let (first, after) = split_part(after)?;
        let (nonce, body);
        ((nonce, heads), (body, bodies)) = (split_part(after)?, split_part(bodies)?);
        let mut payload = [first, body, nonce, rest.split_off(..word(10)? as usize)?].concat();
        let id = id_of(kind, &payload);
        if let Some(id) = id.filter(|_| entry[9] != 0) {
            let body = &mut payload[first.len()..first.len() + body.len()];
            replace(body, &ID_MARK_FINDER, DecisionId(id).to_string().as_bytes());
        }
        frames.push(Frame { offsets: start..end, kind, payload, id });
    }
    Some(frames)
}

/// The streams of a part that is being built.
#[derive(Default)]
struct Streams {
    heads: Vec<u8>,
    bodies: Vec<u8>,
    rest: Vec<u8>,
    /// The end of the last frame in the segment.
    end: u32,
}

impl Streams {
    fn push(&mut self, frame: &Frame) {
        let Frame { offsets, kind, payload, id } = frame;
        let split = || split_part(split_part(Parts::split(*kind, payload).ok()?.plain)?.1);
        let (body, sealed) = id.and_then(|_| split()).unwrap_or_default();
        let (nonce, ciphertext) = sealed.split_at(sealed.len().min(NONCE_BYTES));
        let id = id.filter(|_| ID_MARK_FINDER.find(body).is_none());
        let gap = offsets.start.saturating_sub(std::mem::replace(&mut self.end, offsets.end));
        self.heads.extend([gap, offsets.len() as u32].map(u32::to_le_bytes).as_flattened());
        self.heads.extend([*kind, id.is_some().into()]);
        self.heads.extend((ciphertext.len() as u32).to_le_bytes());
        push_part(&mut self.heads, &payload[..payload.len() - body.len() - sealed.len()]);
        push_part(&mut self.heads, nonce);
        push_part(&mut self.bodies, body);
        if let Some(id) = id {
            let start = self.bodies.len() - body.len();
            mark_id(&mut self.bodies[start..], id);
        }
        self.rest.extend_from_slice(ciphertext);
    }

    const fn bytes(&self) -> usize {
        self.heads.len() + self.bodies.len() + self.rest.len()
    }

    /// Returns the part, and keeps the memory for the next one.
    fn take(
        &mut self,
        compressor: &mut StreamCompressor,
        pause: Pause<'_>,
    ) -> Result<Vec<u8>, JournalError> {
        let mut part = Vec::new();
        if !self.heads.is_empty() {
            push_part(&mut part, &compressor.compress(&self.heads, pause)?);
            push_part(&mut part, &compressor.compress(&self.bodies, pause)?);
            part.extend(&self.rest);
            part.extend(crc32fast::hash(&self.rest).to_le_bytes());
        }
        [&mut self.heads, &mut self.bodies, &mut self.rest].into_iter().for_each(Vec::clear);
        self.end = 0;
        Ok(part)
    }
}

/// Returns the frames of each block of a file in their order; `None` for a corrupted block.
pub fn read_file(file: &[u8]) -> impl Iterator<Item = Option<Vec<Frame>>> {
    // A corrupted head leaves the blocks readable.
    let mut rest = file.get(FILE_HEAD.len()..).unwrap_or_default();
    std::iter::from_fn(move || {
        let bytes = Some(std::mem::take(&mut rest)).filter(|bytes| !bytes.is_empty())?;
        let mut read = || {
            let (records, after) = split_part(bytes)?;
            let others;
            (others, rest) = split_part(after)?;
            let mut frames = [decode(records)?, decode(others)?].concat();
            frames.sort_by_key(|frame| frame.offsets.start);
            Some(frames)
        };
        Some(read())
    })
}

/// A file of blocks that is being built in memory.
pub struct Writer {
    file: Vec<u8>,
    table: Vec<Block>,
    block: Block,
    parts: [Streams; 2],
    compressor: StreamCompressor,
    /// It takes each block when that is complete, so that no long step remains for the end.
    hasher: Sha256,
}

/// A complete file of blocks.
pub struct Written {
    pub file: Vec<u8>,
    pub table: Vec<Block>,
    /// The low half of the file's [`crate::content_hash`].
    pub content: u64,
}

impl Writer {
    pub fn new(effort: Effort) -> Self {
        Self {
            file: FILE_HEAD.to_vec(),
            table: Vec::new(),
            block: Block::EMPTY,
            parts: Default::default(),
            compressor: StreamCompressor::new(effort),
            hasher: Sha256::new_with_prefix(FILE_HEAD),
        }
    }

    /// Adds the next frame. An imported event's id does not widen the times of its block.
    pub fn push(
        &mut self,
        frame: &Frame,
        is_import: bool,
        pause: Pause<'_>,
    ) -> Result<(), JournalError> {
        self.parts[usize::from(frame.id.is_none())].push(frame);
        self.block.end = frame.offsets.end;
        if let Some(at) = frame.id.filter(|_| !is_import).map(|id| DecisionId(id).at().0) {
            self.block.id_min = self.block.id_min.min(at);
            self.block.id_max = self.block.id_max.max(at);
        }
        let is_full =
            self.parts[0].bytes() + self.parts[1].bytes() >= self.compressor.effort.block_bytes;
        if is_full { self.close_block(pause) } else { Ok(()) }
    }

    fn close_block(&mut self, pause: Pause<'_>) -> Result<(), JournalError> {
        let mut block = std::mem::replace(&mut self.block, Block::EMPTY);
        block.position = self.file.len() as u64;
        for (streams, length) in self.parts.iter_mut().zip(&mut block.lengths) {
            let part = streams.take(&mut self.compressor, pause)?;
            *length = part.len() as u32;
            push_part(&mut self.file, &part);
        }

        pause();
        self.hasher.update(&self.file[block.position as usize..]);
        self.table.push(block);
        Ok(())
    }

    pub fn finish(mut self) -> Result<Written, JournalError> {
        if self.block.end > 0 {
            self.close_block(&mut || ())?;
        }

        let hash: [u8; 32] = self.hasher.finalize().into();
        let content = u64::from_le_bytes(std::array::from_fn(|position| hash[position]));
        Ok(Written { file: self.file, table: self.table, content })
    }
}

impl Frame {
    pub fn new(offset: u32, kind: u8, payload: &[u8]) -> Self {
        let end = offset.saturating_add((crate::frame::HEADER_BYTES + payload.len()) as u32);
        Self { offsets: offset..end, kind, payload: payload.to_vec(), id: id_of(kind, payload) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_returns_byte_for_byte_whatever_its_body_has() {
        let id = DecisionId(0x0123_4567_89ab_cdef << 64 | 99);
        let text = id.to_string();
        let bodies = [format!("{text} and {text}"), format!("{text}<the id of this decision.>")];
        let mut frames = Vec::new();
        for (body, sealed) in bodies.iter().flat_map(|body| [0, 9, 70].map(|it| (body, it))) {
            let mut payload = Vec::new();
            crate::head::push_head(&mut payload, &id.0).unwrap();
            push_part(&mut payload, body.as_bytes());
            payload.extend(0..sealed);
            frames.push(Frame::new(1_000 * frames.len() as u32, KIND_RECORD, &payload));
        }
        frames.push(Frame::new(9_000, crate::frame::KIND_OUTCOME, text.as_bytes()));
        let small = Effort { block_bytes: 300, slice_bytes: 70, ..Effort::QUICK };
        for effort in [Effort::THOROUGH, small] {
            let mut writer = Writer::new(effort);
            frames.iter().for_each(|frame| writer.push(frame, false, &mut || ()).unwrap());
            let written = writer.finish().unwrap();

            let read: Vec<Frame> = read_file(&written.file).flatten().flatten().collect();
            assert_eq!(read, frames);
            assert_eq!(written.content, crate::content_hash(&written.file) as u64);
        }
    }

    #[test]
    fn each_text_of_an_id_gets_the_mark() {
        let id = DecisionId(0x0123_4567_89ab_cdef << 64 | 99);
        let mut body = format!("{id}{id} XYZ {id}").into_bytes();

        mark_id(&mut body, id.0);
        assert_eq!(body, [&ID_MARK[..], ID_MARK, b" XYZ ", ID_MARK].concat());
    }

    #[test]
    fn a_block_can_pause_before_each_slice() {
        let plain: Vec<u8> = (0..128 << 10).flat_map(u32::to_le_bytes).collect();
        let mut compressor = StreamCompressor::new(Effort::THOROUGH);
        let mut pauses = 0;

        let packed = compressor.compress(&plain, &mut || pauses += 1).unwrap();
        assert_eq!(pauses, 16);
        assert!(packed == compressor.compress(&plain, &mut || ()).unwrap());
        assert!(decompress(&packed) == Some(plain));
    }

    #[test]
    fn only_a_lasting_high_rate_lowers_the_effort() {
        assert_eq!(Effort::of_segment(32 << 20, 10_000), Effort::QUICK);
        assert_eq!(Effort::of_segment(32 << 20, 20_000), Effort::THOROUGH);
        assert_eq!(Effort::of_segment(1 << 20, 0), Effort::THOROUGH, "one batch");
    }
}
