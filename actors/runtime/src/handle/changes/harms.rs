//! The refusal of known harm. Every way to change the catalogue passes here.
//!
//! Only harm that a change introduces counts, so a stored catalogue with a finding can still be
//! changed elsewhere. Nothing here delays a rollback, or a step that the cluster takes by itself.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value as Json;
use tokio::time::{Instant, timeout_at};
use verdict_compiler::acceptance::refuse_harms;
use verdict_compiler::{
    CatalogueObjects, CheckReport, CompileOptions, FlowChange, ObjectFinding, ServedFlow,
    ServingState, compile, starts_rollout,
};
use verdict_config::definition::is_cluster_author;
use verdict_config::kinds::CompiledInto;
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::rollouts::{Rollout, challenger, is_withdrawal, written_state};
use verdict_consensus::{Catalogue, Change, ChangeSet, Op};
use verdict_rules::Phase;
use verdict_supervision::clock;

use super::Proposal;
use super::classes::find_missing_classes;
use super::flags::find_dropped_flags;
use super::withdrawn_rules::find_withdrawn_rules;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Changes;
use crate::list_secrets::find_unmatched_hashes;
use crate::suites::{SuiteGate, describe_gate, gates_of_changes};

/// The time for all suites that have no result yet. It leaves most of a request's deadline to the
/// nodes that must load the model.
const SUITES_TIMEOUT: Duration = Duration::from_secs(15);

/// The difference between the catalogue before a change and after it.
#[derive(Default)]
struct Comparison {
    harms: Vec<ObjectFinding>,
    /// The flows that today's requests may no longer fit.
    flows: Vec<FlowChange>,
    /// Whether the cluster has no flow yet.
    is_first: bool,
}

impl Changes<'_> {
    /// Adds the harms that a change introduces to its report.
    ///
    /// # Errors
    /// `Check` with each harm that the change's reason does not accept. A rollback gets none.
    pub(super) async fn judge_harms(
        self,
        proposal: &Proposal,
        mut report: CheckReport,
        compiled: Option<ServingState>,
    ) -> Result<CheckReport, RuntimeError> {
        let Proposal { change_set, author } = proposal;
        let changes = &change_set.changes;
        let catalogue = self.core.log.catalogue();
        let is_exempt = is_cluster_author(&author.name) || is_withdrawal(changes);
        if is_exempt {
            return Ok(report);
        }

        // A retry gets the response of its first attempt.
        if catalogue.changes_of_request(&change_set.request_id).is_empty() {
            let arms = self.handle.experiments().find_harmful_arms(&catalogue, changes).await?;
            report.findings.extend(arms);
        }
        let may_harm = report.findings.iter().any(ObjectFinding::is_harm)
            || changes.iter().any(|change| reaches_decisions(&catalogue, change));
        if !may_harm {
            return Ok(report);
        }

        let set = change_set.clone();
        let found = report.findings.iter().filter(|finding| finding.is_harm()).cloned().collect();
        let comparing = move |core: &RuntimeCore| Ok(compare(core, set, found, compiled.as_ref()));
        let Comparison { mut harms, flows, is_first } =
            self.handle.blocking("check", comparing).await?;

        let tried = self.try_recent_requests(&flows, author.proof.as_ref()).await;
        harms.splice(0..0, tried);
        harms.extend(self.test_models(changes.clone()).await?);

        if change_set.restores.is_none() {
            let mut refusing = harms.clone();
            // A history needs its flow, so nobody could have imported one. Until then the model
            // adds no points, and an alert says so.
            refusing.retain(|harm| !is_first || harm.kind != "windows_young");
            report.faults.extend(refuse_harms(&refusing, &change_set.why));
        }
        report.findings.retain(|finding| !harms.contains(finding));
        report.introduced = harms;

        if report.faults.is_empty() {
            Ok(report)
        } else {
            Err(RuntimeError::Check(Box::new(report)))
        }
    }

    /// Returns a finding for each model that the changes activate and that does not pass its suite.
    /// A model that was pushed a moment ago has no result, so this node runs the suite.
    async fn test_models(self, changes: Vec<Change>) -> Result<Vec<ObjectFinding>, RuntimeError> {
        let read = move |core: &RuntimeCore| Ok(gates_of_changes(&core.log.catalogue(), &changes));
        let gates = self.handle.blocking("check", read).await?;

        let deadline = Instant::now() + SUITES_TIMEOUT;
        let mut findings = Vec::new();
        for (id, run, mut gate) in gates {
            if matches!(gate, SuiteGate::Pending(_)) {
                let running = self.handle.models().run_suite(run.clone());
                match timeout_at(deadline, running).await {
                    Ok(Ok(result)) if result.passed => gate = SuiteGate::Passed,
                    Ok(Ok(result)) => gate = SuiteGate::Failed(verdict_suites::summary(&result)),
                    Ok(Err(error)) => tracing::debug!(%error, "a change's suite did not run"),
                    Err(_) => tracing::debug!("a change's suite took too long"),
                }
            }
            findings.extend(describe_gate(id, &run, gate));
        }
        Ok(findings)
    }
}

