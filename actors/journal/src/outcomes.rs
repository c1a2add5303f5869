//! Writes and reads of reported outcomes.

use std::collections::HashSet;
use std::sync::atomic::Ordering;

use verdict_config::TimestampMs;
use verdict_experiments::event::Event;

use super::core::JournalCore;
use super::event_part::{NewEvents, Parts};
use super::frame::{KIND_ENCRYPTED_OUTCOME, KIND_OUTCOME};
use super::head::{EncryptedOutcomeHead, OutcomeHead, push_part, read_head, split_part};
use super::index::OutcomeRow;
use super::keys::KeyLookup;
use super::{JournalError, NewOutcome, OutcomeState, StoredOutcome, content_hash};

/// Maximum size of an outcome's body in bytes.
const BODY_BYTES_MAX: usize = 64 << 10;
/// Maximum size of an outcome's id in bytes.
const ID_BYTES_MAX: usize = 256;
/// Maximum outcomes in one call.
const BATCH_MAX: usize = 10_000;
/// Maximum reported outcomes that are read per target.
const OUTCOMES_MAX: usize = 1_000;

/// The content of the journal under the id of a reported outcome.
pub enum KnownOutcome {
    /// Nothing.
    Absent,
    /// Another outcome.
    Other,
    /// The same outcome, with its events that are still readable.
    Same(Vec<Event>),
    /// The same outcome, which got no events when it was received at this time.
    WithoutEvents(TimestampMs),
}

impl JournalCore {
    /// Writes the outcomes that are new. They are durable once everything written is synced.
    pub fn append_outcomes(
        &self,
        outcomes: &[NewOutcome],
    ) -> Result<Vec<OutcomeState>, JournalError> {
        let too_large = |what, bytes, limit| Err(JournalError::TooLarge { what, bytes, limit });
        if outcomes.len() > BATCH_MAX {
            return too_large("a batch of outcomes", outcomes.len(), BATCH_MAX);
        }
        for outcome in outcomes {
            if outcome.body.len() > BODY_BYTES_MAX {
                return too_large("an outcome", outcome.body.len(), BODY_BYTES_MAX);
            }
            if outcome.id.len() > ID_BYTES_MAX {
                return too_large("the id of an outcome", outcome.id.len(), ID_BYTES_MAX);
            }
        }
        let _turn = self.outcome_turn.lock();
        outcomes.iter().map(|outcome| self.append_outcome(outcome)).collect()
    }

    fn append_outcome(&self, outcome: &NewOutcome) -> Result<OutcomeState, JournalError> {
        let state = match self.known_outcome(outcome)? {
            KnownOutcome::Absent => OutcomeState::Recorded,
            KnownOutcome::Other => return Ok(OutcomeState::Conflict),
            // A metric that is newer than the outcome reads it, so a second frame adds the events.
            KnownOutcome::WithoutEvents(_) if !outcome.events.is_empty() => OutcomeState::Repeated,
            KnownOutcome::Same(_) | KnownOutcome::WithoutEvents(_) => {
                return Ok(OutcomeState::Repeated);
            }
        };
        let received_ms = outcome.received.unwrap_or_else(|| self.now()).0;
        let events = NewEvents { received_ms, events: &outcome.events };
        if outcome.encrypt && outcome.unit.is_some() {
            self.write_encrypted_outcome(outcome, events)?;
        } else {
            self.write_plain_outcome(outcome, events)?;
        }
        self.counts.outcomes.fetch_add(1, Ordering::Relaxed);
        Ok(state)
    }

    fn write_plain_outcome(
        &self,
        outcome: &NewOutcome,
        events: NewEvents<'_>,
    ) -> Result<u64, JournalError> {
        let target = match (outcome.decision, &outcome.unit) {
            (Some(decision), _) => decision.0,
            (None, Some(unit)) => self.keys.unit_hash(unit),
            (None, None) => 0,
        };
        let head = OutcomeHead { id: outcome.id.clone(), target, received_ms: events.received_ms };
        let (id, body) = (content_hash(outcome.id.as_bytes()), content_hash(&outcome.body));
        self.write(
            KIND_OUTCOME | outcome.sender.flag(),
            events,
            &head,
            |buffer| {
                buffer.extend_from_slice(&outcome.body);
                outcome.sender.push(buffer);
            },
            |index, offset| {
                index.push_outcome(OutcomeRow { id, body, target, offset }, head.received_ms);
            },
        )
    }

