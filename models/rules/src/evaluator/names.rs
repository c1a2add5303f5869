//! Name look-ups: scores that may be lower bounds, and their evidence.

use std::sync::Arc;

use verdict_config::{EvaluationVersion, Value};

use super::term::Operand;
use super::{Evaluator, Kleene};
use crate::arithmetic;
use crate::cost;
use crate::expression::{NameCall, Relation, Term};
use crate::names::{NameGap, NameQuery, NameScore};
use crate::party_hit::explain;
use crate::{Evidence, UnknownCause};

impl<'a> Evaluator<'a, '_> {
    /// Compares a name's score with a gap, whose lower bound may be sufficient. Returns `None` for
    /// all other comparisons. In version 1 of evaluation every score is exact, and operands are
    /// computed from left to right.
    pub(super) fn compare_name(
        &mut self,
        relation: Relation,
        left: &'a Term,
        right: &'a Term,
    ) -> Option<Kleene> {
        let (call, other, relation) = match (left, right) {
            (Term::NameScore(call), other) => (*call, other, relation),
            (other, Term::NameScore(call)) => (*call, other, relation.flipped()),
            _ => return None,
        };
        if self.is_first_version(call) {
            return None;
        }
        let Ok(NameScore { score, gap: Some(gap) }) = self.name_score(call) else { return None };
        let slot = self.resources.name_calls.get(call as usize)?.name;
        let bound = match self.term(other) {
            Ok(Operand::Float(bound)) => bound,
            Ok(_) => return Some(Err(UnknownCause::NotANumber)),
            Err(cause) => return Some(Err(cause)),
        };
        self.charge(cost::STEP);
        // The true score lies between this one and 1.
        let least = score.partial_cmp(&bound).map(|order| relation.holds(order));
        let most = 1f64.partial_cmp(&bound).map(|order| relation.holds(order));
        let inside = (score..=1.0).contains(&bound);
        let decided = match relation {
            Relation::Equal | Relation::NotEqual if inside => None,
            _ => least.filter(|least| most == Some(*least)),
        };
        Some(decided.ok_or(UnknownCause::Name(slot, gap)))
    }

    /// Returns the score of a look-up if it is exact.
    pub(super) fn exact_name_score(&mut self, call: u32) -> Result<f64, UnknownCause> {
        let found = self.name_score(call)?;
        match (found.gap, self.resources.name_calls.get(call as usize)) {
            (Some(gap), Some(call)) => Err(UnknownCause::Name(call.name, gap)),
            _ => Ok(found.score),
        }
    }

    fn name_score(&mut self, call: u32) -> Result<NameScore, UnknownCause> {
        if let Some(known) = self.cache.name_score(call) {
            return known;
        }
        let score = if self.is_first_version(call) {
            self.first_version_score(call)
        } else {
            let before = self.cost_units();
            let score = self.find_best_name(call).map(|(score, _)| score);
            let spent = self.cost_units().saturating_sub(before);
            self.charge(cost::NAME.saturating_sub(spent));
            score
        };
        self.cache.cache_name_score(call, score);
        score
    }

    /// Checks whether a look-up uses version 1 of evaluation.
    fn is_first_version(&self, call: u32) -> bool {
        let found = self.resources.name_calls.get(call as usize);
        let list = found.and_then(|call| self.resources.name_lists.get(call.list as usize));
        list.is_some_and(|(_, list)| list.evaluation() == EvaluationVersion::V1)
    }

    /// Returns the score in version 1 of evaluation. It charges the whole look-up before it reads
    /// the name, so an absent name costs as much.
    fn first_version_score(&mut self, call: u32) -> Result<NameScore, UnknownCause> {
        let resources = self.resources;
        self.charge(cost::name_call(call, resources));
        let call = resources.name_calls.get(call as usize).ok_or(UnknownCause::NoRow)?;
        let (_, list) = resources.name_lists.get(call.list as usize).ok_or(UnknownCause::NoRow)?;
        let Value::Text(name) = self.value(call.name)? else {
            return Err(UnknownCause::WrongType(call.name));
        };
        let query = self.name_query(call, name);
        let found = list.score(&query, self.as_of, self.cache.name_scratch());
        Ok(NameScore { score: arithmetic::finite(found.score)?, gap: None })
    }

    /// Returns the best score of a look-up, and the name that has it. For a set, the best item
    /// counts. A gap of any item applies to the whole set, unless another item is certain.
    fn find_best_name(
        &mut self,
        call: u32,
    ) -> Result<(NameScore, Option<NameQuery<'a>>), UnknownCause> {
        let screen = self.resources.screen(call).ok_or(UnknownCause::NoRow)?;
        let screen = screen.with_lists_of(self.facts.fields);
        let (facts, slot) = (self.facts, screen.call.name);
        let value = facts.get(slot).ok_or(UnknownCause::Missing(slot))?;
        let queries =
            screen.queries(|slot| facts.get(slot)).ok_or(UnknownCause::WrongType(slot))?;
        let mut best = (NameScore { score: 0.0, gap: None }, None);
        let (mut gap, mut cost) = (None::<(NameGap, NameQuery<'a>)>, 0);
        for query in queries {
            let found = screen.names.score(&query, self.as_of, self.cache.name_scratch());
            let spent = screen.names.spent_units(self.cache.name_scratch());
            // People's entries cost nothing, so a block never puts a flow over its limit.
            let edited = screen.edited(&query, self.as_of, self.cache.name_scratch());
            let found = edited.map_or(found, |result| result.score());
            cost = if matches!(value, Value::Parties(_)) { spent.max(cost) } else { cost + spent };
            if best.1.is_none() || found.score > best.0.score {
                best = (found, Some(query));
            }
            gap = gap.or(found.gap.map(|gap| (gap, query)));
        }
        self.charge(cost);
        let (score, name) = best;
        // A reviewer must see the party that nobody could compare, unless there is a match.
        let is_far = score.score == 0.0
            || (matches!(value, Value::Parties(_)) && score.score < screen.threshold());
        let gap = gap.filter(|_| score.score < 1.0);
        // If no item resembles the list, the evidence names the item with the gap.
        let name = gap.filter(|_| is_far).map(|(_, name)| name).or(name);
        Ok((NameScore { score: score.score, gap: gap.map(|(gap, _)| gap) }, name))
    }

    /// Creates the query of a look-up. Country and identifier are optional.
    fn name_query(&self, call: &NameCall, name: &'a str) -> NameQuery<'a> {
        let facts = self.facts;
        let optional = |slot: Option<_>| facts.get(slot?).and_then(Value::as_text);
        NameQuery {
            name,
            country: optional(call.country),
            identifier: optional(call.identifier),
            ..NameQuery::default()
        }
    }

    /// Returns the evidence of a name look-up: the most similar entry, and the steps of the score.
    pub(crate) fn name_evidence(&mut self, call: u32) -> Option<Evidence> {
        // Evidence is computed after the decision and charges nothing.
        let spent = self.cost_units();
        let best = self.find_best_name(call);
        self.reset_cost_units(spent);
        let (found, query) = best.ok()?;
        let (screen, query, facts) = (self.resources.screen(call)?, query?, self.facts);
        let screen = screen.with_lists_of(facts.fields);
        let best = match screen.edited(&query, self.as_of, self.cache.name_scratch()) {
            Some(result) => result.similar.first().map(|(_, best)| best.clone()),
            None => screen.names.find(&query, self.as_of, self.cache.name_scratch()),
        };
        if best.is_none() && found.gap.is_none() {
            return None;
        }
        let explained = explain(best.as_ref(), found.gap);
        let set = matches!(facts.get(screen.call.name), Some(Value::Set(_) | Value::Parties(_)));
        let queries = screen.queries(|slot| facts.get(slot))?;
        Some(Evidence::Name {
            hits: screen.hits(&queries, self.as_of, self.cache.name_scratch()).into(),
            field: screen.call.name,
            list: screen.list.clone(),
            item: set.then(|| Arc::from(query.name)),
            entry: best.map_or("".into(), |best| Arc::from(&*best.value)),
            score: found.score,
            explanation: explained.into(),
        })
    }
}
