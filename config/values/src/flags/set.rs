//! All flags of a catalogue, compiled together.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use serde_json::{Map, Value as Json};

use super::assignment::{Assigner, AssignmentPlan};
use super::compile::{CompiledFile, SetCompiler};
use super::compiled::{CompiledFlag, Dependency};
use super::index::FlagIndex;
use super::logic::References;
use crate::{Fault, Faults, OrderedMap, TimestampMs};

/// Maximum length of a chain of prerequisites.
pub const PREREQUISITE_DEPTH_MAX: usize = 8;

/// Maximum number of flags evaluated for one flag, including itself.
pub const PREREQUISITE_COST_MAX: usize = 64;

/// The catalogue objects that a flag set is compiled from.
#[derive(Debug, Clone, Default)]
pub struct FlagSources<'c> {
    /// Flags by key, each a flagd flag object.
    pub flags: BTreeMap<&'c str, &'c Json>,
    /// Shared conditions by name, each a JsonLogic rule. Any flag can use them.
    pub segments: BTreeMap<&'c str, &'c Json>,
    /// The settings `flag-file.STEM` by stem, as [`super::file::split_file`] creates them. They
    /// contain a file's `$evaluators` and `metadata`, which apply to the flags of that file.
    pub files: BTreeMap<&'c str, &'c Json>,
    /// The plans of the experiment objects.
    pub experiments: Vec<AssignmentPlan>,
}

impl<'c> FlagSources<'c> {
    /// Creates the sources from maps.
    #[must_use]
    pub fn new(
        flags: &'c BTreeMap<String, Json>,
        segments: &'c BTreeMap<String, Json>,
        files: &'c BTreeMap<String, Json>,
    ) -> Self {
        let borrow = |map: &'c BTreeMap<String, Json>| {
            map.iter().map(|(name, body)| (name.as_str(), body)).collect()
        };
        Self {
            flags: borrow(flags),
            segments: borrow(segments),
            files: borrow(files),
            experiments: Vec::new(),
        }
    }
}

/// Kind of a source object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlagSource {
    /// A flag, by its key.
    Flag,
    /// A segment, by its name.
    Segment,
    /// A flag file's setting, by its stem.
    File,
}

/// Changes of the source objects.
pub struct FlagUpdate<'u> {
    /// Keys of created, changed or deleted flags.
    pub flags: BTreeSet<&'u str>,
    /// Names of created, changed or deleted segments.
    pub segments: BTreeSet<&'u str>,
    /// Stems of flag files whose settings were created, changed or deleted.
    pub files: BTreeSet<&'u str>,
    /// Plans of created or changed experiments by key; `None` for deleted ones.
    pub experiments: BTreeMap<&'u str, Option<AssignmentPlan>>,
    /// Returns the current value of any object, or `None` if it does not exist. It is called only
    /// if the value is needed.
    pub body: &'u dyn Fn(FlagSource, &str) -> Option<Cow<'u, Json>>,
}

/// All flags of a catalogue, compiled together. A set is immutable and shared between threads. A
/// set created by [`FlagSet::update`] shares all unchanged parts with the old set.
#[derive(Debug, Clone, Default)]
pub struct FlagSet {
    /// Flags in the order of their keys.
    pub(super) flags: OrderedMap<Arc<str>, Arc<CompiledFlag>>,
    /// Index for look-ups.
    pub(super) index: FlagIndex,
    /// The segments. A condition may occur under several hash versions.
    pub(super) segments: References,
    pub(super) segment_hashes: OrderedMap<Arc<str>, [u8; 32]>,
    pub(super) files: BTreeMap<Arc<str>, Arc<CompiledFile>>,
    pub(super) experiments: Arc<BTreeMap<Arc<str>, Arc<Assigner>>>,
    /// Pairs of a dependency and the flag that depends on it.
    pub(super) dependents: OrderedMap<(Dependency, Arc<str>), ()>,
    pub(super) warnings: OrderedMap<Arc<str>, Arc<[Fault]>>,
    pub(super) expiring: OrderedMap<(TimestampMs, Arc<str>), ()>,
    pub(super) metadata: Arc<Map<String, Json>>,
    /// Computed on first use.
    pub(super) content_hash: OnceLock<String>,
    /// Number of flags whose result can change with time alone.
    pub(super) time_readers: usize,
}

