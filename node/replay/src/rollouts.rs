//! The rollouts of a replay: the node's tallies, and the steps of the leader's controller.

use std::collections::BTreeMap;

use verdict_actors::rollouts::tallies::{Maturity, samples_of};
use verdict_automation::rollouts::catalogue_evidence;
use verdict_config::definition::{
    ROLLOUT_AUTHOR, RollbackStrategy, RolloutAction, RolloutDefinition, RolloutGuardrail,
    RolloutPhase, RolloutState, Transition,
};
use verdict_config::time::HOUR_MS;
use verdict_config::{Fault, ObjectKind};
use verdict_consensus::rollouts::{begin, plan, read};
use verdict_journal::RolloutSample;
use verdict_rollouts::evidence::{Check, Evidence, NodeEvidence, Tally};
use verdict_rollouts::{ReviewLoad, Rollout, Wait, WaitKind, find_late_harm, review_load, step};

use crate::cluster::Cluster;
use crate::labels::Known;
use crate::report::{Event, LoopReport};

/// The time between two judgements of a watch that only waits for labels.
const LABELS_INTERVAL_MS: i64 = 12 * HOUR_MS;

#[derive(Default)]
pub(crate) struct Rollouts {
    /// The live runs, by the revision that put their rollout.
    runs: BTreeMap<u64, Run>,
    /// The revision at the last round.
    revision: u64,
}

struct Run {
    definition: RolloutDefinition,
    state: RolloutState,
    guardrails: Vec<RolloutGuardrail>,
    tally: Tally,
    was_clear: bool,
    waits: Vec<Wait>,
    /// The kinds of waits that the timeline has for the present state.
    reported: Vec<WaitKind>,
    /// The alerts that the timeline has.
    alerts: Vec<&'static str>,
}

impl Rollouts {
    /// Counts a sample with its label, in place of the label that it had before.
    pub fn count(&mut self, stored: &RolloutSample, before: Option<&Known>, after: &Known) {
        let Some(run) = self.runs.values_mut().find(|run| run.state.run == stored.run) else {
            return;
        };
        let counts_young = run.definition.judges_model(&run.state);
        let measure = |known: &Known| {
            let maturity = Maturity { is_mature: known.is_mature, counts_young };
            samples_of(stored, Some(&known.reading), maturity).into_iter().flatten()
        };

        for sample in measure(after) {
            run.tally.add(&run.guardrails, &sample);
        }
        for sample in before.into_iter().flat_map(measure) {
            run.tally.remove(&run.guardrails, &sample);
        }
    }

    /// Begins new rollouts, and takes the next step of each live one.
    pub fn control(&mut self, cluster: &mut Cluster, report: &mut LoopReport) -> Result<(), Fault> {
        let catalogue = cluster.catalogue.clone();
        let revision = std::mem::replace(&mut self.revision, catalogue.revision());

        for object in catalogue.of_kind(ObjectKind::Rollout).filter(|put| put.revision > revision) {
            if let Some(rollout) = read(&catalogue, object.id.name.as_str()) {
                self.runs.insert(object.revision, Run::begin(rollout.definition, cluster, report)?);
            }
        }

        for run in self.runs.values_mut() {
            run.control(cluster, report)?;
        }
        self.runs.retain(|_, run| !run.state.phase.is_terminal());
        Ok(())
    }

    /// Describes the rollouts that have not promoted their challenger yet.
    pub fn describe_waits(&self) -> impl Iterator<Item = String> {
        self.runs.values().filter(|run| !run.state.phase.is_promoted()).map(|run| {
            let waits: Vec<_> = run.waits.iter().map(|wait| wait.detail.as_str()).collect();
            format!("At the end, the rollout {} waits: {}.", run.key(), waits.join("; "))
        })
    }
}

impl Run {
    fn begin(
        definition: RolloutDefinition,
        cluster: &mut Cluster,
        report: &mut LoopReport,
    ) -> Result<Self, Fault> {
        let state = begin(&cluster.catalogue, &definition.rollout, cluster.now)?;
        let mut run = Self {
            guardrails: definition.guardrails(&state).into_owned(),
            definition,
            state: state.clone(),
            tally: Tally::default(),
            was_clear: false,
            waits: Vec::new(),
            reported: Vec::new(),
            alerts: Vec::new(),
        };
        run.commit(state, cluster, report)?;
        Ok(run)
    }

