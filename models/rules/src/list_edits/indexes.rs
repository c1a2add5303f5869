//! The indexes of people's entries, which all flows share.
//!
//! The index of `listed` takes each change by itself. Those of keywords and names are built again.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, PoisonError, RwLock, Weak};

use verdict_config::Faults;
use verdict_config::definition::{ListDefinition, ListEntry, ListRows};

use super::history::Moment;
use super::view::Results;
use crate::keywords::{KEYWORDS_MAX, KeywordMatcher};
use crate::lists::{CodeList, Vocabulary};
use crate::names::{NAMES_MAX, NameList};

/// The rows that people have added to lists, at one revision. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct ListEdits {
    /// With a past moment, these have the rows of all moments.
    lists: Arc<BTreeMap<String, Arc<EditedList>>>,
    pub(super) moment: Option<Arc<Moment>>,
    /// The results that a record proves people's entries to have given.
    pub(super) recorded: Results,
}

impl ListEdits {
    /// Returns the edits with the given rows of all lists. It keeps the indexes that it has.
    #[must_use]
    pub fn with_rows<'a>(&self, lists: impl Iterator<Item = (&'a str, &'a ListRows)>) -> Self {
        let update = |(name, rows): (&str, &ListRows)| {
            let list = match self.lists.get(name) {
                Some(known) => known.with_rows(rows),
                None => Arc::new(EditedList::new(rows.clone(), Vec::new())),
            };
            (name.to_owned(), list)
        };
        Self { lists: Arc::new(lists.map(update).collect()), ..Self::default() }
    }

    /// Returns whether no list has rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty() && self.recorded.is_empty()
    }

    /// Returns the names of the lists that have rows.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.lists.keys().map(String::as_str)
    }

    /// Returns the rows of a list, if it has any.
    #[must_use]
    pub fn rows(&self, list: &str) -> Option<&ListRows> {
        self.get(list).map(|edited| &edited.rows)
    }

    /// Returns the revision of the last addition or removal in a list, or 0.
    #[must_use]
    pub fn revision_of(&self, list: &str) -> u64 {
        self.rows(list).map_or(0, ListRows::revision)
    }

    pub(crate) fn get(&self, list: &str) -> Option<&EditedList> {
        let edited = self.at_any_moment(list)?;
        self.moment.as_ref().map_or(Some(edited), |moment| moment.edits().get(list))
    }

    pub(super) fn at_any_moment(&self, list: &str) -> Option<&EditedList> {
        self.lists.get(list).map(Arc::as_ref)
    }
}

/// The rows of one list, with the indexes that readers have asked for.
///
/// A rollout or a backtest reads the same rows over another value, so each index names its value.
#[derive(Debug)]
pub(crate) struct EditedList {
    pub rows: ListRows,
    codes: RwLock<Vec<EditedCodes>>,
    words: RwLock<Vec<Arc<EditedWords>>>,
    names: OnceLock<AddedNames>,
}

/// A compiled value with the rows applied to it.
#[derive(Debug)]
struct EditedCodes {
    value: Weak<ListDefinition>,
    compiled: Weak<CodeList>,
    edited: Arc<CodeList>,
}

/// The indexes of words over a value and the rows.
#[derive(Debug, Default)]
pub(crate) struct EditedWords {
    value: Weak<ListDefinition>,
    keywords: OnceLock<KeywordMatcher>,
    vocabulary: OnceLock<Arc<Vocabulary>>,
}

/// The names that people have added. They have their own index, because a publisher's is large.
#[derive(Debug)]
pub(crate) struct AddedNames {
    pub definition: ListDefinition,
    pub names: Option<NameList>,
    /// Whether people have removed entries of the value.
    pub has_removals: bool,
}

impl EditedList {
    fn new(rows: ListRows, codes: Vec<EditedCodes>) -> Self {
        Self { rows, codes: RwLock::new(codes), words: RwLock::default(), names: OnceLock::new() }
    }

    fn with_rows(self: &Arc<Self>, rows: &ListRows) -> Arc<Self> {
        if rows.revision() == self.rows.revision() && rows.changed_since(&self.rows).is_empty() {
            return Arc::clone(self);
        }

        let update = |codes: &EditedCodes| {
            let value = codes.value.upgrade().filter(|_| codes.compiled.strong_count() > 0)?;
            let edited = Arc::new(codes.edited.with_changed_rows(&value, &self.rows, rows));
            Some(EditedCodes {
                value: codes.value.clone(),
                compiled: codes.compiled.clone(),
                edited,
            })
        };
        let known = self.codes.read().unwrap_or_else(PoisonError::into_inner);
        Arc::new(Self::new(rows.clone(), known.iter().filter_map(update).collect()))
    }

