//! The bytes of events, in journals, in messages and in rows. They are stored, so they never change.
//!
//! ```text
//! event     unit:16 body
//! body      tag:1 time:s (decision | outcome | nothing for an erasure)
//! decision  id latency:v count:v (name:8 number)* count:v exposure*
//! exposure  run:8 arm:1 (position * 2 + forced):v draw:4 segments:v
//! outcome   id:8 name:8 (number | text:8) [id of the decision] (received - time):s
//! id        (its upper 48 bits - time):s rest:10
//! number    (whole number + 1):v | 0 float:8
//! ```
//!
//! Sizes are bytes in little-endian order. `v` is LEB128, and `s` is LEB128 after zigzag.

use verdict_config::definition::Outcome;

use super::{
    DecisionEvent, Event, EventKind, Exposed, OutcomeEvent, OutcomeValue, TextHash, UnitId,
};

const KIND_MASK: u8 = 0b11;
const DECISION: u8 = 1;
const OUTCOME: u8 = 2;
const ERASURE: u8 = 3;
const DEGRADED: u8 = 1 << 2;
const OUTCOME_SHIFT: u8 = 3;
const HAS_TEXT: u8 = 1 << 2;
const HAS_DECISION: u8 = 1 << 3;
const IS_RANDOM: u8 = 1 << 4;

const OUTCOMES: [Option<Outcome>; 6] = [
    None,
    Some(Outcome::Approve),
    Some(Outcome::Challenge),
    Some(Outcome::Review),
    Some(Outcome::Decline),
    Some(Outcome::Block),
];

/// The error for bytes that [`encode`] did not write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the bytes are no valid events of units")]
pub struct DecodeError;

/// Appends an event to `bytes`.
pub fn encode(event: &Event, bytes: &mut Vec<u8>) {
    let mut writer = Writer(bytes);
    writer.bytes(&event.unit.0);
    writer.body(event.at_ms, &event.kind);
}

/// Reads all events that [`encode`] has appended.
///
/// # Errors
/// [`DecodeError`] if the bytes end inside an event, or have a tag or a number out of range.
pub fn decode(bytes: &[u8]) -> Result<Vec<Event>, DecodeError> {
    let mut reader = Reader(bytes);
    let mut events = Vec::new();
    while !reader.0.is_empty() {
        let unit = UnitId(reader.array()?);
        let (at_ms, kind) = reader.body()?;
        events.push(Event { unit, at_ms, kind });
    }
    Ok(events)
}

/// Returns whether the first event of a packed row is an outcome.
pub(crate) fn starts_with_outcome(row: &[u8]) -> bool {
    row.first().is_some_and(|tag| tag & KIND_MASK == OUTCOME)
}

/// The end of a buffer.
pub(crate) struct Writer<'a>(pub &'a mut Vec<u8>);

impl Writer<'_> {
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    pub(crate) fn unsigned(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }

    fn signed(&mut self, value: i64) {
        self.unsigned((value << 1 ^ value >> 63).cast_unsigned());
    }

    fn word(&mut self, value: u64) {
        self.bytes(&value.to_le_bytes());
    }

    fn number(&mut self, value: f64) {
        let whole = value as u32;
        if f64::from(whole).to_bits() == value.to_bits() {
            self.unsigned(u64::from(whole) + 1);
        } else {
            self.unsigned(0);
            self.word(value.to_bits());
        }
    }

    fn head(&mut self, tag: u8, at_ms: i64) {
        self.0.push(tag);
        self.signed(at_ms);
    }

    fn id(&mut self, id: u128, at_ms: i64) {
        self.signed(((id >> 80) as i64).wrapping_sub(at_ms));
        self.bytes(&id.to_le_bytes()[..10]);
    }

    /// Writes an event without its unit.
    pub(crate) fn body(&mut self, at_ms: i64, kind: &EventKind) {
        match kind {
            EventKind::Decision(decision) => self.decision(at_ms, decision),
            EventKind::Outcome(outcome) => self.outcome(at_ms, outcome),
            EventKind::Erasure => self.head(ERASURE, at_ms),
        }
    }

    pub(crate) fn decision(&mut self, at_ms: i64, decision: &DecisionEvent) {
        let outcome = OUTCOMES.iter().position(|outcome| *outcome == decision.outcome).unwrap_or(0);
        let degraded = if decision.degraded { DEGRADED } else { 0 };
        self.head(DECISION | degraded | (outcome as u8) << OUTCOME_SHIFT, at_ms);
        self.id(decision.id, at_ms);
        self.unsigned(u64::from(decision.latency_us));
        self.unsigned(decision.fields.len() as u64);
        for (name, value) in &decision.fields {
            self.word(name.0);
            self.number(*value);
        }
        self.unsigned(decision.exposures.len() as u64);
        for exposed in &decision.exposures {
            self.word(exposed.run);
            self.0.push(exposed.arm);
            self.unsigned(u64::from(exposed.position) << 1 | u64::from(exposed.forced));
            self.bytes(&exposed.draw.to_le_bytes());
            self.unsigned(exposed.segments);
        }
    }

    pub(crate) fn outcome(&mut self, at_ms: i64, outcome: &OutcomeEvent) {
        let text = if matches!(outcome.value, OutcomeValue::Text(_)) { HAS_TEXT } else { 0 };
        let random = if outcome.is_random { IS_RANDOM } else { 0 };
        self.head(OUTCOME | text | random | outcome.decision.map_or(0, |_| HAS_DECISION), at_ms);
        self.word(outcome.id.0);
        self.word(outcome.name.0);
        match outcome.value {
            OutcomeValue::Number(number) => self.number(number),
            OutcomeValue::Text(text) => self.word(text.0),
        }
        if let Some(id) = outcome.decision {
            self.id(id, at_ms);
        }
        self.signed(outcome.received_ms.wrapping_sub(at_ms));
    }
}