    fn write_encrypted_outcome(
        &self,
        outcome: &NewOutcome,
        events: NewEvents<'_>,
    ) -> Result<u64, JournalError> {
        // The frame may go into the next segment.
        let key = self.keys.for_unit(outcome.unit.as_deref(), self.newest() + 1)?;
        let head = EncryptedOutcomeHead {
            id: content_hash(outcome.id.as_bytes()),
            body: self.keyed_body_hash(outcome),
            key: key.reference,
            received_ms: events.received_ms,
        };
        let mut plain = Vec::new();
        push_part(&mut plain, outcome.id.as_bytes());
        plain.extend_from_slice(&outcome.body);
        let encrypted = key.seal(&plain, &head.id.to_le_bytes())?;
        self.write(
            KIND_ENCRYPTED_OUTCOME | outcome.sender.flag(),
            events,
            &head,
            |buffer| {
                buffer.extend_from_slice(&encrypted);
                outcome.sender.push(buffer);
            },
            |index, offset| index.push_encrypted_outcome(&head, offset),
        )
    }

    fn keyed_body_hash(&self, outcome: &NewOutcome) -> u128 {
        self.keys.hash(b"outcome body", &[&outcome.body])
    }

    /// Compares an outcome with the newest stored one of the same id.
    pub fn known_outcome(&self, outcome: &NewOutcome) -> Result<KnownOutcome, JournalError> {
        let id = content_hash(outcome.id.as_bytes());
        let Some((segment, row)) = self.find_outcome(id)? else { return Ok(KnownOutcome::Absent) };
        if row.body != content_hash(&outcome.body) && row.body != self.keyed_body_hash(outcome) {
            return Ok(KnownOutcome::Other);
        }
        let known = match segment.frame(row.offset) {
            Ok((kind, payload)) => self.read_known(kind, &payload),
            // The index proves the repeat. An error would block the sender's outbox for good.
            Err(JournalError::Corrupted { .. }) => None,
            Err(error) => return Err(error),
        };
        Ok(known.unwrap_or(KnownOutcome::Same(Vec::new())))
    }

    /// Reads the frame of a repeated outcome; `None` if it is erased or corrupted.
    fn read_known(&self, kind: u8, payload: &[u8]) -> Option<KnownOutcome> {
        let parts = Parts::split(kind, payload).ok()?;
        Some(match parts.recorded_ms {
            Some(_) => KnownOutcome::Same(self.tombstones.filter(parts.decode_events(&self.keys)?)),
            None => KnownOutcome::WithoutEvents(self.read_outcome(&parts).ok()??.received_at),
        })
    }

    /// Returns the reported outcomes of a target that are not erased, oldest first.
    pub fn outcomes_of(&self, target: u128) -> Result<Vec<StoredOutcome>, JournalError> {
        let (mut outcomes, mut ids, mut left) = (Vec::new(), HashSet::new(), OUTCOMES_MAX);
        for segment in self.segments_with_outcome(target).into_iter().rev() {
            if left == 0 {
                break;
            }
            for offset in segment.outcomes_of(target, left)?.into_iter().take(left) {
                left -= 1;
                let (kind, payload) = segment.frame(offset)?;
                let outcome = Parts::split(kind, &payload)
                    .and_then(|parts| self.read_outcome(&parts))
                    .map_err(|detail| {
                        JournalError::corrupted(&segment.path, offset.into(), detail)
                    })?;
                outcomes.extend(outcome.filter(|outcome| ids.insert(outcome.id.clone())));
            }
        }
        Ok(outcomes)
    }

    /// Reads a reported outcome; `None` if its unit was erased.
    pub fn read_outcome(&self, parts: &Parts<'_>) -> Result<Option<StoredOutcome>, String> {
        let (id, body, received_ms) = match parts.kind {
            KIND_OUTCOME => {
                let (head, body) = read_head::<OutcomeHead>(parts.plain)?;
                (head.id, body.to_vec(), head.received_ms)
            }
            KIND_ENCRYPTED_OUTCOME => {
                let (head, encrypted) = read_head::<EncryptedOutcomeHead>(parts.plain)?;
                let plain = match self.keys.find(&head.key).map_err(|error| error.to_string())? {
                    KeyLookup::Key(key) => key.open(encrypted, &head.id.to_le_bytes()),
                    KeyLookup::Erased => return Ok(None),
                    KeyLookup::Corrupted => None,
                };
                let (id, body) =
                    plain.as_deref().and_then(split_part).ok_or("its key does not decrypt it")?;
                (String::from_utf8_lossy(id).into_owned(), body.to_vec(), head.received_ms)
            }
            _ => return Err("the frame is no outcome".to_owned()),
        };
        let (received_at, sender) = (TimestampMs(received_ms), parts.sender());
        Ok(Some(StoredOutcome { id, body, received_at, sender }))
    }
}
