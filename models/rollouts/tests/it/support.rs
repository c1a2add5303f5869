//! Traffic without randomness, and the verbs of people.

use serde_json::{Value as Json, json};
use verdict_config::definition::{RolloutAction, Transition};
use verdict_rollouts::WaitKind;
use verdict_rollouts::evidence::{Arm, Sample};

use crate::cluster::{Cluster, MINUTE_MS};

/// The default shortest time of a step.
pub const STEP_MS: i64 = 10 * MINUTE_MS;
/// The default longest time of a step.
pub const WEEK_MS: i64 = 7 * 24 * 60 * MINUTE_MS;

/// Starts a rollout on three nodes, by default with steps of 5, 25 and 50 percent.
pub fn canary(mut fields: Json) -> Cluster {
    let steps = [5, 25, 50].map(|share| json!({"share": share, "samples_min": 100}));
    fields.as_object_mut().unwrap().entry("steps").or_insert(json!(steps));
    Cluster::started(fields, 3)
}

/// Makes the first label positive, with the same Brier score as the others.
pub fn healthy(number: usize, sample: &mut Sample) {
    if number == 0 {
        (sample.score, sample.label) = (Some(0.9), Some(true));
    }
}

pub fn failing(_: usize, sample: &mut Sample) {
    sample.failed = sample.arm == Arm::Canary;
}

pub fn inaccurate(_: usize, sample: &mut Sample) {
    sample.score = Some(if sample.arm == Arm::Canary { 0.6 } else { 0.1 });
}

impl Cluster {
    /// Sends decisions to both arms. Groups and nodes take turns by the decision's number.
    pub fn send(&mut self, decisions: usize, edit: impl Fn(usize, &mut Sample)) {
        for number in 0..decisions {
            for arm in [Arm::Canary, Arm::Control] {
                let (group, score, label) = (number as u8, Some(0.1), Some(false));
                let mut sample = Sample { arm, group, score, label, ..Sample::default() };
                edit(number, &mut sample);
                self.count(number % self.evidence.nodes.len(), sample);
            }
        }
    }

    pub fn pass_steps(&mut self, steps: usize) {
        for _ in 0..steps {
            self.send(100, healthy);
            assert_eq!(self.waits(STEP_MS), []);
        }
    }

    /// Lets time pass, applies the verdict, and returns the kinds of its waits.
    pub fn waits(&mut self, elapsed_ms: i64) -> Vec<WaitKind> {
        self.tick(elapsed_ms).waits().iter().map(|wait| wait.kind).collect()
    }

    pub fn verb(&self, action: RolloutAction) -> Transition {
        Transition { by: "grace".into(), ..Transition::automatic(action, "by hand", self.now) }
    }

    /// Applies a second releaser's verb, if the state allows it.
    pub fn operate(&mut self, action: RolloutAction) {
        if let Ok(next) = self.state.after(&self.definition, self.verb(action)) {
            self.state = next;
        }
    }

    /// Returns the percentage of units for which the challenger decides.
    pub fn exposure(&self) -> u32 {
        let split = self.state.traffic.as_ref().filter(|traffic| !traffic.shadow);
        let share = split.map_or(0, |traffic| traffic.share.positions() / 1_000);
        if self.state.phase.is_promoted() { 100 } else { share }
    }
}
