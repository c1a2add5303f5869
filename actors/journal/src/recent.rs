//! A small cache that keeps what was used last.

use std::sync::Arc;

use parking_lot::Mutex;

/// At most `MAX` values, the most recently used last.
#[derive(Debug)]
pub struct Recent<K, V, const MAX: usize>(Mutex<Vec<(K, Arc<V>)>>);

impl<K, V, const MAX: usize> Default for Recent<K, V, MAX> {
    fn default() -> Self {
        Self(Mutex::new(Vec::new()))
    }
}

impl<K: PartialEq, V, const MAX: usize> Recent<K, V, MAX> {
    /// Returns the first entry whose key fits.
    pub fn find(&self, fits: impl Fn(&K) -> bool) -> Option<Arc<V>> {
        let mut entries = self.0.lock();
        let position = entries.iter().rposition(|(key, _)| fits(key))?;
        entries[position..].rotate_left(1);
        entries.last().map(|(_, value)| Arc::clone(value))
    }

    pub fn insert(&self, key: K, value: V) -> Arc<V> {
        let (mut entries, value) = (self.0.lock(), Arc::new(value));
        entries.retain(|(known, _)| *known != key);
        if entries.len() >= MAX {
            entries.remove(0);
        }
        entries.push((key, Arc::clone(&value)));
        value
    }

    /// Returns a value, and loads it without the lock if it is absent.
    pub fn load<E>(&self, key: K, load: impl FnOnce() -> Result<V, E>) -> Result<Arc<V>, E> {
        match self.find(|known| *known == key) {
            Some(value) => Ok(value),
            None => Ok(self.insert(key, load()?)),
        }
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }
}
