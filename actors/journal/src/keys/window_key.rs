//! The cluster's window key, under which series and distinct values have equal names on all nodes.
//!
//! `keys/windows` holds it encrypted with the node's own key. Recovery needs it before the node
//! reaches any other, so the journal stores it and not the cluster.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use serde::{Deserialize, Serialize};
use verdict_windows::UnitTag;

use super::{Keys, derive, keyed_hash, open, seal};
use crate::head::{push_head, read_head};
use crate::{JournalError, files};

const FILE_NAME: &str = "windows";
/// The context of the encryption, which also names the format.
const CONTEXT: &[u8] = b"window key 1";

/// The window key, and how the journal uses it. It has no `Debug`, so no log can show it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct WindowKey {
    pub secret: [u8; 32],
    /// Segment and offset of the first frame that was written with this key.
    pub since: (u64, u64),
    /// Whether the frames before `since` have names under another window key.
    pub replaces_key: bool,
    /// Whether other nodes read this node's windows.
    pub is_shared: bool,
}

impl WindowKey {
    /// Returns a hash that identifies the key in a checkpoint.
    pub fn fingerprint(&self) -> u128 {
        keyed_hash(&self.secret, b"window checkpoint", &[])
    }
}

fn read(folder: &Path, cipher: &XChaCha20Poly1305) -> Result<Option<WindowKey>, JournalError> {
    let Some(sealed) = files::read_if_present(folder, FILE_NAME)? else { return Ok(None) };
    let plain = open(cipher, &sealed, CONTEXT);
    let (key, _) = plain.as_deref().and_then(|plain| read_head(plain).ok()).ok_or_else(|| {
        JournalError::corrupted(&folder.join(FILE_NAME), 0, "the window key is not whole")
    })?;
    Ok(Some(key))
}

/// Returns the tag of a unit's long series in the journal of a folder; `None` without a window key.
pub(super) fn read_unit_tag(journal: &Path, master: &[u8; 32], unit: &str) -> Option<UnitTag> {
    let cipher = XChaCha20Poly1305::new(&derive(master, "node").into());
    let key = read(&journal.join("keys"), &cipher).ok()??;
    Some(unit_tag(unit, |domain, parts| keyed_hash(&key.secret, domain, parts)))
}

/// Returns the tag of a unit's long series, by the hash that names series.
pub fn unit_tag(unit: &str, hash: impl Fn(&[u8], &[&[u8]]) -> u128) -> UnitTag {
    UnitTag::of(hash(b"window unit", &[unit.as_bytes()]))
}

impl Keys {
    pub(super) fn load_window_key(&self, folder: &Path) -> Result<(), JournalError> {
        self.window_key.store(read(folder, &self.node)?.map(Arc::new));
        Ok(())
    }

    /// Writes the window key durably into a journal's folder, and then uses it.
    pub fn store_window_key(&self, folder: &Path, key: WindowKey) -> Result<(), JournalError> {
        let mut plain = Vec::new();
        push_head(&mut plain, &key).map_err(JournalError::Failed)?;
        files::replace_file(&folder.join("keys"), FILE_NAME, &seal(&self.node, &plain, CONTEXT)?)?;
        self.window_key.store(Some(Arc::new(key)));
        self.window_key_changes.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Returns whether bytes are an intact file of a window key.
    pub fn is_window_key(&self, sealed: &[u8]) -> bool {
        open(&self.node, sealed, CONTEXT).is_some()
    }

    pub fn window_key(&self) -> Option<WindowKey> {
        self.window_key.load().as_deref().copied()
    }

    /// Returns a number that rises after each change of the window key.
    pub fn window_key_changes(&self) -> u64 {
        self.window_key_changes.load(Ordering::Acquire)
    }

    /// Returns a hash under the window key. Without that key it equals [`Self::hash`].
    pub fn window_hash(&self, domain: &[u8], parts: &[&[u8]]) -> u128 {
        let key = self.window_key.load();
        keyed_hash(key.as_ref().map_or(&self.hash_secret, |key| &key.secret), domain, parts)
    }
}
