//! Reports about rollouts. Any node computes them, also without a leader.

use std::sync::Arc;

use verdict_actors::Handle;
use verdict_api::{
    RolloutEvent, RolloutHistory, RolloutList, RolloutNode, RolloutReport, RolloutSummary,
    ShadowComparison,
};
use verdict_cluster::ClusterError;
use verdict_cluster::keys::Caller;
use verdict_config::definition::{Measure, RolloutDefinition, RolloutPhase, RolloutState};
use verdict_config::{FromText, ObjectKind};
use verdict_consensus::rollouts::{Rollout, is_frozen, read, read_all, read_automation};
use verdict_consensus::{Catalogue, HistoryEntry, HistoryQuery};
use verdict_rollouts::evidence::Counts;
use verdict_rollouts::{Wait, WaitKind, findings};
use verdict_supervision::clock;

use super::facts::{LiveRun, Reports};
use super::{alerts, compute};
use crate::Automation;

/// The most entries of the history that a timeline reads, and that the list of ends reads.
const TIMELINE_MAX: usize = 200;
const HISTORY_MAX: usize = 1_000;

/// Lists the rollouts that a caller may see.
///
/// # Errors
/// The work panicked.
pub async fn list(catalogue: Arc<Catalogue>, caller: Caller) -> Result<RolloutList, ClusterError> {
    compute(move || {
        let visible =
            read_all(&catalogue).filter(|it| caller.may_read_flow(it.definition.flow.as_deref()));
        let automation = read_automation(&catalogue);
        RolloutList {
            rollouts: visible.map(|rollout| summarise(&rollout)).collect(),
            frozen: automation.is_frozen(),
            budget_left: automation.budget_left(clock::now()),
        }
    })
    .await
}

/// Lists the recent ends and rollbacks of all rollouts, with the statistics of the account.
///
/// # Errors
/// The work panicked.
pub async fn history(catalogue: Arc<Catalogue>) -> Result<RolloutHistory, ClusterError> {
    compute(move || {
        let statistics = read_automation(&catalogue).account.statistics;
        let ended = statistics.completed + statistics.rolled_back + statistics.failed;
        let events = read_states(&catalogue, None, HISTORY_MAX)
            .filter(|(_, state)| state.phase.is_terminal() || state.last.action.is_withdrawal())
            .map(|(entry, state)| RolloutEvent { evidence: None, ..to_event(&entry, state, None) });
        let success_rate = (ended > 0).then(|| statistics.completed as f64 / ended as f64);
        RolloutHistory { statistics, success_rate, events: events.collect() }
    })
    .await
}

impl Automation {
    /// Reports a rollout with its live evidence. Returns `None` if the caller sees no such rollout.
    ///
    /// # Errors
    /// The work panicked.
    pub async fn describe_rollout(
        &self,
        runtime: &Handle,
        catalogue: Arc<Catalogue>,
        key: String,
        caller: Caller,
    ) -> Result<Option<RolloutReport>, ClusterError> {
        let reading = compute(move || {
            let rollout = read(&catalogue, &key)
                .filter(|it| caller.may_read_flow(it.definition.flow.as_deref()))?;
            Some((
                describe_stored(&catalogue, &rollout),
                LiveRun::new(&rollout),
                alerts::subject(&rollout.definition),
            ))
        });
        let Some((mut report, run, subject)) = reading.await? else { return Ok(None) };
        let firing = self.firing_alerts(alerts::SCOPE).into_iter();
        let own = firing
            .filter(|alert| alert.subject == subject && alerts::Condition::is_observed(alert));
        report.warnings.extend(own.map(|alert| alert.summary));
        let Some(run) = run else { return Ok(Some(report)) };
        let experiments = Arc::clone(&runtime.serving().experiments);
        let ramped =
            run.definition.experiment.as_ref().and_then(|key| experiments.designs.get(key));
        if let Some(experiment) = ramped.map(|design| &design.experiment)
            && experiment.guardrails.is_empty()
            && (experiment.default_guardrails().next().is_none()
                || !runtime.serving().is_test_of_flow(experiment))
        {
            report
                .warnings
                .push("the experiment has no guardrail, so no harm stops the ramp".into());
        }
        let served = runtime.serving().rollouts.get(run.key()).cloned();
        let overlay = served.as_ref().and_then(|served| served.overlay.get());
        let masks = overlay.map(|overlay| overlay.masks.describe()).unwrap_or_default();
        report.warnings.extend(masks.into_iter().map(|(mask, is_total)| {
            format!(
                "{mask}, so {} count",
                if is_total { "no decisions" } else { "only the other decisions" }
            )
        }));
        let (reports, cluster) = (run.gather(self, runtime).await, self.clone());
        compute(move || Some(add_evidence(report, &run, reports, &cluster))).await
    }
}

