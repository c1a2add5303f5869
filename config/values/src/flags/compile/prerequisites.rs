//! Resolution of prerequisites: their flags must exist and must not form a cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;

use super::{PendingFlag, SetCompiler};
use crate::flags::compiled::{
    CompiledFlag, CompiledPrerequisite, Dependency, PrerequisiteTotals, Variant,
};
use crate::flags::extension::Prerequisite;
use crate::flags::set::{FlagSet, PREREQUISITE_COST_MAX, PREREQUISITE_DEPTH_MAX};
use crate::{Code, Fault};

type PendingFlags = BTreeMap<Arc<str>, Option<PendingFlag>>;

impl SetCompiler<'_, '_> {
    /// Resolves the prerequisites of the compiled flags, and rejects cycles, long chains and
    /// expensive ones. If a flag changes in a way that its dependents see, they are compiled as
    /// well. The loop ends, because every round compiles flags that no earlier round compiled.
    pub(super) fn resolve_prerequisites(&mut self) {
        loop {
            let mut found = resolve_all(self.before, &mut self.built);
            let walked = Traversal::visit_all(self.before, &self.built);
            let mut touched = BTreeSet::new();
            for (key, built) in &mut self.built {
                let old = self.before.find(key);
                let same = match (built, old, walked.get(key)) {
                    (Some(built), old, Some(Ok(chain))) => {
                        built.flag.totals = *chain;
                        old.is_some_and(|old| old.is_same_for_dependents(&built.flag))
                    }
                    (Some(_), _, _) => false,
                    (None, old, _) => old.is_none(),
                };
                if !same {
                    touched.insert(Arc::clone(key));
                }
            }
            let needing = touched
                .iter()
                .flat_map(|key| self.before.dependents_of(&Dependency::Flag(Arc::clone(key))));
            let more: BTreeSet<_> = needing.filter(|key| !self.built.contains_key(key)).collect();
            if more.is_empty() {
                for (key, result) in walked {
                    if let Err(message) = result {
                        let path = format!("flag/{key}.prerequisites");
                        found.push(Fault::new(Code::FlagInvalid, path, message));
                    }
                }
                self.faults.extend(found);
                return;
            }
            for key in more {
                self.compile_flag(&key);
            }
        }
    }
}

/// Returns the next version of a flag: newly compiled or reused.
fn find_flag<'f>(
    before: &'f FlagSet,
    built: &'f PendingFlags,
    key: &str,
) -> Option<&'f CompiledFlag> {
    match built.get(key) {
        Some(built) => built.as_ref().map(|built| &built.flag),
        None => before.find(key).map(|flag| &**flag),
    }
}

/// Resolves the prerequisites of all compiled flags and returns the faults.
fn resolve_all(before: &FlagSet, built: &mut PendingFlags) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut resolved = Vec::new();
    for (key, flag) in built.iter() {
        let Some(flag) = flag.as_ref().filter(|flag| !flag.prerequisites.is_empty()) else {
            continue;
        };
        let mut compiled = Vec::with_capacity(flag.prerequisites.len());
        for (index, wanted) in flag.prerequisites.iter().enumerate() {
            match resolve(wanted, find_flag(before, built, &wanted.flag)) {
                Ok(prerequisite) => compiled.push(prerequisite),
                Err(message) => {
                    let path = format!("flag/{key}.prerequisites[{index}]");
                    faults.push(Fault::new(Code::UnknownReference, path, message));
                }
            }
        }
        resolved.push((Arc::clone(key), compiled));
    }
    for (key, compiled) in resolved {
        if let Some(Some(built)) = built.get_mut(&key)
            && let Some(gates) = &mut built.flag.gates
        {
            gates.prerequisites = compiled.into_boxed_slice();
        }
    }
    faults
}

