//! Results of an evaluation. Hits and unknown rules are small and own no memory: large sets give
//! hundreds of them a request, and most are only counted. The evaluation stores their evidence once
//! beside them.

use verdict_config::definition::Outcome;

use crate::resources::position;
use crate::{Evidence, HitEffect, Slot, UnknownCause};

/// The result of an evaluation.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Evaluation {
    /// Hits in rule order; a rule has several if its table gives several rows.
    pub hits: Vec<Hit>,
    /// Rules whose condition is unknown, whatever their policy, in rule order.
    pub unknown: Vec<UnknownRule>,
    /// Cost of the evaluation.
    pub cost_units: u64,
    /// Whether the evaluation reached its cost limit.
    pub exceeded: bool,
    evidence: Vec<Evidence>,
    missing: Vec<Slot>,
    /// Effects made for this evaluation: sums over the rows of a table.
    effects: Vec<HitEffect>,
}

/// A rule that hit. [`CompiledRuleSet::effect`](crate::CompiledRuleSet::effect) and
/// [`Evaluation::evidence`] give the details.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hit {
    /// Position of the rule in the set.
    pub rule: u32,
    /// Whether the rule hits because its condition is unknown and its policy is not `no_match`.
    pub as_unknown: bool,
    /// Whether the rule is snoozed, so that the hit has no effect.
    pub snoozed: bool,
    pub(crate) effect: EffectSource,
    pub(crate) evidence: Span,
}

/// Location of a hit's effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EffectSource {
    /// The effect of the rule itself.
    Rule,
    /// The rule's effect for an unknown condition.
    Unknown,
    /// The effect of a row of the rule's table.
    Row(u32),
    /// An effect made for this evaluation.
    Made(u32),
}

/// A range in one of the evaluation's lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Span {
    from: u32,
    count: u32,
}

/// A rule whose condition is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownRule {
    /// Position of the rule in the set.
    pub rule: u32,
    /// The first cause that the evaluation met.
    pub cause: UnknownCause,
    pub(crate) missing: Span,
}

impl Span {
    pub(crate) const fn one(from: u32) -> Self {
        Self { from, count: 1 }
    }

    fn slice<T>(self, all: &[T]) -> &[T] {
        let from = self.from as usize;
        all.get(from..from.saturating_add(self.count as usize)).unwrap_or_default()
    }

    /// Appends items to `all` and returns their span.
    fn append<T>(all: &mut Vec<T>, more: impl IntoIterator<Item = T>) -> Self {
        let from = all.len();
        all.extend(more);
        let count = position(all.len() - from);
        Self { from: position(from), count }
    }

    const fn shifted(self, by: u32) -> Self {
        Self { from: self.from.saturating_add(by), count: self.count }
    }
}

impl Evaluation {
    /// Creates an evaluation with capacity for these numbers of hits and unknown rules.
    pub(crate) fn with_capacity(hits: usize, unknown: usize) -> Self {
        let (hits, unknown) = (Vec::with_capacity(hits), Vec::with_capacity(unknown));
        Self { hits, unknown, ..Self::default() }
    }

    /// Returns the evidence from lists, names and tables. `RuleInfo::reads` names the facts that
    /// the rule read.
    #[must_use]
    pub fn evidence(&self, hit: &Hit) -> &[Evidence] {
        hit.evidence.slice(&self.evidence)
    }

    /// Returns the absent facts that make a rule unknown, in the order of the evaluation.
    #[must_use]
    pub fn missing(&self, unknown: &UnknownRule) -> &[Slot] {
        unknown.missing.slice(&self.missing)
    }

    /// Adds the hit of a rule whose unknown condition asks for an outcome, with the rule's reason.
    pub fn add_unknown_hit(&mut self, rule: u32, outcome: Outcome, snoozed: bool) {
        let effect = self.store_effect(HitEffect { outcome: Some(outcome), ..HitEffect::NONE });
        let hit = Hit { rule, as_unknown: true, snoozed, effect, evidence: Span::default() };
        self.hits.insert(self.hits.partition_point(|known| known.rule <= rule), hit);
    }

    /// Adds the results of another evaluation of the same set, such as one of its other phase.
    pub fn append(&mut self, other: Self) {
        let evidence = position(self.evidence.len());
        let missing = position(self.missing.len());
        let made = position(self.effects.len());
        self.hits.extend(other.hits.into_iter().map(|hit| Hit {
            evidence: hit.evidence.shifted(evidence),
            effect: match hit.effect {
                EffectSource::Made(at) => EffectSource::Made(at.saturating_add(made)),
                other => other,
            },
            ..hit
        }));
        self.unknown.extend(
            other.unknown.into_iter().map(|unknown| UnknownRule {
                missing: unknown.missing.shifted(missing),
                ..unknown
            }),
        );
        self.evidence.extend(other.evidence);
        self.missing.extend(other.missing);
        self.effects.extend(other.effects);
        self.cost_units = self.cost_units.saturating_add(other.cost_units);
        self.exceeded |= other.exceeded;
    }

    pub(crate) fn store_evidence(&mut self, evidence: impl IntoIterator<Item = Evidence>) -> Span {
        Span::append(&mut self.evidence, evidence)
    }

    pub(crate) fn store_one_evidence(&mut self, evidence: Evidence) -> u32 {
        self.evidence.push(evidence);
        position(self.evidence.len() - 1)
    }

    /// Returns stored evidence.
    pub(crate) fn evidence_slice(&self, span: Span) -> &[Evidence] {
        span.slice(&self.evidence)
    }

    pub(crate) fn store_missing(&mut self, slots: impl IntoIterator<Item = Slot>) -> Span {
        Span::append(&mut self.missing, slots)
    }

    /// Returns the effect that [`Self::store_effect`] has stored at a position.
    pub(crate) fn stored_effect(&self, position: u32) -> Option<&HitEffect> {
        self.effects.get(position as usize)
    }

    pub(crate) fn store_effect(&mut self, effect: HitEffect) -> EffectSource {
        self.effects.push(effect);
        EffectSource::Made(position(self.effects.len() - 1))
    }
}
