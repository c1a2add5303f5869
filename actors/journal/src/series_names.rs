//! Names of the window series of a key, found by one hash.
//!
//! Records and checkpoints store a series under its name, a keyed hash of flow, window and key. A
//! request reads several windows of one key. So the names of a key stay in memory under one keyed
//! hash, and a request with a known key computes no other. Both kinds of hashes have 128 bits and
//! contain a secret of this node. Otherwise a client could find two cards that count as one.
//!
//! Names are made here only, and once for each key. They may therefore cost more than the hash that
//! finds them, and depend on the window key that all nodes share.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use parking_lot::Mutex;
use siphasher::sip128::{Hasher128, SipHasher13};
use verdict_config::Value;
use verdict_rules::WindowRead;

use super::events::{canonical_bytes, series_of};
use super::keys::Keys;
use super::record::SeriesId;

const SHARDS: usize = 16;
/// The most names in memory. One takes as much as a small series, and only saves a hash.
pub const NAMES_MAX: usize = 65_536;

/// Map whose keys are random or keyed hashes. It uses them as they are and does not hash them again.
pub type HashedMap<V> = HashMap<u128, V, BuildHasherDefault<LowHalf>>;

/// Hasher that returns the low half of a 128-bit key.
#[derive(Debug, Default)]
pub struct LowHalf(u64);

impl Hasher for LowHalf {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u128(&mut self, key: u128) {
        self.0 = key as u64;
    }
}

/// A flow's windows whose series are selected by the value of one field.
#[derive(Debug, Clone, Copy)]
pub struct KeyWindows<'a> {
    /// Name of the flow.
    pub flow: &'a str,
    /// Content hash of the flow. It covers the windows and their order.
    pub flow_hash: &'a [u8; 32],
    /// All windows of the flow.
    pub windows: &'a [Arc<WindowRead>],
    /// The key field, as [`WindowRead::key_group`] returns it.
    pub key_field: u32,
}

#[derive(Debug, Default)]
struct Shard {
    keys: HashedMap<Arc<[SeriesId]>>,
    /// Number of names of all keys.
    names: usize,
}

/// Names of the series of recent keys, bounded in number.
pub struct SeriesNames {
    shards: [Mutex<Shard>; SHARDS],
    shard_max: usize,
    /// It has a random key. Its hashes never leave the process, so they need not be SHA-256.
    hasher: SipHasher13,
}

impl SeriesNames {
    /// Creates an empty store for at most `names_max` names.
    pub fn new(names_max: usize) -> Self {
        let hasher = SipHasher13::new_with_keys(rand::random(), rand::random());
        Self { hasher, shards: Default::default(), shard_max: (names_max / SHARDS).max(1) }
    }

    /// Returns the series of a key in all windows that it selects, in the order of the flow.
    pub fn of_key(&self, secrets: &Keys, of: KeyWindows<'_>, key: &Value) -> Arc<[SeriesId]> {
        let mut hasher = self.hasher;
        hasher.write(of.flow_hash);
        hasher.write_u32(of.key_field);
        hasher.write(&canonical_bytes(key));
        // Names under an earlier window key must not be found.
        let hash = hasher.finish128().as_u128() ^ u128::from(secrets.window_key_changes());
        let shard = &self.shards[(hash >> 64) as usize % SHARDS];
        if let Some(names) = shard.lock().keys.get(&hash) {
            return Arc::clone(names);
        }
        let windows = of.windows.iter().filter(|read| read.key_group() == of.key_field);
        let names: Arc<[SeriesId]> =
            windows.map(|read| series_of(secrets, of.flow, read, key)).collect();
        let mut shard = shard.lock();
        if shard.names + names.len() > self.shard_max {
            *shard = Shard::default();
        }
        if shard.keys.insert(hash, Arc::clone(&names)).is_none() {
            shard.names += names.len();
        }
        names
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::FieldType;
    use verdict_rules::WindowFunction;

    use super::*;

    fn window(key_field: u32, text: &str) -> Arc<WindowRead> {
        Arc::new(WindowRead {
            function: WindowFunction::Count,
            window_ms: 3_600_000,
            grouping: Arc::default(),
            key_field,
            value_field: None,
            result: FieldType::Int,
            text: text.to_owned(),
            exact: false,
            named: None,
            money: None,
            storage: Default::default(),
        })
    }

    #[test]
    fn keys_have_the_names_that_records_store_and_stay_bounded() {
        let folder = tempfile::tempdir().unwrap();
        let (secrets, _) = Keys::open(folder.path(), 0).unwrap();
        let windows = [
            window(0, r#"window_count("1h", card)"#),
            window(1, r#"window_count("1h", device)"#),
            window(0, r#"window_count("24h", card)"#),
        ];
        let names = SeriesNames::new(64);
        let of = |flow_hash, key_field| KeyWindows {
            flow: "payment",
            flow_hash,
            windows: &windows,
            key_field,
        };
        for number in 0..1_000 {
            let key = Value::Text(format!("c{number}").into());
            let stored = |window: usize| series_of(&secrets, "payment", &windows[window], &key);
            for _ in 0..2 {
                let found = names.of_key(&secrets, of(&[1; 32], 0), &key);
                assert_eq!(found[..], [stored(0), stored(2)]);
                let found = names.of_key(&secrets, of(&[1; 32], 1), &key);
                assert_eq!(found[..], [stored(1)]);
            }
        }
        let kept: usize = names.shards.iter().map(|shard| shard.lock().names).sum();
        assert!((1..=64).contains(&kept), "{kept}");
    }

    #[test]
    fn a_long_window_of_a_unit_has_another_name_in_each_store() {
        let folder = tempfile::tempdir().unwrap();
        let (secrets, _) = Keys::open(folder.path(), 0).unwrap();
        let mut embedded = Arc::unwrap_or_clone(window(0, r#"window_count("365d", card)"#));
        embedded.window_ms = 365 * 86_400_000;
        embedded.storage.unit_position = Some(0);
        let mut outside = embedded.clone();
        outside.storage.in_valkey = true;
        for number in 0..2_000 {
            let key = Value::Text(format!("c{number}").into());
            let name = |read| series_of(&secrets, "payment", read, &key);
            assert_ne!(name(&embedded), name(&outside));
        }
    }

    #[test]
    fn a_changed_flow_has_the_names_of_its_own_windows() {
        let folder = tempfile::tempdir().unwrap();
        let (secrets, _) = Keys::open(folder.path(), 0).unwrap();
        let windows =
            [window(0, r#"window_count("1h", card)"#), window(0, "window_count(\"2h\", card)")];
        let names = SeriesNames::new(1_000);
        let key = Value::Int(5);
        for (flow_hash, windows) in [([1; 32], &windows[..1]), ([2; 32], &windows[..])] {
            let of = KeyWindows { flow: "payment", flow_hash: &flow_hash, windows, key_field: 0 };
            assert_eq!(names.of_key(&secrets, of, &key).len(), windows.len());
        }
    }
}
