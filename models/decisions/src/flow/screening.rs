//! The hits of an input without a decision, and the entries that have changed since a list's earlier form.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use sha2::{Digest, Sha256};
use verdict_config::definition::{ListDefinition, ListEntry};
use verdict_config::schema::{DISMISSED_FIELD, read_value};
use verdict_config::time::DurationMs;
use verdict_config::{EvaluationVersion, Facts, Field, FieldType, NormalForm, TimestampMs};
use verdict_rules::list_edits::ListView;
use verdict_rules::names::{NameList, NameScore, NameScratch};
use verdict_rules::screens::{PartyHit, Screen};

use super::CompiledFlow;
use crate::record::DecisionRecord;

/// A hit, with the field and the list of its call.
#[derive(Debug, Clone)]
pub struct FlowHit<'f> {
    /// The field.
    pub field: &'f str,
    /// The list.
    pub list: &'f str,
    /// The hit.
    pub hit: PartyHit,
}

/// What a quick look at an input has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Glance {
    /// There is no name.
    Nameless,
    /// No name resembles an entry.
    Clear,
    /// A name cannot be compared.
    Unclear,
    /// A name resembles an entry.
    Hit,
}

impl Glance {
    fn of(best: NameScore, screen: &Screen<'_>) -> Self {
        match best.gap {
            _ if best.score >= screen.threshold() => Self::Hit,
            Some(_) => Self::Unclear,
            None => Self::Clear,
        }
    }
}

/// The entries that are new or different, for each call of a flow.
#[derive(Debug)]
pub struct ChangedEntries(Vec<NameList>);

/// Returns the entries of a list that an earlier one lacks in this form.
#[must_use]
pub fn changed_entries(list: &ListDefinition, before: &ListDefinition) -> Vec<ListEntry> {
    let key = |entry: &ListEntry| (entry.value.clone(), entry.qualifiers.get("id").cloned());
    let known: HashMap<_, _> = before.entries.iter().map(|entry| (key(&entry), entry)).collect();
    list.entries.iter().filter(|entry| known.get(&key(entry)) != Some(entry)).collect()
}

/// Returns a bit for each of the first 64 `fields` that has a value in an input. An empty one is none.
#[must_use]
pub fn present_fields(fields: &[&str], input: &Map<String, Json>) -> u64 {
    let has_value = |name: &str| match input.get(name) {
        None | Some(Json::Null) => false,
        Some(Json::String(text)) => !text.trim().is_empty(),
        Some(Json::Array(items)) => !items.is_empty(),
        Some(_) => true,
    };
    (0..u64::BITS).zip(fields).map(|(bit, name)| u64::from(has_value(name)) << bit).sum()
}

impl CompiledFlow {
    /// Returns whether a field has parties, or other names that the flow screens.
    #[must_use]
    pub fn has_names_in(&self, name: &str) -> bool {
        let Some(slot) = self.schema.slot(name) else { return false };
        self.schema.field(slot).is_some_and(|(_, field)| field.field_type == FieldType::Parties)
            || self.screens().any(|screen| screen.slots().0 == slot)
    }

    /// Returns the fields whose last known values a unit's file has: names first, then links.
    #[must_use]
    pub fn kept_fields(&self) -> Vec<&str> {
        let mut names = Vec::new();
        let mut links = Vec::new();
        for (name, field) in self.schema.fields() {
            if self.has_names_in(name) {
                names.push(name);
            } else if field.indexed || field.normalise.is_some_and(|form| form != NormalForm::Html)
            {
                links.push(name);
            }
        }

        names.extend(links);
        names
    }

