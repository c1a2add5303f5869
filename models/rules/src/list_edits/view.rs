//! People's entries as one decision sees them.
//!
//! The view notes each result that differs from that of the list's value, and the record keeps these
//! notes. So a replay needs no entries, however many have come and gone since.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use verdict_config::schema::AttachedLists;
use verdict_config::{Facts, TimestampMs};

use super::ListEdits;
use super::indexes::EditedList;
use super::names::{NameResult, NamesOfValue};
use crate::keywords::{KeywordHits, KeywordScratch};
use crate::lists::CodeList;
use crate::names::{NameQuery, NameScratch};
use crate::resources::Resources;

/// The result of a look-up. Records store it as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Found {
    Listed(bool),
    Terms(Vec<String>),
    KnownShare(f64),
    Names(Arc<NameResult>),
}

/// Results by the key of their look-up. `None` means that the list's value gives the same result.
pub(super) type Results = BTreeMap<String, Option<Found>>;

/// The edits of lists for a new decision, or the recorded results for a replay.
#[derive(Debug)]
pub struct ListView {
    edits: ListEdits,
    results: Mutex<Results>,
}

/// Returns the key of a look-up. Records store it, so the rule is fixed.
fn key_of(list: &str, function: &str, argument: &str) -> String {
    let hash = Sha256::digest(format!("{list}\n{function}\n{argument}"));
    hex::encode(&hash[..16])
}

impl ListEdits {
    /// Lets all rules and features that read some facts see these edits.
    pub fn attach_to(&self, facts: &mut Facts) {
        if !self.is_empty() {
            let results = Mutex::new(self.recorded.clone());
            ListView { edits: self.clone(), results }.attach_to(facts);
        }
    }

    /// Takes the results in a record, in place of the last record's.
    pub(super) fn set_recorded(&mut self, recorded: &[u8]) {
        self.recorded.clear();
        if !recorded.is_empty() {
            self.recorded = serde_json::from_slice(recorded).unwrap_or_default();
        }
    }

    /// Takes only the hits of `listed` from them.
    pub(super) fn set_recorded_hits(&mut self, recorded: &[u8]) {
        self.set_recorded(recorded);
        self.recorded.retain(|_, found| matches!(found, Some(Found::Listed(true))));
    }
}

impl ListView {
    fn attach_to(self, facts: &mut Facts) {
        facts.lists = AttachedLists(Some(Arc::new(self)));
    }

    pub(crate) fn of(facts: &Facts) -> Option<&Self> {
        facts.lists.0.as_deref()?.downcast_ref()
    }

    /// Returns the results that people's entries have changed, for a record. It is empty if there are none.
    #[must_use]
    pub fn record(facts: &Facts) -> Vec<u8> {
        let Some(view) = Self::of(facts) else { return Vec::new() };
        let mut changed = view.results().clone();
        changed.retain(|_, found| found.is_some());
        if changed.is_empty() {
            Vec::new()
        } else {
            serde_json::to_vec(&changed).unwrap_or_default()
        }
    }

    /// Lets the look-ups over some facts give the results of [`Self::record`].
    ///
    /// # Errors
    /// The bytes are no such results.
    pub fn restore(recorded: &[u8], facts: &mut Facts) -> Result<(), serde_json::Error> {
        if !recorded.is_empty() {
            let results = Mutex::new(serde_json::from_slice(recorded)?);
            Self { edits: ListEdits::default(), results }.attach_to(facts);
        }
        Ok(())
    }

    fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn edited(&self, list: &str) -> Option<&EditedList> {
        self.edits.get(list)
    }

    pub(crate) fn has_rows(&self, list: &str) -> bool {
        self.edits.at_any_moment(list).is_some()
    }

    /// Returns the result of a look-up if it differs from that of the list's value, as `found` or the
    /// record says. Most look-ups have no such result, and never compute their key.
    fn look_up(&self, found: Option<Found>, key: impl FnOnce() -> String) -> Option<Found> {
        let Some(found) = found else {
            let results = self.results();
            return if results.is_empty() { None } else { results.get(&key())?.clone() };
        };
        self.results().insert(key(), Some(found.clone()));
        Some(found)
    }

