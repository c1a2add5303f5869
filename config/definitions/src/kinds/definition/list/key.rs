//! The secret under which a cluster hashes the sensitive values of its lists.
//!
//! An entry is `hash:KEY:HASH`. `KEY` is the id of a secret, so a reader of the list cannot test a
//! guess. In the entries of earlier releases, `KEY` is the key itself.

use sha2::{Digest, Sha256};

use super::{HASH_PREFIX, ListEntry};

/// The beginning of a secret's id, which tells it from a random key of an earlier release.
const SECRET_MARK: &str = "5ec2e700";
/// The bytes of an id after its mark.
const ID_BYTES: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq)]
struct Secret {
    key: [u8; 32],
    id: [u8; ID_BYTES],
}

/// A cluster's key for hashed entries. The default has no secret, as in a check of files.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ListKey(Option<Secret>);

impl ListKey {
    /// Derives the key from a cluster's key for units. Lists store the results, so the rule is fixed.
    #[must_use]
    pub fn new(unit_key: Option<[u8; 16]>) -> Self {
        Self(unit_key.map(|unit_key| {
            let derive = |purpose: &str| Sha256::new().chain_update(unit_key).chain_update(purpose);
            let mut id = [0; ID_BYTES];
            id.copy_from_slice(&derive("list key id").finalize()[..ID_BYTES]);
            Secret { key: derive("list key").finalize().into(), id }
        }))
    }

    /// Returns this key, or the other one if this has no secret.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self(self.0.or(other.0))
    }

    /// Returns the `KEY` of this key's entries.
    #[must_use]
    pub fn id(&self) -> Option<String> {
        Some(format!("{SECRET_MARK}{}", hex::encode(self.0?.id)))
    }

    /// Returns whether the `KEY` of an entry names the secret of some cluster.
    #[must_use]
    pub fn is_secret(key_id: &str) -> bool {
        key_id.starts_with(SECRET_MARK)
    }

    /// Returns whether a value is a hash under the secret of some cluster.
    #[must_use]
    pub fn is_secret_hash(value: &str) -> bool {
        ListEntry::hash_key(value).is_some_and(Self::is_secret)
    }

    /// Returns whether the JSON of a list or a patch may have such a hash.
    #[must_use]
    pub fn is_in(text: &str) -> bool {
        text.contains(SECRET_MARK)
    }

    /// Returns the entry with this `KEY` that matches a folded text, or `None` if `KEY` names the secret
    /// of another cluster.
    #[must_use]
    pub fn hash(&self, key_id: &str, text: &str) -> Option<String> {
        if !Self::is_secret(key_id) {
            return Some(ListEntry::hashed_value(key_id, text));
        }

        let secret = self.0.filter(|_| self.id().as_deref() == Some(key_id))?;
        let hash = Sha256::new().chain_update(secret.key).chain_update(text).finalize();
        Some(format!("{HASH_PREFIX}{key_id}:{}", hex::encode(hash)))
    }
}

/// Prints only the id, which the keys of compiled rule sets need.
impl std::fmt::Debug for ListKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "ListKey({:?})", self.id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_secret_makes_its_hashes() {
        let key = ListKey::new(Some([1; 16]));
        let id = key.id().unwrap();
        let entry = key.hash(&id, "anna").unwrap();

        assert_eq!(ListEntry::hash_key(&entry), Some(id.as_str()));
        assert_ne!(entry, ListEntry::hashed_value(&id, "anna"));
        assert_eq!(ListKey::new(Some([2; 16])).hash(&id, "anna"), None);
        assert_eq!(ListKey::default().hash(&id, "anna"), None);

        let public = "a".repeat(32);
        assert_eq!(key.hash(&public, "anna"), Some(ListEntry::hashed_value(&public, "anna")));
    }
}
