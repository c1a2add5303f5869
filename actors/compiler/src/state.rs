//! The result of a compilation: an immutable state, all of one catalogue revision.
//!
//! Two states share the parts that did not change between them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use verdict_config::definition::{
    ExperimentDefinition, ListRows, allows_region, keep_days_for_label,
};
use verdict_config::flags::FlagSet;
use verdict_config::{EvaluationVersion, ObjectId, ObjectKind, OrderedMap, TimestampMs};
use verdict_consensus::{FormerFields, Object};
use verdict_decisions::request::SlotReader;
use verdict_decisions::{CompiledFlow, CompletedDecision, ListEdits, ModelInterface, Session};
use verdict_journal::flows::FlowLease;
use verdict_rules::RuleLimits;

use super::compile::flows::{findings_of_flow, findings_of_set};
use super::objects::TypedObject;
use super::{ObjectFault, ObjectFinding, RuleSetTests, ServedExperiments, ServedRollouts};

/// Everything that decisions use, all of one revision.
#[derive(Clone)]
pub struct ServingState {
    /// The catalogue's revision.
    pub revision: u64,
    /// Timestamp of the revision, from the log.
    pub at: TimestampMs,
    /// The flags.
    pub flags: Arc<FlagSet>,
    /// The flows by name.
    pub flows: Arc<BTreeMap<String, Arc<ServedFlow>>>,
    /// People's entries of lists, indexed for the flows.
    pub lists: ListEdits,
    /// The same entries as the catalogue has them.
    pub(crate) rows: OrderedMap<ObjectId, ListRows>,
    /// The fields that flows had in other revisions.
    pub former_fields: FormerFields,
    /// The flows that have windows, by the flow that they count.
    pub(super) readers: Arc<BTreeMap<Arc<str>, Vec<Arc<CompiledFlow>>>>,
    /// The models by each of their names, including aliases.
    pub models: Arc<BTreeMap<String, Arc<ModelInterface>>>,
    /// The experiments, metrics and labels.
    pub experiments: Arc<ServedExperiments>,
    /// The rollouts. Only a state that the publisher serves has them.
    pub rollouts: Arc<ServedRollouts>,
    /// Findings for running experiments that cannot work as they are.
    pub(crate) refused_experiments: Arc<[ObjectFinding]>,
    /// Findings for models that a flag can select but that do not fit its flow.
    pub(crate) unfit_models: Arc<[ObjectFinding]>,
    /// Findings for lists and tables whose next change is rejected because of their text.
    pub(crate) refused_texts: Arc<[ObjectFinding]>,
    /// Regions of the members by node id, from the catalogue.
    pub regions: BTreeMap<u64, Box<str>>,
    /// The objects from which this state was compiled. The next compilation compares with them.
    pub objects: OrderedMap<ObjectId, Arc<Object>>,
    /// The parsed values of the objects from which flows are compiled.
    pub(crate) typed: OrderedMap<ObjectId, TypedObject>,
    /// The limits with which flows were compiled.
    pub(crate) limits: RuleLimits,
}

impl ServingState {
    /// Returns the evaluation version of this state's rules.
    #[must_use]
    pub const fn evaluation(&self) -> EvaluationVersion {
        self.limits.evaluation
    }

    /// Makes this state's entries of lists the present ones of its flows. The flows are shared with
    /// speculative states, so only the state that is served may do that.
    pub fn share_lists(&self) {
        let overlays = self.rollouts.live.iter().filter_map(|rollout| rollout.other_flow());
        for served in self.flows.values().cloned().chain(overlays) {
            served.flow.set_present_lists(&self.lists);
        }
    }

    /// Returns the days for which a flow's records stay, or `None` for the node's `default_days`.
    /// Without `record.keep_days`, they stay at least as long as the flow's label needs them.
    #[must_use]
    pub fn keep_days(&self, flow: &str, default_days: u32) -> Option<u32> {
        let flow = self.flows.get(flow)?.flow.definition();
        let label = flow.label.as_ref().and_then(|name| self.experiments.labels.get(name));
        let needed = label.map(|label| keep_days_for_label(label.mature_after));
        flow.record.0.keep_days.or(needed.filter(|days| *days > default_days))
    }

