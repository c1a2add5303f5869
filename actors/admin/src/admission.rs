//! Admission of requests: every check before the program reads a request's content. Pure.
//!
//! ```text
//! bytes -> read -> cluster, node, boot id -> times -> key known? -> signature -> nonce unseen -> request
//! ```
//!
//! Cheap checks come first. The actor stores only nonces of requests that a known key has signed,
//! so that unknown clients cannot fill its memory.

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::settings::Role;
use verdict_config::{Code, TimestampMs};

use crate::envelope::{EnvelopeFault, RequestEnvelope, UnverifiedRequest, VALID_MS_MAX};

/// Maximum difference between the clocks of an operator and a node.
pub const CLOCK_SLACK_MS: i64 = 30_000;
/// Maximum number of stored nonces of one key.
const NONCES_OF_KEY_MAX: usize = 4_096;
/// Maximum number of stored nonces of all keys.
const NONCES_MAX: usize = 65_536;

/// An operator's key, as the catalogue stores it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperatorKey {
    /// Name of the key.
    pub name: String,
    /// Ed25519 key of 32 bytes.
    pub public_key: Vec<u8>,
    /// Role of the operator.
    pub role: Role,
    /// Flows in the operator's scope; all, if absent.
    pub flows: Option<Vec<String>>,
    /// Regions in the operator's scope; all, if absent.
    pub regions: Option<Vec<String>>,
    /// Time from which on the key is rejected.
    pub expires: Option<TimestampMs>,
}

/// Identity of the node that responds.
#[derive(Debug, Clone)]
pub struct NodeIdentity {
    /// Id of the cluster.
    pub cluster_id: String,
    /// Id of the node.
    pub node_id: u64,
}

/// A request that passed every check.
#[derive(Debug)]
pub struct AdmittedRequest {
    /// The signed content.
    pub envelope: RequestEnvelope,
    /// The key that signed it.
    pub key: OperatorKey,
}

/// A rejected request.
#[derive(Debug)]
pub struct RejectedRequest {
    /// The reason.
    pub fault: EnvelopeFault,
    /// The known key that the request names. Without a valid signature, anybody may have named it.
    pub key: Option<String>,
    /// The nonce, if the request has a readable one. The response repeats it.
    pub nonce: [u8; 16],
}

/// Accepts or rejects requests, and stores their nonces.
#[derive(Debug)]
pub struct Admission {
    node: NodeIdentity,
    boot_id: u32,
    nonces: NonceMemory,
}

impl Admission {
    /// Creates an admission without any nonce. `boot_id` is the random id of this run. The nonces of
    /// other runs are lost, so their requests fail.
    #[must_use]
    pub fn new(node: NodeIdentity, boot_id: u32) -> Self {
        Self { node, boot_id, nonces: NonceMemory::default() }
    }

    /// Checks a request at the time `now`. `find` returns the key of a name from the present
    /// catalogue.
    ///
    /// # Errors
    /// The reason for which the request is rejected.
    pub fn admit(
        &mut self,
        bytes: &[u8],
        now: TimestampMs,
        find: impl Fn(&str) -> Option<OperatorKey>,
    ) -> Result<AdmittedRequest, RejectedRequest> {
        let reject_unreadable = |fault| RejectedRequest { fault, key: None, nonce: [0; 16] };
        let request = UnverifiedRequest::read(bytes).map_err(reject_unreadable)?;
        let claims = request.claims();
        let nonce = claims.nonce;
        let key = find(&claims.key);
        let known = key.as_ref().map(|key| key.name.clone());
        let reject = |fault| RejectedRequest { fault, key: known.clone(), nonce };
        self.check_claims(claims, now).map_err(reject)?;
        let unknown = || {
            EnvelopeFault::new(
                Code::OperatorUnknown,
                format!("the key {:?} is not known here, or no longer", truncate_name(&claims.key)),
            )
        };
        let key = key.filter(|key| key.expires.is_none_or(|expires| now < expires));
        let key = key.ok_or_else(unknown).map_err(reject)?;
        let envelope = request.verify(&key.public_key).map_err(reject)?;
        self.nonces.record(&key.name, nonce, envelope.expires_at, now).map_err(reject)?;
        Ok(AdmittedRequest { envelope, key })
    }

    fn check_claims(
        &self,
        claims: &RequestEnvelope,
        now: TimestampMs,
    ) -> Result<(), EnvelopeFault> {
        let node = &self.node;
        if claims.cluster_id != node.cluster_id || claims.node_id != node.node_id {
            let detail =
                format!("this is node {} of the cluster {}", node.node_id, node.cluster_id);
            return Err(EnvelopeFault::new(Code::EnvelopeForeign, detail));
        }
        if claims.boot_id != self.boot_id {
            let detail = "the request was signed for an earlier run of this node";
            return Err(EnvelopeFault::new(Code::EnvelopeReplayed, detail));
        }
        let (issued, expires) = (claims.issued_at.0, claims.expires_at.0);
        let expired = |detail: &str| Err(EnvelopeFault::new(Code::EnvelopeExpired, detail));
        if expires.saturating_sub(issued) > VALID_MS_MAX || expires <= issued {
            return expired("a request is valid for at most two minutes after it was signed");
        }
        if now.0 >= expires {
            return expired("the request has expired");
        }
        if issued > now.0.saturating_add(CLOCK_SLACK_MS) {
            return expired("the request was signed in the future: the clocks differ");
        }
        Ok(())
    }
}

/// Shortens a name from an unverified request for a message.
fn truncate_name(name: &str) -> String {
    name.chars().take(64).collect()
}

/// Nonces of requests that could still be replayed.
#[derive(Debug, Default)]
struct NonceMemory {
    by_expiry: BTreeSet<(TimestampMs, String, [u8; 16])>,
    by_key: BTreeMap<String, BTreeSet<[u8; 16]>>,
}

impl NonceMemory {
    fn record(
        &mut self,
        key: &str,
        nonce: [u8; 16],
        expires_at: TimestampMs,
        now: TimestampMs,
    ) -> Result<(), EnvelopeFault> {
        self.remove_expired(now);
        let of_key = self.by_key.get(key);
        if of_key.is_some_and(|nonces| nonces.contains(&nonce)) {
            let detail = "a request with this nonce was answered before";
            return Err(EnvelopeFault::new(Code::EnvelopeReplayed, detail));
        }
        let crowded = of_key.is_some_and(|nonces| nonces.len() >= NONCES_OF_KEY_MAX);
        if crowded || self.by_expiry.len() >= NONCES_MAX {
            let detail = "too many requests within their time of validity; wait two minutes";
            return Err(EnvelopeFault::new(Code::Overloaded, detail));
        }
        self.by_key.entry(key.to_owned()).or_default().insert(nonce);
        self.by_expiry.insert((expires_at, key.to_owned(), nonce));
        Ok(())
    }

    /// Removes expired nonces. Their requests are rejected because they have expired.
    fn remove_expired(&mut self, now: TimestampMs) {
        while self.by_expiry.first().is_some_and(|(expires, ..)| *expires <= now) {
            let Some((_, key, nonce)) = self.by_expiry.pop_first() else { return };
            if let Some(nonces) = self.by_key.get_mut(&key) {
                nonces.remove(&nonce);
                if nonces.is_empty() {
                    self.by_key.remove(&key);
                }
            }
        }
    }
}
