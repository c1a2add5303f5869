//! Catalogue changes: checked as a whole, proposed, and awaited until they are served.

mod classes;
mod failing_tests;
mod flags;
mod harms;
mod managed_lists;
mod outside;
pub(crate) mod plan;
mod plans;
mod recent_requests;
mod removals;
mod tested_rules;
mod trials;
mod watches;
mod withdrawn_rules;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::SemaphorePermit;
use verdict_config::definition::{ListKey, RolloutAction, RolloutPhase};
use verdict_config::kinds::CompiledInto;
use verdict_config::model::{ModelObject, ModelScores};
use verdict_config::{Code, Fault, FromText, ObjectId, ObjectKind, ObjectName};
use verdict_consensus::rollouts::{is_withdrawal, overlay, restored_challengers, written_state};
use verdict_consensus::{
    Applied, Author, Catalogue, Change, ChangeRejected, ChangeSet, DryRun, Op, ProposeError,
    RollbackOptions, plan_rollback_with_notes,
};

use verdict_compiler::{
    CatalogueObjects, CheckReport, CompileOptions, FlowChange, ObjectFault, ObjectFinding,
    check_rollouts, check_ways_back, compile, run_flow_tests, starts_rollout,
};
use verdict_decisions::{ModelCall, TestScorer};
use verdict_inference::Inference;

use super::regions::{concerned_regions, region_findings};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Changes;
use crate::list_secrets::find_foreign_hashes;
use crate::serving::ServingState;

/// Timeout until an applied change is served. It exceeds the default of `windows.fill_wait_ms`.
const SERVED_TIMEOUT: Duration = Duration::from_secs(6);

/// Maximum time since the last contact with a leader or a majority for which a change set is
/// proposed without first asking for a leader.
const CONTACT_AGE_MAX: Duration = Duration::from_secs(1);

/// A change set with its author.
#[derive(Debug, Clone)]
pub struct Proposal {
    /// The change set.
    pub change_set: ChangeSet,
    /// The author.
    pub author: Author,
}

/// Request for a rollback.
#[derive(Debug, Clone)]
pub struct Rollback {
    /// Id that makes a retry harmless.
    pub request_id: String,
    /// The reason.
    pub why: String,
    /// The revision to restore.
    pub to_revision: u64,
    /// The objects to restore; empty for all.
    pub objects: Vec<ObjectId>,
    /// The author.
    pub author: Author,
}

/// Result of a proposal.
#[derive(Debug, Clone)]
pub struct Proposed {
    /// The applied change.
    pub applied: Applied,
    /// Result of the check. Its findings did not block the change.
    pub check: CheckReport,
    /// Whether this node serves the revision already.
    pub served: bool,
}

/// Result of the checks before a proposal.
#[derive(Default)]
struct CheckedProposal {
    /// Whether it is not a retry, as far as this node knows.
    fresh: bool,
    check: CheckReport,
    activation: Activation,
}

/// The models that a change activates, and the regions that must be ready for it.
#[derive(Default)]
struct Activation {
    /// Content hashes.
    models: Vec<String>,
    /// Empty for all regions.
    regions: Vec<String>,
    /// The state after the change, if the check has compiled it. The search for harm reuses it.
    next: Option<ServingState>,
}

impl Activation {
    fn new(models: Vec<String>, next: Option<&ServingState>, serving: &ServingState) -> Self {
        let regions = next.map(|next| concerned_regions(next, serving, &models));
        Self { models, regions: regions.unwrap_or_default(), next: next.cloned() }
    }
}

