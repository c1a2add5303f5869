//! The index builder, which sorts clauses into dimensions while a set is compiled.

use std::collections::BTreeMap;
use std::ops::Range;

use smallvec::SmallVec;

use super::bits;
use super::keys::{Key, KeyClauses, KeyIndex, float_key};
use super::thresholds::{Threshold, ThresholdIndex};
use super::{Arm, CodeIndex, CompactArm, Dimension, KeywordIndex, PhaseIndex};
use crate::Slot;
use crate::cost;
use crate::expression::{AtomKind, Condition, Constant, Constants, Relation, Term, Type};
use crate::resources::Resources;
use crate::rule_body::{EvidenceSource, RuleBody};

/// Builder of the index of one phase.
#[derive(Debug, Default)]
pub(crate) struct IndexBuilder {
    arms: Vec<Arm>,
    dimensions: BTreeMap<Slot, Clauses>,
}

/// All clauses on one fact, during compilation.
#[derive(Debug, Default)]
struct Clauses {
    constrained: Vec<u32>,
    need_present: Vec<u32>,
    need_absent: Vec<u32>,
    thresholds: Vec<Threshold<Constant>>,
    keys: KeyClauses,
    codes: KeyClauses,
    keywords: KeyClauses,
    scan: u32,
}

/// A clause that a dimension supports.
pub(crate) enum IndexedClause {
    Present(Slot, bool),
    Lower(Slot, Constant, bool),
    Upper(Slot, Constant, bool),
    Keys(Slot, Vec<Key>, bool),
    Code(Slot, u32, bool),
    Keyword(Slot, u32, u32, bool),
}

impl IndexBuilder {
    /// Adds an arm, whose clauses must all be true. Arms must come in the order of their rules.
    pub(crate) fn add(&mut self, rule: u32, clauses: Vec<Condition>, resources: &Resources) {
        let arm = crate::resources::position(self.arms.len());
        let mut residual = Vec::new();
        let mut slots = Vec::new();
        for clause in clauses {
            let placed = to_indexed_clause(&clause, resources)
                .is_some_and(|one| self.place(arm, one, &mut slots));
            if !placed {
                residual.push(clause);
            }
        }
        residual.sort_by_key(|clause| cost::condition_max(clause, resources));
        self.arms.push(Arm {
            rule,
            residual: residual.into(),
            slots: SmallVec::from_slice(&slots),
        });
    }

    /// Adds a clause to its dimension. Returns `false` if the arm already has a clause of that kind
    /// there.
    fn place(&mut self, arm: u32, clause: IndexedClause, slots: &mut Vec<Slot>) -> bool {
        let slot = match &clause {
            IndexedClause::Present(slot, _)
            | IndexedClause::Lower(slot, ..)
            | IndexedClause::Upper(slot, ..)
            | IndexedClause::Keys(slot, ..)
            | IndexedClause::Code(slot, ..)
            | IndexedClause::Keyword(slot, ..) => *slot,
        };
        let dimension = self.dimensions.entry(slot).or_default();
        let can_be_unknown = !matches!(clause, IndexedClause::Present(..));
        match clause {
            IndexedClause::Present(_, true) => dimension.need_present.push(arm),
            IndexedClause::Present(_, false) => dimension.need_absent.push(arm),
            IndexedClause::Lower(_, value, strict) => {
                dimension.thresholds.push(Threshold { value, upper: false, strict, arm });
            }
            IndexedClause::Upper(_, value, strict) => {
                dimension.thresholds.push(Threshold { value, upper: true, strict, arm });
            }
            IndexedClause::Keys(_, keys, positive) => {
                if !add_keys(&mut dimension.keys, arm, keys, positive) {
                    return false;
                }
            }
            IndexedClause::Code(_, list, positive) => {
                let keys = vec![Key::Int(list.into())];
                if !add_keys(&mut dimension.codes, arm, keys, positive) {
                    return false;
                }
            }
            IndexedClause::Keyword(_, list, scan, positive) => {
                let keys = vec![Key::Int(list.into())];
                dimension.scan = scan;
                if !add_keys(&mut dimension.keywords, arm, keys, positive) {
                    return false;
                }
            }
        }
        if can_be_unknown {
            if dimension.constrained.last() != Some(&arm) {
                dimension.constrained.push(arm);
            }
            if !slots.contains(&slot) {
                slots.push(slot);
            }
        }
        true
    }

    pub(crate) fn arm_count(&self) -> usize {
        self.arms.len()
    }

