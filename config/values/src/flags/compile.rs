//! Compiler of the catalogue's flag objects into a flag set. It reports every fault.
//!
//! ```text
//! changes ─> segments ─> experiments ─> files ─> flags ─> prerequisites ─> the next set
//!               └─────────────┴───────────┴─ flags compiled against them ─┘
//! ```
//!
//! The compiler builds a set from the previous one. It reuses every flag that has not changed and
//! whose dependencies have not changed. The first set is built from the empty one, so there is a
//! single code path.

mod experiment;
mod file;
mod flag;
mod prerequisites;
mod standalone;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use serde_json::{Map, Value as Json};
use sha2::{Digest, Sha256};

pub(super) use self::file::CompiledFile;
use self::flag::FlagCompiler;
pub use self::standalone::check_standalone_flag;
use super::canonical::write_canonical;
use super::compiled::{CompiledFlag, Dependency};
use super::definition::{CheckedFlag, check_flag, check_shared};
use super::extension::Prerequisite;
use super::fractional::HashVersion;
use super::logic::{CompileOptions, Logic, References};
use super::set::{FlagSet, FlagSource, FlagUpdate};
use super::targeting_check::RuleLocation;
use crate::{Fault, Faults};

/// Domain separator of the content hash. It identifies the method.
const CONTENT_HASH_DOMAIN: &[u8] = b"verdict flags 2";

/// Compiler of the catalogue's flag objects.
pub(super) struct SetCompiler<'b, 'u> {
    before: &'b FlagSet,
    update: &'b FlagUpdate<'u>,
    next: FlagSet,
    faults: Faults,
    /// Compiled flags; `None` for deleted ones.
    built: BTreeMap<Arc<str>, Option<PendingFlag>>,
}

/// A flag after compilation.
struct PendingFlag {
    flag: CompiledFlag,
    /// The prerequisites as written. They are resolved after all flags are compiled.
    prerequisites: Vec<Prerequisite>,
    /// The names in its conditions.
    named: BTreeSet<Box<str>>,
    warnings: Faults,
}

impl<'b, 'u> SetCompiler<'b, 'u> {
    pub(super) fn new(before: &'b FlagSet, update: &'b FlagUpdate<'u>) -> Self {
        let next = before.clone();
        Self { before, update, next, faults: Vec::new(), built: BTreeMap::new() }
    }

    /// Returns the faults that files have by themselves. It resolves no names, because segments and
    /// other flags may be elsewhere in the catalogue.
    pub(super) fn check_objects(mut self) -> Faults {
        for key in &self.update.flags {
            let Some(body) = (self.update.body)(FlagSource::Flag, key) else { continue };
            let path = format!("flag/{key}");
            let faults = check_flag(key, &body).faults;
            self.faults.extend(faults.into_iter().map(|fault| fault.under(&path)));
        }
        self.compile_files();
        self.faults
    }

    /// Compiles the changed objects and their dependents, and returns every fault.
    pub(super) fn compile(mut self) -> Result<FlagSet, Faults> {
        let mut touched: BTreeSet<Arc<str>> =
            self.update.flags.iter().map(|key| Arc::from(*key)).collect();
        touched.extend(self.compile_segments());
        touched.extend(self.compile_experiments());
        touched.extend(self.compile_files());
        for key in touched {
            self.compile_flag(&key);
        }
        // Prerequisites are checked only if all flags are well formed.
        if self.faults.is_empty() {
            self.resolve_prerequisites();
        }
        if self.faults.is_empty() { Ok(self.finish()) } else { Err(self.faults) }
    }

    /// Compiles one flag, if the key exists.
    fn compile_flag(&mut self, key: &Arc<str>) {
        let Some(body) = (self.update.body)(FlagSource::Flag, key) else {
            if self.before.contains(key) {
                self.built.insert(Arc::clone(key), None);
            }
            return;
        };
        let path = format!("flag/{key}");
        let CheckedFlag { faults, mut warnings, parts } = check_flag(key, &body);
        self.faults.extend(faults.into_iter().map(|fault| fault.under(&path)));
        let Some(parts) = parts else { return };
        let file = self.next.files.values().find(|file| file.keys.contains(&**key));
        let no_evaluators = References::default();
        let evaluators = file.map_or(&no_evaluators, |file| &file.evaluators);
        let mut compiler = FlagCompiler {
            key,
            parts: &parts,
            references: &[evaluators, &self.next.segments],
            experiments: &self.next.experiments,
            named: BTreeSet::new(),
            faults: Vec::new(),
            warnings: Vec::new(),
        };
        let flag = compiler.compile(file.and_then(|file| file.metadata.as_ref()), hash_of(&body));
        let FlagCompiler { named, faults, warnings: more, .. } = compiler;
        warnings.extend(more);
        self.faults.extend(faults.into_iter().map(|fault| fault.under(&path)));
        let warnings = warnings.into_iter().map(|fault| fault.under(&path)).collect();
        let prerequisites = parts.extensions.prerequisites;
        self.built
            .insert(Arc::clone(key), Some(PendingFlag { flag, prerequisites, named, warnings }));
    }

