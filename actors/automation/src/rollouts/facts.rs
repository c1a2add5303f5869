//! The step from the reports of nodes and the catalogue to the controller's verdict.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{OptionFuture, join};
use verdict_actors::Handle;
use verdict_actors::placement::{Placement, Progress, ReadinessQuorum, regions_of_flow};
use verdict_actors::suites::{SuiteGate, gate};
use verdict_compiler::rollouts::health::OverlayStatus;
use verdict_config::definition::{
    FlowDefinition, RolloutDefinition, RolloutGuardrail, RolloutMode, RolloutPhase, RolloutState,
    allows_region,
};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::learning::{is_paused, read_job};
use verdict_consensus::rollouts::{
    Rollout, count_successors, label_delay, obsolete, read_automation,
};
use verdict_consensus::{Catalogue, Log};
use verdict_rollouts::evidence::{Check, Evidence, ExperimentEvidence, Limits};
use verdict_rollouts::{
    ReviewLoad, StepVerdict, Wait, WaitKind, find_late_harm, review_load, step, wanted_reviews,
};
use verdict_supervision::clock;

use crate::Automation;
use crate::rollouts::evidence::NodeReport;

/// The time after which a node without a response counts as silent.
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// A run that has not ended, at one revision of its state.
pub(crate) struct LiveRun {
    pub definition: RolloutDefinition,
    pub state: RolloutState,
    pub state_revision: u64,
    guardrails: Vec<RolloutGuardrail>,
}

/// What the members have reported about a run.
#[derive(Clone, Default)]
pub(crate) struct Reports {
    pub nodes: BTreeMap<u64, NodeReport>,
    pub experiment: Option<ExperimentEvidence>,
}

/// A verdict with its inputs.
pub(crate) struct Judgement {
    pub evidence: Evidence,
    pub verdict: StepVerdict,
    /// The reason of the rollback that a freeze prevents.
    pub frozen_harm: Option<String>,
    /// The proven harm of a version that a later promotion has replaced.
    pub late_harm: Option<String>,
    /// Whether the challenger has a model, and no suite tests it.
    pub lacks_suite: bool,
    pub reviews: ReviewLoad,
    /// The decisions with changed classes that reviewers must classify.
    pub wanted_reviews: Vec<u128>,
    pub now: TimestampMs,
}

/// Returns the evidence that follows from the catalogue alone. Nodes, readiness and suite are missing.
#[must_use]
pub fn catalogue_evidence(
    catalogue: &Catalogue,
    definition: &RolloutDefinition,
    state: &RolloutState,
    now: TimestampMs,
) -> Evidence {
    let automation = read_automation(catalogue);
    let job = state.phase.advances_traffic().then(|| read_job(catalogue, &definition.rollout));
    let limits = Limits {
        frozen: automation.is_frozen(),
        is_learning_paused: job
            .flatten()
            .is_some_and(|job| is_paused(catalogue, &job.definition.learning)),
        spent_budget: (automation.budget_left(now) == 0)
            .then_some(automation.policy.actions_per_day),
        cool_down_until: automation.cool_down_until(definition),
    };

    Evidence {
        obsolete: obsolete(catalogue, definition, state),
        successors: count_successors(catalogue, state),
        label_delay: label_delay(catalogue, definition),
        queue: find_queue(catalogue, definition),
        limits,
        ..Evidence::default()
    }
}

fn find_queue(catalogue: &Catalogue, definition: &RolloutDefinition) -> Option<String> {
    let object = catalogue.find(ObjectKind::Flow, definition.flow.as_deref()?)?;
    let flow: FlowDefinition = object.parse().ok()?;
    flow.queue().map(str::to_owned)
}

impl LiveRun {
    pub fn new(rollout: &Rollout) -> Option<Self> {
        let (state, definition) = (rollout.live_state()?.clone(), rollout.definition.clone());
        let guardrails = definition.guardrails(&state).into_owned();
        Some(Self { definition, state, state_revision: rollout.state_revision, guardrails })
    }

    pub fn key(&self) -> &str {
        &self.definition.rollout
    }

