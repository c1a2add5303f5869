//! The compiled form of one rule: its clauses, its effects and the sources of its evidence.

use std::ops::Range;
use std::sync::Arc;

use crate::HitEffect;
use crate::expression::Condition;
use crate::tables::DecisionTable;

/// Data of one rule for explanations, and for evaluations in which its arm in the index is not
/// sufficient.
#[derive(Debug)]
pub(crate) struct RuleBody {
    pub(crate) effect: HitEffect,
    /// Effect of an unknown condition, if any.
    pub(crate) unknown_effect: Option<Box<HitEffect>>,
    pub(crate) evidence: Box<[EvidenceSource]>,
    pub(crate) table: Option<Box<RuleTable>>,
    /// Parts of the condition that `&&` joins, as written.
    pub(crate) clauses: Box<[CompiledClause]>,
    /// Arms of the rule in the index of its phase.
    pub(crate) arms: Range<u32>,
}

#[derive(Debug)]
pub(crate) struct CompiledClause {
    pub(crate) condition: Condition,
    pub(crate) text: Arc<str>,
    pub(crate) column: u32,
}

#[derive(Debug)]
pub(crate) struct RuleTable {
    pub(crate) name: Arc<str>,
    pub(crate) table: DecisionTable,
    /// Effect of each row.
    pub(crate) effects: Vec<HitEffect>,
}

/// An atom that contributes evidence when its rule hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EvidenceSource {
    /// A keyword list or a code list.
    Atom(u32),
    /// A name look-up inside an atom.
    Name { atom: u32, call: u32 },
}
