//! The hits of an input without a decision, and the entries that have changed since a list's earlier form.

use std::collections::HashMap;

use serde_json::{Map, Value as Json};
use verdict_config::definition::{ListDefinition, ListEntry};
use verdict_config::schema::{DISMISSED_FIELD, read_value};
use verdict_config::{Facts, Field, TimestampMs};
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
    /// No name resembles an entry.
    Clear,
    /// There is no name, or one that cannot be compared.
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

impl CompiledFlow {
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
        self.screens().map(describe).chain([self.evaluation.number().to_string()]).collect()
    }

    /// Returns the lists that are stale at a time.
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
            NameList::build(&ListDefinition { entries, ..ListDefinition::default() }).ok()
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
        found.unwrap_or(Glance::Unclear)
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
}
