//! API keys: identification of the caller, and the permissions of its role.
//!
//! Keys come from the settings and from the catalogue (objects of the kind `key`), where a change
//! adds, edits or revokes them on every node. Only digests of keys are stored. The node hashes a
//! presented key and compares it with every digest without an early exit, so that the timing
//! reveals nothing about the keys.

use std::net::IpAddr;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use verdict_admin::OperatorKey;
use verdict_config::settings::Role;
use verdict_config::{Code, TimestampMs};
use verdict_consensus::permissions::{Action, MissingRole, Scope, check_release, check_role};
use verdict_consensus::{Author, Catalogue, ChangeSet, Denied, Proof};

mod catalogue;
mod labels;
mod last_key;
mod operators;
mod people;
mod reads;
pub mod sessions;
mod stream_token;

pub use catalogue::CatalogueKeys;
pub use last_key::LastKey;
pub use operators::{is_enrolled, operator_key, public_key_of};
pub use reads::Reader;
pub use stream_token::StreamSecret;

/// SHA-256 of a key.
pub type KeyDigest = [u8; 32];

/// Returns the digest under which a key is stored.
#[must_use]
pub fn digest(key: &str) -> KeyDigest {
    Sha256::digest(key.as_bytes()).into()
}

/// An accepted key.
#[derive(Clone)]
pub struct KeyEntry {
    /// Name for logs and the history.
    pub name: String,
    /// Its role.
    pub role: Role,
    /// The key's SHA-256.
    pub digest: KeyDigest,
    /// Whether it has the scope `labels`. If the key does not state that, only an operator's has.
    pub labels: Option<bool>,
}

impl std::fmt::Debug for KeyEntry {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("KeyEntry")
            .field("name", &self.name)
            .field("role", &self.role)
            .finish_non_exhaustive()
    }
}

/// A key with its limits.
#[derive(Debug, Clone)]
pub(crate) struct KnownKey {
    entry: KeyEntry,
    /// Flows that the key may use; all, if absent.
    flows: Option<Vec<String>>,
    /// Regions whose objects the key may change; all, if absent.
    regions: Option<Vec<String>>,
    /// Whether the key has the scope `backups`.
    makes_backups: bool,
    /// Whether the key has the scope `drafts`, and the scope `cases`.
    drafts: bool,
    reviews: bool,
    /// Whether the key has the scope `sensitive`, or reads a case.
    sees_sensitive: bool,
    is_session: bool,
    /// The key's own rate.
    requests_per_s: Option<u32>,
    /// Expiry time.
    expires: Option<TimestampMs>,
}

impl KnownKey {
    /// Creates a key with the limits and scopes of a key in the settings.
    const fn new(entry: KeyEntry) -> Self {
        Self {
            entry,
            flows: None,
            regions: None,
            makes_backups: false,
            drafts: false,
            reviews: false,
            sees_sensitive: false,
            is_session: false,
            requests_per_s: None,
            expires: None,
        }
    }

    fn has_expired(&self) -> bool {
        self.expires.is_some() && !self.is_valid_at(verdict_supervision::clock::now())
    }

    fn is_valid_at(&self, at: TimestampMs) -> bool {
        self.expires.is_none_or(|expires| at < expires)
    }
}

/// The sender of a request.
#[derive(Debug, Clone)]
pub struct Caller {
    /// The key's person, or else its name.
    pub name: String,
    /// The key's role.
    pub role: Role,
    /// The key with its limits.
    known: Arc<KnownKey>,
    /// Remote address of the connection, which may be a proxy.
    from: Option<IpAddr>,
    /// The caller's proof, for the leader on another node.
    proof: Option<Proof>,
}

impl Caller {
    /// Creates the caller for an operator's signed request. `sealed` is the request, in case it
    /// must be forwarded.
    #[must_use]
    pub fn operator(key: OperatorKey, sealed: Option<Arc<[u8]>>) -> Self {
        let OperatorKey { name, role, flows, regions, expires, .. } = key;
        // The key cannot be used over HTTP, because no key has a digest of zeros.
        let entry = KeyEntry { name, role, digest: [0; 32], labels: Some(false) };
        let known = KnownKey { flows, regions, expires, ..KnownKey::new(entry) };
        let caller = Self::from_key(&Arc::new(known));
        Self { proof: sealed.map(Proof::Envelope), ..caller }
    }

    fn from_key(key: &Arc<KnownKey>) -> Self {
        let KeyEntry { name, role, .. } = &key.entry;
        Self { name: name.clone(), role: *role, known: Arc::clone(key), from: None, proof: None }
    }