impl Changes<'_> {
    /// Checks, proposes and awaits a change set. In the resulting catalogue everything must
    /// compile, models must load and rule tests must pass. Every reachable node must have loaded
    /// the activated models. The call returns when the change is served.
    ///
    /// # Errors
    /// `Change` for conflicts and rejections, `Check` with every fault, `NotReady` with the nodes
    /// that did not load a model in time.
    pub async fn propose(self, proposal: Proposal) -> Result<Proposed, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let (Proposal { change_set, author }, mut check) = self.prepare_proposal(proposal).await?;
        let restored = restored_flows(&self.core.log.catalogue(), &change_set);
        let proof = author.proof.clone();
        let applied = self.core.log.propose(change_set, author).await?;
        // A retry waits too: the change may have been applied a moment ago through another node.
        let reached = self.core.serving.reached(applied.revision, SERVED_TIMEOUT).await;
        let served = reached >= applied.revision;
        // A rollback is served before anybody reads records for its warnings.
        check.introduced.extend(self.try_recent_requests(&restored, proof.as_ref()).await);
        Ok(Proposed { applied, check, served })
    }

    /// Does all of [`crate::Changes::propose`] that comes before the log. A duty of the leader then proposes
    /// the result in its own term.
    ///
    /// # Errors
    /// The errors of [`crate::Changes::propose`].
    pub async fn prepare_proposal(
        self,
        proposal: Proposal,
    ) -> Result<(Proposal, CheckReport), RuntimeError> {
        let proposal = mark_large_values(proposal);
        let CheckedProposal { fresh, mut check, mut activation } =
            self.check_before_proposing(&proposal).await?;
        if fresh && proposal.change_set.restores.is_none() {
            check = self.judge_harms(&proposal, check, activation.next.take()).await?;
        }
        let Proposal { mut change_set, author } = proposal;
        let proof = author.proof.as_ref();
        if fresh {
            if let Some(key) = advanced_rollout(&change_set.changes) {
                let reading = move |core: &RuntimeCore| Ok(activation_of_challenger(core, &key));
                activation = self.handle.blocking("check", reading).await?;
            }
            let models = std::mem::take(&mut activation.models);
            self.handle
                .models()
                .wait_for_models(&mut change_set, models, &activation.regions, proof)
                .await?;
        }
        let change_set = self
            .handle
            .models()
            .store_large_values(change_set, fresh, &activation.regions, proof)
            .await?;
        Ok((Proposal { change_set, author }, check))
    }

    /// Checks a change set before it is proposed.
    ///
    /// The leader compiles the exact catalogue to which the change set is applied. This node runs
    /// rule tests and loads models, if the change can affect them. What passes on the local
    /// catalogue is proposed at once. Before a rejection, the node catches up with the cluster,
    /// because the local catalogue may be outdated. A disconnected node proposes nothing that may
    /// hang.
    async fn check_before_proposing(
        self,
        proposal: &Proposal,
    ) -> Result<CheckedProposal, RuntimeError> {
        let log = &self.core.log;
        let checked = |(dry, check, activation): (DryRun, _, _)| CheckedProposal {
            fresh: dry.repeated.is_none(),
            check,
            activation,
        };
        if log.time_since_contact() < CONTACT_AGE_MAX {
            let changes = &proposal.change_set.changes;
            if log.compiles() && (is_withdrawal(changes) || !changes.iter().any(affects_tests)) {
                let mut check = CheckReport::default();
                if changes.iter().any(flags::may_warn) {
                    let changes = changes.clone();
                    let find = move |core: &RuntimeCore| Ok(flags::find_warnings(core, &changes));
                    check.findings.extend(self.handle.blocking("check", find).await?);
                }
                check
                    .findings
                    .extend(withdrawn_challengers(&log.catalogue(), &proposal.change_set));
                check.findings.extend(watches::forced_watch(&proposal.change_set));
                return Ok(CheckedProposal { fresh: true, check, ..CheckedProposal::default() });
            }
            if let Ok(found) = self.check_proposal(proposal.clone(), None).await {
                return Ok(checked(found));
            }
        }
        log.linearizable().await?;
        self.check_proposal(proposal.clone(), None).await.map(checked)
    }

    /// Returns what a change set would do and what its check finds, without applying it.
    ///
    /// # Errors
    /// The errors of [`crate::Changes::propose`].
    pub async fn dry_run(self, proposal: &Proposal) -> Result<(DryRun, CheckReport), RuntimeError> {
        let turn = take_turn(&proposal.change_set.changes).await;
        let _admitted = self.handle.admit()?;
        let proposal = mark_large_values(proposal.clone());
        let (dry, mut check, activation) = self.check_proposal(proposal.clone(), turn).await?;
        if dry.repeated.is_none() {
            check = self.judge_harms(&proposal, check, activation.next).await?;
        }
        Ok((dry, check))
    }

    /// Checks a change set without waiting for a turn, as a step that a guarded change must take.
    ///
    /// # Errors
    /// The errors of [`crate::Changes::propose`].
    pub async fn check_at_once(self, proposal: Proposal) -> Result<CheckReport, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let proposal = mark_large_values(proposal);
        let (_, mut check, activation) = self.check_proposal(proposal.clone(), None).await?;
        // A saved draft ends no rollout, and an emergency needs one. Its publication is judged.
        check.findings.retain(|finding| finding.kind != watches::ENDS_ROLLOUT);
        self.judge_harms(&proposal, check, activation.next).await
    }

    /// Restores objects to their state at a revision, as a new change.
    ///
    /// # Errors
    /// The errors of [`crate::Changes::propose`], or a revision that is not retained.
    pub async fn rollback(self, rollback: Rollback) -> Result<Proposed, RuntimeError> {
        self.core.log.linearizable().await?;
        self.propose(self.build_rollback(rollback)?).await
    }

    fn build_rollback(self, rollback: Rollback) -> Result<Proposal, RuntimeError> {
        let Rollback { request_id, why, to_revision, objects, author } = rollback;
        let catalogue = self.core.log.catalogue();
        let default_keep_days = self.core.recording.journal.default_keep_days();
        let options = RollbackOptions { default_keep_days, keeps_protections: false };
        let (change_set, _) =
            plan_rollback_with_notes(&catalogue, request_id, why, to_revision, &objects, options)
                .map_err(ProposeError::Refused)?;
        Ok(Proposal { change_set, author })
    }

    /// Checks a change set, and returns the models that it activates as well.
    async fn check_proposal(
        self,
        proposal: Proposal,
        turn: Option<SemaphorePermit<'static>>,
    ) -> Result<(DryRun, CheckReport, Activation), RuntimeError> {
        let check = move |core: &RuntimeCore| {
            let _turn = turn;
            check_proposal(core, proposal)
        };
        self.handle.blocking("check", check).await
    }
}