    /// Returns the worst-case cost of the residuals of some arms.
    pub(crate) fn residual_cost_max(&self, arms: Range<u32>, resources: &Resources) -> u64 {
        let arms = self.arms.get(arms.start as usize..arms.end as usize).unwrap_or_default();
        let clauses = arms.iter().flat_map(|arm| &arm.residual);
        clauses.map(|clause| cost::condition_max(clause, resources)).sum()
    }

    pub(crate) fn finish(self, resources: &Resources, bodies: &[RuleBody]) -> PhaseIndex {
        let words = bits::words_for(self.arms.len());
        let mut dimensions: Vec<Dimension> = self
            .dimensions
            .into_iter()
            .map(|(slot, clauses)| clauses.finish(slot, words, resources))
            .collect();
        // Scans come last, because no arm may be left to scan for by then.
        dimensions.sort_by_key(|dimension| {
            (dimension.keywords.is_some(), dimension.codes.is_some(), dimension.slot)
        });
        let compact_arms = self.arms.iter().map(|arm| compact_arm(arm, bodies)).collect();
        PhaseIndex { arms: self.arms, compact_arms, dimensions, words }
    }
}

fn compact_arm(arm: &Arm, bodies: &[RuleBody]) -> CompactArm {
    let (none, more) = (CompactArm::NONE, CompactArm::MORE);
    let residual = match &*arm.residual {
        [] => none,
        [Condition::Atom(id)] => *id,
        _ => more,
    };
    let Some(body) = bodies.get(arm.rule as usize) else {
        return CompactArm { rule: arm.rule, residual, evidence: more, is_only_arm: false };
    };
    let evidence = match &*body.evidence {
        [] => none,
        [EvidenceSource::Atom(id)] => *id,
        _ => more,
    };
    let is_only_arm = body.arms.len() == 1 && body.table.is_none() && body.unknown_effect.is_none();
    CompactArm { rule: arm.rule, residual, evidence, is_only_arm }
}

fn add_keys(clauses: &mut KeyClauses, arm: u32, keys: Vec<Key>, positive: bool) -> bool {
    if !positive {
        clauses.rejected.push((arm, keys));
        return true;
    }
    if clauses.required.last().is_some_and(|(last, _)| *last == arm) {
        return false;
    }
    clauses.required.push((arm, keys));
    true
}

impl Clauses {
    fn finish(self, slot: Slot, words: usize, resources: &Resources) -> Dimension {
        let slot_type =
            resources.slots.get(slot as usize).map_or(Type::Text, |info| info.slot_type);
        let arms_of = |clauses: &KeyClauses| {
            let required = clauses.required.iter().map(|(arm, _)| *arm);
            required.chain(clauses.rejected.iter().map(|(arm, _)| *arm)).collect::<Vec<u32>>()
        };
        let codes = (!self.codes.is_empty()).then(|| CodeIndex {
            lists: positions(&self.codes),
            keys: KeyIndex::new(self.codes, Type::Int, words),
        });
        let keywords = (!self.keywords.is_empty()).then(|| KeywordIndex {
            scan: self.scan,
            arms: bits::dense(&arms_of(&self.keywords), words),
            keys: KeyIndex::new(self.keywords, Type::Int, words),
        });
        let keys = (!self.keys.is_empty()).then(|| KeyIndex::new(self.keys, slot_type, words));
        Dimension {
            slot,
            slot_type,
            constrained: bits::dense_unless_empty(&self.constrained, words),
            need_present: bits::dense_unless_empty(&self.need_present, words),
            need_absent: bits::dense_unless_empty(&self.need_absent, words),
            thresholds: threshold_index(self.thresholds, slot_type, words),
            keys,
            codes,
            keywords,
        }
    }
}

/// Returns the positions of the lists that the clauses name, ascending.
fn positions(clauses: &KeyClauses) -> Box<[u32]> {
    let all = clauses.required.iter().chain(&clauses.rejected).flat_map(|(_, keys)| keys);
    let mut lists: Vec<u32> = all
        .filter_map(|key| if let Key::Int(list) = key { u32::try_from(*list).ok() } else { None })
        .collect();
    lists.sort_unstable();
    lists.dedup();
    lists.into()
}

fn threshold_index(
    thresholds: Vec<Threshold<Constant>>,
    of: Type,
    words: usize,
) -> Option<ThresholdIndex> {
    if thresholds.is_empty() {
        return None;
    }
    Some(match of {
        Type::Decimal => {
            let value = |c| if let Constant::Decimal(number) = c { Some(number) } else { None };
            ThresholdIndex::decimals(convert_thresholds(thresholds, value), words)
        }
        Type::Float => {
            let value = |c| if let Constant::Float(number) = c { Some(number) } else { None };
            ThresholdIndex::floats(convert_thresholds(thresholds, value), words)
        }
        Type::Bool | Type::Int | Type::Text | Type::Time | Type::Duration | Type::Set => {
            let value = |c| if let Constant::Int(number) = c { Some(number) } else { None };
            ThresholdIndex::ints(convert_thresholds(thresholds, value), words)
        }
    })
}

