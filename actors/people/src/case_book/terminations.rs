//! The terminations of units, and their unfinished searches for linked units. Pure.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use verdict_actors::links::LinkFields;
use verdict_api::{Case, LinkedCases, Termination};
use verdict_journal::DecisionId;

use super::{Book, Index, parse};

const TERMINATION_PREFIX: &str = "case/termination/";
const SEARCH_PREFIX: &str = "case/linking/";

/// A search for the units that share a value with a terminated one. A new leader starts it again.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct LinkSearch {
    pub unit_hash: String,
    /// The terminated unit's newest decision, by which a case names it.
    pub decision_id: String,
    pub fields: LinkFields,
    pub entries: BTreeSet<String>,
    /// The cases from before a repetition of the search. Their units get no second one.
    pub cases: Vec<u64>,
}

impl Book {
    /// Returns the last termination of a unit, which may have ended.
    pub fn termination(&self, unit_hash: &str, flow: &str) -> Option<Termination> {
        parse(self.stored.get(&format!("{TERMINATION_PREFIX}{unit_hash}/{flow}")))
    }

    pub fn is_terminated(&self, unit_hash: &str, flow: &str) -> bool {
        self.termination(unit_hash, flow).is_some_and(|last| last.reinstated.is_none())
    }

    /// Iterates over the units that have a termination, each with its flow.
    pub fn terminated_units(&self) -> impl Iterator<Item = (&str, &str)> {
        let from_first = self.stored.range_by(|name| name.as_str() < TERMINATION_PREFIX);
        from_first.map_while(|(name, _)| name.strip_prefix(TERMINATION_PREFIX)?.split_once('/'))
    }

    /// Returns the decisions of a unit's unresolved cases for links. A case would expire with them.
    pub fn linked_decisions(&self, unit_hash: &str) -> Vec<DecisionId> {
        let cases = self
            .ascending((Index::Unit, unit_hash), i64::MIN)
            .filter_map(|(_, id, _)| self.case(id));
        let linked = cases.filter(|case| case.cause.is_some() && case.sequence.is_none());
        linked.flat_map(|case| case.decisions).filter_map(|id| id.parse().ok()).collect()
    }

    /// Returns whether a link could go unseen in a unit's unresolved case: a reviewer has read that
    /// case, or it names another link.
    pub fn needs_own_case(&self, unit_hash: &str, flow: &str) -> bool {
        let would_hide = |case: &Case| {
            case.sequence.is_none()
                && (case.lease.is_some() || !case.reviews.is_empty() || case.cause.is_some())
        };
        self.cases_of_unit(unit_hash, flow).iter().any(would_hide)
    }

    pub fn link_search(&self, unit_hash: &str, flow: &str) -> Option<LinkSearch> {
        parse(self.stored.get(&format!("{SEARCH_PREFIX}{unit_hash}/{flow}")))
    }

    pub fn link_searches(&self) -> Vec<LinkSearch> {
        let from_first = self.stored.range_by(|name| name.as_str() < SEARCH_PREFIX);
        let searches = from_first.take_while(|(name, _)| name.starts_with(SEARCH_PREFIX));
        searches.filter_map(|(_, value)| parse(Some(value))).collect()
    }

    /// Stores a termination, and begins its search.
    pub fn terminate(&mut self, termination: &Termination, mut search: LinkSearch) {
        let unit_hash = search.unit_hash.clone();
        let flow = search.fields.flow.clone();

        let earlier = self.termination(&unit_hash, &flow).filter(|last| last.reinstated.is_none());
        let finished = earlier.and_then(|earlier| earlier.linked).map(|linked| linked.cases);
        let unfinished = self.link_search(&unit_hash, &flow).map(|earlier| earlier.cases);
        search.cases = finished.or(unfinished).unwrap_or_default();

        self.write(format!("{TERMINATION_PREFIX}{unit_hash}/{flow}"), termination);
        self.put_link_search(&search);
    }

    pub fn put_link_search(&mut self, search: &LinkSearch) {
        self.write(format!("{SEARCH_PREFIX}{}/{}", search.unit_hash, search.fields.flow), search);
    }

    /// Stores a termination, and ends its search.
    pub fn settle_termination(
        &mut self,
        unit_hash: &str,
        flow: &str,
        mut termination: Termination,
    ) {
        termination.linked.get_or_insert_with(LinkedCases::default);
        self.write(format!("{TERMINATION_PREFIX}{unit_hash}/{flow}"), &termination);
        self.delete(format!("{SEARCH_PREFIX}{unit_hash}/{flow}"));
    }

    pub fn erase_termination(&mut self, unit_hash: &str, flow: &str) {
        self.delete(format!("{TERMINATION_PREFIX}{unit_hash}/{flow}"));
        self.delete(format!("{SEARCH_PREFIX}{unit_hash}/{flow}"));
    }
}