/// Returns the stored flows that a rollback changes, and none for any other change set.
fn restored_flows(catalogue: &Catalogue, change_set: &ChangeSet) -> Vec<FlowChange> {
    let changes = change_set.changes.iter().filter(|_| change_set.restores.is_some());
    let flows = changes.filter(|change| change.kind == ObjectKind::Flow).filter_map(|change| {
        Some(FlowChange::new(catalogue.find(change.kind, &change.name)?, change.body.as_deref()))
    });
    flows.collect()
}

/// Marks large values for storage outside the log.
fn mark_large_values(mut proposal: Proposal) -> Proposal {
    proposal.change_set = proposal.change_set.with_large_values_as_blobs();
    proposal
}

/// Returns whether a change can affect the tests of rules and flows, so that they must run.
fn affects_tests(change: &Change) -> bool {
    change.object_type().properties().compiled_into == CompiledInto::Flows
        || starts_rollout(change)
        || change.kind == ObjectKind::Learning
}

/// Waits for the turn of a dry run or a trial that compiles flows. A proposal never waits, because an
/// emergency may require it.
async fn take_turn(changes: &[Change]) -> Option<SemaphorePermit<'static>> {
    if changes.iter().any(affects_tests) {
        verdict_supervision::spawn::take_turn().await
    } else {
        None
    }
}

/// Checks a proposal on a blocking thread. The log's dry run compiles too.
fn check_proposal(
    core: &RuntimeCore,
    proposal: Proposal,
) -> Result<(DryRun, CheckReport, Activation), RuntimeError> {
    let Proposal { change_set, author } = proposal;
    let dry = core.log.dry_run(change_set.clone(), author).map_err(ProposeError::Refused)?;
    if dry.repeated.is_some() {
        // The change is applied already. A retry gets the same response, whatever a check finds
        // now.
        return Ok((dry, CheckReport::default(), Activation::default()));
    }
    if is_withdrawal(&change_set.changes) {
        // No test and no node may keep traffic on a bad challenger.
        return Ok((dry, CheckReport::default(), Activation::default()));
    }
    let (report, activation) = check_change(core, change_set);
    if report.is_clean() {
        Ok((dry, report, activation))
    } else {
        Err(RuntimeError::Check(Box::new(report)))
    }
}

