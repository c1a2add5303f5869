//! Sharded index of flags by key, with content hashes that one change updates cheaply.
//!
//! The hash of a flag's key selects one of [`SHARDS`] sorted shards. A change copies one shard and
//! the list of shards. The content and order of a shard depend only on its flags, so hashes over
//! shards are equal on every node.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use sha2::{Digest, Sha256};

use super::compiled::CompiledFlag;
use super::hash::murmur3;

/// Number of shards. It affects the content hash.
const SHARDS: usize = 256;

/// Index of flags by key.
#[derive(Debug, Clone, Default)]
pub struct FlagIndex {
    /// Empty if there are no flags, else [`SHARDS`] shards.
    shards: Vec<Arc<Shard>>,
}

#[derive(Debug, Clone, Default)]
struct Shard {
    /// Sorted by the hash of the key, then by the key.
    flags: Vec<(u32, Arc<CompiledFlag>)>,
    /// Hash over each flag's key and content, computed on first use.
    hash: OnceLock<[u8; 32]>,
}

/// Returns the shard of a hash. The upper bits select it, so a shard is a range of hashes.
const fn shard_of(hash: u32) -> usize {
    (hash >> 24) as usize
}

impl Shard {
    fn find_slot(&self, hash: u32, key: &str) -> Result<usize, usize> {
        self.flags
            .binary_search_by(|(other, flag)| other.cmp(&hash).then_with(|| (*flag.key).cmp(key)))
    }

    fn hash(&self) -> &[u8; 32] {
        self.hash.get_or_init(|| {
            let mut hasher = Sha256::new();
            for (_, flag) in &self.flags {
                hasher.update((flag.key.len() as u64).to_be_bytes());
                hasher.update(flag.key.as_bytes());
                hasher.update(flag.hash);
            }
            hasher.finalize().into()
        })
    }
}

impl FlagIndex {
    pub fn find(&self, key: &str) -> Option<&Arc<CompiledFlag>> {
        let hash = murmur3(key.as_bytes());
        let shard = self.shards.get(shard_of(hash))?;
        let slot = shard.find_slot(hash, key).ok()?;
        shard.flags.get(slot).map(|(_, flag)| flag)
    }

    /// Returns the index after changes: `Some` sets a flag and `None` deletes it.
    pub fn with_changes<'f>(
        &self,
        changes: impl Iterator<Item = (&'f str, Option<&'f Arc<CompiledFlag>>)>,
    ) -> Self {
        let mut shards = self.shards.clone();
        if shards.is_empty() {
            shards = vec![Arc::default(); SHARDS];
        }
        let mut by_shard: BTreeMap<usize, Vec<_>> = BTreeMap::new();
        for (key, flag) in changes {
            let hash = murmur3(key.as_bytes());
            by_shard.entry(shard_of(hash)).or_default().push((hash, key, flag));
        }
        for (at, changes) in by_shard {
            let Some(shard) = shards.get_mut(at) else { continue };
            let shard = Arc::make_mut(shard);
            for (hash, key, flag) in changes {
                match (shard.find_slot(hash, key), flag) {
                    (Ok(slot), Some(flag)) => shard.flags[slot] = (hash, Arc::clone(flag)),
                    (Err(slot), Some(flag)) => {
                        shard.flags.insert(slot, (hash, Arc::clone(flag)));
                    }
                    (Ok(slot), None) => drop(shard.flags.remove(slot)),
                    (Err(_), None) => {}
                }
            }
            shard.hash = OnceLock::new();
        }
        Self { shards }
    }

    /// Returns the hashes of the shards, in order.
    pub fn hashes(&self) -> impl Iterator<Item = &[u8; 32]> {
        self.shards.iter().map(|shard| shard.hash())
    }
}
