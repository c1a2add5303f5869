//! Compilation of a catalogue, object by object. Unchanged parts are shared.

mod arm_rule_sets;
mod counted_flows;
pub(super) mod disabled_flags;
mod experiment_findings;
mod experiments;
mod flags;
pub(crate) mod flows;
pub(super) mod ineffective_experiments;
mod invisible_characters;
pub(super) mod list_entries;
mod list_rows;
mod missing_flags;
mod money_scale;
mod overdue_reviews;
mod overlapping_experiments;
mod rollout_findings;
mod unfit_models;
mod unranked_cases;
pub(super) mod unreachable_shares;
mod unused_rule_sets;
mod unverified_models;
mod unwritable_cells;

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::definition::MemberLocation;
use verdict_config::flags::FlagSet;
use verdict_config::ordered::Changed;
use verdict_config::{
    Code, Fault, Faults, ObjectId, ObjectKind, ObjectName, OrderedMap, TimestampMs,
};
use verdict_consensus::Object;
use verdict_decisions::{ListEdits, ModelInterface};
use verdict_rules::RuleLimits;

use super::objects::{TypedObject, TypedValue, objects_of_kind};
use super::{CatalogueObjects, CheckReport, ObjectFault, ObjectFinding};
use crate::{ServedExperiments, ServedFlow, ServingState};

/// Maximum faults in a report.
const FAULTS_MAX: usize = 1_000;

/// Options of a compilation.
#[derive(Debug, Clone, Copy)]
pub struct CompileOptions {
    /// Limits of rule sets.
    pub limits: RuleLimits,
    /// Whether to run the rule sets' own tests and to compile sets that no flow names.
    pub check: bool,
}

/// Result of a compilation.
#[derive(Debug)]
pub struct Compilation {
    /// The compiled state; `None` if there are faults.
    pub state: Option<ServingState>,
    /// Faults, findings and test results.
    pub report: CheckReport,
}

/// Checks a catalogue: compiles everything and runs the rule sets' own tests.
#[must_use]
pub fn check_catalogue(
    objects: &CatalogueObjects,
    previous: Option<&ServingState>,
    limits: RuleLimits,
) -> CheckReport {
    let mut report = compile(objects, previous, CompileOptions { limits, check: true }).report;
    report.refuse(objects.objects.iter().map(|(id, _)| id));
    report
}

/// Compiles a catalogue and reuses the unchanged parts of `previous`. The evaluation version comes
/// from `objects`, not from the limits. The key of lists comes from `previous` if the limits have none.
#[must_use]
pub fn compile(
    objects: &CatalogueObjects,
    previous: Option<&ServingState>,
    options: CompileOptions,
) -> Compilation {
    let known_key = previous.map(|state| state.limits.list_key).unwrap_or_default();
    let list_key = options.limits.list_key.or(known_key);
    let limits = RuleLimits { evaluation: objects.evaluation, list_key, ..options.limits };
    let options = CompileOptions { limits, ..options };
    let nothing = OrderedMap::default();
    let before = previous.map_or(&nothing, |state| &state.objects);
    let mut compiler = Compiler::new(objects, previous, options);
    compiler.changed = objects.objects.changed_since(before, Arc::ptr_eq);
    compiler.read_objects();
    compiler.find_refused_texts();
    compiler.compile_flags();
    compiler.report_unreachable_shares();
    compiler.compile_flows();
    compiler.index_list_rows();
    compiler.report_disabled_flags();
    compiler.find_unfit_models();
    compiler.compile_experiments();
    compiler.find_ineffective_experiments();
    if options.check {
        compiler.compile_unused_rule_sets();
        compiler.report_missing_flags();
        compiler.report_invisible();
        compiler.report_entries();
        compiler.report_cases_without_money();
        compiler.report_unknown_money_scales();
        compiler.report_experiments();
        compiler.report_incomplete_rollouts();
        compiler.report_overdue_reviews();
        compiler.report_overlapping_experiments();
        compiler.report_unverified_models();
    }
    compiler.finish()
}

/// An object that changed since the previous state.
type ChangedObject<'a> = Changed<'a, ObjectId, Arc<Object>>;

struct Compiler<'a> {
    objects: &'a CatalogueObjects,
    previous: Option<&'a ServingState>,
    options: CompileOptions,
    report: CheckReport,
    changed: Vec<ChangedObject<'a>>,
    typed: OrderedMap<ObjectId, TypedObject>,
    lists: ListEdits,
    flags: Option<Arc<FlagSet>>,
    models: Arc<BTreeMap<String, Arc<ModelInterface>>>,
    flows: Arc<BTreeMap<String, Arc<ServedFlow>>>,
    experiments: Arc<ServedExperiments>,
    refused_experiments: Arc<[ObjectFinding]>,
    unfit_models: Arc<[ObjectFinding]>,
    refused_texts: Arc<[ObjectFinding]>,
}

/// Returns whether flows are compiled from an object.
fn is_for_flows(id: &ObjectId) -> bool {
    id.object_type().properties().compiled_into.is_flows()
}

fn id_of(kind: ObjectKind, name: &str) -> Option<ObjectId> {
    Some(ObjectId { kind, name: ObjectName::new(kind, name).ok()? })
}

