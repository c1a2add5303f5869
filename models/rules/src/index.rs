//! The predicate index, which finds the rules that can still be true from the facts' values alone.
//!
//! ```text
//!   when ──▶ arms (a || b && c: two) ──▶ clauses ──┬─▶ on one fact and constants: a dimension
//!                                                  └─▶ all others: the arm's residual
//!   value of a fact ──▶ dimension ──▶ bitset of arms with a false clause ──▶ removed from alive
//!   no value        ──▶ dimension ──▶ arms with a clause on it           ──▶ added to unknown
//! ```
//!
//! An arm is a conjunction; a rule is the disjunction of its arms. A conjunction is false if any
//! clause is false, else unknown if any clause is unknown, else true (Kleene). Dimensions can
//! therefore remove arms in any order. An arm is unknown exactly if no dimension removes it and at
//! least one marks it. Only arms that survive every dimension have their residual evaluated.

pub(crate) mod bits;
mod builder;
mod keys;
mod numbers;
mod survivors;
mod thresholds;

use smallvec::SmallVec;
use verdict_config::Value;

use crate::cost;
use crate::evaluator::Evaluator;
use crate::expression::{Condition, Type};
use crate::resources::Resources;
use crate::{Slot, UnknownCause};

pub(crate) use builder::{IndexBuilder, IndexedClause, to_indexed_clause};
pub(crate) use keys::Key;
use keys::KeyIndex;
pub(crate) use survivors::Survivors;
use thresholds::ThresholdIndex;

/// One conjunction of a rule.
#[derive(Debug)]
pub(crate) struct Arm {
    /// Position of the rule.
    pub(crate) rule: u32,
    /// Clauses that no dimension supports, cheapest first.
    pub(crate) residual: Box<[Condition]>,
    /// Facts that can make the clauses of the arm in the dimensions unknown.
    pub(crate) slots: SmallVec<[Slot; 4]>,
}

/// The data that most arms need after the dimensions. It is small and in one array, because the
/// surviving arms of a large set mostly wait for memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CompactArm {
    /// Position of the rule.
    pub(crate) rule: u32,
    /// The only atom of the residual, or [`Self::NONE`] or [`Self::MORE`].
    pub(crate) residual: u32,
    /// The only atom of the rule's evidence, or [`Self::NONE`] or [`Self::MORE`].
    pub(crate) evidence: u32,
    /// Whether the rule has no other arm, no table, and no effect when it is unknown.
    pub(crate) is_only_arm: bool,
}

impl CompactArm {
    /// No atom.
    pub(crate) const NONE: u32 = u32::MAX;
    /// More than one atom, which the arm or the rule's body contains.
    pub(crate) const MORE: u32 = u32::MAX - 1;
}

/// Index of the rules of one phase.
#[derive(Debug, Default)]
pub(crate) struct PhaseIndex {
    /// Arms in the order of their rules.
    pub(crate) arms: Vec<Arm>,
    /// The same arms in short form.
    pub(crate) compact_arms: Vec<CompactArm>,
    dimensions: Vec<Dimension>,
    words: usize,
}

/// All clauses on one fact.
#[derive(Debug)]
struct Dimension {
    slot: Slot,
    slot_type: Type,
    /// Arms with a clause that is unknown without the fact.
    constrained: Option<Box<[u64]>>,
    /// Arms with `has(fact)`.
    need_present: Option<Box<[u64]>>,
    /// Arms with `!has(fact)`.
    need_absent: Option<Box<[u64]>>,
    thresholds: Option<ThresholdIndex>,
    keys: Option<KeyIndex>,
    codes: Option<CodeIndex>,
    keywords: Option<KeywordIndex>,
}

/// Code lists in which a fact is looked up.
#[derive(Debug)]
struct CodeIndex {
    lists: Box<[u32]>,
    keys: KeyIndex,
}

/// Keyword lists for which a fact's text is scanned.
#[derive(Debug)]
struct KeywordIndex {
    scan: u32,
    keys: KeyIndex,
    /// Arms with a clause on the lists. If none of them is alive, the scan is skipped.
    arms: Box<[u64]>,
}

impl PhaseIndex {
    pub(crate) fn is_empty(&self) -> bool {
        self.arms.is_empty()
    }

    /// Returns the worst-case cost of one pass over the index, without residuals.
    pub(crate) fn cost_units_max(&self, resources: &Resources) -> u64 {
        let words = self.words as u64;
        let dimensions = self.dimensions.iter().map(|dimension| {
            let text = cost::value_max(dimension.slot, resources);
            let codes = dimension.codes.as_ref().map_or(0, |codes| codes.lists.len() as u64);
            let scan = if dimension.keywords.is_some() {
                let bytes = resources.slots.get(dimension.slot as usize).map_or(0, |s| s.bytes_max);
                cost::scan(bytes)
            } else {
                0
            };
            cost::DIMENSION + words + text + codes * (cost::LOOKUP + text) + scan
        });
        words + dimensions.sum::<u64>()
    }