    fn key(&self) -> &str {
        &self.definition.rollout
    }

    fn control(&mut self, cluster: &mut Cluster, report: &mut LoopReport) -> Result<(), Fault> {
        let now = cluster.now;
        if self.state.awaits_labels() && now.0 % LABELS_INTERVAL_MS != 0 {
            return Ok(());
        }

        let Self { definition, state, guardrails, .. } = &*self;
        let tally = self.tally.compacted(state.evidence_from, state.epoch);
        let evidence = Evidence {
            nodes: vec![NodeEvidence { node_id: 1, tally, ..NodeEvidence::default() }],
            readiness: Check::Passed,
            suite: Check::Passed,
            was_clear: self.was_clear,
            ..catalogue_evidence(&cluster.catalogue, definition, state, now)
        };

        let rollout = Rollout { definition, guardrails, state };
        let verdict = step(&rollout, &evidence, now);

        let doubled = match review_load(&rollout, &evidence) {
            ReviewLoad::Doubled(summary) => Some(summary),
            ReviewLoad::Usual | ReviewLoad::Unknown => None,
        };
        let late_harm = find_late_harm(&rollout, &evidence);
        for (name, summary) in
            [("rollout_reviews_doubled", doubled), ("rollout_late_harm", late_harm)]
        {
            if let Some(summary) = summary.filter(|_| !self.alerts.contains(&name)) {
                self.alerts.push(name);
                let reason = format!("{}: {summary}", self.key());
                report.add_event(Event::new(now, "alert", name, "firing", &reason));
            }
        }

        self.was_clear = verdict.clears_suspicion();
        self.waits = verdict.waits().to_vec();
        for wait in verdict.waits() {
            let is_usual = matches!(wait.kind, WaitKind::Time | WaitKind::Samples);
            if !is_usual && !self.reported.contains(&wait.kind) {
                self.reported.push(wait.kind);
                report.add_event(Event::new(now, "rollout", self.key(), "waits", &wait.detail));
            }
        }

        let Some(transition) = verdict.transition(now) else { return Ok(()) };
        self.take(transition.clone(), cluster, report)
            .or_else(|fault| self.take(replace_refused(transition, &fault), cluster, report))
    }

    fn take(
        &mut self,
        transition: Transition,
        cluster: &mut Cluster,
        report: &mut LoopReport,
    ) -> Result<(), Fault> {
        let next = self.state.after(&self.definition, transition)?;
        self.commit(next, cluster, report)
    }

    fn commit(
        &mut self,
        next: RolloutState,
        cluster: &mut Cluster,
        report: &mut LoopReport,
    ) -> Result<(), Fault> {
        cluster.commit(plan(&cluster.catalogue, self.key(), next.clone())?, ROLLOUT_AUTHOR)?;
        // The plan has completed the state.
        let next =
            read(&cluster.catalogue, self.key()).and_then(|rollout| rollout.state).unwrap_or(next);

        let state = match next.phase {
            _ if next.last.action == RolloutAction::Freeze => "frozen",
            phase if phase.is_promoted() && !self.state.phase.is_promoted() => "promoted",
            RolloutPhase::Champion => "watched",
            phase => phase.as_str(),
        };
        let mut event = Event::new(cluster.now, "rollout", self.key(), state, &next.last.reason);
        if let Some(traffic) = next.traffic.as_ref().filter(|traffic| !traffic.shadow) {
            event.reason +=
                &format!("; the challenger gets {} %", serde_json::json!(traffic.share));
        }
        if !next.phase.is_preparing() {
            report.add_event(event);
        }

        self.state = next;
        self.reported.clear();
        Ok(())
    }
}

/// Returns the transition in place of one that the catalogue refuses.
fn replace_refused(refused: Transition, fault: &Fault) -> Transition {
    if !refused.action.is_withdrawal() {
        let reason = format!("the step fails the check of the catalogue: {:.400}", fault.message);
        return Transition::automatic(RolloutAction::Fail, reason, refused.at);
    }

    let strategy = Some(RollbackStrategy::Immediate);
    Transition { action: RolloutAction::Rollback, strategy, segment: None, region: None, ..refused }
}
