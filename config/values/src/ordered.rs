//! Persistent ordered map with cheap clones, cheap changes of one entry and cheap comparison with
//! an earlier version.
//!
//! Every change set replaces the whole catalogue while readers still use older versions. A plain
//! `BTreeMap` would be copied entry by entry each time. Here entries are in a B-tree with shared
//! nodes. A change copies only the nodes between the root and one leaf, and only those that another
//! map still uses. Iteration is always in key order.
//!
//! Entries are stored inside the nodes, so that a search reads a few cache lines and not one
//! allocation per step. A copied leaf clones its keys and values, so both should be cheap to clone
//! (numbers, hashes, short text, shared pointers).
//!
//! `OrdMap` of the crate imbl also skips shared nodes when it compares two maps.
//! `benches/ordered.rs` compares the two.

mod cursor;
mod node;

use std::sync::Arc;

use cursor::Cursor;
use node::Node;

/// A persistent map in key order.
#[derive(Debug)]
pub struct OrderedMap<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

/// A difference between two maps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Changed<'map, K, V> {
    /// The key.
    pub key: &'map K,
    /// The old value, or `None` if the entry is new.
    pub before: Option<&'map V>,
    /// The new value, or `None` if the entry was removed.
    pub after: Option<&'map V>,
}

impl<K, V> Clone for OrderedMap<K, V> {
    fn clone(&self) -> Self {
        Self { root: Arc::clone(&self.root), len: self.len }
    }
}

impl<K, V> Default for OrderedMap<K, V> {
    fn default() -> Self {
        Self { root: Arc::new(Node::Leaf(Vec::new())), len: 0 }
    }
}

impl<K: Ord, V: PartialEq> PartialEq for OrderedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K, V> OrderedMap<K, V> {
    /// Returns the number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the map is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }
}

impl<K: Ord + Clone, V: Clone> OrderedMap<K, V> {
    /// Inserts an entry, or replaces the one with the same key.
    pub fn insert(&mut self, key: K, value: V) {
        let inserted = Node::insert(&mut self.root, key, value, true);
        self.len += usize::from(inserted.added);
        if let Some(right) = inserted.split {
            self.root = Arc::new(Node::new_branch([Arc::clone(&self.root), right]));
        }
    }

    /// Removes an entry and returns whether it existed.
    pub fn remove(&mut self, key: &K) -> bool {
        if !self.contains(key) {
            return false;
        }
        Node::remove(&mut self.root, key);
        self.len -= 1;
        while let Some(only) = self.root.only_child() {
            self.root = only;
        }
        if self.len == 0 {
            *self = Self::default();
        }
        true
    }
}