    /// Returns the regions of a flow, or `None` if there is no such flow. Empty means all.
    #[must_use]
    pub fn regions_of_flow(&self, flow: &str) -> Option<&[String]> {
        Some(&self.flows.get(flow)?.flow.definition().regions)
    }

    /// Returns the regions to which the data of an experiment may go. Empty means all.
    #[must_use]
    pub fn regions_of_experiment(&self, experiment: &ExperimentDefinition) -> Vec<String> {
        let of_flow = experiment.flow.as_ref().and_then(|flow| self.regions_of_flow(flow));
        experiment.regions_within(of_flow.unwrap_or_default())
    }

    /// Returns whether an experiment names a flow, or a flow reads one of its flags.
    #[must_use]
    pub fn is_test_of_flow(&self, experiment: &ExperimentDefinition) -> bool {
        let own = self.flags.flags_of_experiment(&experiment.experiment);
        let mut read = self.flows.values().flat_map(|served| served.flow.flag_keys());
        experiment.flow.is_some() || read.any(|flag| own.contains(flag))
    }

    /// Returns the flows that nodes of a region serve, or those that they do not serve.
    pub fn flows_in<'a>(
        &'a self,
        region: &'a str,
        served: bool,
    ) -> impl Iterator<Item = &'a String> {
        let flows = self.flows.iter();
        flows
            .filter(move |(_, it)| allows_region(&it.flow.definition().regions, region) == served)
            .map(|(name, _)| name)
    }

    /// Returns the content hashes of the models that only flows of other regions can call.
    pub fn foreign_models(&self, region: &str) -> BTreeSet<Arc<str>> {
        let models = |served| self.flows_in(region, served).flat_map(|it| self.called_models(it));
        let foreign: BTreeSet<Arc<str>> = models(false).collect();
        if foreign.is_empty() { foreign } else { &foreign - &models(true).collect::<BTreeSet<_>>() }
    }

    /// Returns a text that changes whenever a rollout gives other flags to some units.
    #[must_use]
    pub fn flag_splits(&self) -> String {
        let splitting = self.rollouts.live.iter().filter(|rollout| rollout.splits_flags());
        splitting.map(|it| format!("+{}.{}", it.state.run, it.state.epoch)).collect()
    }

    /// Returns the objects of a kind.
    pub fn objects_of(&self, kind: ObjectKind) -> impl Iterator<Item = &Arc<Object>> {
        let from = self.objects.range_by(move |id| id.kind < kind);
        from.take_while(move |(id, _)| id.kind == kind).map(|(_, object)| object)
    }

    /// Returns the content hashes of the models that a flow can call.
    pub fn called_models(&self, flow: &str) -> Vec<Arc<str>> {
        self.flows.get(flow).map(|it| it.flow.called_models(&self.flags)).unwrap_or_default()
    }

    /// Returns a fault for each score whose risk is reversed against an earlier state.
    pub fn flipped_risks(&self, before: &Self) -> Vec<ObjectFault> {
        let mut faults = Vec::new();
        for object in self.objects_of(ObjectKind::Flow) {
            let name = object.id.name.as_str();
            let Some((new, old)) = self.flows.get(name).zip(before.flows.get(name)) else {
                continue;
            };
            let found = new.flow.flipped_risks(&old.flow, &self.flags).into_iter();
            faults.extend(found.map(|fault| ObjectFault { object: object.id.clone(), fault }));
        }
        faults
    }

    /// Returns the findings that block the next change of an object.
    #[must_use]
    pub fn refusals(&self) -> Vec<ObjectFinding> {
        let findings = self.flows.iter().flat_map(|(name, served)| {
            let sets = served.flow.rule_sets().flat_map(|set| findings_of_set(set));
            findings_of_flow(name, &served.flow).into_iter().chain(sets).collect::<Vec<_>>()
        });
        let of_objects = self.unfit_models.iter().chain(self.refused_texts.iter());
        let findings = findings.chain(of_objects.chain(self.refused_experiments.iter()).cloned());
        findings.filter(|finding| finding.refusal.is_some()).collect()
    }
}