fn resolve(
    prerequisite: &Prerequisite,
    other: Option<&CompiledFlag>,
) -> Result<CompiledPrerequisite, String> {
    let Some(other) = other else {
        return Err(format!("there is no flag {:?}", prerequisite.flag));
    };
    let fits = |variant: &Variant| match (&prerequisite.variant, &prerequisite.value) {
        (Some(name), _) => *variant.name == **name,
        (None, Some(value)) => same_value(&variant.value, value),
        (None, None) => false,
    };
    let variants: Box<[usize]> = other
        .variants
        .iter()
        .enumerate()
        .filter(|(_, variant)| fits(variant))
        .map(|(position, _)| position)
        .collect();
    if variants.is_empty() {
        let names: Vec<&str> = other.variants.iter().map(|variant| &*variant.name).collect();
        return Err(format!(
            "flag {:?} has no such variant; its variants are {}",
            prerequisite.flag,
            names.join(", ")
        ));
    }
    Ok(CompiledPrerequisite { flag: Arc::clone(&other.key), variants })
}

fn same_value(a: &Json, b: &Json) -> bool {
    match (a, b) {
        (Json::Number(a), Json::Number(b)) => a == b || a.as_f64() == b.as_f64(),
        (a, b) => a == b,
    }
}

enum Visit {
    Open,
    Done(Result<PrerequisiteTotals, String>),
}

/// Depth-first traversal of prerequisites that detects cycles and sums depth and cost. Reused flags
/// are known to be free of cycles.
struct Traversal<'f> {
    before: &'f FlagSet,
    built: &'f PendingFlags,
    visits: BTreeMap<&'f str, Visit>,
}

impl<'f> Traversal<'f> {
    /// Returns the totals of each compiled flag.
    fn visit_all(
        before: &'f FlagSet,
        built: &'f PendingFlags,
    ) -> BTreeMap<Arc<str>, Result<PrerequisiteTotals, String>> {
        let mut walk = Traversal { before, built, visits: BTreeMap::new() };
        let keys = built.iter().filter(|(_, flag)| flag.is_some()).map(|(key, _)| key);
        keys.map(|key| (Arc::clone(key), walk.visit(key, 0))).collect()
    }

    /// Visits one flag. The depth limit also bounds the recursion.
    fn visit(&mut self, key: &'f str, level: usize) -> Result<PrerequisiteTotals, String> {
        match self.visits.get(key) {
            Some(Visit::Done(result)) => return result.clone(),
            Some(Visit::Open) => {
                return Err(format!("prerequisites form a circle through {key:?}"));
            }
            None => {}
        }
        let Some(flag) = find_flag(self.before, self.built, key) else {
            return Err(format!("there is no flag {key:?}"));
        };
        if !self.built.contains_key(key) {
            return Ok(flag.totals);
        }
        // This limit may end the traversal before it detects a long cycle. Both cases are errors.
        if level > PREREQUISITE_DEPTH_MAX * 2 {
            return Err(too_deep());
        }
        self.visits.insert(key, Visit::Open);
        let result = self.add_up(flag, level);
        self.visits.insert(key, Visit::Done(result.clone()));
        result
    }

    fn add_up(
        &mut self,
        flag: &'f CompiledFlag,
        level: usize,
    ) -> Result<PrerequisiteTotals, String> {
        let mut chain = PrerequisiteTotals { depth: 1, cost: 1, reads_time: flag.reads_time() };
        let prerequisites = flag.gates.as_ref().map_or(&[][..], |gates| &gates.prerequisites);
        for prerequisite in prerequisites {
            let below = self.visit(&prerequisite.flag, level + 1)?;
            chain.depth = chain.depth.max(below.depth + 1);
            chain.cost = chain.cost.saturating_add(below.cost);
            chain.reads_time |= below.reads_time;
        }
        if chain.depth > PREREQUISITE_DEPTH_MAX {
            return Err(too_deep());
        }
        if chain.cost > PREREQUISITE_COST_MAX {
            return Err(format!(
                "prerequisites lead to {} evaluations; at most {PREREQUISITE_COST_MAX}",
                chain.cost
            ));
        }
        Ok(chain)
    }
}

fn too_deep() -> String {
    format!("prerequisites chain at most {PREREQUISITE_DEPTH_MAX} flags")
}
