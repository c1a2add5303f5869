//! Assignment of units to the arms of an experiment: a pure function of plan and context.
//!
//! Each question has a hash of its own, `murmur3(SALT/PURPOSE/UNIT)`. So a change of one share
//! moves no unit in any other respect.
//!
//! | question | salt | purpose |
//! |---|---|---|
//! | Is the unit held out? | the holdout's name | `holdout` |
//! | Is it in the range of the layer? | the layer's name | `layer` |
//! | Is it in the allocation, and in which slice? | the experiment's | `share` |
//! | Which arm of the slice does it get? | the experiment's | `arm` |

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use serde::Serialize;
use serde_json::Value as Json;

use super::compiled::is_in_period;
use super::context::EvaluationContext;
use super::extension::{ArmRule, ExperimentRule, POSITIONS};
use super::hash::{UnitHasher, hash_unit, position};
use super::logic::coerce::truthy;
use super::logic::{CompileOptions, Evaluator, Logic, References, Root};
use super::resolution::{Assignment, Enrolment};
use super::targeting_check::{RuleLocation, check_rule};
use super::value_path::ValuePath;
use crate::{Faults, TimestampMs};

/// The parts of an experiment that decide assignments. Positions are thousandths of a percent.
#[derive(Debug, Clone, PartialEq, Default, Serialize)]
pub struct AssignmentPlan {
    /// The name of the experiment.
    pub key: Arc<str>,
    /// The id of the run; `None` for an inline experiment, which nothing measures.
    pub run: Option<u64>,
    /// Whether it assigns units.
    pub activity: Activity,
    /// The salt of its hashes.
    pub salt: String,
    /// The attribute that names the unit.
    pub unit: Option<Arc<str>>,
    /// Its arms.
    pub arms: Vec<PlannedArm>,
    /// Units at positions below this one take part.
    pub allocation: u32,
    /// The end and the weights of each slice, ascending.
    pub slices: Vec<(u32, Vec<u32>)>,
    /// Its layer, and its positions there.
    pub layer: Option<(String, Range<u32>)>,
    /// The name of each holdout, and the position below which units are held out.
    pub holdouts: Vec<(String, u32)>,
    /// The condition for taking part.
    pub targeting: Option<Json>,
    /// The segments that its condition names.
    pub segments: Vec<(String, Json)>,
    /// The regions in which it runs.
    pub regions: Vec<String>,
    /// Its start.
    pub from: Option<TimestampMs>,
    /// Its end.
    pub until: Option<TimestampMs>,
    /// Hashes of testers with their arms, sorted.
    pub forced: Vec<([u8; 32], usize)>,
}

/// Whether an experiment assigns units.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub enum Activity {
    /// It may do so later.
    #[default]
    Waiting,
    /// It does so now.
    Running,
    /// It never does so again.
    Ended,
}

/// An arm, and the variant that it sets.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct PlannedArm {
    /// The name of the arm.
    pub name: Arc<str>,
    /// The variant that it sets.
    pub variant: Option<String>,
}

impl From<&ExperimentRule> for AssignmentPlan {
    fn from(rule: &ExperimentRule) -> Self {
        let plan_arm = |arm: &ArmRule| PlannedArm {
            name: arm.name().into(),
            variant: Some(arm.variant.clone()),
        };
        Self {
            key: rule.key.as_str().into(),
            activity: Activity::Running,
            salt: rule.salt.clone().unwrap_or_else(|| rule.key.clone()),
            unit: rule.by.as_deref().map(Arc::from),
            arms: rule.arms.iter().map(plan_arm).collect(),
            allocation: rule.share.positions(),
            slices: vec![(POSITIONS, rule.arms.iter().map(|arm| arm.weight).collect())],
            regions: rule.regions.clone(),
            from: rule.from,
            until: rule.until,
            ..Self::default()
        }
    }
}

impl AssignmentPlan {
    /// Returns whether any unit can get an arm.
    pub(super) fn reaches(&self, arm: usize) -> bool {
        let has_weight = |weights: &[u32]| weights.get(arm).is_some_and(|weight| *weight > 0);
        let is_drawn =
            self.allocation > 0 && self.slices.iter().any(|(_, weights)| has_weight(weights));
        let is_forced = self.forced.iter().any(|(_, forced)| *forced == arm);
        self.activity == Activity::Running && (is_drawn || is_forced)
    }
}

/// Returns the arm whose part of the summed weights contains `(draw * sum) >> 32`. Returns `None`
/// if the sum is 0 or does not fit 32 bits.
pub fn draw_arm(mut weights: impl Iterator<Item = u32> + Clone, draw: u32) -> Option<usize> {
    let point = position(draw, weights.clone().try_fold(0, u32::checked_add)?);
    let mut end = 0;
    weights.position(|weight| {
        end += weight;
        point < end
    })
}

/// A plan with compiled conditions and hashed salts.
#[derive(Debug)]
pub(super) struct Assigner {
    pub plan: AssignmentPlan,
    share: UnitHasher,
    arm: UnitHasher,
    /// The layer and the holdouts, each with the positions that it admits.
    filters: Box<[(UnitHasher, Range<u32>)]>,
    targeting: Option<Logic>,
    /// `None` is the empty condition, which every unit meets.
    segments: Box<[Option<Logic>]>,
}

