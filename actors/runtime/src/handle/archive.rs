//! The store of this node.

use verdict_store::Store;

use crate::handle::parts::Journals;

impl<'a> Journals<'a> {
    /// Returns the store for closed segments and backups, if the settings name one.
    #[must_use]
    pub fn store(self) -> Option<&'a Store> {
        self.core.options.store.as_ref()
    }
}