    /// Returns the run as the pure controller reads it.
    pub fn view(&self) -> verdict_rollouts::Rollout<'_> {
        let Self { definition, state, guardrails, .. } = self;
        verdict_rollouts::Rollout { definition, guardrails, state }
    }

    /// Asks all members, and waits for each response or its timeout.
    pub async fn gather(&self, cluster: &Automation, runtime: &Handle) -> Reports {
        let nodes = cluster.gather_rollout(runtime, self.key(), &self.state, REPORT_TIMEOUT);
        let ramp = self.definition.experiment.as_ref().map(|key| cluster.gather_ramp(runtime, key));
        let (gathered, experiment) = join(nodes, OptionFuture::from(ramp)).await;
        let nodes = gathered.nodes.into_iter().map(|node| (node.evidence.node_id, node));
        Reports { nodes: nodes.collect(), experiment }
    }

    /// Judges reports against the newest catalogue. It belongs on a blocking thread.
    pub fn judge(&self, cluster: &Automation, mut reports: Reports, was_clear: bool) -> Judgement {
        let (catalogue, placement) = (cluster.log().catalogue(), cluster.placement());
        // Members that do not serve the flow have no evidence, and must not hold the rollout.
        let flow = self.definition.flow.as_ref();
        let regions = flow.and_then(|flow| regions_of_flow(&catalogue, flow)).unwrap_or_default();
        let serving = placement.serving(&regions);
        reports.nodes.retain(|node_id, _| regions.is_empty() || serving.contains(node_id));
        let now = clock::now();
        let suite = gate(&catalogue, self.key());
        let lacks_suite = matches!(suite, SuiteGate::NoSuite) && self.has_model();
        let members = serving.iter().copied();
        let evidence = Evidence {
            silent: members.filter(|node_id| !reports.nodes.contains_key(node_id)).collect(),
            readiness: self.readiness(&placement, &regions, &reports),
            suite: match suite {
                SuiteGate::NoSuite | SuiteGate::Passed => Check::Passed,
                SuiteGate::Pending(detail) => Check::Pending(detail),
                SuiteGate::Failed(detail) => Check::Failed(detail),
            },
            nodes: reports.nodes.into_values().map(|node| node.evidence).collect(),
            experiment: reports.experiment,
            was_clear,
            ..catalogue_evidence(&catalogue, &self.definition, &self.state, now)
        };
        let mut verdict = step(&self.view(), &evidence, now);
        if matches!(verdict, StepVerdict::Advance(_)) && !cluster.log().trusts_clock() {
            let detail = format!("the clock of node {} is not confirmed", cluster.node_id());
            verdict = StepVerdict::Hold { waits: vec![Wait { kind: WaitKind::Time, detail }] };
        }
        let frozen_harm = self.find_frozen_harm(&evidence, now);
        let reviews = review_load(&self.view(), &evidence);
        let late_harm = find_late_harm(&self.view(), &evidence);
        let wanted_reviews = wanted_reviews(&self.view(), &evidence);
        Judgement {
            evidence,
            verdict,
            frozen_harm,
            late_harm,
            lacks_suite,
            reviews,
            wanted_reviews,
            now,
        }
    }

    pub fn has_model(&self) -> bool {
        self.state.bases.keys().any(|id| id.starts_with("model/"))
    }

    fn find_frozen_harm(&self, evidence: &Evidence, now: TimestampMs) -> Option<String> {
        if !evidence.limits.frozen && self.state.mode != RolloutMode::Frozen {
            return None;
        }
        let state = &RolloutState { mode: RolloutMode::Paused, ..self.state.clone() };
        let evidence = Evidence { limits: Limits::default(), ..evidence.clone() };
        match step(&verdict_rollouts::Rollout { state, ..self.view() }, &evidence, now) {
            StepVerdict::Rollback { cause, .. } => Some(cause.reason),
            _ if state.phase == RolloutPhase::RollingBack => {
                Some("the rollback is incomplete".into())
            }
            _ => None,
        }
    }

    /// A failure on a minority may be a fault of these nodes, so it only holds the rollout.
    fn readiness(&self, placement: &Placement, regions: &[String], reports: &Reports) -> Check {
        let overlay = |node_id: u64| -> Option<&OverlayStatus> {
            reports.nodes.get(&node_id)?.overlay.as_ref().filter(|it| it.run == self.state.run)
        };
        let progress = |node_id| match overlay(node_id) {
            Some(overlay) if overlay.ready => Progress::Ready,
            _ if reports.nodes.contains_key(&node_id) => Progress::Behind,
            _ => Progress::Away,
        };
        if self.definition.experiment.is_some()
            || placement.is_ready_in(regions, ReadinessQuorum::EveryLiveNode, progress)
        {
            return Check::Passed;
        }
        let failure = |node_id| overlay(node_id)?.failure.as_deref();
        let serving = placement.members().iter().filter(|it| allows_region(regions, &it.region));
        let voters = serving.clone().filter(|member| member.voter);
        let failures: Vec<&str> = voters.clone().filter_map(|it| failure(it.node_id)).collect();
        if let Some(reason) = failures.get(voters.count() / 2) {
            return Check::Failed((*reason).to_owned());
        }
        let describe = |node_id| match (progress(node_id), failure(node_id)) {
            (Progress::Ready, _) => None,
            (Progress::Away, _) => Some(format!("node {node_id} does not respond")),
            (_, Some(reason)) => Some(format!("node {node_id} failed: {reason}")),
            (_, None) => Some(format!("node {node_id} is loading")),
        };
        let unready = serving.filter_map(|member| describe(member.node_id));
        Check::Pending(unready.collect::<Vec<_>>().join(", "))
    }
}
