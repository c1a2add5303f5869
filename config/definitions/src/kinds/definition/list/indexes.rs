//! Indexes that other crates derive from a list's entries.
//!
//! A list keeps each index, so all rules that read the list share it.

use std::any::Any;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{ListEntries, ListEntry};

type ByName = BTreeMap<String, Arc<dyn Any + Send + Sync>>;

#[derive(Default)]
pub(super) struct Indexes(Mutex<ByName>);

impl Indexes {
    fn lock(&self) -> MutexGuard<'_, ByName> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ListEntries {
    /// Returns an index, and builds it on its first use. The name must cover all else that it depends on.
    ///
    /// # Errors
    /// Those of `build`.
    pub fn index<T: Any + Send + Sync, E>(
        &self,
        name: &str,
        build: impl FnOnce() -> Result<T, E>,
    ) -> Result<Arc<T>, E> {
        let known = self.0.indexes.lock().get(name).cloned();
        let known = known.and_then(|index| index.downcast().ok());
        if let Some(known) = known {
            return Ok(known);
        }
        let built = Arc::new(build()?);
        self.0.indexes.lock().insert(name.to_owned(), built.clone());
        Ok(built)
    }

    /// Iterates over the entries that pass a test, with their positions. Each test needs its own name.
    pub fn select(
        &self,
        name: &'static str,
        test: fn(&ListEntry) -> bool,
    ) -> impl Iterator<Item = (usize, ListEntry)> + '_ {
        let Ok(selection) = self.index(name, || {
            let passed = self.iter().enumerate().filter(|(_, entry)| test(entry));
            Ok::<Vec<usize>, Infallible>(passed.map(|(position, _)| position).collect())
        });
        let positions = (0..selection.len()).map(move |at| selection[at]);
        positions.filter_map(|position| Some((position, self.get(position)?)))
    }
}
