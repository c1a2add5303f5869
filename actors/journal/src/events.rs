//! Window events as stored in records: series, time and added value.
//!
//! Keys and distinct values are stored as keyed hashes. Amounts are masked with a keyed hash of
//! record and series, which is different for every amount. So windows can be rebuilt from the
//! records of an erased unit, while the file alone does not identify the unit. Encrypting these few
//! bytes separately would cost more than the rest of the journal's work for a decision.
//!
//! An event has 50 bytes, little-endian:
//! `[series u128][measure u8][span u64][at ms i64][tag u8][masked value 16]`. A last value has
//! its length in place of the value, and its masked bytes follow.
//!
//! An event of a record may begin with `[0; 8][window u64]`. Compaction keeps only these windows, after
//! `[255; 16]`: the checkpoint has the counts, and filling needs to know which windows have them.
//! An event of a label or a backfill for Valkey has the time of its record in place of the window.

use std::hash::Hasher;
use std::sync::Arc;

use verdict_config::{TimestampMs, Value};
use verdict_rules::WindowRead;
use verdict_rules::window::{WindowMeasure, WindowSpan};
pub use verdict_windows::{Event as SeriesEvent, EventValue, canonical_bytes};
use verdict_windows::{UnitTag, valkey};

use super::keys::{Keys, unit_tag};
use super::record::{NewWindowEvent, SeriesId};

/// Returns the value that an event adds to a series. A distinct value becomes a keyed hash.
pub fn event_value(keys: &Keys, measure: WindowMeasure, value: &Value) -> Option<EventValue> {
    if measure != WindowMeasure::Values {
        return EventValue::of(measure, value);
    }
    let hash = keys.window_hash(b"window value", &[&canonical_bytes(value)]);
    Some(EventValue::Token((hash as u64).cast_signed()))
}

/// Returns the series of a flow's window for a key. Functions with the same measure of the same
/// window, key and value field share a series.
pub fn series_of(keys: &Keys, flow: &str, read: &WindowRead, key: &Value) -> SeriesId {
    name_series(flow, read, key, |domain, parts| keys.window_hash(domain, parts))
}

/// Returns the name that a series had before the node received the cluster's window key.
pub fn legacy_series_of(keys: &Keys, flow: &str, read: &WindowRead, key: &Value) -> SeriesId {
    name_series(flow, read, key, |domain, parts| keys.hash(domain, parts))
}

fn name_series(
    flow: &str,
    read: &WindowRead,
    key: &Value,
    hash: impl Fn(&[u8], &[&[u8]]) -> u128,
) -> SeriesId {
    let measure = match WindowMeasure::of(read.function) {
        WindowMeasure::Events => b"e",
        WindowMeasure::Amounts => b"a",
        WindowMeasure::Values => b"v",
        WindowMeasure::Last => b"l",
        WindowMeasure::Squares => b"s",
    };
    let (flow, fields) = (read.counted_flow(flow), read.series_text());
    let parts = [flow.as_bytes(), measure.as_slice(), fields.as_bytes(), &canonical_bytes(key)];
    if read.storage.in_valkey {
        let unit = read.unit_of(key);
        let is_pair = unit.is_some() && read.grouping.parts().len() > 1;
        let tag = match unit {
            Some(unit) => unit_tag(&unit, &hash),
            None => UnitTag::of(hash(b"window group", &[parts[0], parts[3]])),
        };
        // A fill skips the names that a record has counted, so no name may be in both stores.
        let name = hash(b"valkey series", &parts);
        return SeriesId(valkey::series_name(tag, is_pair, name));
    }
    let name = hash(b"window series", &parts);
    SeriesId(read.unit_of(key).map_or(name, |unit| unit_tag(&unit, hash).put_on(name)))
}

