//! The frames between a node and a job's process.
//!
//! ```text
//! frame     [length of the payload: u32, little endian][tag: u8][payload]
//! stdin     Version, Json (the order without files and rows), File.., Rows.., End
//! stdout    Json (events).., File.., Json (the result)
//! ```
//!
//! Files and rows travel in pieces, so that neither side holds a second copy of them. Definitions are
//! JSON, because bincode cannot read members that are left out.

use std::io::{self, Read};

use serde::{Deserialize, Serialize};
use verdict_engines::ModelFiles;
use verdict_learning::set::{RowContext, SetRow, TrainingSet};

use crate::order::{Event, Order};

/// Maximum size of a payload in bytes. One row may be as large as a decision's record.
const PAYLOAD_BYTES_MAX: usize = 16 << 20;
/// Size of a piece of a file or of the rows. Encoding one occupies a thread of the node only briefly.
const PIECE_BYTES: usize = 64 << 10;
const HEADER_BYTES: usize = 5;
/// Maximum number of files of a model.
const FILES_MAX: usize = 4_096;
/// The program and the version of the frames. An upgrade can replace the program under a running node.
pub(crate) const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "/2");

/// The type of a frame's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tag {
    /// The text [`VERSION`].
    Version = 1,
    /// An order or a [`Message`].
    Json = 2,
    /// A path, a zero byte, and the next bytes of this file.
    File = 3,
    /// Rows with their contexts in bincode, one after the other.
    Rows = 4,
    /// The end of the order.
    End = 5,
}

/// A message of the worker.
#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    /// An event. The model of a result has no files here: they came before.
    Event(Event),
    /// The last message of a training that failed.
    Failed { code: String, detail: String },
}

pub(crate) fn invalid(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

fn encode(tag: Tag, payload: &[u8]) -> io::Result<Vec<u8>> {
    if payload.len() > PAYLOAD_BYTES_MAX {
        return Err(invalid(format!("a frame has more than {PAYLOAD_BYTES_MAX} bytes")));
    }
    Ok([&(payload.len() as u32).to_le_bytes()[..], &[tag as u8], payload].concat())
}

pub(crate) fn encode_json(value: &impl Serialize) -> io::Result<Vec<u8>> {
    encode(Tag::Json, &serde_json::to_vec(value)?)
}

/// Returns the frames of a model's files. An empty file has one, too.
pub(crate) fn encode_files(files: ModelFiles) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    files.into_iter().flat_map(|(path, bytes)| {
        (0..bytes.len().max(1)).step_by(PIECE_BYTES).map(move |start| {
            let piece = &bytes[start..bytes.len().min(start + PIECE_BYTES)];
            encode(Tag::File, &[path.as_bytes(), &[0], piece].concat())
        })
    })
}

/// Returns the frames of an order. Each row is freed once it is encoded.
pub(crate) fn encode_order(mut order: Order) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let files = encode_files(std::mem::take(&mut order.champion));
    order.set.rows.append(&mut order.set.unlabelled);
    let mut rows = std::mem::take(&mut order.set.rows).into_iter();
    let pieces = std::iter::from_fn(move || (rows.len() > 0).then(|| encode_rows(&mut rows)));
    let head = [encode(Tag::Version, VERSION.as_bytes()), encode_json(&order)];
    head.into_iter().chain(files).chain(pieces).chain([encode(Tag::End, &[])])
}

fn encode_rows(rows: &mut impl Iterator<Item = SetRow>) -> io::Result<Vec<u8>> {
    let mut payload = Vec::new();
    while payload.len() < PIECE_BYTES
        && let Some(row) = rows.next()
    {
        bincode::serde::encode_into_std_write(
            (&row, row.context, row.context.provenance),
            &mut payload,
            bincode::config::standard(),
        )
        .map_err(invalid)?;
    }
    encode(Tag::Rows, &payload)
}

fn parse_header([a, b, c, d, tag]: [u8; HEADER_BYTES]) -> io::Result<(Tag, usize)> {
    let length = u32::from_le_bytes([a, b, c, d]) as usize;
    let mut tags = [Tag::Version, Tag::Json, Tag::File, Tag::Rows, Tag::End].into_iter();
    match tags.find(|known| *known as u8 == tag) {
        Some(tag) if length <= PAYLOAD_BYTES_MAX => Ok((tag, length)),
        _ => Err(invalid("the bytes are not a frame")),
    }
}

/// Waits for the next frame.
pub(crate) fn read(input: &mut impl Read) -> io::Result<(Tag, Vec<u8>)> {
    let mut header = [0; HEADER_BYTES];
    input.read_exact(&mut header)?;
    let (tag, length) = parse_header(header)?;
    let mut payload = vec![0; length];
    input.read_exact(&mut payload)?;
    Ok((tag, payload))
}

/// Removes the first frame from received bytes, if it is complete.
pub(crate) fn take(received: &mut Vec<u8>) -> io::Result<Option<(Tag, Vec<u8>)>> {
    let Some((header, rest)) = received.split_first_chunk() else { return Ok(None) };
    let (tag, length) = parse_header(*header)?;
    let Some(payload) = rest.get(..length).map(<[u8]>::to_vec) else { return Ok(None) };
    received.drain(..HEADER_BYTES + length);
    Ok(Some((tag, payload)))
}

/// Appends the payload of a [`Tag::File`] frame to its file.
pub(crate) fn append_file(files: &mut ModelFiles, payload: &[u8]) -> io::Result<()> {
    let mut parts = payload.splitn(2, |byte| *byte == 0);
    let (path, piece) = parts.next().zip(parts.next()).ok_or_else(|| invalid("no file's path"))?;
    let path = str::from_utf8(path).map_err(invalid)?;
    files.entry(path.to_owned()).or_default().extend_from_slice(piece);
    if files.len() > FILES_MAX {
        return Err(invalid(format!("a model has more than {FILES_MAX} files")));
    }
    Ok(())
}

/// Appends the payload of a [`Tag::Rows`] frame to the rows.
pub(crate) fn append_rows(set: &mut TrainingSet, mut payload: &[u8]) -> io::Result<()> {
    let config = bincode::config::standard().with_limit::<PAYLOAD_BYTES_MAX>();
    while !payload.is_empty() {
        let ((row, context, provenance), length): ((SetRow, RowContext, _), _) =
            bincode::serde::decode_from_slice(payload, config).map_err(invalid)?;
        set.push(SetRow { context: RowContext { provenance, ..context }, ..row });
        payload = payload.get(length..).unwrap_or_default();
    }
    Ok(())
}