/// Checks the resulting catalogue, and that this node can load every added model. Also returns the
/// models that the change set activates.
fn check_change(core: &RuntimeCore, change_set: ChangeSet) -> (CheckReport, Activation) {
    let change_set = match change_set.normalised() {
        Ok(change_set) => change_set,
        Err(_) => return (CheckReport::default(), Activation::default()),
    };
    let catalogue = core.log.catalogue();
    let objects = CatalogueObjects::from(&*catalogue).changed(&change_set.changes);
    let serving = core.serving.state();
    let tested = change_set.changes.iter().any(affects_tests);
    // A patch changes no flow, and no test of a rule may hold up a block.
    let is_only_patches = change_set.changes.iter().all(|change| change.op == Op::Patch);
    let options = CompileOptions { limits: core.options.limits, check: tested && !is_only_patches };
    let compilation = compile(&objects, Some(&serving), options);
    let mut report = compilation.report;
    report.findings.extend(withdrawn_challengers(&catalogue, &change_set));
    if change_set.restores.is_none() {
        let put = change_set.changes.iter().filter(|change| change.op != Op::Delete);
        let put: Vec<ObjectId> = put.filter_map(|change| change.object().ok()).collect();
        report.refuse(&put);
        report.findings.extend(plans::unfinishable_plans(core, &catalogue, &change_set, &put));
        report.findings.extend(tested_rules::find(&catalogue, &change_set.changes));
        report.findings.extend(watches::forced_watch(&change_set));
        let list_key = ListKey::new(core.log.unit_key());
        report.findings.extend(find_foreign_hashes(list_key, &catalogue, &change_set.changes));
        report.findings.extend(watches::ended_watches(&catalogue, &change_set, &put));
        if let Some(state) = &compilation.state {
            report.findings.extend(region_findings(state, &core.placement(), &put));
        }
    }
    if !report.faults.is_empty() {
        return (report, Activation::default());
    }
    report.faults.extend(load_models(core, &change_set.changes));
    let models = activated_models(&objects, &change_set.changes);
    let activation = Activation::new(models, compilation.state.as_ref(), &serving);
    if let Some(state) = compilation.state.filter(|_| tested && report.faults.is_empty()) {
        add_switches_to_shadow(&mut report, &state, &serving, &change_set.changes);
        report.findings.extend(outside::dropped_duties(core, &state, &serving));
        report.findings.extend(managed_lists::find(&catalogue, &change_set, &state, &serving));
        report.findings.extend(young_windows(core, &state, &serving));
        // A rollback restores a state that passed its tests, and an emergency may require it.
        if change_set.restores.is_none() {
            report.faults.extend(state.flipped_risks(&serving));
            report.faults.extend(outside::shrinking_lists(
                &change_set.changes,
                &catalogue,
                &serving,
            ));
            report.faults.extend(outside::future_editions(&change_set.changes, &objects, &serving));
            report.faults.extend(outside::unusable_valkey(core, &state, &serving));
            let models = NodeModels(&core.inference);
            report.flow_tests = run_flow_tests(&state, Some(&serving), &models);
            let ids: Vec<_> = change_set.changes.iter().filter_map(|it| it.object().ok()).collect();
            report.faults.extend(check_rollouts(&state, &ids, &models));
        }
    }
    if change_set.restores.is_none() && report.faults.is_empty() {
        report.faults = check_ways_back(&catalogue, &serving, &change_set.changes);
        report.faults.extend(crate::learning::checks::check(&catalogue, &change_set));
    }
    failing_tests::excuse(core, &change_set, &objects, &mut report);
    (report, activation)
}

/// Puts the warnings about switches to shadow mode first, so that no limit on findings hides them.
fn add_switches_to_shadow(
    report: &mut CheckReport,
    state: &ServingState,
    serving: &ServingState,
    changes: &[Change],
) {
    let changed: Vec<_> = changes.iter().filter_map(|change| change.object().ok()).collect();
    for switch in state.switches_to_shadow(serving, &changed) {
        // It replaces the flow's own finding about its mode.
        report.findings.retain(|known| known.object != switch.object || known.path != switch.path);
        report.findings.insert(0, switch);
    }
}

/// Returns a finding for each withdrawn challenger that a change set brings back.
fn withdrawn_challengers(catalogue: &Catalogue, change_set: &ChangeSet) -> Vec<ObjectFinding> {
    let advice = match change_set.restores {
        Some(_) => format!("if you do not want that, restore revision {}", catalogue.revision()),
        None => "correct it, or try it in a new rollout".to_owned(),
    };
    let describe = |(key, object)| {
        let message = format!(
            "all units get the challenger that the rollout {key} withdrew, without guardrails: \
             {advice}"
        );
        ObjectFinding::new(object, "withdrawn_challenger", String::new(), message)
    };

    // The earlier promotions of a model have the same objects as the withdrawn one.
    let mut restored = restored_challengers(catalogue, change_set);
    restored.retain(|key, _| !watches::is_promoted(catalogue, key));
    restored.into_iter().map(describe).collect()
}

