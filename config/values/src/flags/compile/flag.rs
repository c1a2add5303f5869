//! Compiler of one flag, with its references and the metadata of its file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;

use crate::flags::assignment::{Activity, Assigner};
use crate::flags::compiled::{
    CompiledFlag, CompiledRollout, CompiledSegments, CompiledWindow, Gates, Metadata,
    PrerequisiteTotals, ScheduledResult, Variant,
};
use crate::flags::definition::{FlagParts, FlagState, FlagType};
use crate::flags::extension::Extensions;
use crate::flags::hash::UnitHasher;
use crate::flags::logic::{CompileOptions, Logic, References, SharedCondition};
use crate::{Code, Fault, Faults};

/// Compiler of one flag.
pub(super) struct FlagCompiler<'f> {
    pub(super) key: &'f Arc<str>,
    pub(super) parts: &'f FlagParts<'f>,
    /// The evaluators of the flag's file, then the segments.
    pub(super) references: &'f [&'f References; 2],
    pub(super) experiments: &'f BTreeMap<Arc<str>, Arc<Assigner>>,
    /// The names in its conditions and segments.
    pub(super) named: BTreeSet<Box<str>>,
    pub(super) faults: Faults,
    pub(super) warnings: Faults,
}

impl FlagCompiler<'_> {
    /// Compiles the flag. Its prerequisites are added after all flags are compiled.
    pub(super) fn compile(
        &mut self,
        file_metadata: Option<&Arc<Metadata>>,
        hash: [u8; 32],
    ) -> CompiledFlag {
        let parts = self.parts;
        let float = parts.flag_type == FlagType::Float;
        let variants = parts.variants.iter().map(|(name, value)| variant(name, value, float));
        let variants: Box<[Variant]> = variants.collect();
        let targeting = parts.targeting.and_then(|rule| self.logic(rule, "targeting"));
        let gates = self.gates();
        let mut flag = CompiledFlag {
            key: Arc::clone(self.key),
            hash: hash_with_experiment(hash, gates.as_deref()),
            enabled: parts.state == FlagState::Enabled,
            default: parts.default_variant.and_then(|name| self.variant(name)),
            off: parts.extensions.off.as_deref().and_then(|name| self.variant(name)),
            variants,
            targeting,
            gates,
            metadata: self.metadata(file_metadata),
            expires: parts.extensions.expires,
            totals: PrerequisiteTotals { depth: 1, cost: 1, reads_time: false },
            dependencies: Box::default(),
        };
        flag.totals.reads_time = flag.reads_time();
        flag
    }

    /// Merges the flag's metadata over that of the file. If the flag has none, it shares the
    /// file's.
    fn metadata(&self, file: Option<&Arc<Metadata>>) -> Option<Arc<Metadata>> {
        let own = self.parts.metadata.into_iter().flatten();
        if self.parts.metadata.is_none_or(serde_json::Map::is_empty) {
            return file.cloned();
        }
        let mut fields = file.map(|file| file.fields.clone()).unwrap_or_default();
        fields.extend(own.map(|(key, value)| (key.clone(), value.clone())));
        Metadata::new(fields)
    }

    /// Returns the position of a variant. The check of the flag's structure guarantees that it
    /// exists.
    pub(super) fn variant(&self, name: &str) -> Option<usize> {
        self.parts.variants.iter().position(|(other, _)| *other == name)
    }

    fn logic(&mut self, rule: &Json, path: &str) -> Option<Logic> {
        let options = CompileOptions {
            hash_version: self.parts.extensions.hash_version,
            references: self.references,
            path,
            lenient: !self.parts.strict,
        };
        match Logic::compile_with(rule, &options) {
            Ok(logic) => {
                self.named.extend(logic.named().map(Box::from));
                for name in logic.unresolved() {
                    self.dangling(name, path);
                }
                Some(logic)
            }
            Err(faults) => {
                self.faults.extend(faults);
                None
            }
        }
    }

    /// Reports a `$ref` to an unknown name. It is a fault if there are other names that it could
    /// mean. For a flag in a file without evaluators, or one that is not strict, it is only a
    /// warning: as in flagd, the evaluation of the flag returns an error.
    fn dangling(&mut self, name: &str, path: &str) {
        let mut known: Vec<&str> = Vec::new();
        for ((known_name, _), _) in self.references.iter().flat_map(|references| references.iter())
        {
            known.push(known_name);
        }
        known.sort_unstable();
        known.dedup();
        let message =
            format!("$ref names {name:?}, which is no evaluator of its file and no segment");
        if known.is_empty() || !self.parts.strict {
            self.warnings.push(Fault::new(Code::UnknownReference, path, message));
        } else {
            let message = format!("{message}; there are {}", known.join(", "));
            self.faults.push(Fault::new(Code::UnknownReference, path, message));
        }
    }

    fn gates(&mut self) -> Option<Box<Gates>> {
        let extensions = &self.parts.extensions;
        let needed = !extensions.regions.is_empty()
            || !extensions.prerequisites.is_empty()
            || extensions.segments.is_some()
            || !extensions.schedule.is_empty()
            || extensions.experiment.is_some()
            || extensions.experiment_key.is_some()
            || extensions.rollout.is_some();
        if !needed {
            return None;
        }
        Some(Box::new(Gates {
            regions: extensions.regions.iter().map(|region| region.as_str().into()).collect(),
            prerequisites: Box::default(),
            segments: self.segments(extensions),
            schedule: self.schedule(extensions),
            experiment: self.experiment(extensions),
            rollout: self.rollout(extensions),
        }))
    }

    fn segments(&mut self, extensions: &Extensions) -> CompiledSegments {
        let Some(rule) = &extensions.segments else { return CompiledSegments::default() };
        CompiledSegments {
            any: self.group(&rule.any, "segments.any"),
            all: self.group(&rule.all, "segments.all"),
            none: self.group(&rule.none, "segments.none"),
        }
    }

    fn group(&mut self, names: &[String], path: &str) -> Box<[SharedCondition]> {
        let mut group = Vec::with_capacity(names.len());
        for name in names {
            self.named.insert(name.as_str().into());
            let wanted = (Arc::from(name.as_str()), self.parts.extensions.hash_version);
            match self.references.iter().find_map(|references| references.get(&wanted)) {
                Some(shared) => group.push(shared.clone()),
                None => {
                    let message = format!("there is no segment {name:?}");
                    self.faults.push(Fault::new(Code::UnknownReference, path, message));
                }
            }
        }
        group.into_boxed_slice()
    }

    fn schedule(&mut self, extensions: &Extensions) -> Box<[CompiledWindow]> {
        let mut windows = Vec::with_capacity(extensions.schedule.len());
        for (index, window) in extensions.schedule.iter().enumerate() {
            let then = match (&window.variant, &window.targeting) {
                (Some(name), _) => self.variant(name).map(ScheduledResult::Variant),
                (None, Some(Json::Object(fields))) if fields.is_empty() => {
                    Some(ScheduledResult::Targeting(None))
                }
                (None, Some(rule)) => {
                    let path = format!("schedule[{index}].targeting");
                    self.logic(rule, &path).map(|logic| ScheduledResult::Targeting(Some(logic)))
                }
                (None, None) => None,
            };
            if let Some(then) = then {
                windows.push(CompiledWindow { from: window.from, until: window.until, then });
            }
        }
        windows.into_boxed_slice()
    }

    fn rollout(&self, extensions: &Extensions) -> Option<CompiledRollout> {
        let rule = extensions.rollout.clone()?;
        let variant = self.variant(&rule.variant)?;
        let hasher = UnitHasher::new(rule.salt.as_deref().unwrap_or(self.key), "rollout");
        Some(CompiledRollout { variant, rule, hasher })
    }
}