    /// Compiles changed segments and returns the flags that depend on them.
    fn compile_segments(&mut self) -> BTreeSet<Arc<str>> {
        let mut touched = BTreeSet::new();
        for name in &self.update.segments {
            let name: Arc<str> = Arc::from(*name);
            touched.extend(self.before.dependents_of(&Dependency::Segment(Arc::clone(&name))));
            for version in HashVersion::ALL {
                self.next.segments.remove(&(Arc::clone(&name), version));
            }
            self.next.segment_hashes.remove(&name);
            let Some(rule) = (self.update.body)(FlagSource::Segment, &name) else {
                replace_warnings(&mut self.next, &format!("segment/{name}"), std::iter::empty());
                continue;
            };
            let compiled =
                compile_shared(&name, &rule, RuleLocation::Segment, true, &mut self.next.segments);
            self.next.segment_hashes.insert(Arc::clone(&name), hash_of(&rule));
            let path = format!("segment/{name}");
            let below = |fault: Fault| fault.under(&path);
            match compiled {
                Err(faults) => self.faults.extend(faults.into_iter().map(below)),
                Ok(warnings) => {
                    replace_warnings(&mut self.next, &path, warnings.into_iter().map(below));
                }
            }
        }
        if self.before.segments.is_empty() && !self.next.segments.is_empty() {
            touched.extend(self.before.dependents_of(&Dependency::NoSegments));
        }
        touched
    }

    /// Compiles changed file settings and returns the affected flags.
    fn compile_files(&mut self) -> BTreeSet<Arc<str>> {
        let mut touched = BTreeSet::new();
        for stem in &self.update.files {
            let before = self.next.files.remove(*stem);
            let path = format!("setting/flag-file.{stem}");
            let mut warnings = Vec::new();
            let after = (self.update.body)(FlagSource::File, stem).map(|setting| {
                let (file, faults) =
                    CompiledFile::compile(&setting, hash_of(&setting), &mut warnings);
                self.faults.extend(faults.into_iter().map(|fault| fault.under(&path)));
                Arc::new(file)
            });
            let warnings = warnings.into_iter().map(|fault| fault.under(&path));
            replace_warnings(&mut self.next, &path, warnings);
            touched.extend(file::affected_flags(before.as_deref(), after.as_deref()));
            if let Some(after) = after {
                self.next.files.insert(Arc::from(*stem), after);
            }
        }
        touched
    }

    /// Returns the next set from the compiled and the reused flags.
    fn finish(self) -> FlagSet {
        let Self { before, update, mut next, built, .. } = self;
        let mut flags: Vec<(Arc<str>, Option<Arc<CompiledFlag>>)> = Vec::new();
        for (key, built) in built {
            if let Some(old) = before.find(&key) {
                unindex_flag(&mut next, old);
            }
            let Some(built) = built else {
                next.flags.remove(&key);
                flags.push((key, None));
                continue;
            };
            let PendingFlag { mut flag, named, warnings, .. } = built;
            flag.dependencies =
                dependencies_of(&flag, named, !warnings.is_empty() && next.segments.is_empty());
            if !warnings.is_empty() {
                next.warnings.insert(Arc::clone(&key), warnings.into());
            }
            let flag = Arc::new(flag);
            index_flag(&mut next, &flag);
            next.flags.insert(Arc::clone(&key), Arc::clone(&flag));
            flags.push((key, Some(flag)));
        }
        next.index =
            next.index.with_changes(flags.iter().map(|(key, flag)| (&**key, flag.as_ref())));
        if !update.files.is_empty() {
            let metadata = next.files.values().filter_map(|file| file.metadata.as_ref());
            next.metadata = Arc::new(common_members(metadata.map(|metadata| &metadata.fields)));
        }
        next.content_hash = OnceLock::new();
        next
    }
}

/// Replaces the warnings of an object that is not a flag. The key begins with a character that no
/// flag key contains.
fn replace_warnings(set: &mut FlagSet, object: &str, warnings: impl Iterator<Item = Fault>) {
    let (key, warnings) = (Arc::from(format!("\u{0}{object}")), warnings.collect::<Vec<_>>());
    if warnings.is_empty() {
        set.warnings.remove(&key);
    } else {
        set.warnings.insert(key, warnings.into());
    }
}