    /// Removes every arm that has a false clause in a dimension. Returns `false` if the evaluation
    /// reached its cost limit.
    pub(crate) fn filter<'a>(
        &'a self,
        evaluator: &mut Evaluator<'a, '_>,
        found: &mut Survivors,
        cost_units_limit: u64,
    ) -> bool {
        found.begin(self.words);
        evaluator.charge(self.words as u64);
        for dimension in &self.dimensions {
            evaluator.charge(cost::DIMENSION + self.words as u64);
            if evaluator.cost_units() > cost_units_limit {
                return false;
            }
            dimension.apply(evaluator, found);
        }
        found.finish();
        true
    }

    /// Marks every arm of the phase as alive.
    pub(crate) fn mark_all_alive(&self, found: &mut Survivors) {
        found.alive.clear();
        found.alive.resize(self.words, u64::MAX);
        let last = self.arms.len() % 64;
        if last > 0
            && let Some(word) = found.alive.last_mut()
        {
            *word = (1 << last) - 1;
        }
    }
}

impl Dimension {
    fn apply<'a>(&'a self, evaluator: &mut Evaluator<'a, '_>, found: &mut Survivors) {
        let Some(value) = evaluator.facts.get(self.slot) else {
            if let Some(arms) = &self.need_present {
                bits::remove_all(&mut found.alive, arms);
            }
            if let Some(arms) = &self.constrained {
                found.add_absent(self.slot, arms);
            }
            return;
        };
        let Survivors { alive, lacking, .. } = found;
        if let Some(arms) = &self.need_absent {
            bits::remove_all(alive, arms);
        }
        let Some(constrained) = &self.constrained else { return };
        let converted;
        let value = if has_type(self.slot_type, value) {
            value
        } else {
            match evaluator.convert_value(self.slot_type, value) {
                Ok(None) => value,
                Ok(Some(other)) => {
                    converted = other;
                    &converted
                }
                Err(_) => return found.add_unknown(constrained),
            }
        };
        if let Some(thresholds) = &self.thresholds {
            thresholds.apply(value, alive);
        }
        if let Some(keys) = &self.keys {
            evaluator.charge_value(value);
            keys.apply(value, alive, lacking);
        }
        let Value::Text(text) = value else { return };
        if let Some(codes) = &self.codes {
            let resources = evaluator.resources;
            let as_of = evaluator.as_of;
            evaluator
                .charge(codes.lists.len() as u64 * (cost::LOOKUP + cost::text(text.len() as u64)));
            let fields = evaluator.facts.fields;
            let lists = codes.lists.iter().copied();
            let hits = lists.filter(|list| resources.is_listed(fields, *list, text, as_of));
            codes.keys.apply_positions(hits, alive, lacking);
        }
        if let Some(keywords) = &self.keywords
            && bits::intersects(alive, &keywords.arms)
        {
            let words = evaluator.scan(keywords.scan, value).words();
            let hits = words
                .iter()
                .zip(0u32..)
                .flat_map(|(word, position)| SetBits { word: *word, base: position * 64 });
            keywords.keys.apply_positions(hits, alive, lacking);
        }
    }
}

/// Checks quickly whether a value needs no conversion.
#[inline]
fn has_type(slot_type: Type, value: &Value) -> bool {
    matches!(
        (slot_type, value),
        (Type::Int, Value::Int(_))
            | (Type::Decimal, Value::Decimal(_))
            | (Type::Text, Value::Text(_))
            | (Type::Bool, Value::Bool(_))
    )
}

/// Iterator over the positions of the set bits of one word.
#[derive(Clone)]
pub(crate) struct SetBits {
    pub(crate) word: u64,
    pub(crate) base: u32,
}

impl Iterator for SetBits {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        if self.word == 0 {
            return None;
        }
        let bit = self.word.trailing_zeros();
        self.word &= self.word - 1;
        Some(self.base + bit)
    }
}

/// Returns the first cause that makes an arm's clauses in the dimensions unknown.
pub(crate) fn first_cause(arm: &Arm, evaluator: &Evaluator<'_, '_>) -> Option<UnknownCause> {
    let facts = &evaluator.facts;
    arm.slots.iter().find_map(|slot| match facts.get(*slot) {
        None => Some(UnknownCause::Missing(*slot)),
        Some(_) => evaluator.unknown_cause(*slot),
    })
}