impl<'a> Compiler<'a> {
    fn new(
        objects: &'a CatalogueObjects,
        previous: Option<&'a ServingState>,
        options: CompileOptions,
    ) -> Self {
        let known = previous.map(|state| state.lists.clone()).unwrap_or_default();
        let rows = objects.rows.iter().map(|(id, rows)| (id.name.as_str(), rows));
        Self {
            lists: known.with_rows(rows),
            objects,
            previous,
            options,
            report: CheckReport { objects: objects.objects.len(), ..CheckReport::default() },
            changed: Vec::new(),
            typed: previous.map(|state| state.typed.clone()).unwrap_or_default(),
            flags: None,
            models: previous.map(|state| Arc::clone(&state.models)).unwrap_or_default(),
            flows: previous.map(|state| Arc::clone(&state.flows)).unwrap_or_default(),
            experiments: previous.map(|state| Arc::clone(&state.experiments)).unwrap_or_default(),
            refused_experiments: Arc::default(),
            unfit_models: Arc::default(),
            refused_texts: Arc::default(),
        }
    }

    fn fault(&mut self, object: &ObjectId, fault: Fault) {
        if self.report.faults.len() < FAULTS_MAX {
            let (object, path) = flows::owner_of(object, &fault.path);
            let found = ObjectFault { object, fault: Fault { path, ..fault } };
            // Each rule that reads a table compiles it, for values and for findings, so faults
            // repeat.
            if !self.report.faults.contains(&found) {
                self.report.faults.push(found);
            }
        }
    }

    fn faults(&mut self, object: &ObjectId, faults: Faults) {
        for fault in faults {
            self.fault(object, fault);
        }
    }

    /// Parses the changed objects from which flows are compiled.
    fn read_objects(&mut self) {
        for Changed { key: id, before, after } in self.changed.clone() {
            if !is_for_flows(id) {
                continue;
            }
            let Some(object) = after else {
                self.typed.remove(id);
                continue;
            };
            let same = before.filter(|before| before.hash == object.hash);
            let read = match same.and_then(|_| self.typed.get(id)) {
                Some(typed) => Ok(TypedObject { revision: object.revision, ..typed.clone() }),
                None => TypedObject::read(id, object),
            };
            match read {
                Ok(read) => self.typed.insert(id.clone(), read),
                Err(faults) => self.faults(id, faults),
            }
        }
    }

    fn resolve_models(&mut self) {
        let mut models: BTreeMap<String, Arc<ModelInterface>> = BTreeMap::new();
        for (name, object) in objects_of_kind(&self.typed, ObjectKind::Model) {
            let TypedValue::Model(model) = &object.value else { continue };
            let interface =
                ModelInterface::from_manifest(name, &model.manifest, &model.content_hash);
            let before = self.previous.and_then(|state| state.models.get(name));
            let shared = match before.filter(|before| ***before == interface) {
                Some(before) => Arc::clone(before),
                None => Arc::new(interface),
            };
            models.insert(name.to_owned(), shared);
        }
        let mut faults = Vec::new();
        let mut aliases = Vec::new();
        for (name, object) in objects_of_kind(&self.typed, ObjectKind::Alias) {
            let TypedValue::Alias(target) = &object.value else { continue };
            let Some(id) = id_of(ObjectKind::Alias, name) else { continue };
            if models.contains_key(name) {
                let message = format!("a model is called {name} as well; rename the alias");
                faults.push((id, Fault::new(Code::DuplicateName, "", message)));
            } else if let Some(model) = models.get(&**target) {
                aliases.push((name.to_owned(), Arc::clone(model)));
            } else {
                let message = format!("there is no model {target}");
                faults.push((id, Fault::new(Code::UnknownReference, "model", message)));
            }
        }
        models.extend(aliases);
        self.models = Arc::new(models);
        for (id, fault) in faults {
            self.fault(&id, fault);
        }
    }

    fn object(&self, kind: ObjectKind, name: &str) -> Option<&TypedObject> {
        self.typed.get(&id_of(kind, name)?)
    }

    fn finish(mut self) -> Compilation {
        self.report.tests.sort_by(|left, right| left.rule_set.cmp(&right.rule_set));
        // If two flows name one rule set, both report its tests. A set belongs to one flow, but the
        // report must not depend on that.
        self.report.tests.dedup_by(|left, right| left.rule_set == right.rule_set);
        let readers = match self.previous.filter(|state| Arc::ptr_eq(&state.flows, &self.flows)) {
            Some(state) => Arc::clone(&state.readers),
            None => Arc::new(super::window_readers::readers_of(&self.flows)),
        };
        let state = match self.flags {
            Some(flags) if self.report.faults.is_empty() => Some(ServingState {
                revision: self.objects.revision,
                at: TimestampMs(self.objects.at_ms),
                flags,
                readers,
                flows: self.flows,
                lists: self.lists,
                rows: self.objects.rows.clone(),
                former_fields: self.objects.former_fields.clone(),
                experiments: self.experiments,
                refused_experiments: self.refused_experiments,
                unfit_models: self.unfit_models,
                refused_texts: self.refused_texts,
                models: self.models,
                regions: regions_of(self.objects),
                objects: self.objects.objects.clone(),
                rollouts: Arc::default(),
                typed: self.typed,
                limits: self.options.limits,
            }),
            _ => None,
        };
        Compilation { state, report: self.report }
    }
}

/// Returns the members' regions from the catalogue.
fn regions_of(objects: &CatalogueObjects) -> BTreeMap<u64, Box<str>> {
    let members = objects.objects.range_by(|id| id.kind < ObjectKind::Member);
    let places = members.take_while(|(id, _)| id.kind == ObjectKind::Member);
    let region = |(id, object): (&ObjectId, &Arc<Object>)| {
        let node_id = MemberLocation::node_of(id.name.as_str())?;
        // The value was validated when it was proposed.
        let place: MemberLocation = object.parse().ok()?;
        Some((node_id, place.region.into_boxed_str()))
    };
    places.filter_map(region).collect()
}