/// Removes a flag from all indexes of the set.
fn unindex_flag(set: &mut FlagSet, flag: &CompiledFlag) {
    for need in &flag.dependencies {
        set.dependents.remove(&(need.clone(), Arc::clone(&flag.key)));
    }
    set.warnings.remove(&flag.key);
    if let Some(expires) = flag.expires {
        set.expiring.remove(&(expires, Arc::clone(&flag.key)));
    }
    set.time_readers = set.time_readers.saturating_sub(usize::from(flag.totals.reads_time));
}

fn index_flag(set: &mut FlagSet, flag: &CompiledFlag) {
    for need in &flag.dependencies {
        set.dependents.insert((need.clone(), Arc::clone(&flag.key)), ());
    }
    if let Some(expires) = flag.expires {
        set.expiring.insert((expires, Arc::clone(&flag.key)), ());
    }
    set.time_readers += usize::from(flag.totals.reads_time);
}

fn dependencies_of(
    flag: &CompiledFlag,
    named: BTreeSet<Box<str>>,
    no_segments: bool,
) -> Box<[Dependency]> {
    let prerequisites = flag.gates.as_ref().map_or(&[][..], |gates| &gates.prerequisites);
    let mut needs: BTreeSet<Dependency> =
        prerequisites.iter().map(|other| Dependency::Flag(Arc::clone(&other.flag))).collect();
    needs.extend(named.into_iter().map(|name| Dependency::Segment(name.into())));
    if let Some(experiment) = flag.gates.as_ref().and_then(|gates| gates.experiment.as_ref()) {
        needs.insert(Dependency::Experiment(Arc::clone(&experiment.assigner.plan.key)));
    }
    if no_segments {
        needs.insert(Dependency::NoSegments);
    }
    needs.into_iter().collect()
}

/// Returns the SHA-256 of a value in canonical form.
fn hash_of(body: &Json) -> [u8; 32] {
    let mut text = String::new();
    write_canonical(&mut text, body);
    Sha256::digest(text.as_bytes()).into()
}

pub(super) fn content_hash(set: &FlagSet) -> String {
    let mut hasher = Sha256::new();
    hasher.update(CONTENT_HASH_DOMAIN);
    hasher.update((set.flags.len() as u64).to_be_bytes());
    for shard in set.index.hashes().filter(|_| !set.flags.is_empty()) {
        hasher.update(shard);
    }
    let segments = set.segment_hashes.iter();
    let files = set.files.iter().map(|(stem, file)| (stem, &file.hash));
    for (count, objects) in [
        (set.segment_hashes.len(), &mut segments.into_iter() as &mut dyn Iterator<Item = _>),
        (set.files.len(), &mut files.into_iter()),
    ] {
        hasher.update((count as u64).to_be_bytes());
        for (name, hash) in objects {
            hasher.update((name.len() as u64).to_be_bytes());
            hasher.update(name.as_bytes());
            hasher.update(hash);
        }
    }
    hex::encode(hasher.finalize())
}

/// Compiles a shared condition for every version of the hash. A condition without splits is the
/// same for all versions.
fn compile_shared(
    name: &str,
    rule: &Json,
    location: RuleLocation,
    strict: bool,
    references: &mut References,
) -> Result<Faults, Faults> {
    let (faults, warnings) = check_shared(name, rule, location, strict);
    if !faults.is_empty() {
        return Err(faults);
    }
    let empty = rule.as_object().is_some_and(Map::is_empty);
    let rule = if empty { Cow::Owned(Json::Null) } else { Cow::Borrowed(rule) };
    let name: Arc<str> = Arc::from(name);
    let mut last = None;
    for hash_version in HashVersion::ALL {
        let shared = match last.take() {
            Some(shared) => shared,
            None => {
                let lenient = !strict;
                let options = CompileOptions { hash_version, lenient, ..CompileOptions::default() };
                let logic = Logic::compile_with(&rule, &options)?;
                let splits = logic.splits();
                let shared = logic.into_shared();
                last = (!splits).then(|| shared.clone());
                references.insert((Arc::clone(&name), hash_version), shared);
                continue;
            }
        };
        references.insert((Arc::clone(&name), hash_version), shared.clone());
        last = Some(shared);
    }
    Ok(warnings)
}

/// Returns the members that have the same value wherever they occur.
fn common_members<'c>(all: impl Iterator<Item = &'c Map<String, Json>>) -> Map<String, Json> {
    let mut merged = Map::new();
    let mut disputed = BTreeSet::new();
    for fields in all {
        for (key, value) in fields {
            match merged.get(key) {
                None => {
                    merged.insert(key.clone(), value.clone());
                }
                Some(other) if other == value => {}
                Some(_) => {
                    disputed.insert(key.clone());
                }
            }
        }
    }
    merged.retain(|key, _| !disputed.contains(key));
    merged
}
