//! A compiled rule set: the data that evaluations, explanations and the analysis read.

use std::sync::Arc;

use verdict_config::{Facts, Schema, TimestampMs};

use crate::evaluation::EffectSource;
use crate::expression::{Atom, AtomKind, Constant, Constants, Relation, Term};
use crate::index::PhaseIndex;
use crate::resources::Resources;
use crate::rule_body::RuleBody;
use crate::{
    DerivedFacts, Evaluation, EvaluationInput, FactValues, Finding, Hit, HitEffect, Phase,
    RuleInfo, RuleLimits, Scratch, Slot, WindowRead,
};

/// A compiled rule set: immutable, shared by any number of threads.
#[derive(Debug)]
pub struct CompiledRuleSet {
    pub(crate) name: Arc<str>,
    pub(crate) content_hash: Arc<str>,
    pub(crate) rules: Vec<RuleInfo>,
    pub(crate) bodies: Vec<RuleBody>,
    pub(crate) resources: Resources,
    pub(crate) early: PhaseIndex,
    pub(crate) late: PhaseIndex,
    pub(crate) findings: Vec<Finding>,
    pub(crate) cost_units_max: u64,
    pub(crate) schema: Schema,
    pub(crate) derived: DerivedFacts,
    pub(crate) limits: RuleLimits,
}

impl CompiledRuleSet {
    /// Returns the set's calls of `name_match`.
    pub fn screens(&self) -> impl Iterator<Item = crate::screens::Screen<'_>> {
        self.resources.screens()
    }

    /// Returns whether a rule converts an amount into the reporting currency.
    #[must_use]
    pub fn converts_money(&self) -> bool {
        self.resources.converts_money
    }

    /// Returns the list and the text of each call on a list.
    pub fn list_calls(&self) -> impl Iterator<Item = &(String, String)> {
        self.resources.list_calls.iter()
    }

    /// Returns the ways in which the set reads lists.
    pub fn list_readers(&self) -> impl Iterator<Item = crate::list_edits::ListReader<'_>> {
        self.resources.list_readers()
    }

    /// Makes every look-up in lists that the fields allow, so that a record has its result.
    pub fn look_up_all_lists(&self, fields: &Facts, as_of: TimestampMs, scratch: &mut Scratch) {
        self.resources.look_up_all_lists(fields, as_of, &mut scratch.cache);
    }

    /// Returns the list and the field of each call of `listed`.
    pub fn listed_fields(&self) -> impl Iterator<Item = (&str, crate::Slot)> {
        self.resources.listed_fields()
    }

    /// Returns whether a rule may treat one text of a fact differently from other texts. A list, a
    /// table or a function may do that for any text.
    #[must_use]
    pub fn depends_on_text(&self, fact: &str, text: &str) -> bool {
        let reads_fact = |reads: &[Slot]| reads.iter().any(|slot| self.slot_name(*slot) == fact);
        let names_text = |atom: &Atom| match &atom.kind {
            AtomKind::Has(_) => false,
            AtomKind::Compare(
                Relation::Equal | Relation::NotEqual,
                Term::Fact(..),
                Term::Constant(Constant::Text(literal)),
            ) => **literal == *text,
            AtomKind::Among(Term::Fact(..), Constants::Texts(literals)) => {
                literals.iter().any(|literal| **literal == *text)
            }
            _ => true,
        };

        let mut rules = self.rules.iter().zip(&self.bodies);
        self.resources.atoms.iter().any(|atom| reads_fact(&atom.reads) && names_text(atom))
            || rules.any(|(rule, body)| body.table.is_some() && reads_fact(&rule.reads))
    }

    /// Returns the name of the set.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Returns the hexadecimal SHA-256 of the definition and of the lists and tables that the set
    /// reads.
    #[must_use]
    pub fn content_hash(&self) -> &Arc<str> {
        &self.content_hash
    }

    /// Returns the rules; the position of a rule is its number.
    #[must_use]
    pub fn rules(&self) -> &[RuleInfo] {
        &self.rules
    }

    /// Returns the windows that the set reads, without repetition.
    #[must_use]
    pub fn windows(&self) -> &[WindowRead] {
        &self.resources.windows
    }

    /// Returns the worst-case cost of both phases together, in cost units.
    #[must_use]
    pub fn cost_units_max(&self) -> u64 {
        self.cost_units_max
    }

    /// Returns the static findings.
    #[must_use]
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Returns the names and row counts of the decision tables that the rules read.
    pub fn table_rows(&self) -> impl Iterator<Item = (&str, u32)> {
        self.bodies.iter().filter_map(|body| {
            let table = body.table.as_deref()?;
            Some((table.name.as_ref(), crate::resources::position(table.effects.len())))
        })
    }

    /// Checks whether any rule runs after models.
    #[must_use]
    pub fn has_late(&self) -> bool {
        self.rules.iter().any(|rule| rule.phase == Phase::Late)
    }

    /// Returns the name of a slot: a field, a derived fact, or a window's canonical text.
    #[must_use]
    pub fn slot_name(&self, slot: Slot) -> &str {
        self.resources.slots.get(slot as usize).map_or("", |info| &info.name)
    }

    /// Returns the facts by the slots of this set.
    #[must_use]
    pub fn fact_values<'a>(&self, input: &EvaluationInput<'a>) -> FactValues<'a> {
        FactValues {
            fields: input.facts,
            derived: input.derived,
            windows: input.windows,
            bounds: input.bounds,
            derived_from: self.resources.derived_from,
            windows_from: self.resources.windows_from,
        }
    }

    /// Returns the effect of a hit in an evaluation of this set.
    #[must_use]
    pub fn effect<'a>(&'a self, evaluation: &'a Evaluation, hit: &Hit) -> &'a HitEffect {
        static NONE: HitEffect = HitEffect::NONE;
        let body = self.bodies.get(hit.rule as usize);
        let of_row = |body: &'a RuleBody, row: u32| body.table.as_ref()?.effects.get(row as usize);
        let found = match hit.effect {
            EffectSource::Rule => body.map(|body| &body.effect),
            EffectSource::Unknown => body.and_then(|body| body.unknown_effect.as_deref()),
            EffectSource::Row(row) => body.and_then(|body| of_row(body, row)),
            EffectSource::Made(at) => evaluation.stored_effect(at),
        };
        found.unwrap_or(&NONE)
    }

    /// Returns the effects that a hit of a rule can have: its own, and those of its table's rows.
    pub fn effects_of(&self, rule: u32) -> impl Iterator<Item = &HitEffect> {
        self.bodies.get(rule as usize).into_iter().flat_map(|body| {
            let rows = body.table.iter().flat_map(|table| &table.effects);
            std::iter::once(&body.effect).chain(rows)
        })
    }

    pub(crate) fn index(&self, phase: Phase) -> &PhaseIndex {
        match phase {
            Phase::Early => &self.early,
            Phase::Late => &self.late,
        }
    }
}
