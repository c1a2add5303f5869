//! API keys from the newest revision of the catalogue.
//!
//! The keys come from the committed catalogue, not from the one being served. So revoking a key
//! works even while another object of the catalogue does not compile.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::watch;
use verdict_config::definition::KeyDefinition;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{Catalogue, Object, Proof};

use super::sessions::{find_session, is_session};
use super::{Caller, KeyEntry, KnownKey};

/// The keys of one revision.
struct KeysAt {
    revision: u64,
    keys: Arc<[Arc<KnownKey>]>,
}

/// The catalogue's keys, cached for its newest revision.
pub struct CatalogueKeys {
    catalogues: watch::Receiver<Arc<Catalogue>>,
    read: ArcSwap<KeysAt>,
}

impl super::KeyRing {
    /// Returns the caller with this key, according to the settings and the given catalogue. The
    /// leader checks keys from other nodes with this function.
    pub(crate) fn caller_in(
        &self,
        key: &str,
        catalogue: &Catalogue,
        at: TimestampMs,
    ) -> Option<Caller> {
        let presented = super::digest(key);
        let agreed = keys_of(catalogue).keys;
        let mut found = None;
        // Every key is compared, so that the duration reveals nothing.
        for known in self.settings.iter().chain(agreed.iter()) {
            if super::equal(&known.entry.digest, &presented) && found.is_none() {
                found = Some(Arc::clone(known));
            }
        }
        let found = found.filter(|known| known.is_valid_at(at));
        let known = found.or_else(|| find_session(catalogue, key, at))?;
        Some(Caller { proof: Some(Proof::ApiKey(key.into())), ..Caller::from_key(&known) })
    }
}

impl std::fmt::Debug for CatalogueKeys {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_list().entries(self.current().iter()).finish()
    }
}

impl CatalogueKeys {
    /// Creates the cache over a watch of the catalogue.
    #[must_use]
    pub fn new(catalogues: watch::Receiver<Arc<Catalogue>>) -> Self {
        let keys = keys_of(&catalogues.borrow());
        Self { catalogues, read: ArcSwap::from_pointee(keys) }
    }

    pub(super) fn find_session(&self, key: &str) -> Option<Arc<KnownKey>> {
        find_session(&self.catalogues.borrow(), key, verdict_supervision::clock::now())
    }

    pub(super) fn revision(&self) -> u64 {
        self.catalogues.borrow().revision()
    }

    /// Returns the keys of the newest revision, without sessions.
    pub(super) fn current(&self) -> Arc<[Arc<KnownKey>]> {
        let read = self.read.load();
        if self.revision() == read.revision {
            return Arc::clone(&read.keys);
        }
        // Two requests may read concurrently, and the older result may be stored last. The next
        // request replaces it.
        let catalogue = Arc::clone(&self.catalogues.borrow());
        let read = keys_of(&catalogue);
        let keys = Arc::clone(&read.keys);
        self.read.store(Arc::new(read));
        keys
    }
}

fn keys_of(catalogue: &Catalogue) -> KeysAt {
    let keys = catalogue.of_kind(ObjectKind::Key).filter(|object| !is_session(object));
    let keys = keys.filter_map(|object| read_key(object));
    KeysAt { revision: catalogue.revision(), keys: keys.collect() }
}

/// Parses a key object. An invalid one grants no access.
pub(super) fn read_key(object: &Object) -> Option<Arc<KnownKey>> {
    let key: KeyDefinition = object.parse().ok()?;
    let digest = hex::decode(key.hash.as_ref()?).ok()?.try_into().ok()?;
    let name = key.person.unwrap_or_else(|| object.id.name.as_str().to_owned());
    let entry = KeyEntry { name, role: key.role, digest, labels: key.labels };
    let KeyDefinition { flows, regions, backups, requests_per_s, expires, .. } = key;
    let makes_backups = backups.unwrap_or(false);
    Some(Arc::new(KnownKey {
        entry,
        flows,
        regions,
        makes_backups,
        drafts: key.drafts.unwrap_or(false),
        reviews: key.cases.unwrap_or(false),
        sees_sensitive: key.sensitive.unwrap_or(false),
        is_session: is_session(object),
        requests_per_s,
        expires,
    }))
}