    /// Sets the caller's address.
    #[must_use]
    pub fn with_address(self, from: Option<IpAddr>) -> Self {
        Self { from, ..self }
    }

    /// Returns the author of a change for the history.
    #[must_use]
    pub fn author(&self) -> Author {
        let address = self.from.map(|from| from.to_string());
        Author { name: self.name.clone(), address, proof: self.proof.clone() }
    }

    /// Returns the caller's proof, for a check on another node.
    #[must_use]
    pub const fn proof(&self) -> Option<&Proof> {
        self.proof.as_ref()
    }

    /// Checks that the caller has at least the given role.
    ///
    /// # Errors
    /// [`Code::Forbidden`] with the required role.
    pub fn require(&self, role: Role) -> Result<(), Denied> {
        if self.role >= role {
            return Ok(());
        }
        let detail = format!(
            "This needs the role {role}; the key {} has the role {}.",
            self.name, self.role
        );
        Err(Denied::new(Code::Forbidden, detail))
    }

    /// Checks that the caller's role permits an action.
    ///
    /// # Errors
    /// [`Code::Forbidden`] with the required role and the action.
    pub fn require_permission(&self, action: Action<'_>) -> Result<(), Denied> {
        check_role(self.role, action).map_err(|missing| self.forbid(&missing))
    }

    fn forbid(&self, missing: &MissingRole) -> Denied {
        let detail = format!("{missing}; the key {} has the role {}.", self.name, self.role);
        Denied::new(Code::Forbidden, detail)
    }

    /// Checks the permissions that depend on values: the key's scope, and the states of experiments.
    ///
    /// # Errors
    /// [`Code::Forbidden`], or [`Code::OutOfScope`] with the first object outside the scope.
    pub fn require_objects(&self, set: &ChangeSet, catalogue: &Catalogue) -> Result<(), Denied> {
        check_release(self.role, set, catalogue).map_err(|missing| self.forbid(&missing))?;
        let covered = self.scope().covers(set, catalogue);
        covered.map_err(|outside| Denied::new(Code::OutOfScope, format!("{outside}.")))?;

        // A rollback only brings back what the flows have used.
        if set.restores.is_some() {
            return Ok(());
        }
        self.reader(catalogue).require_references(&set.changes)
    }

    /// Returns whether the key has the scope `backups`.
    #[must_use]
    pub fn makes_backups(&self) -> bool {
        self.known.makes_backups
    }

    /// Returns the key's own limit of requests a second, if it states one.
    #[must_use]
    pub fn requests_per_s(&self) -> Option<u32> {
        self.known.requests_per_s
    }

    /// Returns the digest of the API key.
    #[must_use]
    pub fn key_digest(&self) -> &KeyDigest {
        &self.known.entry.digest
    }

    /// Returns the scope of the key.
    #[must_use]
    pub fn scope(&self) -> Scope<'_> {
        Scope { flows: self.known.flows.as_deref(), regions: self.known.regions.as_deref() }
    }

    /// Rejects keys with a limited scope, because the request affects the whole cluster.
    ///
    /// # Errors
    /// [`Code::OutOfScope`].
    pub fn require_whole_scope(&self) -> Result<(), Denied> {
        if self.scope().is_everything() {
            return Ok(());
        }
        let detail = "This concerns the whole cluster; the key is limited to flows or regions.";
        Err(Denied::new(Code::OutOfScope, detail))
    }

    /// Returns what the key may read in a backtest.
    #[must_use]
    pub fn grant(&self) -> verdict_actors::backtests::Grant {
        let (key, flows) = (self.name.clone(), self.known.flows.clone());
        let sees_sensitive = self.sees_sensitive();
        verdict_actors::backtests::Grant { key, flows, sees_sensitive }
    }

    /// Returns whether the key is limited to some flows.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.known.flows.is_some()
    }

    /// Returns whether the key may read about a flow. What has no flow needs a key for all flows.
    #[must_use]
    pub fn may_read_flow(&self, flow: Option<&str>) -> bool {
        flow.map_or(!self.is_limited(), |flow| self.require_flow(flow).is_ok())
    }

    /// Checks that the key may use a flow.
    ///
    /// # Errors
    /// [`Code::Forbidden`] with the flow.
    pub fn require_flow(&self, flow: &str) -> Result<(), Denied> {
        let flows = self.known.flows.as_ref();
        if flows.is_none_or(|flows| flows.iter().any(|other| other == flow)) {
            return Ok(());
        }
        let detail = format!("The key {} is not for the flow {flow}.", self.name);
        Err(Denied::new(Code::Forbidden, detail))
    }
}