/// Returns whether a change needs a comparison. Entries of lists and kill switches must be fast,
/// and cause none of these findings.
fn reaches_decisions(catalogue: &Catalogue, change: &Change) -> bool {
    match change.kind {
        ObjectKind::List => false,
        ObjectKind::Label => true,
        ObjectKind::Flag if change.op == Op::Delete => true,
        ObjectKind::Flag => {
            let is_read =
                change.object().is_ok_and(|id| catalogue.referrers_of(&id).next().is_some());
            // A suite can have the name of a flag that no flow reads.
            let has_suites = catalogue.of_kind(ObjectKind::Suite).next().is_some();
            (is_read || has_suites) && !only_switches_off(catalogue, change).unwrap_or(false)
        }
        _ => {
            change.object_type().properties().compiled_into == CompiledInto::Flows
                || starts_rollout(change)
        }
    }
}

fn only_switches_off(catalogue: &Catalogue, change: &Change) -> Option<bool> {
    let before = catalogue.find(ObjectKind::Flag, &change.name)?.json().ok()?;
    let after: Json = serde_json::from_slice(change.body.as_deref()?).ok()?;

    let is_off = after["off"].is_string() || after["state"] == "DISABLED";
    let keeps_models = ["variants", "defaultVariant"].iter().all(|key| before[key] == after[key]);
    Some(is_off && keeps_models)
}

/// Compares the present catalogue with the one after a change set. `harms` and `compiled` are what
/// the check of the change set has found and built. Blocking.
fn compare(
    core: &RuntimeCore,
    set: ChangeSet,
    mut harms: Vec<ObjectFinding>,
    compiled: Option<&ServingState>,
) -> Comparison {
    let Ok(set) = set.normalised() else { return Comparison::default() };
    let catalogue = core.log.catalogue();
    let present = CatalogueObjects::from(&*catalogue);
    let serving = core.serving.state();
    let options = |check| CompileOptions { limits: core.options.limits, check };

    let mut next_state = None;
    if set.changes.iter().any(|change| reaches_decisions(&catalogue, change)) {
        let objects = with_challengers(&present, &set.changes);
        let next = compile(&objects, compiled.or(Some(&*serving)), options(true));
        harms.extend(next.report.findings.into_iter().filter(ObjectFinding::is_harm));
        harms.extend(find_unmatched_hashes(&present, &objects, clock::now()));
        next_state = next.state;

        if !harms.iter().any(|harm| harm.kind == "withdrawn_challenger") {
            harms.extend(find_withdrawn_rules(&catalogue, &set.changes, &objects));
        }
    }

    let before = compile(&present, Some(&serving), options(!harms.is_empty()));
    let before_state = before.state.as_ref().unwrap_or(&serving);
    let mut known = before.report.findings;
    let mut flows = Vec::new();
    if let Some(state) = &next_state {
        known.extend(find_in_state(core, before_state, before_state));
        harms.extend(find_in_state(core, state, before_state));
        flows = FlowChange::between(before_state, state);
        // A rollout may switch a rule on, because its guardrails watch that.
        if written_state(&set.changes).is_none() {
            harms.extend(find_dropped_flags(&set.changes, state, before_state));
        }
    }

    // The end of an experiment can leave the rule set of an arm behind, and must not wait for that.
    let is_step = set.changes.iter().any(|change| change.kind == ObjectKind::Experiment);
    let changed: Vec<ObjectId> = set.changes.iter().flat_map(Change::object).collect();
    harms.retain(|harm| !is_step || harm.kind != "unused" || changed.contains(&harm.object));

    Comparison { harms: subtract(harms, known), flows, is_first: before_state.flows.is_empty() }
}

