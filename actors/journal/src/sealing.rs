//! Encryption of data outside the segments, with the keys of the journal.
//!
//! A node that trains has only the hashes of other nodes' units. So such data gets a second key of
//! its unit, which the hash names. An erasure destroys both keys.

use verdict_experiments::event::UnitId;

use super::head::{KeyRef, push_head, read_head};
use super::keys::{KeyLookup, key_name};
use super::{Journal, JournalError};

impl Journal {
    /// Encrypts bytes with the second key of a unit, or with the node's own key. A power loss may
    /// lose a new key, so the caller must be able to make the data again. Blocking.
    pub fn seal(
        &self,
        unit: Option<UnitId>,
        plain: &[u8],
        context: &[u8],
    ) -> Result<Vec<u8>, JournalError> {
        let core = self.core();
        let key = core.keys.for_unit(unit.map(key_name).as_deref(), core.newest() + 1)?;
        let mut sealed = Vec::new();
        push_head(&mut sealed, &key.reference).map_err(JournalError::Failed)?;
        sealed.extend(key.seal(plain, context)?);
        Ok(sealed)
    }

    /// Decrypts what [`Self::seal`] returned; `None` if it is corrupted or its key is gone.
    pub fn unseal(&self, sealed: &[u8], context: &[u8]) -> Option<Vec<u8>> {
        let (reference, sealed) = read_head::<KeyRef>(sealed).ok()?;
        match self.core().keys.find(&reference).ok()? {
            KeyLookup::Key(key) => key.open(sealed, context),
            KeyLookup::Erased | KeyLookup::Corrupted => None,
        }
    }

    /// Destroys the second key of a unit, however new it is. Its data is only a copy. Blocking.
    pub fn erase_sealing_key(&self, unit: UnitId) -> Result<(), JournalError> {
        self.core().keys.destroy(&key_name(unit))
    }

    /// Derives a secret from the node's master key. It is the same after a restart.
    pub fn derive_key(&self, purpose: &str, name: &str) -> [u8; 32] {
        let half = |half: u8| {
            let parts = [purpose.as_bytes(), name.as_bytes(), &[half]];
            self.core().keys.hash(b"derived key", &parts).to_le_bytes()
        };
        let mut key = [0; 32];
        key.copy_from_slice([half(0), half(1)].as_flattened());
        key
    }
}