    /// Returns a compiled value with the rows applied to it.
    pub fn codes(&self, value: &Arc<ListDefinition>, compiled: &Arc<CodeList>) -> Arc<CodeList> {
        let find = |known: &[EditedCodes]| {
            let found = known.iter().find(|codes| codes.compiled.as_ptr() == Arc::as_ptr(compiled));
            found.map(|codes| Arc::clone(&codes.edited))
        };
        let found = find(&self.codes.read().unwrap_or_else(PoisonError::into_inner));
        if let Some(edited) = found {
            return edited;
        }

        // Readers of the other indexes must not wait for this one.
        let edited = Arc::new(compiled.with_changed_rows(value, &ListRows::default(), &self.rows));
        let mut known = self.codes.write().unwrap_or_else(PoisonError::into_inner);
        known.retain(|codes| codes.compiled.strong_count() > 0);
        if find(&known).is_none() {
            known.push(EditedCodes {
                value: Arc::downgrade(value),
                compiled: Arc::downgrade(compiled),
                edited: Arc::clone(&edited),
            });
        }
        edited
    }

    /// Returns the place of the indexes of words over a value.
    pub fn words(&self, value: &Arc<ListDefinition>) -> Arc<EditedWords> {
        let mut known = self.words.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(words) = known.iter().find(|words| words.value.as_ptr() == Arc::as_ptr(value)) {
            return Arc::clone(words);
        }

        let words = Arc::new(EditedWords { value: Arc::downgrade(value), ..Default::default() });
        known.retain(|other| other.value.strong_count() > 0);
        known.push(Arc::clone(&words));
        words
    }

    pub fn names(&self) -> &AddedNames {
        self.names.get_or_init(|| {
            let entries = self.added_entries().take(NAMES_MAX).collect();
            let (definition, names) = build_from_valid(entries, NameList::build);
            let has_removals = self.rows.iter().any(|row| row.hides && row.removed.is_none());
            AddedNames { definition, names, has_removals }
        })
    }

    /// Iterates over people's entries, newest first, so that a limit drops the oldest.
    fn added_entries(&self) -> impl Iterator<Item = ListEntry> {
        let rows = self.rows.iter().rev().filter(|row| !row.hides && row.removed.is_none());
        rows.map(|row| row.to_entry())
    }

    fn all_entries(&self, value: &ListDefinition) -> Vec<ListEntry> {
        let kept = value.entries.iter().filter(|entry| !self.rows.hides(&entry.value));
        kept.chain(self.added_entries()).collect()
    }
}

impl EditedWords {
    /// Returns the matcher, in which the list has the id 0.
    pub fn keywords(&self, list: &EditedList, value: &ListDefinition) -> &KeywordMatcher {
        self.keywords.get_or_init(|| {
            let mut entries = list.all_entries(value);
            entries.truncate(KEYWORDS_MAX);
            let (_, matcher) = build_from_valid(entries, build_keywords);
            matcher.unwrap_or_default()
        })
    }

    pub fn vocabulary(&self, list: &EditedList, value: &ListDefinition) -> &Vocabulary {
        self.vocabulary.get_or_init(|| Vocabulary::shared(&list_of(list.all_entries(value))))
    }
}

pub(super) fn build_keywords(list: &ListDefinition) -> Result<KeywordMatcher, Faults> {
    KeywordMatcher::build(&[(0, list)])
}

fn list_of(entries: Vec<ListEntry>) -> ListDefinition {
    ListDefinition { entries: entries.into(), ..ListDefinition::default() }
}

/// Builds an index without the entries that it rejects. A rule may read a list long after people
/// have filled it for another purpose.
fn build_from_valid<T>(
    entries: Vec<ListEntry>,
    build: impl Fn(&ListDefinition) -> Result<T, Faults>,
) -> (ListDefinition, Option<T>) {
    let all = list_of(entries);
    if let Ok(index) = build(&all) {
        return (all, Some(index));
    }

    let is_valid = |entry: &ListEntry| build(&list_of(vec![entry.clone()])).is_ok();
    let valid = list_of(all.entries.iter().filter(is_valid).collect());
    let index = build(&valid).ok();
    (valid, index)
}