/// Returns the harms that are not known. Two rules can have the same message, so each known finding
/// excuses only one harm.
fn subtract(harms: Vec<ObjectFinding>, mut known: Vec<ObjectFinding>) -> Vec<ObjectFinding> {
    let mut distinct: Vec<ObjectFinding> = Vec::new();
    for harm in harms {
        if !distinct.contains(&harm) {
            distinct.push(harm);
        }
    }

    distinct.retain(|harm| {
        let position = known.iter().position(|old| old.is_same_harm(harm));
        position.map(|position| known.swap_remove(position)).is_none()
    });
    distinct
}

/// Returns the objects after some changes, and after the promotion of each rollout that they start.
/// The controller's steps are never refused, so a rollout is judged at its start.
fn with_challengers(present: &CatalogueObjects, changes: &[Change]) -> CatalogueObjects {
    let mut next = present.changed(changes);
    for change in changes.iter().filter(|change| starts_rollout(change)) {
        let rollout = Rollout::read(&next.objects, &change.name);
        let starting = rollout
            .filter(|rollout| change.kind == ObjectKind::RolloutState || rollout.is_waiting());
        if let Some(rollout) = starting
            && let Ok(promotion) = challenger(&next.objects, &rollout.definition)
        {
            next = next.changed(&promotion);
        }
    }
    next
}

/// Returns the harms that no compilation finds: they depend on the cluster, or on the state before.
fn find_in_state(
    core: &RuntimeCore,
    state: &ServingState,
    before: &ServingState,
) -> Vec<ObjectFinding> {
    let mut findings = Vec::new();
    for object in state.objects_of(ObjectKind::Flow) {
        let name = object.id.name.as_str();
        let Some(served) = state.flows.get(name) else { continue };
        let definition = served.flow.definition();
        let mut add = |kind: &str, path: String, message: String| {
            findings.push(ObjectFinding::new(object.id.clone(), kind, path, message));
        };

        for source in definition.sources.keys() {
            if let Err(cause) = core.sources.find(definition, source) {
                let message = format!("every call of the source {source} fails here: {cause}");
                add("source_unusable", format!("sources.{source}"), message);
            }
        }

        if before.flows.contains_key(name) && lacks_members(core, &definition.regions) {
            let message = "no member is in a region of the flow, so no node would decide its \
                           requests: correct the name, or add a node first";
            add("refuses_requests", "regions".to_owned(), message.to_owned());
        }

        let had_say = before.flows.get(name).is_some_and(|old| uses_scores(old));
        if had_say && !definition.models.is_empty() && !uses_scores(served) {
            let message = "no model would give points, and no rule reads a score, so the models \
                           would decide nothing: keep `score.levels` as probabilities, or set \
                           `points_per_logit`";
            add("no_effect", "models".to_owned(), message.to_owned());
        }

        for message in find_missing_classes(name, state, before) {
            add("class_missing", "classify.model".to_owned(), message);
        }

        for model in young_models(core, served, state, before) {
            let message = format!(
                "the model {model} learnt from far older windows than the flow has, so it would add \
                 no points: apply the flow with `mode: shadow`, and run `verdict import history \
                 --flow {name}` first"
            );
            add("windows_young", "models".to_owned(), message);
        }
    }
    findings
}

/// Returns whether the scores of a flow's risk models can change an outcome.
fn uses_scores(served: &ServedFlow) -> bool {
    let definition = served.flow.definition();
    let gives_points = definition.score.levels.probabilities().is_some()
        || definition.models.values().any(|model| model.points_per_logit != 0.0);
    let mut rules = served.flow.rule_sets().flat_map(|set| set.rules());
    !definition.models.is_empty() && (gives_points || rules.any(|rule| rule.phase == Phase::Late))
}

fn lacks_members(core: &RuntimeCore, regions: &[String]) -> bool {
    if regions.is_empty() {
        return false;
    }
    let placement = core.placement();
    let known: Vec<&str> = placement.regions().into_iter().collect();
    !known.is_empty() && !regions.iter().any(|region| known.contains(&region.as_str()))
}

/// Returns the names of the models of a live flow whose windows are young.
fn young_models(
    core: &RuntimeCore,
    served: &Arc<ServedFlow>,
    state: &ServingState,
    before: &ServingState,
) -> Vec<String> {
    let flow = &served.flow;
    if flow.definition().is_shadow() {
        return Vec::new();
    }

    let now = clock::now();
    let first_event = |counted: &str| {
        let is_new = !before.flows.contains_key(counted);
        core.windows.backfill.first_events.get(counted).or(is_new.then_some(now))
    };
    let models = flow.deciding_models(&state.flags).into_iter();
    let young = models.filter(|model| model.young_until(flow.name(), &first_event) > Some(now));
    young.map(|model| model.interface.name.clone()).collect()
}