fn summarise(rollout: &Rollout) -> RolloutSummary {
    let (definition, state) = (&rollout.definition, rollout.state.as_ref());
    let describe = |(kind, name): (ObjectKind, &str)| {
        let value = match kind {
            ObjectKind::Alias => definition.aliases.get(name).cloned(),
            ObjectKind::Flag => definition.flags.get(name).cloned(),
            ObjectKind::Flow => {
                (definition.levels.as_ref().filter(|_| definition.flow.as_deref() == Some(name)))
                    .map(|it| format!("levels {}/{}/{}", it.medium, it.high, it.critical))
            }
            _ => None,
        };
        format!("{kind}/{name}{}", value.map(|value| format!(" to {value}")).unwrap_or_default())
    };
    RolloutSummary {
        rollout: definition.rollout.clone(),
        description: definition.description.clone(),
        flow: definition.flow.clone(),
        challenger: definition.targets().into_iter().map(describe).collect(),
        draft: definition.draft,
        run: state.map(|state| state.run),
        phase: state.map(|state| state.phase),
        mode: state.map(|state| state.mode).unwrap_or_default(),
        step: state.map(|state| state.step),
        share: state.and_then(|state| share_of(state, Some(definition))).unwrap_or(0.0),
        since: state.map(|state| state.since),
        reason: state.map(|state| state.last.reason.clone()),
    }
}

/// Returns the challenger's percentage of units. That of a ramp is only in the definition.
fn share_of(state: &RolloutState, definition: Option<&RolloutDefinition>) -> Option<f64> {
    let ramp = definition.filter(|definition| definition.experiment.is_some());
    let share = match (state.phase, ramp) {
        (RolloutPhase::RolledBack | RolloutPhase::Failed, _) => return Some(0.0),
        (phase, _) if phase.is_preparing() => return Some(0.0),
        (_, Some(ramp)) => ramp.steps().get(state.step as usize)?.share,
        (phase, None) if phase.is_promoted() => return definition.map(|_| 100.0),
        _ => state.traffic.as_ref()?.share,
    };
    Some(f64::from(share.positions()) / 1_000.0)
}

fn describe_stored(catalogue: &Catalogue, rollout: &Rollout) -> RolloutReport {
    let (definition, summary) = (&rollout.definition, summarise(rollout));
    let mut timeline: Vec<_> = read_states(catalogue, Some(&definition.rollout), TIMELINE_MAX)
        .take_while(|(_, state)| Some(state.run) == summary.run)
        .map(|(entry, state)| to_event(&entry, state, Some(definition)))
        .collect();
    timeline.reverse();
    let wait = match rollout.state {
        Some(_) => None,
        None if definition.draft => Some((WaitKind::Paused, "it waits for the verb `start`")),
        None if is_frozen(catalogue) => {
            Some((WaitKind::Frozen, "all automatic actions are frozen"))
        }
        None => Some((WaitKind::Nodes, "the leader has not started it yet")),
    };
    RolloutReport {
        summary,
        steps: definition.steps().into_owned(),
        follows_traffic: rollout.state.iter().any(|state| definition.follows_traffic(state)),
        traffic: rollout.state.as_ref().and_then(|state| state.traffic.clone()),
        waits: Vec::from_iter(wait.map(|(kind, detail)| Wait { kind, detail: detail.to_owned() })),
        timeline,
        ..RolloutReport::default()
    }
}

