//! A cluster without processes: the real controller, successor function and account.

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::definition::{Automation, RolloutDefinition, RolloutGuardrail, RolloutState};
use verdict_config::kinds::Kind;
use verdict_rollouts::evidence::{Check, Evidence, NodeEvidence, Sample};
use verdict_rollouts::{Rollout, StepVerdict, step};

pub const MINUTE_MS: i64 = 60_000;

#[derive(Debug, Clone)]
pub struct Cluster {
    pub definition: RolloutDefinition,
    pub guardrails: Vec<RolloutGuardrail>,
    pub state: RolloutState,
    pub evidence: Evidence,
    pub automation: Automation,
    pub now: TimestampMs,
}

impl Cluster {
    /// Registers the rollout of a model in a flow with labels, on a Thursday at 00:00 UTC.
    pub fn registered(fields: Json, nodes: u64) -> Self {
        let mut value =
            json!({"rollout": "risk", "flow": "payment", "aliases": {"risk": "risk-2"}});
        value.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let definition = RolloutDefinition::parse("risk", &value).unwrap();
        let nodes =
            (1..=nodes).map(|node_id| NodeEvidence { node_id, ..Default::default() }).collect();
        let now = TimestampMs(0);
        let state =
            RolloutState { has_label: true, ..RolloutState::begin(&definition, 7, "ada", now) };
        Self {
            guardrails: definition.guardrails(&state).into_owned(),
            state,
            evidence: Evidence {
                nodes,
                readiness: Check::Passed,
                suite: Check::Passed,
                ..Default::default()
            },
            automation: Automation::default(),
            definition,
            now,
        }
    }

    /// Runs the controller up to the first step.
    pub fn started(fields: Json, nodes: u64) -> Self {
        let mut cluster = Self::registered(fields, nodes);
        while cluster.state.phase.is_preparing() {
            assert_eq!(cluster.tick(0).waits(), []);
        }
        cluster
    }

    pub fn rollout(&self) -> Rollout<'_> {
        Rollout { definition: &self.definition, guardrails: &self.guardrails, state: &self.state }
    }

    /// Counts a decision of the current epoch on the node at this position.
    pub fn count(&mut self, node: usize, sample: Sample) {
        let sample = Sample { epoch: self.state.epoch, ..sample };
        self.evidence.nodes[node].tally.add(&self.guardrails, &sample);
    }

    /// Lets time pass, and applies the controller's verdict.
    pub fn tick(&mut self, elapsed_ms: i64) -> StepVerdict {
        self.now.0 += elapsed_ms;
        let (limits, automation) = (&mut self.evidence.limits, &self.automation);
        limits.cool_down_until = automation.cool_down_until(&self.definition);
        limits.spent_budget =
            (automation.budget_left(self.now) == 0).then_some(automation.policy.actions_per_day);
        let verdict = step(&self.rollout(), &self.evidence, self.now);
        self.evidence.was_clear = verdict.clears_suspicion();
        if let Some(transition) = verdict.transition(self.now) {
            let next = self.state.after(&self.definition, transition).unwrap();
            self.automation.account.record(&self.definition, Some(self.state.phase), &next);
            self.state = next;
        }
        verdict
    }
}