impl Assigner {
    /// Compiles a plan against the catalogue's segments. A `$ref` to an absent segment is no fault
    /// here, because the stored flow of a record has experiments and no segments.
    pub fn compile(plan: AssignmentPlan, shared: &References) -> Result<Self, Faults> {
        let mut faults = Faults::new();
        let mut compile = |rule: &Json, path: &str| {
            compile_condition(rule, path, shared).map_err(|found| faults.extend(found)).ok()?
        };
        let targeting = plan.targeting.as_ref().and_then(|rule| compile(rule, "targeting"));
        let segments = plan.segments.iter();
        let segments =
            segments.map(|(name, rule)| compile(rule, &format!("segments.{name}"))).collect();
        if !faults.is_empty() {
            return Err(faults);
        }
        let layer = plan.layer.iter();
        let layer = layer.map(|(name, range)| (UnitHasher::new(name, "layer"), range.clone()));
        let holdouts = plan.holdouts.iter();
        let holdouts =
            holdouts.map(|(name, share)| (UnitHasher::new(name, "holdout"), *share..POSITIONS));
        Ok(Self {
            share: UnitHasher::new(&plan.salt, "share"),
            arm: UnitHasher::new(&plan.salt, "arm"),
            filters: layer.chain(holdouts).collect(),
            targeting,
            segments,
            plan,
        })
    }

    /// Returns the names in the `$ref`s of all conditions.
    pub fn named_segments(&self) -> BTreeSet<&str> {
        self.targeting.iter().chain(self.segments.iter().flatten()).flat_map(Logic::named).collect()
    }

    /// Returns whether an arm can change with time alone.
    pub fn reads_time(&self) -> bool {
        let has_period = self.plan.from.is_some() || self.plan.until.is_some();
        self.plan.activity == Activity::Running
            && (has_period || self.targeting.as_ref().is_some_and(Logic::reads_time))
    }

    /// Returns the position of the unit's arm with the assignment, if the unit takes part.
    pub fn assign(
        &self,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> Option<(usize, Assignment<'_>)> {
        let plan = &self.plan;
        let at = if plan.run.is_some() { context.experiment_time(at)? } else { at };
        if plan.activity != Activity::Running
            || !is_in_period(plan.from, plan.until, at)
            || !context.is_in_regions(&plan.regions)
        {
            return None;
        }
        let meets = |condition: &Option<Logic>| {
            condition.as_ref().is_none_or(|logic| {
                let root = Root::Flag { key: &plan.key, context, timestamp: at.seconds() };
                Evaluator::new(root).run(logic.root()).is_ok_and(|value| truthy(&value))
            })
        };
        let unit = context.unit(plan.unit.as_deref())?;
        let (position, draw) = (self.share.position(&unit), self.arm.hash(&unit));
        let forced = self.forced_arm(&unit);
        let arm = match forced {
            Some(arm) => arm,
            None if position < plan.allocation && self.admits(&unit) && meets(&self.targeting) => {
                let slice = plan.slices.partition_point(|(until, _)| *until <= position);
                draw_arm(plan.slices.get(slice)?.1.iter().copied(), draw)?
            }
            None => return None,
        };
        let segments = (0..u64::BITS).zip(&self.segments).filter(|(_, segment)| meets(segment));
        let segments = segments.fold(0, |bits, (bit, _)| bits | 1 << bit);
        let enrolment = plan.run.zip(u8::try_from(arm).ok()).map(|(run, arm)| Enrolment {
            run,
            arm,
            position,
            draw,
            forced: forced.is_some(),
            segments,
        });
        let (experiment, by) = (&plan.key, plan.unit.as_ref());
        Some((arm, Assignment { experiment, arm: &plan.arms.get(arm)?.name, by, enrolment }))
    }

    fn admits(&self, unit: &str) -> bool {
        self.filters.iter().all(|(hasher, admitted)| admitted.contains(&hasher.position(unit)))
    }

    fn forced_arm(&self, unit: &str) -> Option<usize> {
        let AssignmentPlan { forced, salt, key, .. } = &self.plan;
        if forced.is_empty() {
            return None;
        }
        let hash = hash_unit(salt, key, unit);
        let found = forced.binary_search_by(|(known, _)| known.cmp(&hash)).ok()?;
        forced.get(found).map(|(_, arm)| *arm)
    }
}

/// Returns the faults of an experiment's condition under its path. It resolves no `$ref`.
pub fn validate_condition(rule: &Json, path: &str) -> Faults {
    compile_condition(rule, path, &References::default()).err().unwrap_or_default()
}

/// Compiles a condition as strictly as the targeting of a flag. The empty one gives `None`.
pub(super) fn compile_condition(
    rule: &Json,
    path: &str,
    shared: &References,
) -> Result<Option<Logic>, Faults> {
    let mut found = check_rule(rule, RuleLocation::Targeting, &ValuePath::start(path));
    found.faults.append(&mut found.schema_violations);
    if !found.faults.is_empty() {
        return Err(found.faults);
    }
    if rule.as_object().is_some_and(serde_json::Map::is_empty) {
        return Ok(None);
    }
    let options = CompileOptions { references: &[shared], path, ..CompileOptions::default() };
    Logic::compile_with(rule, &options).map(Some)
}
