//! The calls of `name_match` by themselves, for evidence, dismissals and the monitoring of units.

use std::sync::Arc;

use verdict_config::definition::{ListDefinition, ListEntry};
use verdict_config::{Facts, TimestampMs, Value};

use crate::Slot;
use crate::expression::{AtomKind, Constant, NameCall, Term};
use crate::list_edits::{ListView, NameResult, with_entries};
use crate::names::{MATCH_FROM, NameList, NameQuery, NameScratch};
pub use crate::party_hit::PartyHit;
use crate::resources::Resources;

/// The least score of a hit, whatever a rule compares with.
const HIT_MIN: f64 = 0.5;

/// One call of `name_match`.
#[derive(Debug, Clone, Copy)]
pub struct Screen<'r> {
    /// The name of the list.
    pub list: &'r Arc<str>,
    /// The list as it is written.
    pub definition: &'r ListDefinition,
    /// The list as it is compiled.
    pub names: &'r NameList,
    pub(crate) call: &'r NameCall,
    position: u32,
    resources: &'r Resources,
    view: Option<&'r ListView>,
}

impl<'r> Screen<'r> {
    /// Returns the call with the entries of people that some facts see.
    #[must_use]
    pub fn with_lists_of(self, facts: &'r Facts) -> Self {
        Self { view: ListView::of(facts), ..self }
    }

    /// Returns the result for a name, if people's entries change it.
    pub fn edited(
        &self,
        query: &NameQuery<'_>,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Option<Arc<NameResult>> {
        let value = (self.definition, self.names);
        self.view?.names(self.list, value, query, (self.threshold(), as_of), scratch)
    }

    /// Returns the names that people have added to the list, if the call sees any.
    #[must_use]
    pub fn added_names(&self) -> Option<&'r NameList> {
        let names = self.view?.edited(self.list)?.names().names.as_ref();
        names.filter(|names| !names.is_empty())
    }

    /// Returns the slots of the names, and of their country and identifier.
    #[must_use]
    pub const fn slots(&self) -> (Slot, [Option<Slot>; 2]) {
        (self.call.name, [self.call.country, self.call.identifier])
    }

    /// Returns the score from which an entry is a hit: the lowest that a rule compares the call with.
    #[must_use]
    pub fn threshold(&self) -> f64 {
        let bounds = self.resources.atoms.iter().filter_map(|atom| match &atom.kind {
            AtomKind::Compare(_, Term::NameScore(call), other)
            | AtomKind::Compare(_, other, Term::NameScore(call))
                if *call == self.position =>
            {
                Some(if let Term::Constant(Constant::Float(bound)) = other {
                    *bound
                } else {
                    MATCH_FROM
                })
            }
            _ => None,
        });
        bounds.reduce(f64::min).unwrap_or(MATCH_FROM).max(HIT_MIN)
    }

    /// Returns a query for each name of the field; `None` if it is absent.
    pub fn queries(&self, fact: impl Fn(Slot) -> Option<&'r Value>) -> Option<Vec<NameQuery<'r>>> {
        let text = |slot: Option<Slot>| fact(slot?)?.as_text();
        let (country, identifier) = (text(self.call.country), text(self.call.identifier));
        let plain = |name: &'r str| NameQuery { name, country, identifier, ..NameQuery::default() };
        let mut queries = match fact(self.call.name)? {
            Value::Text(name) => vec![plain(name)],
            Value::Set(names) => names.iter().map(|name| plain(name)).collect(),
            // Nobody has been screened, so the result is unknown.
            Value::Parties(parties) if parties.is_empty() => vec![plain("")],
            Value::Parties(parties) => parties.iter().map(NameQuery::from).collect(),
            _ => return None,
        };
        for query in &mut queries {
            query.list = self.list;
            if let Some(Value::Set(keys)) = self.resources.dismissed.and_then(&fact) {
                query.dismissed = keys;
            }
        }
        Some(queries)
    }

    /// Returns every hit of every query, the best first.
    pub fn hits(
        &self,
        queries: &[NameQuery<'_>],
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Vec<PartyHit> {
        let (from, mut hits) = (self.threshold(), Vec::new());
        for (party, query) in (0..).zip(queries) {
            let similar = match self.edited(query, as_of, scratch) {
                Some(result) => result.similar.clone(),
                None => with_entries(
                    self.definition,
                    self.names.search(query, (from, as_of), scratch).1,
                ),
            };
            for (entry, found) in similar.into_iter().filter(|(_, found)| found.score >= from) {
                hits.push(PartyHit { party, name: query.name.to_owned(), entry, found });
            }
        }
        hits.sort_by(|one, other| other.found.score.total_cmp(&one.found.score));
        hits
    }

    /// Returns the hits of the names that cannot be compared, beyond those of [`Self::hits`].
    pub fn gaps(
        &self,
        queries: &[NameQuery<'_>],
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Vec<PartyHit> {
        let mut hits = Vec::new();
        for (party, query) in (0..).zip(queries) {
            let edited = self.edited(query, as_of, scratch);
            let gap = match &edited {
                Some(result) => result.gap,
                None => self.names.score(query, as_of, scratch).gap,
            };
            let Some(gap) = gap else { continue };

            let uncompared = match edited {
                Some(result) => result.uncompared.clone(),
                None => {
                    let matches = self.names.uncompared(query, gap, as_of).into_iter();
                    let entries = &self.definition.entries;
                    matches.map(|found| (entries.get(found.entry as usize), found)).collect()
                }
            };
            let similar = self.hits(std::slice::from_ref(query), as_of, scratch);
            for (entry, found) in uncompared {
                if similar.iter().any(|known| entry.is_none() || known.found.key == found.key) {
                    continue;
                }
                let entry = entry.unwrap_or_else(|| ListEntry {
                    value: gap.as_str().to_owned(),
                    expires: None,
                    comment: None,
                    qualifiers: Default::default(),
                });
                hits.push(PartyHit { party, name: query.name.to_owned(), entry, found });
            }
        }
        hits
    }
}

impl Resources {
    pub(crate) fn screen(&self, position: u32) -> Option<Screen<'_>> {
        let call = self.name_calls.get(position as usize)?;
        let (list, names) = self.name_lists.get(call.list as usize)?;
        let definition = self.list_values.get(list)?;
        Some(Screen { list, definition, names, call, position, resources: self, view: None })
    }

    pub(crate) fn screens(&self) -> impl Iterator<Item = Screen<'_>> {
        (0..).map_while(|position| self.screen(position))
    }
}
