//! The hits of an input without a decision, and the entries that have changed since a list's earlier form.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::definition::{ListDefinition, ListEntry};
use verdict_config::schema::{DISMISSED_FIELD, read_value};
use verdict_config::time::DurationMs;
use verdict_config::{EvaluationVersion, Facts, Field, FieldType, NormalForm, TimestampMs};
use verdict_rules::names::{NameList, NameScratch};
use verdict_rules::screens::{PartyHit, Screen};

use super::CompiledFlow;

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
        let mut facts = Facts { slots: vec![None; self.schema.fields().len()] };
        let slots = self.screens().map(|it| it.slots()).flat_map(|(a, [b, c])| [Some(a), b, c]);
        for slot in slots.chain([self.schema.slot(DISMISSED_FIELD)]).flatten() {
            let Some((name, field)) = self.schema.field(slot) else { continue };
            let (max_chars, max_items) = (Some(u32::MAX), Some(u32::MAX));
            let wide = Field { max_chars, max_items, ..Field::plain(field.field_type) };
            facts.slots[slot as usize] = input.get(name).and_then(|it| read_value(&wide, it).ok());
        }
        facts
    }

    /// Compares an input with the changed entries, or else with all.
    pub fn glance(
        &self,
        input: &Map<String, Json>,
        changed: Option<&ChangedEntries>,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Glance {
        let (facts, mut found) = (self.screened_facts(input), None);
        for (position, screen) in self.screens().enumerate() {
            let names = changed.and_then(|changed| changed.0.get(position)).unwrap_or(screen.names);
            for query in screen.queries(|slot| facts.get(slot)).unwrap_or_default() {
                let best = (!names.is_empty()).then(|| names.score(&query, as_of, scratch));
                found = found.max(Some(match best {
                    Some(best) if best.score >= screen.threshold() => Glance::Hit,
                    Some(best) if best.gap.is_some() => Glance::Unclear,
                    _ => Glance::Clear,
                }));
            }
        }
        found.unwrap_or(Glance::Nameless)
    }

    /// Returns the hits of an input that are not dismissed in it.
    pub fn hits(
        &self,
        input: &Map<String, Json>,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Vec<FlowHit<'_>> {
        let (facts, mut all) = (self.screened_facts(input), Vec::<FlowHit<'_>>::new());
        for screen in self.screens() {
            let Some((field, _)) = self.schema.field(screen.slots().0) else { continue };
            let queries = screen.queries(|slot| facts.get(slot)).unwrap_or_default();
            for hit in screen.hits(&queries, as_of, scratch) {
                if !all.iter().any(|known| known.field == field && known.hit == hit) {
                    all.push(FlowHit { field, list: screen.list, hit });
                }
            }
        }
        all
    }

    /// Returns the same hits, and those of names that cannot be compared if a rule acts on that.
    pub fn hits_and_gaps(
        &self,
        input: &Map<String, Json>,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Vec<FlowHit<'_>> {
        let mut all = self.hits(input, as_of, scratch);

        let facts = self.screened_facts(input);
        for screen in self.screens().filter(|screen| self.acts_on_gaps(screen.slots().0)) {
            let Some((field, _)) = self.schema.field(screen.slots().0) else { continue };
            let queries = screen.queries(|slot| facts.get(slot)).unwrap_or_default();
            for hit in screen.gaps(&queries, as_of, scratch) {
                if !all.iter().any(|known| known.field == field && known.hit == hit) {
                    all.push(FlowHit { field, list: screen.list, hit });
                }
            }
        }
        all
    }
}
