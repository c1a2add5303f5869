//! The events of units in a frame: `[time i64][length u32][events][payload of the plain kind]`.
//!
//! One checksum covers a record and its events, so no crash leaves one without the other.
//!
//! The events are `[nonce u64]`, and then `[0; 4][encoded events]` under a mask of the node. The
//! hashes of an assignment have no secret, so without the mask a segment would reveal its units.

use rand::Rng;
use verdict_experiments::event::{self, Event};

use super::frame::{self, HEADER_BYTES, WITH_EVENTS, WITH_SENDER};
use super::head::split_part;
use super::keys::Keys;
use super::sender::Sender;

/// The start of the masked bytes. It reveals a wrong key.
const KEY_CHECK: [u8; 4] = [0; 4];

/// Events to write with a frame.
#[derive(Debug, Clone, Copy)]
pub struct NewEvents<'a> {
    /// Time of receipt in milliseconds since the epoch.
    pub received_ms: i64,
    pub events: &'a [Event],
}

impl NewEvents<'_> {
    /// Appends the time and the events to a frame that has only its header.
    pub fn push(self, keys: &Keys, buffer: &mut Vec<u8>) {
        buffer.extend_from_slice(&self.received_ms.to_le_bytes());
        buffer.extend_from_slice(&[0; 4]);
        let start = buffer.len();
        let nonce = rand::rng().next_u64().to_le_bytes();
        buffer.extend_from_slice(&nonce);
        buffer.extend_from_slice(&KEY_CHECK);
        for event in self.events {
            event::encode(event, buffer);
        }
        keys.mask(nonce, &mut buffer[start + nonce.len()..]);
        let length = u32::try_from(buffer.len() - start).unwrap_or(u32::MAX);
        buffer[start - 4..start].copy_from_slice(&length.to_le_bytes());
    }
}

/// Replaces the time of a frame with events, and returns the new checksum.
pub fn set_time(buffer: &mut [u8], recorded_ms: i64) -> u32 {
    if let Some(place) = buffer.get_mut(HEADER_BYTES..HEADER_BYTES + 8) {
        place.copy_from_slice(&recorded_ms.to_le_bytes());
    }
    frame::checksum(buffer)
}

/// The parts of a payload.
#[derive(Debug, Clone, Copy)]
pub struct Parts<'a> {
    /// The kind without [`WITH_EVENTS`] and [`WITH_SENDER`].
    pub kind: u8,
    /// The time by which exports select the events; `None` for a frame without events.
    pub recorded_ms: Option<i64>,
    events: &'a [u8],
    sender: [&'a [u8]; 2],
    /// The payload in the format of `kind`.
    pub plain: &'a [u8],
}

impl<'a> Parts<'a> {
    pub fn split(kind: u8, payload: &'a [u8]) -> Result<Self, String> {
        let (payload, sender) = match kind & WITH_SENDER {
            0 => (payload, Default::default()),
            _ => Sender::split(payload).ok_or("the sender is cut off")?,
        };
        let kind = kind & !WITH_SENDER;
        if kind & WITH_EVENTS == 0 {
            return Ok(Self { kind, recorded_ms: None, events: &[], sender, plain: payload });
        }
        let (time, rest) = payload.split_first_chunk().ok_or("the time of events is cut off")?;
        let (events, plain) = split_part(rest).ok_or("the events are cut off")?;
        let recorded_ms = Some(i64::from_le_bytes(*time));
        Ok(Self { kind: kind & !WITH_EVENTS, recorded_ms, events, sender, plain })
    }

    pub fn sender(&self) -> Sender {
        Sender::decode(self.sender)
    }

    /// Returns the events; `None` if there are none, or if the node's key does not fit them.
    pub fn decode_events(&self, keys: &Keys) -> Option<Vec<Event>> {
        let (nonce, masked) = self.events.split_first_chunk()?;
        let mut bytes = masked.to_vec();
        keys.mask(*nonce, &mut bytes);
        event::decode(bytes.strip_prefix(&KEY_CHECK)?).ok()
    }
}
