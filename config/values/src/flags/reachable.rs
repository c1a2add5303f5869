//! Static analysis of the variants that an evaluation of a flag can return.
//!
//! The analysis errs on one side only. An evaluation never returns a variant that the analysis
//! calls unreachable, whatever the context, the node and the time are. It may also never return a
//! variant that the analysis calls reachable. The analysis ignores time, because a request may ask
//! for a decision as of any time.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use serde_json::Value as Json;

use super::compiled::{CompiledFlag, Gates, ScheduledResult};
use super::fractional::{Split, Weight};
use super::logic::coerce::{to_text, truthy};
use super::logic::node::{Each, Node};
use super::logic::{Datum, Logic};
use super::set::FlagSet;

/// A variant of a flag, and whether an evaluation can return it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct VariantReach<'s> {
    /// The variant's name.
    pub name: &'s str,
    /// The variant's value.
    pub value: &'s Json,
    /// Whether the default, the targeting, an arm, the rollout or the schedule can select it.
    pub reachable: bool,
}

impl FlagSet {
    /// Returns whether a flag's targeting gives a variant to every unit, so that none reaches its
    /// experiment.
    #[must_use]
    pub fn targeting_always_wins(&self, key: &str) -> bool {
        let Some(flag) = self.find(key) else { return false };
        let always_wins = |targeting: &Option<Logic>| {
            targeting.as_ref().is_some_and(|targeting| {
                let mut results = Results { has_unit: true, ..Results::default() };
                results.add(targeting.root());
                !results.null && !results.any
            })
        };
        let mut windows = flag.gates.iter().flat_map(|gates| &gates.schedule);
        always_wins(&flag.targeting)
            && windows.all(|window| match &window.then {
                ScheduledResult::Variant(_) => true,
                ScheduledResult::Targeting(targeting) => always_wins(targeting),
            })
    }

    /// Returns the variants of a flag, each with its reachability. The list is empty if the flag
    /// does not exist.
    #[must_use]
    pub fn variant_reach(&self, key: &str) -> Vec<VariantReach<'_>> {
        let Some(flag) = self.find(key) else { return Vec::new() };
        let reached = reachable_variants(flag);
        let variants = flag.variants.iter().enumerate();
        variants
            .map(|(position, variant)| VariantReach {
                name: &variant.name,
                value: &variant.value,
                reachable: reached.contains(&position),
            })
            .collect()
    }
}

/// Returns the positions of the reachable variants, in the order of [`FlagSet::evaluate`].
fn reachable_variants(flag: &CompiledFlag) -> BTreeSet<usize> {
    let mut reached = BTreeSet::new();
    if !flag.enabled {
        return reached;
    }
    if let Some(off) = flag.off {
        reached.insert(off);
        return reached;
    }
    let mut falls_through = add_targeting(flag, flag.targeting.as_ref(), &mut reached);
    if let Some(gates) = &flag.gates {
        falls_through |= add_gates(flag, gates, falls_through, &mut reached);
    }
    if falls_through {
        reached.extend(flag.default);
    }
    reached
}

/// Adds the variants that a flag's gates can select. Returns whether the gates can lead to the
/// default.
fn add_gates(
    flag: &CompiledFlag,
    gates: &Gates,
    mut falls_through: bool,
    reached: &mut BTreeSet<usize>,
) -> bool {
    for window in &gates.schedule {
        match &window.then {
            ScheduledResult::Variant(variant) => drop(reached.insert(*variant)),
            ScheduledResult::Targeting(targeting) => {
                falls_through |= add_targeting(flag, targeting.as_ref(), reached);
            }
        }
    }
    if falls_through {
        if let Some(experiment) = &gates.experiment {
            let (plan, arms) = (&experiment.assigner.plan, experiment.variants.iter().enumerate());
            reached.extend(arms.filter_map(|(arm, variant)| variant.filter(|_| plan.reaches(arm))));
        }
        if let Some(rollout) = &gates.rollout
            && rollout.rule.percent.positions() > 0
        {
            reached.insert(rollout.variant);
        }
    }
    let segments = &gates.segments;
    let may_keep_out = !(gates.regions.is_empty()
        && gates.prerequisites.is_empty()
        && segments.any.is_empty()
        && segments.all.is_empty()
        && segments.none.is_empty());
    falls_through || may_keep_out
}

