//! Sessions: the keys that a sign-on makes.
//!
//! Their secret names their object, `vs_ID_SECRET`. So they are found by one look-up, and any number of
//! them costs the requests of applications nothing.

use std::sync::Arc;

use verdict_config::definition::SESSION_PREFIX;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{Catalogue, Object, Proof};

use super::catalogue::read_key;
use super::{Caller, KnownKey, digest, equal};

const ID_CHARS: usize = 24;

/// Returns the secret of a new session.
pub fn new_secret() -> String {
    let (id, secret): ([u8; ID_CHARS / 2], [u8; 24]) = rand::random();
    format!("vs_{}_{}", hex::encode(id), hex::encode(secret))
}

/// Returns the name of the object for a secret that has the form of a session's.
pub fn session_name(secret: &str) -> Option<String> {
    Some(format!("{SESSION_PREFIX}{}", secret.strip_prefix("vs_")?.get(..ID_CHARS)?))
}

/// Returns whether a stored key is a session.
pub fn is_session(object: &Object) -> bool {
    const PERSON: &[u8] = b"\"person\":";
    object.id.name.as_str().strip_prefix(SESSION_PREFIX).is_some_and(|id| id.len() == ID_CHARS)
        && object.body.windows(PERSON.len()).any(|part| part == PERSON)
}

pub(super) fn find_session(
    catalogue: &Catalogue,
    secret: &str,
    at: TimestampMs,
) -> Option<Arc<KnownKey>> {
    let known = read_key(catalogue.find(ObjectKind::Key, &session_name(secret)?)?)?;
    (equal(&known.entry.digest, &digest(secret)) && known.is_valid_at(at)).then_some(known)
}

impl Caller {
    /// Returns the name of the caller's key, if it is a session.
    #[must_use]
    pub fn session(&self) -> Option<String> {
        let Some(Proof::ApiKey(secret)) = &self.proof else { return None };
        session_name(secret).filter(|_| self.known.is_session)
    }
}