    /// Returns the result of `name_match` if it differs from that of the list's value. A decision
    /// asks several times, so the view also notes that there is no difference.
    pub(crate) fn names(
        &self,
        list: &str,
        value: NamesOfValue<'_>,
        query: &NameQuery<'_>,
        (from, as_of): (f64, TimestampMs),
        scratch: &mut NameScratch,
    ) -> Option<Arc<NameResult>> {
        let edited = self.edited(list);
        if edited.is_none() && self.results().is_empty() {
            return None;
        }

        let NameQuery { name, country, identifier, countries, identifiers, .. } = *query;
        let party =
            (name, country, identifier, countries, identifiers, query.party_type, query.born);
        let key = key_of(list, "name_match", &serde_json::to_string(&(party, from)).ok()?);

        let known = self.results().get(&key).cloned();
        let found = known.unwrap_or_else(|| {
            let found = edited?.search_names(value, query, (from, as_of), scratch);
            let found = found.map(|result| Found::Names(Arc::new(result)));
            self.results().insert(key, found.clone());
            found
        });
        let Found::Names(result) = found? else { return None };
        Some(result)
    }
}

impl Resources {
    /// Applies a test to the code list at a position, with people's entries.
    pub(crate) fn test_codes(
        &self,
        facts: &Facts,
        list: u32,
        text: &str,
        test: impl Fn(&CodeList) -> bool,
    ) -> bool {
        let Some((name, compiled)) = self.code_lists.get(list as usize) else { return false };
        let in_value = test(compiled);
        let Some(view) = ListView::of(facts) else { return in_value };

        let function = || format!("listed {:?} {:?}", compiled.form, self.subject(list));
        let test_edited = |edited: Option<&EditedList>| {
            Some(test(&edited?.codes(self.list_values.get(name)?, compiled)))
        };
        let may_differ = match &view.edits.moment {
            None => true,
            Some(moment) if in_value => moment.hides_entries,
            Some(_) => test_edited(view.edits.at_any_moment(name)) == Some(true),
        };

        let is_listed = if may_differ { test_edited(view.edited(name)) } else { None };
        let found = is_listed.filter(|is_listed| *is_listed != in_value).map(Found::Listed);
        match view.look_up(found, || key_of(name, &function(), text)) {
            Some(Found::Listed(is_listed)) => is_listed,
            _ => in_value,
        }
    }

    /// Returns the value of `listed` for a text.
    pub(crate) fn is_listed(
        &self,
        facts: &Facts,
        list: u32,
        text: &str,
        as_of: TimestampMs,
    ) -> bool {
        self.test_codes(facts, list, text, |codes| codes.matches(text, self.subject(list), as_of))
    }

    /// Returns the value of `known_share` for the vocabulary at a position.
    pub(crate) fn known_share(
        &self,
        facts: &Facts,
        vocabulary: u32,
        text: &str,
        as_of: TimestampMs,
    ) -> Option<f64> {
        let (name, words) = self.vocabularies.get(vocabulary as usize)?;
        let compute = |edited: &EditedList| {
            let value = self.list_values.get(name)?;
            let share = edited.words(value).vocabulary(edited, value).known_share(text, as_of);
            Some(Found::KnownShare(share))
        };
        let key = || key_of(name, "known_share", text);
        let look_up = |view: &ListView| view.look_up(view.edited(name).and_then(compute), key);
        match ListView::of(facts).and_then(look_up) {
            Some(Found::KnownShare(share)) => Some(share),
            _ => Some(words.known_share(text, as_of)),
        }
    }

    /// Finds the keywords of a scan's lists in a text, with people's entries.
    pub(crate) fn scan_keywords(
        &self,
        facts: &Facts,
        scan: u32,
        (text, as_of): (&str, TimestampMs),
        scratch: &mut KeywordScratch,
        hits: &mut KeywordHits,
    ) {
        let Some(scan) = self.scans.get(scan as usize) else { return };
        scan.matcher.scan_into(text, as_of, scratch, hits);
        let Some(view) = ListView::of(facts) else { return };

        for &list in &scan.lists {
            let Some(name) = self.keyword_lists.get(list as usize) else { continue };
            let compute = |edited: &EditedList| {
                let value = self.list_values.get(name)?;
                let words = edited.words(value);
                let matcher = words.keywords(edited, value);
                let found = matcher.scan(text, as_of, scratch);

                let is_same = matcher.terms(&found, 0).eq(scan.matcher.terms(hits, list));
                let terms = matcher.terms(&found, 0).map(ToString::to_string).collect();
                (!is_same).then_some(Found::Terms(terms))
            };
            let found = view.edited(name).and_then(compute);
            let changed = view.look_up(found, || key_of(name, "keywords", text));
            if let Some(Found::Terms(terms)) = changed {
                hits.replace(list, &terms);
            }
        }
    }
}
