//! Compiled form of flags.

use std::sync::Arc;

use serde_json::{Map, Value as Json};

use super::assignment::Assigner;
use super::extension::RolloutRule;
use super::hash::UnitHasher;
use super::logic::{Logic, SharedCondition};
use crate::TimestampMs;

/// A compiled flag.
#[derive(Debug)]
pub struct CompiledFlag {
    pub key: Arc<str>,
    /// SHA-256 of its value in canonical form, with the plan of its running experiment.
    pub hash: [u8; 32],
    pub enabled: bool,
    pub variants: Box<[Variant]>,
    pub default: Option<usize>,
    pub off: Option<usize>,
    pub targeting: Option<Logic>,
    pub gates: Option<Box<Gates>>,
    /// The file's metadata with the flag's own over it; `None` if empty.
    pub metadata: Option<Arc<Metadata>>,
    pub expires: Option<TimestampMs>,
    /// Totals of the flag and its prerequisites.
    pub totals: PrerequisiteTotals,
    /// The other objects that the flag depends on.
    pub dependencies: Box<[Dependency]>,
}

/// Totals of a flag and all its direct and indirect prerequisites.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PrerequisiteTotals {
    /// Number of flags on the longest path, including the flag itself.
    pub depth: usize,
    /// Number of flag evaluations, including the flag itself.
    pub cost: usize,
    /// Whether the result can change with time alone.
    pub reads_time: bool,
}

/// Dependency of a compiled flag. If it changes, the flag is compiled again.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dependency {
    /// Another flag, a prerequisite.
    Flag(Arc<str>),
    /// A segment, or a segment name that a `$ref` may refer to.
    Segment(Arc<str>),
    /// An experiment.
    Experiment(Arc<str>),
    /// The absence of all segments. Without segments, a `$ref` to an unknown name is not a fault.
    NoSegments,
}

/// Metadata, with its JSON text.
#[derive(Debug)]
pub struct Metadata {
    pub fields: Map<String, Json>,
    pub text: Box<str>,
}

impl Metadata {
    /// Returns `None` if there are no fields.
    pub fn new(fields: Map<String, Json>) -> Option<Arc<Self>> {
        if fields.is_empty() {
            return None;
        }
        let fields = Json::Object(fields);
        let text = fields.to_string().into_boxed_str();
        let Json::Object(fields) = fields else { return None };
        Some(Arc::new(Self { fields, text }))
    }
}

impl CompiledFlag {
    /// Returns whether dependents of this flag can stay unchanged if the other flag replaces it.
    pub fn is_same_for_dependents(&self, other: &Self) -> bool {
        let same = |(a, b): (&Variant, &Variant)| a.name == b.name && a.value == b.value;
        self.totals == other.totals
            && self.variants.len() == other.variants.len()
            && self.variants.iter().zip(&other.variants).all(same)
    }
}

/// A variant.
#[derive(Debug)]
pub struct Variant {
    pub name: Box<str>,
    pub value: Json,
    /// The value as JSON text.
    pub text: Box<str>,
}

/// Conditions and splits that are evaluated before and after the targeting of a flag.
#[derive(Debug, Default)]
pub struct Gates {
    pub regions: Box<[Box<str>]>,
    pub prerequisites: Box<[CompiledPrerequisite]>,
    pub segments: CompiledSegments,
    pub schedule: Box<[CompiledWindow]>,
    pub experiment: Option<CompiledExperiment>,
    pub rollout: Option<CompiledRollout>,
}

/// Another flag that must resolve to one of the given variants.
#[derive(Debug)]
pub struct CompiledPrerequisite {
    /// Key of the other flag.
    pub flag: Arc<str>,
    /// The positions of the accepted variants.
    pub variants: Box<[usize]>,
}

/// The segments that a flag is limited to.
#[derive(Debug, Default)]
pub struct CompiledSegments {
    pub any: Box<[SharedCondition]>,
    pub all: Box<[SharedCondition]>,
    pub none: Box<[SharedCondition]>,
}

/// A window of time.
#[derive(Debug)]
pub struct CompiledWindow {
    pub from: Option<TimestampMs>,
    pub until: Option<TimestampMs>,
    pub then: ScheduledResult,
}

/// Effect of a window.
#[derive(Debug)]
pub enum ScheduledResult {
    Variant(usize),
    /// Alternative targeting; `None` if it is empty.
    Targeting(Option<Logic>),
}

/// A rollout.
#[derive(Debug)]
pub struct CompiledRollout {
    pub variant: usize,
    pub rule: RolloutRule,
    pub(super) hasher: UnitHasher,
}

/// The experiment of a flag.
#[derive(Debug)]
pub struct CompiledExperiment {
    pub(super) assigner: Arc<Assigner>,
    /// The variant of each arm; `None` if the arm leaves the flag as it is.
    pub variants: Box<[Option<usize>]>,
}

impl CompiledWindow {
    /// Returns whether the window contains a time.
    pub fn is_active(&self, at: TimestampMs) -> bool {
        is_in_period(self.from, self.until, at)
    }
}

/// Returns whether `from <= at < until`.
pub fn is_in_period(
    from: Option<TimestampMs>,
    until: Option<TimestampMs>,
    at: TimestampMs,
) -> bool {
    from.is_none_or(|from| from <= at) && until.is_none_or(|until| at < until)
}