/// Loads every model that the changes add. Returns a fault for each that cannot be loaded here.
fn load_models(core: &RuntimeCore, changes: &[Change]) -> Vec<ObjectFault> {
    let mut faults = Vec::new();
    for change in changes.iter().filter(|change| change.op == Op::Put) {
        let (ObjectKind::Model, Ok(object), Some(body)) =
            (change.kind, change.object(), &change.body)
        else {
            continue;
        };
        let Ok(model) = ModelObject::from_text(body) else { continue };
        let hash: Arc<str> = model.content_hash.into();
        match core.inference.warm(&hash) {
            Ok(()) => {
                core.staging.record_result(
                    &hash,
                    Ok(verdict_supervision::clock::now().0),
                    std::time::Instant::now(),
                );
            }
            Err(error) => {
                let message = format!(
                    "the model cannot be loaded on this node: {error}; put its folder into the store first"
                );
                let fault = Fault::new(Code::ModelNotFound, "content_hash", message);
                faults.push(ObjectFault { object, fault });
            }
        }
    }
    faults
}

/// Returns findings about windows that a change adds to flows with decisions on this node.
fn young_windows(
    core: &RuntimeCore,
    state: &ServingState,
    serving: &ServingState,
) -> Vec<ObjectFinding> {
    let mut findings = Vec::new();
    for (name, served) in state.flows.iter() {
        let is_unchanged =
            serving.flows.get(name).is_some_and(|before| Arc::ptr_eq(before, served));
        let Ok(object) = ObjectName::new(ObjectKind::Flow, name.as_str()) else { continue };
        let young = if is_unchanged {
            Vec::new()
        } else {
            core.windows.report().findings(&served.flow, serving)
        };
        for message in young {
            let object = ObjectId { kind: ObjectKind::Flow, name: object.clone() };
            findings.push(ObjectFinding::new(object, "windows_partial", "rules".into(), message));
        }
    }
    findings
}

/// Scorer for flow tests and backtests that uses this node's models.
pub struct NodeModels<'a>(pub(super) &'a Inference);

impl TestScorer for NodeModels<'_> {
    fn score(&self, call: &ModelCall) -> Result<ModelScores, String> {
        let scored = self.0.score_now(&call.content_hash, &call.row);
        scored.map_err(|error| error.to_string())
    }
}

/// Returns the key of the rollout that the changes move towards its promotion, also by `force`.
fn advanced_rollout(changes: &[Change]) -> Option<String> {
    let (key, state) = written_state(changes)?;
    let is_forward = matches!(state.last.action, RolloutAction::Advance | RolloutAction::Force)
        && state.phase != RolloutPhase::RollingBack
        && !state.phase.is_terminal();
    is_forward.then(|| key.to_owned())
}

/// Returns the models that the challenger of a rollout activates, and their regions.
fn activation_of_challenger(core: &RuntimeCore, key: &str) -> Activation {
    let catalogue = core.log.catalogue();
    let changes = overlay(&catalogue, key).unwrap_or_default();
    let objects = CatalogueObjects::from(&*catalogue).changed(&changes);
    let (models, serving) = (activated_models(&objects, &changes), core.serving.state());
    if serving.flows.values().all(|served| served.flow.definition().regions.is_empty()) {
        return Activation::new(models, None, &serving);
    }
    let options = CompileOptions { limits: core.options.limits, check: false };
    Activation::new(models, compile(&objects, Some(&serving), options).state.as_ref(), &serving)
}

/// Returns the content hashes of models that changes add, or to which they move an alias or a flow.
fn activated_models(objects: &CatalogueObjects, changes: &[Change]) -> Vec<String> {
    let mut names = BTreeSet::new();
    for change in changes.iter().filter(|change| change.op == Op::Put) {
        if change.kind == ObjectKind::Model {
            names.insert(change.name.clone());
        }
        let body = change.body.as_deref().unwrap_or_default();
        let references = change.object_type().references_in_text(body, &|_, _| BTreeSet::new());
        let models =
            references.into_iter().filter(|found| found.kinds.contains(&ObjectKind::Model));
        names.extend(models.map(|found| found.name));
    }
    let read_value = |kind, name: &str| {
        let name = ObjectName::new(kind, name).ok()?;
        let object = objects.objects.get(&ObjectId { kind, name })?;
        serde_json::from_slice::<serde_json::Value>(&object.body).ok()
    };
    let text = |body: &serde_json::Value, key: &str| body[key].as_str().map(str::to_owned);
    let hashes = names.iter().filter_map(|name| {
        let target = read_value(ObjectKind::Alias, name).and_then(|alias| text(&alias, "model"));
        let model = read_value(ObjectKind::Model, target.as_deref().unwrap_or(name))?;
        text(&model, "content_hash")
    });
    hashes.collect::<BTreeSet<_>>().into_iter().collect()
}

impl From<ChangeRejected> for RuntimeError {
    fn from(refused: ChangeRejected) -> Self {
        Self::Change(ProposeError::Refused(refused))
    }
}
