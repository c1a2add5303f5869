//! The bytes of entries in a tail.
//!
//! A tail has records of the form `[kind 1][length 3][content]`. A table names series, and an
//! entry refers to the last table before it. The payments of a card have equal tables, so `send.lua` stores
//! only the first. An entry that is too long for a record is plain bincode, which never begins with one of
//! these kinds. The first layout had only plain entries.

use verdict_rules::window::{WindowMeasure, WindowSpan};

use super::varint::{put, put_signed, take, take_signed, take_word};
use super::{Entry, Source, StoredEvent, decode};
use crate::EventValue;
use crate::shard::encode_into;

const TABLE: u8 = 254;
const ENTRY: u8 = 255;

const TAKES_OUT: u8 = 1;
const HAS_REQUEST: u8 = 2;
const HAS_DELAY: u8 = 4;

// An event begins with one number: its row in the table, whether a time follows, and the form of its value.
const ROW_SHIFT: u32 = 4;
const HAS_TIME: usize = 8;
const NO_VALUE: usize = 0;
const REPEATED: usize = 1;
const DECIMAL: usize = 2;
const TOKEN: usize = 3;
const OTHER: usize = 4;
/// The events before this one in which a repeated value is searched. A backfill has long entries.
const REPEAT_DISTANCE_MAX: usize = 32;

/// One series in a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Row {
    pub series: u64,
    pub span: WindowSpan,
    pub measure: WindowMeasure,
}

impl Row {
    pub(super) fn put(self, bytes: &mut Vec<u8>) {
        bytes.extend(self.series.to_le_bytes());
        put(bytes, u64::from(self.span).into());
        encode_into(bytes, &self.measure);
    }

    pub(super) fn take(bytes: &mut &[u8]) -> Option<Self> {
        let series = take_word(bytes)?;
        let span = WindowSpan::try_from(take::<u64>(bytes)?).ok()?;
        Some(Self { series, span, measure: decode(bytes)? })
    }
}

/// The bytes of one entry.
#[derive(Debug, Default)]
pub struct Encoded {
    /// The record that must be the last table before the entry; empty if it needs none.
    pub table: Vec<u8>,
    /// The entry itself.
    pub entry: Vec<u8>,
}

impl Entry {
    /// Returns its bytes in a tail.
    #[must_use]
    pub fn encode(&self) -> Encoded {
        if let Some(encoded) = encode_compact(self) {
            return encoded;
        }

        let mut encoded = Encoded::default();
        encode_into(&mut encoded.entry, self);
        encoded
    }

    /// Reads a tail; `None` for invalid bytes.
    #[must_use]
    pub fn decode_all(bytes: &[u8]) -> Option<Vec<Self>> {
        Some(Tail::decode(bytes)?.entries)
    }
}

/// A decoded tail.
#[derive(Debug, Default)]
pub(super) struct Tail<'a> {
    pub entries: Vec<Entry>,
    /// The table that later entries may refer to.
    pub last_table: &'a [u8],
}

impl<'a> Tail<'a> {
    pub(super) fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let mut tail = Self::default();
        let mut rows = Vec::new();

        while let Some(&kind) = bytes.first() {
            if kind < TABLE {
                tail.entries.push(decode(&mut bytes)?);
                continue;
            }

            let length = u32::from_le_bytes(*bytes.first_chunk()?) >> 8;
            let record = bytes.split_off(..size_of::<u32>() + length as usize)?;
            let mut content = &record[size_of::<u32>()..];
            if kind == ENTRY {
                tail.entries.push(decode_compact(content, &rows)?);
            } else if record != tail.last_table {
                tail.last_table = record;
                rows.clear();
                while !content.is_empty() {
                    rows.push(Row::take(&mut content)?);
                }
            }
        }
        Some(tail)
    }

    /// Writes the entries, and ends with the same table as before: other nodes append during a fold.
    pub(super) fn encode_into(&self, bytes: &mut Vec<u8>) {
        let entries = self.entries.iter().map(Entry::encode);
        let end = Encoded { table: self.last_table.to_vec(), entry: Vec::new() };

        let mut written = Vec::new();
        for Encoded { table, entry } in entries.chain([end]) {
            if !table.is_empty() && table != written {
                bytes.extend(&table);
                written = table;
            }
            bytes.extend(entry);
        }
    }
}

/// Returns `None` if the content is too long for a record.
fn record(kind: u8, content: &[u8]) -> Option<Vec<u8>> {
    let head = u32::try_from(content.len()).ok()?.checked_mul(1 << 8)? | u32::from(kind);
    Some([&head.to_le_bytes()[..], content].concat())
}