impl FlagSet {
    /// Compiles flags, segments and the settings of flag files.
    ///
    /// # Errors
    /// Every fault of every flag, segment and file, each under the path `flag/KEY`, `segment/NAME`
    /// or `setting/flag-file.STEM`: structure, types, unresolved references, cycles, limits.
    pub fn compile(sources: &FlagSources<'_>) -> Result<Self, Faults> {
        let body = |source: FlagSource, name: &str| {
            let objects = match source {
                FlagSource::Flag => &sources.flags,
                FlagSource::Segment => &sources.segments,
                FlagSource::File => &sources.files,
            };
            objects.get(name).map(|body| Cow::Borrowed(*body))
        };
        let update = FlagUpdate {
            flags: sources.flags.keys().copied().collect(),
            segments: sources.segments.keys().copied().collect(),
            files: sources.files.keys().copied().collect(),
            experiments: sources
                .experiments
                .iter()
                .map(|plan| (&*plan.key, Some(plan.clone())))
                .collect(),
            body: &body,
        };
        Self::default().update(&update)
    }

    /// Returns the set after some objects changed. The result is equivalent to a full compilation,
    /// but only changed objects and their dependents are compiled.
    ///
    /// # Errors
    /// The errors of [`FlagSet::compile`] for the compiled objects. The old set stays unchanged.
    pub fn update(&self, update: &FlagUpdate<'_>) -> Result<Self, Faults> {
        SetCompiler::new(self, update).compile()
    }

    /// Returns the keys of all flags, sorted.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.flags.iter().map(|(key, _)| &**key)
    }

    /// Returns the number of flags.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.flags.len()
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.flags.is_empty()
    }

    /// Returns whether the flag exists.
    #[must_use]
    pub fn contains(&self, key: &str) -> bool {
        self.find(key).is_some()
    }

    /// Returns whether the update that made this set from `before` left a flag and its segments
    /// untouched. Its prerequisites may have changed.
    #[must_use]
    pub fn shares_flag(&self, before: &Self, key: &str) -> bool {
        self.find(key).map(Arc::as_ptr) == before.find(key).map(Arc::as_ptr)
    }

    /// Returns the SHA-256 over the canonical form of everything that evaluation depends on, in
    /// hexadecimal digits. Equal sources give equal hashes on every node.
    #[must_use]
    pub fn content_hash(&self) -> &str {
        self.content_hash.get_or_init(|| super::compile::content_hash(self))
    }

    /// Returns whether any flag's result can change with time alone.
    #[must_use]
    pub const fn reads_time(&self) -> bool {
        self.time_readers > 0
    }

    /// Returns whether one flag's result can change with time alone.
    #[must_use]
    pub fn flag_reads_time(&self, key: &str) -> bool {
        self.find(key).is_some_and(|flag| flag.totals.reads_time)
    }

    /// Returns the flag set's metadata: the members on which all files agree.
    #[must_use]
    pub fn metadata(&self) -> &Map<String, Json> {
        &self.metadata
    }

    /// Returns the warnings of all objects, with the same paths as faults.
    #[must_use]
    pub fn warnings(&self) -> Faults {
        self.warnings.iter().flat_map(|(_, warnings)| warnings.iter().cloned()).collect()
    }

    /// Returns the keys of flags whose `expires` has passed, the earliest first. They continue to
    /// work.
    pub fn expired(&self, at: TimestampMs) -> impl Iterator<Item = &str> {
        self.expiring
            .iter()
            .map(|(key, ())| key)
            .take_while(move |(expires, _)| *expires <= at)
            .map(|(_, key)| &**key)
    }

    /// Returns the flags that depend on something.
    pub(super) fn dependents_of(&self, need: &Dependency) -> Vec<Arc<str>> {
        let from = self.dependents.range_by(|(other, _)| other < need);
        let needing = from.take_while(|((other, _), ())| other == need);
        needing.map(|((_, flag), ())| Arc::clone(flag)).collect()
    }

    pub(super) fn find(&self, key: &str) -> Option<&Arc<CompiledFlag>> {
        self.index.find(key)
    }
}