/// Adds the variants that targeting can select. Returns whether targeting can be null or is absent.
fn add_targeting(
    flag: &CompiledFlag,
    targeting: Option<&Logic>,
    reached: &mut BTreeSet<usize>,
) -> bool {
    let Some(targeting) = targeting else { return true };
    let mut results = Results::default();
    results.add(targeting.root());
    let variants = flag.variants.iter().enumerate();
    let given =
        variants.filter(|(_, variant)| results.any || results.names.contains(&*variant.name));
    reached.extend(given.map(|(position, _)| position));
    results.null || results.any
}

/// Possible results of a rule.
#[derive(Default)]
struct Results {
    /// Whether to assume that every split has its unit and gives a result.
    has_unit: bool,
    names: BTreeSet<String>,
    null: bool,
    /// Any name or null is possible, because the result comes from the context or is computed.
    any: bool,
    /// Shared conditions already visited. A rule may refer to one many times.
    seen: HashSet<*const Node>,
}

impl Results {
    /// Adds the possible results of a node. The compiler limits the nesting of rules.
    fn add(&mut self, node: &Node) {
        match node {
            Node::Constant(Json::Null) => self.null = true,
            Node::Constant(Json::Array(_) | Json::Object(_)) => {}
            Node::Constant(value) => {
                self.names.insert(to_text(&Datum::from(value)).into_owned());
            }
            Node::If(branches) => self.add_branches(branches),
            Node::And(items) | Node::Or(items) => {
                self.null |= items.is_empty();
                items.iter().for_each(|item| self.add(item));
            }
            Node::Fractional(split) => self.add_split(split),
            Node::Shared(shared) => {
                if self.seen.insert(Arc::as_ptr(shared)) {
                    self.add(shared);
                }
            }
            Node::Truth(..)
            | Node::Equal { .. }
            | Node::Order(..)
            | Node::In(_)
            | Node::InTexts(..)
            | Node::Each(Each::All | Each::Some | Each::None, _) => self.add_truth(),
            // These operations return null on errors.
            Node::Affix(..) | Node::Version(_) => {
                self.add_truth();
                self.null = true;
            }
            // A list is never the name of a variant, and an unresolved reference is an error.
            Node::List(_)
            | Node::Missing(_)
            | Node::MissingSome(_)
            | Node::Merge(_)
            | Node::Each(Each::Map | Each::Filter, _)
            | Node::Unresolved(_) => {}
            Node::FlagKey
            | Node::Timestamp
            | Node::Var { .. }
            | Node::VarComputed { .. }
            | Node::Arithmetic(..)
            | Node::Cat(_)
            | Node::Substring(_)
            | Node::Reduce(_) => self.any = true,
        }
    }

    fn add_truth(&mut self) {
        self.names.extend(["true".to_owned(), "false".to_owned()]);
    }

    /// Adds the results of pairs of condition and result. A last item without a pair is the result
    /// if no condition matches.
    fn add_branches(&mut self, branches: &[Node]) {
        let mut pairs = branches.chunks_exact(2);
        for pair in &mut pairs {
            let [condition, result] = pair else { continue };
            match condition {
                Node::Constant(value) if truthy(&Datum::from(value)) => return self.add(result),
                Node::Constant(_) => {}
                _ => self.add(result),
            }
        }
        match pairs.remainder() {
            [last] => self.add(last),
            _ => self.null = true,
        }
    }

    fn add_split(&mut self, split: &Split) {
        // The result is null without a unit, with weights that sum to 0, and on errors.
        self.null |= !self.has_unit;
        for bucket in split.buckets.iter().flatten() {
            if !matches!(bucket.weight, Weight::Literal(..=0)) {
                self.add(&bucket.variant);
            }
        }
    }
}
