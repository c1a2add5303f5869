//! Access tokens in the addresses of event streams.
//!
//! Browsers cannot send a header with the request for an event stream, so its address carries a
//! token: a MAC of the day, under the key's digest and a secret of the cluster. Viewers can read the
//! digests, but not the secret. The token only opens streams of flag events and does not reveal the
//! key. It is valid for one to two days, and expires with the key. Every node that accepts the key
//! accepts the token.

use ring::hmac;
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;
use verdict_consensus::Log;

use super::{Caller, KeyRing, KnownKey, equal};

const TOKEN_BYTES: usize = 16;
const PURPOSE: &[u8] = b"verdict flag events 1";

type Token = [u8; TOKEN_BYTES];

/// The secret under which a cluster makes tokens. A state of e23b5c5 has none until its migration.
#[derive(Clone, Copy)]
pub struct StreamSecret(Option<[u8; 16]>);

impl StreamSecret {
    /// Returns the secret of a log's cluster.
    #[must_use]
    pub fn of(log: &dyn Log) -> Self {
        Self(log.unit_key())
    }
}

const fn day_of(at: TimestampMs) -> i64 {
    at.0.div_euclid(DAY_MS)
}

impl KnownKey {
    fn stream_token(&self, secret: StreamSecret, day: i64) -> Token {
        let secret = secret.0.as_ref().map_or(&[][..], |secret| secret);
        let key = hmac::Key::new(hmac::HMAC_SHA256, &[&self.entry.digest, secret].concat());
        let mac = hmac::sign(&key, &[PURPOSE, &day.to_le_bytes()].concat());
        let mut token = [0; TOKEN_BYTES];
        token.copy_from_slice(&mac.as_ref()[..TOKEN_BYTES]);
        token
    }
}

impl Caller {
    /// Returns the caller's token for event streams.
    #[must_use]
    pub fn stream_token(&self, secret: StreamSecret, at: TimestampMs) -> String {
        hex::encode(self.known.stream_token(secret, day_of(at)))
    }
}

impl KeyRing {
    /// Identifies the caller of an event stream by its token, which must be from today or
    /// yesterday.
    #[must_use]
    pub fn by_stream_token(
        &self,
        secret: StreamSecret,
        token: &str,
        at: TimestampMs,
    ) -> Option<Caller> {
        let mut presented = [0; TOKEN_BYTES];
        hex::decode_to_slice(token, &mut presented).ok()?;
        let today = day_of(at);
        let accepted = |key: &KnownKey| {
            let (newer, older) =
                (key.stream_token(secret, today), key.stream_token(secret, today - 1));
            equal(&newer, &presented) | equal(&older, &presented)
        };
        self.select(accepted).map(|key| Caller::from_key(&key))
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::settings::Role;

    use super::super::{KeyEntry, digest};
    use super::*;

    /// Nodes with different programs must accept each other's tokens. Python's `hmac` gives this one.
    #[test]
    fn stream_tokens_keep_their_bytes() {
        let entry = KeyEntry {
            name: "desk".into(),
            role: Role::Decider,
            digest: digest("desk"),
            labels: None,
        };
        let caller = KeyRing::new(vec![entry]).caller("desk").unwrap();
        let token = caller.stream_token(StreamSecret(None), TimestampMs(100 * DAY_MS + 5));
        assert_eq!(token, "abc721e2afc1f36a68d9912f982468a1");
    }

    #[test]
    fn stream_tokens_are_valid_on_their_day_and_the_next() {
        let entry = |name: &str| KeyEntry {
            name: name.into(),
            role: Role::Decider,
            digest: digest(name),
            labels: None,
        };
        let ring = KeyRing::new(vec![entry("shop"), entry("desk")]);
        let caller = ring.caller("desk").unwrap();
        let made = TimestampMs(100 * DAY_MS + 5);
        let secret = StreamSecret(Some([7; 16]));
        let token = caller.stream_token(secret, made);
        let enters = |ring: &KeyRing, token: &str, at: i64| {
            ring.by_stream_token(secret, token, TimestampMs(at)).map(|caller| caller.name)
        };
        assert_eq!(enters(&ring, &token, made.0).as_deref(), Some("desk"));
        assert_eq!(enters(&ring, &token, made.0 + DAY_MS).as_deref(), Some("desk"));
        assert_eq!(enters(&ring, &token, made.0 + 2 * DAY_MS), None);
        assert_eq!(enters(&ring, &token, made.0 - DAY_MS), None);
        assert_eq!(enters(&ring, &token[2..], made.0), None);
        assert_eq!(enters(&ring, "", made.0), None);
        assert_eq!(enters(&ring, &caller.stream_token(StreamSecret(None), made), made.0), None);
        assert_eq!(enters(&KeyRing::new(vec![entry("shop")]), &token, made.0), None);
    }
}