impl std::fmt::Debug for ServingState {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("ServingState")
            .field("revision", &self.revision)
            .field("flows", &self.flows.keys())
            .field("models", &self.models.keys())
            .finish_non_exhaustive()
    }
}

/// A compiled flow with the data that the node caches for it.
pub struct ServedFlow {
    /// The flow.
    pub flow: Arc<CompiledFlow>,
    /// The quick reader of its requests.
    pub reader: Option<SlotReader>,
    /// Hash of all compilation inputs. An equal hash means an equal flow.
    pub key: [u8; 32],
    /// The same hash for each of its rule sets, by name.
    pub(crate) rule_set_keys: BTreeMap<String, [u8; 32]>,
    /// Results of its rule sets' own tests, computed on first use.
    pub(crate) tests: OnceLock<Arc<[RuleSetTests]>>,
    /// Times until which its windows are incomplete; set when the flow is first served.
    pub windows: OnceLock<FlowWindows>,
    /// The same times once the node fills windows, with the versions that they were computed from.
    pub coverage: ArcSwapOption<([u64; 3], FlowWindows)>,
    /// The objects that it was compiled from. They compile to the same flow without any other.
    pub sources: Vec<Arc<Object>>,
    /// Its lease in the journal's flow store; set once it is stored there.
    pub lease: OnceLock<Arc<FlowLease>>,
    /// The ids of its windows in records.
    pub window_ids: Vec<(Arc<verdict_decisions::WindowRead>, u64)>,
}

impl ServedFlow {
    pub(crate) fn new(
        flow: CompiledFlow,
        key: [u8; 32],
        rule_set_keys: BTreeMap<String, [u8; 32]>,
        sources: Vec<Arc<Object>>,
    ) -> Self {
        let (tests, windows, lease) = (OnceLock::new(), OnceLock::new(), OnceLock::new());
        let coverage = ArcSwapOption::empty();
        let reader = flow.slot_reader();
        let window_ids = verdict_journal::window_ids(flow.name(), flow.windows());
        let flow = Arc::new(flow);
        Self {
            flow,
            reader,
            key,
            rule_set_keys,
            sources,
            tests,
            windows,
            coverage,
            lease,
            window_ids,
        }
    }

    /// Returns whether another version of the flow counts in the same series.
    pub fn has_windows_of(&self, other: &Self) -> bool {
        let key_type = |of: &Self, slot| of.flow.schema().field(slot).map(|(_, it)| it.field_type);
        let mut keys = self.flow.windows().iter().map(|read| read.key_field);
        self.flow.windows() == other.flow.windows()
            && keys.all(|slot| key_type(self, slot) == key_type(other, slot))
    }

    /// Lets a decision of this flow count in the windows of the other arm too. The journal counts a
    /// series of both once.
    pub fn add_windows_of(&self, other: &Self, decided: &mut CompletedDecision) {
        if !self.has_windows_of(other) {
            decided.window_events.extend(other.flow.window_events(&decided.record));
        }
    }
}

impl std::fmt::Debug for ServedFlow {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "ServedFlow({})", self.flow.name())
    }
}

/// Time until which each window of a flow is incomplete, in the order of the flow's windows.
#[derive(Debug)]
pub struct FlowWindows {
    /// For each window, the time until which it lacks events.
    pub until_ms: Box<[i64]>,
    /// The latest of these times.
    pub last_ms: i64,
}

impl FlowWindows {
    /// Returns whether a session reads a window that has not yet counted for its full length.
    pub fn is_partial(&self, session: &Session) -> bool {
        let as_of = session.as_of().0;
        as_of < self.last_ms
            && session
                .window_positions()
                .any(|position| self.until_ms.get(position).is_some_and(|until| as_of < *until))
    }
}