fn encode_compact(Entry { source, events }: &Entry) -> Option<Encoded> {
    let mut bytes = Vec::with_capacity(64);
    let takes_out = if source.takes_out { TAKES_OUT } else { 0 };
    let has_delay = if source.delay_ms == 0 { 0 } else { HAS_DELAY };
    bytes.push(takes_out | has_delay | source.request.map_or(0, |_| HAS_REQUEST));
    bytes.extend(source.id.to_le_bytes());
    bytes.extend(source.request.into_iter().flat_map(u64::to_le_bytes));
    put_signed(&mut bytes, source.recorded_ms().into());
    if source.delay_ms != 0 {
        put_signed(&mut bytes, source.delay_ms.into());
    }

    let mut rows = Vec::with_capacity(8);
    let mut table = Vec::with_capacity(128);
    for (index, event) in events.iter().enumerate() {
        let row = Row { series: event.series, span: event.span, measure: event.measure };
        let position = rows.iter().position(|known| *known == row).unwrap_or(rows.len());
        if position == rows.len() {
            rows.push(row);
            row.put(&mut table);
        }
        put_event(&mut bytes, position, event, &events[..index]);
    }

    let table = if rows.is_empty() { table } else { record(TABLE, &table)? };
    Some(Encoded { table, entry: record(ENTRY, &bytes)? })
}

fn put_event(bytes: &mut Vec<u8>, row: usize, event: &StoredEvent, earlier: &[StoredEvent]) {
    let has_time = event.ahead_ms != earlier.last().map_or(0, |last| last.ahead_ms);
    let code = (row << ROW_SHIFT) | if has_time { HAS_TIME } else { 0 };
    let mut recent = earlier.iter().rev().take(REPEAT_DISTANCE_MAX);
    let distance = recent.position(|other| other.value == event.value);

    match (&event.value, distance) {
        (None, _) => put(bytes, (code | NO_VALUE) as u128),
        (_, Some(distance)) => {
            put(bytes, (code | REPEATED) as u128);
            put(bytes, distance as u128);
        }
        (Some(EventValue::Decimal(decimal)), _) => {
            // The lowest four bytes are two zeros, the scale and the sign. The digits follow.
            let bits = u128::from_le_bytes(*decimal);
            put(bytes, (code | DECIMAL) as u128);
            put(bytes, (bits as u32).rotate_right(16).into());
            put(bytes, bits >> 32);
        }
        (Some(EventValue::Token(token)), _) => {
            put(bytes, (code | TOKEN) as u128);
            bytes.extend(token.to_le_bytes());
        }
        (Some(value), _) => {
            put(bytes, (code | OTHER) as u128);
            encode_into(bytes, value);
        }
    }

    if has_time {
        put_signed(bytes, event.ahead_ms.into());
    }
}

fn decode_compact(mut content: &[u8], rows: &[Row]) -> Option<Entry> {
    let bytes = &mut content;
    let flags = *bytes.split_off_first()?;
    let id = take_word(bytes)?;
    let request = if flags & HAS_REQUEST == 0 { None } else { Some(take_word(bytes)?) };
    let recorded_ms: i64 = take_signed(bytes)?;
    let delay_ms = if flags & HAS_DELAY == 0 { 0 } else { take_signed(bytes)? };
    let received_ms = recorded_ms.checked_add(delay_ms)?;
    let source = Source { id, request, received_ms, takes_out: flags & TAKES_OUT != 0, delay_ms };

    let mut events = Vec::with_capacity(rows.len().min(bytes.len()));
    let mut ahead_ms = 0;
    while !bytes.is_empty() {
        let code: usize = take(bytes)?;
        let Row { series, span, measure } = *rows.get(code >> ROW_SHIFT)?;
        let value = match code % HAS_TIME {
            NO_VALUE => None,
            form => Some(take_value(bytes, form, &events)?),
        };
        if code & HAS_TIME != 0 {
            ahead_ms = take_signed(bytes)?;
        }
        events.push(StoredEvent { series, span, measure, ahead_ms, value });
    }
    Some(Entry { source, events })
}

fn take_value(bytes: &mut &[u8], form: usize, earlier: &[StoredEvent]) -> Option<EventValue> {
    match form {
        REPEATED => earlier.iter().nth_back(take(bytes)?)?.value.clone(),
        DECIMAL => {
            let flags = take::<u32>(bytes)?.rotate_left(16);
            let digits: u128 = take(bytes)?;
            Some(EventValue::Decimal(((digits << 32) | u128::from(flags)).to_le_bytes()))
        }
        TOKEN => Some(EventValue::Token(take_word(bytes)?.cast_signed())),
        OTHER => decode(bytes),
        _ => None,
    }
}