fn convert_thresholds<T>(
    all: Vec<Threshold<Constant>>,
    value: impl Fn(Constant) -> Option<T>,
) -> Vec<Threshold<T>> {
    let typed = |one: Threshold<Constant>| {
        let Threshold { upper, strict, arm, .. } = one;
        value(one.value).map(|value| Threshold { value, upper, strict, arm })
    };
    all.into_iter().filter_map(typed).collect()
}

/// Returns the clause in the form of its dimension, if a dimension supports it.
pub(crate) fn to_indexed_clause(
    clause: &Condition,
    resources: &Resources,
) -> Option<IndexedClause> {
    let (atom, positive) = match clause {
        Condition::Atom(id) => (id, true),
        Condition::Not(inner) => match &**inner {
            Condition::Atom(id) => (id, false),
            _ => return None,
        },
        _ => return None,
    };
    match &resources.atoms.get(*atom as usize)?.kind {
        AtomKind::Truth(slot) => Some(IndexedClause::Keys(*slot, vec![Key::Bool(true)], positive)),
        AtomKind::Has(slot) => Some(IndexedClause::Present(*slot, positive)),
        AtomKind::Compare(relation, Term::Fact(slot, of), Term::Constant(constant)) => {
            let relation = if positive { *relation } else { relation.negated() };
            comparison_clause(*slot, *of, relation, constant)
        }
        AtomKind::Among(Term::Fact(slot, _), constants) => {
            Some(IndexedClause::Keys(*slot, keys(constants)?, positive))
        }
        AtomKind::Member(Term::Constant(Constant::Text(text)), slot) => {
            Some(IndexedClause::Keys(*slot, vec![Key::Text(text.clone())], positive))
        }
        AtomKind::Listed { list, field } if !is_set(*field, resources) => {
            Some(IndexedClause::Code(*field, *list, positive))
        }
        AtomKind::Keywords { list, scan, field } if !is_set(*field, resources) => {
            Some(IndexedClause::Keyword(*field, *list, *scan, positive))
        }
        AtomKind::Compare(..)
        | AtomKind::Among(..)
        | AtomKind::Member(..)
        | AtomKind::Search(..)
        | AtomKind::ListedText { .. }
        | AtomKind::Matches(..)
        // For a set, the residual checks the items.
        | AtomKind::Listed { .. }
        | AtomKind::Keywords { .. } => None,
    }
}

fn is_set(slot: Slot, resources: &Resources) -> bool {
    resources.slots.get(slot as usize).is_some_and(|info| info.slot_type == Type::Set)
}

fn comparison_clause(
    slot: Slot,
    of: Type,
    relation: Relation,
    constant: &Constant,
) -> Option<IndexedClause> {
    let constant = constant.clone();
    match relation {
        Relation::Equal => Some(IndexedClause::Keys(slot, vec![key(constant)], true)),
        Relation::NotEqual => Some(IndexedClause::Keys(slot, vec![key(constant)], false)),
        // Rules rarely compare the order of texts, so the residual evaluates it.
        _ if of == Type::Text => None,
        Relation::Less => Some(IndexedClause::Upper(slot, constant, true)),
        Relation::LessOrEqual => Some(IndexedClause::Upper(slot, constant, false)),
        Relation::Greater => Some(IndexedClause::Lower(slot, constant, true)),
        Relation::GreaterOrEqual => Some(IndexedClause::Lower(slot, constant, false)),
    }
}

fn key(constant: Constant) -> Key {
    match constant {
        Constant::Int(number) => Key::Int(number),
        Constant::Decimal(number) => Key::Decimal(number),
        Constant::Float(number) => Key::Float(float_key(number)),
        Constant::Text(text) => Key::Text(text),
    }
}

fn keys(constants: &Constants) -> Option<Vec<Key>> {
    Some(match constants {
        Constants::Ints(all) => all.iter().map(|number| Key::Int(*number)).collect(),
        Constants::Decimals(all) => all.iter().map(|number| Key::Decimal(*number)).collect(),
        Constants::Floats(all) => all.iter().map(|n| Key::Float(float_key(*n))).collect(),
        Constants::Texts(all) => all.iter().map(|text| Key::Text(text.clone())).collect(),
        Constants::Patterns(_) => return None,
    })
}