/// All accepted keys.
#[derive(Debug, Clone, Default)]
pub struct KeyRing {
    settings: Vec<Arc<KnownKey>>,
    catalogue: Option<Arc<CatalogueKeys>>,
}

impl KeyRing {
    /// Creates a ring of keys. An empty ring rejects every request.
    #[must_use]
    pub fn new(entries: Vec<KeyEntry>) -> Self {
        let known = |entry| Arc::new(KnownKey::new(entry));
        Self { settings: entries.into_iter().map(known).collect(), catalogue: None }
    }

    /// Adds the keys of the catalogue, which can change at any time.
    #[must_use]
    pub fn with_catalogue(self, keys: CatalogueKeys) -> Self {
        Self { catalogue: Some(Arc::new(keys)), ..self }
    }

    /// Returns whether the settings contain no key.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.settings.is_empty()
    }

    /// Returns the caller with this key, according to the settings and the newest catalogue.
    #[must_use]
    pub fn caller(&self, key: &str) -> Option<Caller> {
        let known = self.find_key(key)?;
        Some(Caller { proof: Some(Proof::ApiKey(key.into())), ..Caller::from_key(&known) })
    }

    /// Returns whether a caller's key is still accepted with the same role. Streams check this,
    /// because they outlive their requests.
    #[must_use]
    pub fn still_accepts(&self, caller: &Caller) -> bool {
        let known = &caller.known;
        let found = match &caller.proof {
            Some(Proof::ApiKey(key)) => self.find_key(key),
            _ => self.select(|other| equal(&other.entry.digest, &known.entry.digest)),
        };
        found.is_some_and(|key| key.entry.role == caller.role)
    }

    fn find_key(&self, key: &str) -> Option<Arc<KnownKey>> {
        let presented = digest(key);
        let found = self.select(|known| equal(&known.entry.digest, &presented));
        found.or_else(|| self.catalogue.as_ref()?.find_session(key))
    }

    /// Returns the first accepted key. All keys are compared, so that the duration reveals nothing.
    fn select(&self, accepted: impl Fn(&KnownKey) -> bool) -> Option<Arc<KnownKey>> {
        let catalogue = self.catalogue.as_ref().map(|keys| keys.current());
        let catalogue = catalogue.iter().flat_map(|keys| keys.iter());
        let mut found = None;
        for key in self.settings.iter().chain(catalogue) {
            if accepted(key) && found.is_none() {
                found = Some(Arc::clone(key));
            }
        }
        found.filter(|key| !key.has_expired())
    }
}

/// Compares two values without an early exit.
fn equal(left: &[u8], right: &[u8]) -> bool {
    // Each comparison passes a barrier against the optimiser, so words cost far less than bytes.
    let (left_words, left_rest) = left.as_chunks();
    let (right_words, right_rest) = right.as_chunks();

    let mut is_equal = left.len().ct_eq(&right.len()) & left_rest.ct_eq(right_rest);
    for (left, right) in left_words.iter().zip(right_words) {
        is_equal &= u64::from_le_bytes(*left).ct_eq(&u64::from_le_bytes(*right));
    }
    is_equal.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_equal_only_with_each_byte() {
        let key = [7; 19];
        assert!(equal(&key, &[7; 19]));

        for position in 0..key.len() {
            let mut other = key;
            other[position] = 8;
            assert!(!equal(&key, &other) && !equal(&key, &key[..position]), "{position}");
        }
    }

    fn ring() -> KeyRing {
        let entry = |name: &str, role, key| KeyEntry {
            name: name.into(),
            role,
            digest: digest(key),
            labels: None,
        };
        KeyRing::new(vec![
            entry("shop", Role::Decider, "vk_shop"),
            entry("desk", Role::Editor, "vk_desk"),
        ])
    }

    #[test]
    fn roles_are_ordered() {
        let caller = ring().caller("vk_desk").unwrap();
        assert!(caller.require(Role::Decider).is_ok());
        assert!(caller.require(Role::Editor).is_ok());
        let denied = caller.require(Role::Releaser).unwrap_err();
        assert_eq!(denied.code, Code::Forbidden);
        assert!(denied.detail.contains("releaser"), "{}", denied.detail);
    }

    #[test]
    fn debug_output_of_keys_hides_their_digest() {
        let shown = format!("{:?}", ring());
        assert!(!shown.contains("digest:"), "{shown}");
    }
}
