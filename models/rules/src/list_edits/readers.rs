//! The ways in which compiled rules read lists. They determine which indexes people's entries need.

use std::sync::Arc;

use verdict_config::definition::ListDefinition;
use verdict_config::{Code, EvaluationVersion, Fault, Faults};

use super::ListEdits;
use super::indexes::build_keywords;
use crate::keywords::KEYWORDS_MAX;
use crate::lists::{CodeList, HASH_KEYS_MAX};
use crate::names::{NAMES_MAX, NameList};
use crate::resources::Resources;

/// One way in which rules read one list.
#[derive(Debug, Clone, Copy)]
pub struct ListReader<'a> {
    /// The name of the list.
    pub list: &'a str,
    value: &'a Arc<ListDefinition>,
    function: Function<'a>,
}

#[derive(Debug, Clone, Copy)]
enum Function<'a> {
    Listed(&'a Arc<CodeList>),
    Keywords,
    KnownShare,
    NameMatch,
}

impl ListReader<'_> {
    /// Returns whether the list has hashes that match only under the secret of a cluster.
    #[must_use]
    pub fn needs_secret(&self) -> bool {
        matches!(self.function, Function::Listed(codes) if codes.has_secret_hashes())
    }

    /// Returns bytes that differ if the list's own entries do.
    #[must_use]
    pub fn content(&self) -> Vec<u8> {
        let whole = || serde_json::to_vec(&self.value.entries).unwrap_or_default();
        self.value.digest(EvaluationVersion::CURRENT).unwrap_or_else(whole)
    }

    /// Returns whether two readers need the same index.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        let has_same_function = match (self.function, other.function) {
            (Function::Listed(own), Function::Listed(theirs)) => Arc::ptr_eq(own, theirs),
            (own, theirs) => std::mem::discriminant(&own) == std::mem::discriminant(&theirs),
        };
        has_same_function && self.list == other.list
    }

    /// Builds the index of people's entries, so that no decision waits for it.
    pub fn prepare(&self, edits: &ListEdits) {
        let Some(edited) = edits.get(self.list) else { return };
        match self.function {
            Function::Listed(compiled) => {
                edited.codes(self.value, compiled);
            }
            Function::Keywords => {
                edited.words(self.value).keywords(edited, self.value);
            }
            Function::KnownShare => {
                edited.words(self.value).vocabulary(edited, self.value);
            }
            Function::NameMatch => {
                edited.names();
            }
        }
    }

    /// Returns the faults of new entries, which `edits` already has. Paths end with `entries[3].value`.
    #[must_use]
    pub fn check(&self, added: &ListDefinition, edits: &ListEdits) -> Faults {
        let Some(edited) = edits.get(self.list) else { return Faults::new() };
        let rows = edited.rows.open_len();
        let (faults, excess) = match self.function {
            Function::Listed(compiled) => {
                let is_full = edited.codes(self.value, compiled).has_too_many_keys();
                let excess = format!("{HASH_KEYS_MAX} keys of hashed entries");
                (CodeList::build(added).err(), is_full.then_some(excess))
            }
            Function::Keywords => {
                let is_full = rows + self.value.entries.len() > KEYWORDS_MAX;
                (build_keywords(added).err(), is_full.then(|| format!("{KEYWORDS_MAX} keywords")))
            }
            Function::NameMatch => {
                let excess = (rows > NAMES_MAX).then(|| format!("{NAMES_MAX} names"));
                (NameList::build(added).err(), excess)
            }
            Function::KnownShare => (None, None),
        };

        let describe = |limit: String| {
            let message = format!("a list has at most {limit}: split the list");
            vec![Fault::new(Code::LimitExceeded, "entries", message)]
        };
        faults.or(excess.map(describe)).unwrap_or_default()
    }
}

impl Resources {
    pub(crate) fn list_readers(&self) -> impl Iterator<Item = ListReader<'_>> {
        let codes = self.code_lists.iter().map(|(name, codes)| (name, Function::Listed(codes)));
        let keywords = self.keyword_lists.iter().map(|name| (name, Function::Keywords));
        let words = self.vocabularies.iter().map(|(name, _)| (name, Function::KnownShare));
        let names = self.name_lists.iter().map(|(name, _)| (name, Function::NameMatch));

        codes.chain(keywords).chain(words).chain(names).filter_map(move |(name, function)| {
            Some(ListReader { list: name, value: self.list_values.get(name)?, function })
        })
    }
}