/// Adds the plan of a running experiment object to a flag's hash, so that ETags follow the object.
fn hash_with_experiment(hash: [u8; 32], gates: Option<&Gates>) -> [u8; 32] {
    let plan = gates.and_then(|gates| Some(&gates.experiment.as_ref()?.assigner.plan));
    match plan.filter(|plan| plan.run.is_some() && plan.activity == Activity::Running) {
        Some(plan) => super::hash_of(&serde_json::to_value((hash, plan)).unwrap_or_default()),
        None => hash,
    }
}

/// Compiles a variant. In a float flag every number is a float, so that clients see `10.0`.
fn variant(name: &str, value: &Json, float: bool) -> Variant {
    let value = match value {
        Json::Number(number) if float => number.as_f64().map_or_else(|| value.clone(), Json::from),
        other => other.clone(),
    };
    Variant { name: name.into(), text: value.to_string().into_boxed_str(), value }
}

impl CompiledFlag {
    /// Returns whether the flag's result can change with time alone, without its prerequisites.
    pub(super) fn reads_time(&self) -> bool {
        self.targeting.as_ref().is_some_and(Logic::reads_time)
            || self.gates.as_ref().is_some_and(|gates| gates.reads_time())
    }
}

impl Gates {
    fn reads_time(&self) -> bool {
        let logic = |window: &CompiledWindow| window.from.is_some() || window.until.is_some();
        let segments = [&self.segments.any, &self.segments.all, &self.segments.none];
        self.schedule.iter().any(logic)
            || segments.iter().any(|group| group.iter().any(SharedCondition::reads_time))
            || self.experiment.as_ref().is_some_and(|experiment| experiment.assigner.reads_time())
    }
}