    /// Returns the calls of `name_match` in rules and features.
    pub fn screens(&self) -> impl Iterator<Item = Screen<'_>> {
        self.sets.iter().flat_map(|set| set.compiled.screens()).chain(self.features.screens())
    }

    /// Returns a text that changes with all that the hits depend on, except the entries.
    #[must_use]
    pub fn screening_method(&self) -> String {
        let describe = |screen: Screen<'_>| {
            let (names, others) = screen.slots();
            let name = |slot: Option<u32>| Some(self.schema.field(slot?)?.0);
            format!("{:?}", (screen.list, name(Some(names)), others.map(name), screen.threshold()))
        };
        let mut method: String =
            self.screens().map(describe).chain([self.evaluation.number().to_string()]).collect();

        if self.has_files() {
            let mark =
                |screen: Screen<'_>| if self.acts_on_gaps(screen.slots().0) { '+' } else { '-' };
            method.extend(self.screens().map(mark));
        }
        method
    }

    /// Returns a hash of all that a pass of monitoring reads. Other lists and rules may change during it.
    #[must_use]
    pub fn screening_hash(&self) -> [u8; 32] {
        let mut hasher = Sha256::new();
        hasher.update(self.screening_method());
        hasher.update(serde_json::to_vec(&self.definition).unwrap_or_default());
        for screen in self.screens() {
            let (_, entries) = screen.definition.entries.stored_text();
            hasher.update(entries);
        }
        hasher.finalize().into()
    }

    /// Returns whether monitoring keeps the files of units, which every member must know.
    #[must_use]
    pub fn has_files(&self) -> bool {
        self.evaluation >= EvaluationVersion::V5
    }

    pub(super) fn set_list_ages(&mut self, lists: &BTreeMap<String, Arc<ListDefinition>>) {
        for (name, list) in lists {
            let is_screened = self.screens().any(|screen| **screen.list == **name);
            let has_default = self.evaluation >= EvaluationVersion::V6;
            let limit = if has_default { list.age_limit(is_screened) } else { list.max_age };
            let Some(limit) = limit else { continue };

            match list.reaches_age(limit) {
                Some(from) => self.stale_lists.push((name.clone(), from)),
                None => self.undated_lists.push((name.clone(), limit)),
            }
        }
    }

    /// Returns the lists without a date, each with the time after its last change from which it is
    /// stale. Only the catalogue's history has that change, so these lists mark no decision.
    #[must_use]
    pub fn undated_lists(&self) -> &[(String, DurationMs)] {
        &self.undated_lists
    }

    /// Returns the lists with a date that are stale at a time.
    pub fn stale_lists(&self, at: TimestampMs) -> impl Iterator<Item = &str> {
        self.stale_lists.iter().filter(move |(_, from)| *from <= at).map(|(name, _)| name.as_str())
    }

    /// Compiles what has changed since the lists that `before` gives; `None` if it lacks one.
    pub fn changes_since(
        &self,
        before: impl Fn(&str) -> Option<ListDefinition>,
    ) -> Option<ChangedEntries> {
        let compile = |screen: Screen<'_>| {
            let changed = changed_entries(screen.definition, &before(screen.list)?);
            let entries = changed.into();
            let list = ListDefinition { entries, ..ListDefinition::default() };
            NameList::build_for(&list, self.evaluation).ok()
        };
        self.screens().map(compile).collect::<Option<_>>().map(ChangedEntries)
    }

    /// Reads the screened fields of a record of any version, whose limits may have been wider.
    fn screened_facts(&self, input: &Map<String, Json>) -> Facts {
        let mut facts = Facts::new(vec![None; self.schema.fields().len()]);
        let slots = self.screens().map(|it| it.slots()).flat_map(|(a, [b, c])| [Some(a), b, c]);
        for slot in slots.chain([self.schema.slot(DISMISSED_FIELD)]).flatten() {
            let Some((name, field)) = self.schema.field(slot) else { continue };
            let (max_chars, max_items) = (Some(u32::MAX), Some(u32::MAX));
            let wide = Field { max_chars, max_items, ..Field::plain(field.field_type) };
            facts.slots[slot as usize] = input.get(name).and_then(|it| read_value(&wide, it).ok());
        }
        facts
    }

    /// Reads those fields for a look-up with people's present entries.
    fn present_facts(&self, input: &Map<String, Json>) -> Facts {
        let mut facts = self.screened_facts(input);
        self.present_lists().attach_to(&mut facts);
        facts
    }

    /// Compares an input with the changed entries, or else with all. People's entries always count.
    pub fn glance(
        &self,
        input: &Map<String, Json>,
        changed: Option<&ChangedEntries>,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Glance {
        let facts = self.present_facts(input);
        let mut found = None;
        for (position, screen) in self.screens().enumerate() {
            let names = changed.and_then(|changed| changed.0.get(position)).unwrap_or(screen.names);
            let screen = screen.with_lists_of(&facts);
            for query in screen.queries(|slot| facts.get(slot)).unwrap_or_default() {
                let mut glance = Glance::Clear;
                for names in screen.added_names().into_iter().chain([names]) {
                    if !names.is_empty() {
                        glance =
                            glance.max(Glance::of(names.score(&query, as_of, scratch), &screen));
                    }
                }

                // People may have removed the entry, or have closed the gap.
                if glance != Glance::Clear
                    && let Some(result) = screen.edited(&query, as_of, scratch)
                {
                    glance = glance.min(Glance::of(result.score(), &screen));
                }
                found = found.max(Some(glance));
            }
        }
        found.unwrap_or(Glance::Nameless)
    }

    /// Returns the hits of an input that are not dismissed in it, with people's present entries. Names
    /// that cannot be compared have hits too, if a rule acts on that.
    pub fn hits_and_gaps(
        &self,
        input: &Map<String, Json>,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Vec<FlowHit<'_>> {
        self.find_hits(&self.present_facts(input), as_of, scratch)
    }

    /// Returns the same hits as a decision of this flow had them. `input` is that of the record.
    #[must_use]
    pub fn recorded_hits(
        &self,
        record: &DecisionRecord,
        input: &Map<String, Json>,
    ) -> Vec<FlowHit<'_>> {
        let mut facts = self.screened_facts(input);
        // Without the results, the hits of people's entries count as new.
        drop(ListView::restore(record.list_results(), &mut facts));
        self.find_hits(&facts, record.open.as_of, &mut NameScratch::default())
    }

    fn find_hits(
        &self,
        facts: &Facts,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Vec<FlowHit<'_>> {
        let similar = self.screens().map(|screen| (screen, false));
        let acting = self.screens().filter(|screen| self.acts_on_gaps(screen.slots().0));

        let mut all = Vec::<FlowHit<'_>>::new();
        for (screen, wants_gaps) in similar.chain(acting.map(|screen| (screen, true))) {
            let Some((field, _)) = self.schema.field(screen.slots().0) else { continue };
            let list: &str = screen.list;
            let screen = screen.with_lists_of(facts);
            let queries = screen.queries(|slot| facts.get(slot)).unwrap_or_default();
            let hits = match wants_gaps {
                true => screen.gaps(&queries, as_of, scratch),
                false => screen.hits(&queries, as_of, scratch),
            };
            for hit in hits {
                if !all.iter().any(|known| known.field == field && known.hit == hit) {
                    all.push(FlowHit { field, list, hit });
                }
            }
        }
        all
    }
}