/// Returns the retained states, newest first.
fn read_states(
    catalogue: &Catalogue,
    key: Option<&str>,
    limit: usize,
) -> impl Iterator<Item = (Arc<HistoryEntry>, RolloutState)> {
    let (kind, name) = (Some(ObjectKind::RolloutState), key.map(str::to_owned));
    let page = catalogue.history(&HistoryQuery { kind, name, limit, cursor: None });
    page.unwrap_or_default().entries.into_iter().filter_map(|entry| {
        let state = FromText::from_text(entry.after.as_ref()?.body.as_deref()?).ok()?;
        Some((entry, state))
    })
}

fn to_event(
    entry: &HistoryEntry,
    state: RolloutState,
    definition: Option<&RolloutDefinition>,
) -> RolloutEvent {
    let mut ready_nodes: Vec<u64> = entry.head.evidence.iter().map(|it| it.node_id).collect();
    ready_nodes.dedup();
    RolloutEvent {
        rollout: entry.object.name.to_string(),
        revision: entry.head.revision,
        at: entry.head.at,
        author: entry.head.author.name.clone(),
        action: state.last.action,
        phase: state.phase,
        step: state.step,
        share: share_of(&state, definition),
        elapsed_ms: entry.head.at.0.saturating_sub(state.started_at.0).max(0),
        strategy: state.last.strategy,
        segment: state.last.segment,
        region: state.last.region,
        reason: state.last.reason,
        ready_nodes,
        evidence: state.last.evidence,
    }
}

fn add_evidence(
    mut report: RolloutReport,
    run: &LiveRun,
    reports: Reports,
    cluster: &Automation,
) -> RolloutReport {
    let (state, mut total) = (&run.state, Counts::default());
    for (&node_id, node) in &reports.nodes {
        let counts = node.evidence.tally.counts(state.evidence_from..=state.epoch);
        let [canary, control] = counts.decisions.each_ref().map(|arm| arm.total().count);
        let overlay = node.overlay.clone().unwrap_or_default();
        total.merge(&counts);
        report.warnings.extend(node.warnings.iter().map(|text| format!("node {node_id}: {text}")));
        report.nodes.push(RolloutNode {
            node_id,
            region: node.evidence.region.clone(),
            revision: node.revision,
            ready: overlay.ready,
            canary,
            control,
            breaker_open_since: overlay.breaker.open_since,
            fallbacks: overlay.fallbacks,
            shadow_dropped: overlay.shadow_dropped,
        });
    }
    // Only the leader has the last verdict. The stricter level never hides a wait.
    let judgement = run.judge(cluster, reports, false);
    if judgement.lacks_suite && !state.phase.is_promoted() {
        report.warnings.push("the model has no suite, so only live traffic tests it".to_owned());
    }
    let guards = |measure| run.view().guardrails.iter().any(|it| it.measure == measure);
    let skips_declines = guards(Measure::Brier)
        || guards(Measure::Misclassification)
        || guards(Measure::FalseAlarmRate);
    let guards_declines = guards(Measure::DeclineRate) || run.definition.judges_model(state);
    if skips_declines && !guards_declines && total.declines[0] > 0 {
        let warning = "a decline without an outcome has no label, which favours a challenger that \
                       declines good customers: guard `decline_rate` as well";
        report.warnings.push(warning.to_owned());
    }
    if state.traffic.is_some() || state.awaits_labels() {
        report.guardrails = findings(&run.view(), &judgement.evidence);
    }
    report.shadow =
        state.traffic.iter().any(|traffic| traffic.shadow).then_some(ShadowComparison {
            decisions: total.disagreements.count,
            disagreements: total.disagreements.sum,
            declines: total.declines,
            reviews: total.reviews,
        });
    report.next_action = judgement.verdict.transition(judgement.now).map(|next| next.action);
    report.waits = judgement.verdict.waits().to_vec();
    report.silent_nodes = judgement.evidence.silent;
    report
}