/// The bytes that are not read yet.
pub(crate) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (array, rest) = self.0.split_first_chunk().ok_or(DecodeError)?;
        self.0 = rest;
        Ok(*array)
    }

    /// Reads a length, and then that many bytes.
    pub(crate) fn sized(&mut self) -> Result<&'a [u8], DecodeError> {
        let length: usize = narrow(self.unsigned()?)?;
        self.0.split_off(..length).ok_or(DecodeError)
    }

    fn unsigned(&mut self) -> Result<u64, DecodeError> {
        let (mut value, mut shift) = (0, 0);
        while let ([byte, rest @ ..], ..64) = (self.0, shift) {
            self.0 = rest;
            value |= u64::from(byte & 0x7f) << shift;
            if *byte < 0x80 {
                return Ok(value);
            }
            shift += 7;
        }
        Err(DecodeError)
    }

    fn signed(&mut self) -> Result<i64, DecodeError> {
        let value = self.unsigned()?;
        Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
    }

    fn word(&mut self) -> Result<u64, DecodeError> {
        self.array().map(u64::from_le_bytes)
    }

    fn number(&mut self) -> Result<f64, DecodeError> {
        match self.unsigned()? {
            0 => self.word().map(f64::from_bits),
            whole => Ok((whole - 1) as f64),
        }
    }

    fn id(&mut self, at_ms: i64) -> Result<u128, DecodeError> {
        let time = self.signed()?.wrapping_add(at_ms).cast_unsigned();
        let (low, middle) = (self.word()?, u16::from_le_bytes(self.array()?));
        Ok(u128::from(time) << 80 | u128::from(middle) << 64 | u128::from(low))
    }

    /// Reads an event without its unit.
    pub(crate) fn body(&mut self) -> Result<(i64, EventKind), DecodeError> {
        let [tag] = self.array()?;
        let at_ms = self.signed()?;
        let kind = match tag & KIND_MASK {
            DECISION => EventKind::Decision(self.decision(tag, at_ms)?),
            OUTCOME if tag >> 5 == 0 => EventKind::Outcome(self.outcome(tag, at_ms)?),
            ERASURE if tag == ERASURE => EventKind::Erasure,
            _ => return Err(DecodeError),
        };
        Ok((at_ms, kind))
    }

    fn decision(&mut self, tag: u8, at_ms: i64) -> Result<DecisionEvent, DecodeError> {
        let outcome = *OUTCOMES.get(usize::from(tag >> OUTCOME_SHIFT)).ok_or(DecodeError)?;
        let (id, latency_us) = (self.id(at_ms)?, narrow(self.unsigned()?)?);
        // No count reserves memory: a wrong one fails at the end of the bytes.
        let (mut fields, mut exposures) = (Vec::new(), Vec::new());
        for _ in 0..self.unsigned()? {
            fields.push((TextHash(self.word()?), self.number()?));
        }
        for _ in 0..self.unsigned()? {
            let (run, [arm], place) = (self.word()?, self.array()?, self.unsigned()?);
            let (draw, segments) = (u32::from_le_bytes(self.array()?), self.unsigned()?);
            let (position, forced) = (narrow(place >> 1)?, place & 1 == 1);
            exposures.push(Exposed { run, arm, position, draw, forced, segments });
        }
        let degraded = tag & DEGRADED != 0;
        Ok(DecisionEvent { id, outcome, latency_us, degraded, fields, exposures })
    }

    fn outcome(&mut self, tag: u8, at_ms: i64) -> Result<OutcomeEvent, DecodeError> {
        let (id, name) = (TextHash(self.word()?), TextHash(self.word()?));
        let value = match tag & HAS_TEXT {
            0 => OutcomeValue::Number(self.number()?),
            _ => OutcomeValue::Text(TextHash(self.word()?)),
        };
        let decision = (tag & HAS_DECISION != 0).then(|| self.id(at_ms)).transpose()?;
        let received_ms = self.signed()?.wrapping_add(at_ms);
        Ok(OutcomeEvent { id, name, value, decision, received_ms, is_random: tag & IS_RANDOM != 0 })
    }
}

fn narrow<T: TryFrom<u64>>(value: u64) -> Result<T, DecodeError> {
    T::try_from(value).map_err(|_| DecodeError)
}