impl<K: Ord, V> OrderedMap<K, V> {
    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &K) -> Option<&V> {
        self.root.get(key)
    }

    /// Returns whether the map contains a key.
    #[must_use]
    pub fn contains(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Returns all entries in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        cursor::Iter::new(&self.root, self.len)
    }

    /// Returns the entries from `start` on (inclusive), in key order.
    pub fn range_from<'map>(
        &'map self,
        start: &K,
    ) -> impl Iterator<Item = (&'map K, &'map V)> + use<'map, K, V> {
        Cursor::after(&self.root, |key| key < start).forward()
    }

    /// Returns the entries after those for which `below` is true, in key order. `below` must be
    /// true for a prefix of the keys.
    pub fn range_by(&self, below: impl Fn(&K) -> bool) -> impl Iterator<Item = (&K, &V)> {
        Cursor::after(&self.root, below).forward()
    }

    /// Returns the number of entries for which `below` is true, in logarithmic time. `below` must
    /// be true for a prefix of the keys.
    pub fn count_by(&self, below: impl Fn(&K) -> bool) -> usize {
        self.root.count_below(&below)
    }

    /// Returns the entries before `end` (exclusive), in reverse key order.
    pub fn range_before<'map>(
        &'map self,
        end: &K,
    ) -> impl Iterator<Item = (&'map K, &'map V)> + use<'map, K, V> {
        Cursor::after(&self.root, |key| key < end).backward()
    }

    /// Returns the differences from an older map, in key order. It skips nodes that both maps
    /// share, so the cost depends on the changes and not on the size. If a key is in both maps, it
    /// is a difference unless `same` returns true for its values.
    pub fn changed_since<'map>(
        &'map self,
        older: &'map Self,
        same: impl Fn(&V, &V) -> bool,
    ) -> Vec<Changed<'map, K, V>> {
        let (mut before, mut after) = (Cursor::first(&older.root), Cursor::first(&self.root));
        let mut changed = Vec::new();
        loop {
            let (old, new) = (before.peek(), after.peek());
            if old.is_some() && new.is_some() && Cursor::skip_shared(&mut before, &mut after) {
                continue;
            }
            let order = match (old, new) {
                (None, None) => return changed,
                (Some(_), None) => std::cmp::Ordering::Less,
                (None, Some(_)) => std::cmp::Ordering::Greater,
                (Some(old), Some(new)) => old.0.cmp(&new.0),
            };
            let old = if order.is_le() { before.next() } else { None };
            let new = if order.is_ge() { after.next() } else { None };
            let unchanged = old.zip(new).is_some_and(|(old, new)| same(&old.1, &new.1));
            let key = old.or(new).map(|entry| &entry.0).filter(|_| !unchanged);
            if let Some(key) = key {
                let value = |entry: &'map (K, V)| &entry.1;
                changed.push(Changed { key, before: old.map(value), after: new.map(value) });
            }
        }
    }

    /// Returns the first entry.
    #[must_use]
    pub fn first(&self) -> Option<(&K, &V)> {
        Cursor::first(&self.root).next().map(|(key, value)| (key, value))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_btree_map(steps in prop::collection::vec((any::<bool>(), 0u16..600), 0..2_000), probe in 0u16..600) {
            let mut ours = OrderedMap::default();
            let mut theirs = BTreeMap::new();
            for (step, (put, key)) in steps.into_iter().enumerate() {
                if put {
                    ours.insert(key, step);
                    theirs.insert(key, step);
                } else {
                    prop_assert_eq!(ours.remove(&key), theirs.remove(&key).is_some());
                }
            }
            prop_assert_eq!(ours.len(), theirs.len());
            prop_assert!(ours.iter().eq(theirs.iter()));
            prop_assert_eq!(ours.get(&probe), theirs.get(&probe));
            prop_assert_eq!(ours.count_by(|key| *key < probe), theirs.range(..probe).count());
            prop_assert!(ours.range_from(&probe).eq(theirs.range(probe..)));
            prop_assert!(ours.range_before(&probe).eq(theirs.range(..probe).rev()));
        }

        #[test]
        fn changes_between_two_versions_are_found(
            before in prop::collection::vec((any::<bool>(), 0u16..2_000), 0..2_000),
            since in prop::collection::vec((any::<bool>(), 0u16..2_000), 0..40),
        ) {
            let mut map = OrderedMap::default();
            let step = |map: &mut OrderedMap<u16, usize>, (put, key): (bool, u16), step: usize| {
                if put {
                    map.insert(key, step);
                } else {
                    map.remove(&key);
                }
            };
            before.iter().enumerate().for_each(|(at, change)| step(&mut map, *change, at));
            let older = map.clone();
            since.iter().enumerate().for_each(|(at, change)| step(&mut map, *change, 10_000 + at));
            let keys: std::collections::BTreeSet<u16> = since.iter().map(|(_, key)| *key).collect();
            let expected: Vec<_> = keys
                .iter()
                .map(|key| (key, older.get(key), map.get(key)))
                .filter(|(_, before, after)| before != after)
                .collect();
            let told: Vec<_> = map
                .changed_since(&older, PartialEq::eq)
                .into_iter()
                .map(|changed| (changed.key, changed.before, changed.after))
                .collect();
            prop_assert_eq!(told, expected);
        }
    }

    #[test]
    fn a_large_map_stays_shallow_and_in_order() {
        let mut map = OrderedMap::default();
        (0..50_000u32).for_each(|key| map.insert(key.wrapping_mul(2_654_435_761), key));
        assert_eq!((map.len(), map.count_by(|_| true)), (50_000, 50_000));
        assert!(map.iter().zip(map.iter().skip(1)).all(|((a, _), (b, _))| a < b));
        let older = map.clone();
        map.insert(7, 7);
        assert_eq!(map.changed_since(&older, PartialEq::eq).len(), 1);
        let keys: Vec<u32> = map.iter().map(|(key, _)| *key).collect();
        keys.iter().for_each(|key| assert!(map.remove(key)));
        assert!(map.is_empty() && map.first().is_none() && map.iter().next().is_none());
        assert_eq!(older.len(), 50_000);
    }

    #[test]
    fn iteration_from_both_ends_meets_once() {
        let mut map = OrderedMap::default();
        (0..1_000u32).for_each(|key| map.insert(key, ()));
        let (mut seen, mut entries) = (Vec::new(), map.iter());
        while let Some((front, ())) = entries.next() {
            seen.push(*front);
            seen.extend(entries.next_back().map(|(back, ())| *back));
        }
        seen.sort_unstable();
        assert!(seen.into_iter().eq(0..1_000));
    }

    #[test]
    fn an_older_clone_does_not_change() {
        let mut map = OrderedMap::default();
        (0..1_000).for_each(|key| map.insert(key, key));
        let older = map.clone();
        map.remove(&500);
        map.insert(7, 0);
        assert_eq!((older.len(), older.get(&500), older.get(&7)), (1_000, Some(&500), Some(&7)));
        assert_eq!((map.len(), map.get(&500), map.get(&7)), (999, None, Some(&0)));
    }
}
