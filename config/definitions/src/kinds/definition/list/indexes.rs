//! Indexes that other crates derive from a list's entries.
//!
//! A list keeps each index and passes it on to its patched version. So all rules that read a list
//! share one index, and a patch costs them no pass over the entries.

use std::any::Any;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{ListDelta, ListEntries, ListEntry};

/// A pure function of a list's entries that can follow a patch.
pub trait ListIndex: Any + Send + Sync {
    /// Returns the index of the patched list, or `None` if it must be built again.
    fn patch(&self, delta: &ListDelta) -> Option<Arc<dyn ListIndex>>;
}

type ByName = BTreeMap<String, Arc<dyn ListIndex>>;

#[derive(Default)]
pub(super) struct Indexes(Mutex<ByName>);

impl Indexes {
    fn lock(&self) -> MutexGuard<'_, ByName> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn patch(&self, delta: &ListDelta) -> Self {
        let known = self.lock().clone().into_iter();
        let patched = known.filter_map(|(name, index)| Some((name, index.patch(delta)?)));
        Self(Mutex::new(patched.collect()))
    }
}

/// The ascending positions of the entries that pass a test.
struct Selection {
    test: fn(&ListEntry) -> bool,
    positions: Vec<usize>,
}

impl ListIndex for Selection {
    fn patch(&self, delta: &ListDelta) -> Option<Arc<dyn ListIndex>> {
        let kept = self.positions.iter().filter_map(|position| delta.new_position(*position));
        let added = delta.added.iter().filter(|(_, entry)| (self.test)(entry));
        let mut positions: Vec<usize> = kept.chain(added.map(|(position, _)| *position)).collect();
        positions.sort();
        Some(Arc::new(Self { test: self.test, positions }))
    }
}

impl ListEntries {
    /// Returns an index, and builds it on its first use. The name must cover all else that it depends on.
    ///
    /// # Errors
    /// Those of `build`.
    pub fn index<T: ListIndex, E>(
        &self,
        name: &str,
        build: impl FnOnce() -> Result<T, E>,
    ) -> Result<Arc<T>, E> {
        let known = self.0.indexes.lock().get(name).cloned();
        let known = known.and_then(|index| (index as Arc<dyn Any + Send + Sync>).downcast().ok());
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
            let positions = passed.map(|(position, _)| position).collect();
            Ok::<_, Infallible>(Selection { test, positions })
        });
        let positions = (0..selection.positions.len()).map(move |at| selection.positions[at]);
        positions.filter_map(|position| Some((position, self.get(position)?)))
    }
}