/// Returns a decision's events, one per series, and the number of ignored ones. Events after
/// `latest` are ignored: one event of the year 2099 would make all others of its series expire.
pub fn events_of(
    keys: &Keys,
    given: &[NewWindowEvent<'_>],
    latest: TimestampMs,
) -> (Vec<SeriesEvent>, u64) {
    let mut events: Vec<SeriesEvent> = Vec::with_capacity(given.len());
    let mut refused = 0;
    for event in given {
        let Some(span) = event.read.span() else { continue };
        if event.at > latest {
            refused += 1;
            continue;
        }
        let SeriesId(series) = event.series;
        if events.iter().any(|known| known.series == series) {
            continue;
        }
        let measure = WindowMeasure::of(event.read.function);
        events.push(SeriesEvent {
            series,
            measure,
            span,
            at: event.at,
            value: event.value.and_then(|value| event_value(keys, measure, value)),
            settled: event.settled.cloned().map(Box::new),
            // Before the window key, no other node could compute the name. Filling sends such an event later.
            in_valkey: event.read.storage.in_valkey && keys.window_key().is_some(),
        });
    }
    (events, refused)
}

const EVENT_BYTES: usize = 50;
/// A series' name is a hash, so none begins like these.
const WINDOW_FOLLOWS: [u8; 8] = [0; 8];
const ONLY_WINDOWS: [u8; 16] = [255; 16];
const LAST_TAG: u8 = 5;
/// The bit in the tag of an amount that SipHash masks. In frames of earlier releases SHA-256 does.
const QUICK_MASK: u8 = 0x10;
/// The bit in the measure of an event whose series is in Valkey.
const IN_VALKEY: u8 = 0x80;

/// Returns the id of a flow's window. Windows with one series for a key have one id.
pub fn window_id(flow: &str, read: &WindowRead) -> u64 {
    let mut hasher = siphasher::sip::SipHasher13::new();
    hasher.write(read.counted_flow(flow).as_bytes());
    hasher.write(&[0, measure_number(WindowMeasure::of(read.function))]);
    hasher.write(read.series_text().as_bytes());
    hasher.write(read.storage_text().as_bytes());
    hasher.finish()
}

/// Returns the id of each window of a flow, for [`super::AppendOptions`].
#[must_use]
pub fn window_ids(flow: &str, windows: &[Arc<WindowRead>]) -> Vec<(Arc<WindowRead>, u64)> {
    windows.iter().map(|read| (Arc::clone(read), window_id(flow, read))).collect()
}

const fn measure_number(measure: WindowMeasure) -> u8 {
    match measure {
        WindowMeasure::Events => 0,
        WindowMeasure::Amounts => 1,
        WindowMeasure::Values => 2,
        WindowMeasure::Last => 3,
        WindowMeasure::Squares => 4,
    }
}

/// Returns only the windows of encoded events; `None` if one has no window.
pub fn strip(mut bytes: &[u8]) -> Option<Vec<u8>> {
    let mut windows = Some(ONLY_WINDOWS.to_vec()).filter(|_| !bytes.is_empty())?;
    while !bytes.is_empty() {
        windows.extend(take_prefix(&mut bytes)?);
    }
    Some(windows)
}

/// Passes one event, and returns the number before it; `None` if it has none.
fn take_prefix(bytes: &mut &[u8]) -> Option<[u8; 8]> {
    let (prefix, event) = bytes.strip_prefix(&WINDOW_FOLLOWS)?.split_first_chunk::<8>()?;
    let (event, rest) = event.split_first_chunk::<EVENT_BYTES>()?;
    let last = if event[33] == LAST_TAG { u128::from_le_bytes(*event.last_chunk()?) } else { 0 };
    *bytes = rest.get(usize::try_from(last).ok()?..)?;
    Some(*prefix)
}

/// Encodes the events of a label or a backfill, with the time of each one's record or of none.
pub fn encode_later(
    keys: &Keys,
    frame: u128,
    events: &[SeriesEvent],
    recorded: impl Iterator<Item = TimestampMs>,
) -> Vec<u8> {
    // Only an erasure in Valkey needs the times.
    if !events.iter().any(|event| event.in_valkey) {
        return encode(keys, frame, events, &[]);
    }

    let times: Vec<u64> = recorded.map(|at| at.0.cast_unsigned()).collect();
    encode(keys, frame, events, &times)
}

/// Returns the times that [`encode_later`] has stored.
pub fn record_times(mut bytes: &[u8]) -> Vec<TimestampMs> {
    let prefixes = std::iter::from_fn(|| take_prefix(&mut bytes));
    prefixes.map(|time| TimestampMs(i64::from_le_bytes(time))).collect()
}

/// Returns the windows that [`strip`] has left; `None` for events.
pub fn stripped_windows(bytes: &[u8]) -> Option<Vec<u64>> {
    let windows = bytes.strip_prefix(&ONLY_WINDOWS)?.as_chunks().0;
    Some(windows.iter().map(|window| u64::from_le_bytes(*window)).collect())
}

/// Encodes events, each with its window if `windows` has one for each.
pub fn encode(keys: &Keys, record: u128, events: &[SeriesEvent], windows: &[u64]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(events.len() * EVENT_BYTES + windows.len() * 16);
    for (position, event) in events.iter().enumerate() {
        if let Some(window) = windows.get(position) {
            bytes.extend_from_slice(&WINDOW_FOLLOWS);
            bytes.extend_from_slice(&window.to_le_bytes());
        }
        bytes.extend_from_slice(&event.series.to_le_bytes());
        bytes.push(measure_number(event.measure) | if event.in_valkey { IN_VALKEY } else { 0 });
        bytes.extend_from_slice(&u64::from(event.span).to_le_bytes());
        bytes.extend_from_slice(&event.at.0.to_le_bytes());
        let (tag, mut value) = match &event.value {
            None => (0, [0; 16]),
            Some(EventValue::Int(number)) => (1, i128::from(*number).to_le_bytes()),
            Some(EventValue::Decimal(bytes)) => (2, *bytes),
            Some(EventValue::Float(bits)) => (3, u128::from(*bits).to_le_bytes()),
            Some(EventValue::Token(hash)) => (4, i128::from(*hash).to_le_bytes()),
            Some(EventValue::Last(last)) => (LAST_TAG, (last.len() as u128).to_le_bytes()),
        };
        let tag = if matches!(tag, 1..=3) { tag | QUICK_MASK } else { tag };
        mask(keys, record, event.series, tag, &mut value);
        bytes.push(tag);
        bytes.extend_from_slice(&value);
        if let Some(EventValue::Last(last)) = &event.value {
            let start = bytes.len();
            bytes.extend_from_slice(last);
            mask_last(keys, record, event.series, &mut bytes[start..]);
        }
    }
    bytes
}

/// Masks or unmasks the value of an event. Hashes need no mask.
fn mask(keys: &Keys, record: u128, series: u128, tag: u8, value: &mut [u8; 16]) {
    let mask = match tag {
        1..=3 => keys
            .hash(b"window amount", &[&record.to_le_bytes(), &series.to_le_bytes()])
            .to_le_bytes(),
        _ if tag & QUICK_MASK != 0 => keys.amount_mask(record, series),
        _ => return,
    };
    value.iter_mut().zip(mask).for_each(|(byte, mask)| *byte ^= mask);
}

/// Masks or unmasks the bytes of a last value.
fn mask_last(keys: &Keys, record: u128, series: u128, bytes: &mut [u8]) {
    let nonce = keys.hash(b"window last", &[&record.to_le_bytes(), &series.to_le_bytes()]);
    keys.mask((nonce as u64).to_le_bytes(), bytes);
}

/// Decodes the events of a record. Returns `None` for invalid bytes.
pub fn decode(keys: &Keys, record: u128, mut bytes: &[u8]) -> Option<Vec<SeriesEvent>> {
    let mut events = Vec::with_capacity(bytes.len() / EVENT_BYTES);
    while !bytes.is_empty() {
        events.push(decode_next(keys, record, &mut bytes)?);
    }
    Some(events)
}

fn decode_next(keys: &Keys, record: u128, rest: &mut &[u8]) -> Option<SeriesEvent> {
    if rest.starts_with(&WINDOW_FOLLOWS) {
        *rest = rest.get(WINDOW_FOLLOWS.len() + 8..)?;
    }
    let bytes = rest.split_off(..EVENT_BYTES)?;
    let series = u128::from_le_bytes(bytes[..16].try_into().ok()?);
    let measure = match bytes[16] & !IN_VALKEY {
        0 => WindowMeasure::Events,
        1 => WindowMeasure::Amounts,
        2 => WindowMeasure::Values,
        3 => WindowMeasure::Last,
        4 => WindowMeasure::Squares,
        _ => return None,
    };
    let mut value: [u8; 16] = bytes[34..].try_into().ok()?;
    mask(keys, record, series, bytes[33], &mut value);
    let whole = i64::try_from(i128::from_le_bytes(value));
    let value = match bytes[33] & !QUICK_MASK {
        0 => None,
        1 => Some(EventValue::Int(whole.ok()?)),
        2 => Some(EventValue::Decimal(value)),
        3 => Some(EventValue::Float(u64::try_from(u128::from_le_bytes(value)).ok()?)),
        4 => Some(EventValue::Token(whole.ok()?)),
        LAST_TAG => {
            let mut last: Box<[u8]> = rest.split_off(..usize::try_from(whole.ok()?).ok()?)?.into();
            mask_last(keys, record, series, &mut last);
            Some(EventValue::Last(last))
        }
        _ => return None,
    };
    Some(SeriesEvent {
        series,
        measure,
        span: WindowSpan::try_from(u64::from_le_bytes(bytes[17..25].try_into().ok()?)).ok()?,
        at: TimestampMs(i64::from_le_bytes(bytes[25..33].try_into().ok()?)),
        value,
        settled: None,
        in_valkey: bytes[16] & IN_VALKEY != 0,
    })
}

/// Returns the slot of a window's key, which determines its home.
pub fn slot_of_key(key: &Value) -> verdict_windows::exact::Slot {
    verdict_windows::exact::Slot::of_key(&canonical_bytes(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_is_masked_and_the_mask_of_earlier_releases_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let (keys, _) = Keys::open(folder.path(), 0).unwrap();
        let events = [SeriesEvent {
            series: 7,
            measure: WindowMeasure::Amounts,
            span: WindowSpan::delayed(3_600_000, 0).unwrap(),
            at: TimestampMs(5),
            value: Some(EventValue::Int(1_250)),
            settled: None,
            in_valkey: false,
        }];

        let mut bytes = encode(&keys, 9, &events, &[]);
        assert_eq!(bytes[33], 1 | QUICK_MASK);
        assert_ne!(bytes, encode(&keys, 10, &events, &[]), "another record");
        assert_eq!(decode(&keys, 9, &bytes).unwrap()[0].value, events[0].value);

        let mut amount = 1_250_i128.to_le_bytes();
        mask(&keys, 9, 7, 1, &mut amount);
        bytes[33] = 1;
        bytes[34..].copy_from_slice(&amount);
        assert_eq!(decode(&keys, 9, &bytes).unwrap()[0].value, events[0].value);
    }
}
