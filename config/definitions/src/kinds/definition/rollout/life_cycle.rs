//! The successor of a rollout's state under each transition.
//!
//! ```text
//! registered ─> distributed ─> validated ─> shadow ─> canary ─> champion ─> completed
//! any live phase ─> failed                  any phase above ─> (rolling_back ─>) rolled_back
//! ```

use std::fmt;

use indexmap::IndexMap;

use super::{
    AdvanceTo, Approval, RollbackStrategy, RolloutAction, RolloutDefinition, RolloutMode,
    RolloutPhase, RolloutState, RolloutStep, Traffic, Transition,
};
use crate::flags::Percent;
use crate::time::DurationMs;
use crate::{Code, Fault, TimestampMs};

/// The most regions that can return to the champion one by one.
const EXCLUDED_REGIONS_MAX: usize = 32;

impl RolloutPhase {
    /// Returns the phase as a value writes it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Registered => "registered",
            Self::Distributed => "distributed",
            Self::Validated => "validated",
            Self::Shadow => "shadow",
            Self::Canary => "canary",
            Self::Champion => "champion",
            Self::RollingBack => "rolling_back",
            Self::Completed => "completed",
            Self::RolledBack => "rolled_back",
            Self::Failed => "failed",
        }
    }

    /// Returns whether the run has ended.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        matches!(self, Self::Completed | Self::RolledBack | Self::Failed)
    }

    /// Returns whether the catalogue's own objects are those of the challenger.
    #[must_use]
    pub const fn is_promoted(self) -> bool {
        matches!(self, Self::Champion | Self::Completed)
    }

    /// Returns whether the first step is still to come.
    #[must_use]
    pub const fn is_preparing(self) -> bool {
        matches!(self, Self::Registered | Self::Distributed | Self::Validated)
    }

    /// Returns whether an advance from this phase gives the challenger more traffic.
    #[must_use]
    pub const fn advances_traffic(self) -> bool {
        matches!(self, Self::Validated | Self::Shadow | Self::Canary)
    }
}

impl fmt::Display for RolloutPhase {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

fn require(holds: bool, message: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(message.to_owned()) }
}

const fn is_fresh(at: TimestampMs, age: DurationMs, now: TimestampMs) -> bool {
    now.0.saturating_sub(at.0) < age.0
}

impl RolloutState {
    /// Creates the first state of a run, without the members that depend on the catalogue.
    #[must_use]
    pub fn begin(definition: &RolloutDefinition, run: u64, author: &str, now: TimestampMs) -> Self {
        Self {
            run,
            definition_hash: definition.hash(),
            author: author.to_owned(),
            started_at: now,
            since: now,
            last: Transition::automatic(RolloutAction::Start, format!("{author} put it"), now),
            ..Self::default()
        }
    }

    /// Returns whether the run is a watch beside which a later rollout may start.
    #[must_use]
    pub fn yields(&self) -> bool {
        self.is_paced && self.phase == RolloutPhase::Champion
    }

    /// Returns whether the watch has ended its comparison, and only waits for labels.
    #[must_use]
    pub fn awaits_labels(&self) -> bool {
        self.yields() && self.traffic.is_none()
    }

    /// Returns the rank among the runs of one flow. Only the highest gets the flow's decisions.
    #[must_use]
    pub fn precedence(&self) -> Option<(bool, TimestampMs)> {
        let wants_decisions = !self.phase.is_terminal() && !self.awaits_labels();
        wants_decisions.then_some((!self.yields(), self.started_at))
    }

    /// Returns the step in progress.
    #[must_use]
    pub fn current_step(&self, definition: &RolloutDefinition) -> Option<RolloutStep> {
        let is_in_step = matches!(self.phase, RolloutPhase::Shadow | RolloutPhase::Canary);
        definition.steps().get(self.step as usize).filter(|_| is_in_step).cloned()
    }

    /// Returns the step that begins next, with its position, or `None` if no step is left.
    #[must_use]
    pub fn next_step(&self, definition: &RolloutDefinition) -> Option<(u32, RolloutStep)> {
        let position = match self.phase {
            RolloutPhase::Shadow | RolloutPhase::Canary => self.step.saturating_add(1),
            phase if phase.is_preparing() => 0,
            _ => return None,
        };
        Some((position, definition.steps().get(position as usize)?.clone()))
    }

    /// Returns whether the next step asks for an approval and has none that is still valid.
    #[must_use]
    pub fn lacks_approval(&self, definition: &RolloutDefinition, now: TimestampMs) -> bool {
        let Some((position, step)) = self.next_step(definition) else { return false };
        let approval = self.approval.as_ref().filter(|approval| approval.step == position);
        step.approval.is_some_and(|age| !approval.is_some_and(|it| is_fresh(it.at, age, now)))
    }

    /// Describes why the controller may not advance, whatever the evidence says.
    #[must_use]
    pub fn obstacle(&self, definition: &RolloutDefinition, now: TimestampMs) -> Option<String> {
        self.check_advance(definition, now).err()
    }

    fn check_advance(
        &self,
        definition: &RolloutDefinition,
        now: TimestampMs,
    ) -> Result<(), String> {
        require(self.mode != RolloutMode::Paused, "the rollout is paused")?;
        require(self.mode != RolloutMode::Frozen, "the rollout is frozen")?;
        require(self.phase != RolloutPhase::RollingBack, "the rollout is rolling back")?;
        if !self.phase.advances_traffic() {
            return Ok(());
        }
        for gate in self.current_step(definition).map(|step| step.gates).unwrap_or_default() {
            let problem = match self.answers.get(&gate.name) {
                None => "has no answer",
                Some(answer) if !answer.passed => "does not pass",
                Some(answer) if !is_fresh(answer.at, gate.valid_for, now) => "needs a newer answer",
                Some(_) => continue,
            };
            return Err(format!("the gate {} {problem}", gate.name));
        }
        let is_whole =
            |it: &Traffic| it.excluded_regions.is_empty() && it.excluded_segments.is_empty();
        require(
            self.next_step(definition).is_some() || self.traffic.iter().all(is_whole),
            "a promotion would reach a segment or region that has returned to the champion",
        )?;
        require(!self.lacks_approval(definition, now), "the next step needs an approval")?;
        require(definition.is_in_window(now), "the time is outside the rollout's windows")
    }

    /// Returns the state after a transition. `bases` stays as it is, and signatures are not checked.
    ///
    /// # Errors
    /// [`Code::RolloutState`] if the state, or the author of the transition, does not allow it.
    pub fn after(
        &self,
        definition: &RolloutDefinition,
        transition: Transition,
    ) -> Result<Self, Fault> {
        let mut next = Self { last: transition, ..self.clone() };
        let applied = next.check_author().and_then(|()| next.apply_last(definition));
        applied.map_err(|problem| {
            let (key, action, phase) = (&definition.rollout, next.last.action, self.phase);
            let message = format!("`{action}` is not possible for {key} ({phase}): {problem}");
            Fault::new(Code::RolloutState, "", message)
        })?;
        Ok(next)
    }

    fn check_author(&self) -> Result<(), String> {
        use RolloutAction::{Advance, Fail, Freeze, Pause, Rollback, StepDown};
        let is_verdict = matches!(self.last.action, Advance | StepDown | Rollback | Fail);
        if self.last.is_automatic() {
            require(self.mode != RolloutMode::Frozen, "the rollout is frozen")?;
            require(is_verdict || matches!(self.last.action, Pause | Freeze), "it needs a person")
        } else {
            let message = "only the controller writes verdicts and evidence";
            require(!is_verdict && self.last.evidence.is_none(), message)
        }
    }

    fn apply_last(&mut self, definition: &RolloutDefinition) -> Result<(), String> {
        let (action, now) = (self.last.action, self.last.at);
        let is_late_abort = action == RolloutAction::Abort && self.phase.is_promoted();
        require(!self.phase.is_terminal() || is_late_abort, "the run has ended")?;
        let may_choose = action == RolloutAction::Advance && !self.phase.is_preparing();
        require(may_choose || self.last.to.is_none(), "it takes no destination")?;
        let is_author = self.last.by == self.author;
        match action {
            RolloutAction::Start => return Err("it has started already".to_owned()),
            RolloutAction::Advance => {
                self.check_advance(definition, now)?;
                match self.phase {
                    RolloutPhase::Registered => self.phase = RolloutPhase::Distributed,
                    RolloutPhase::Distributed => self.phase = RolloutPhase::Validated,
                    _ => self.advance(definition)?,
                }
            }
            RolloutAction::Force => {
                let message =
                    "the next step needs the approval of another releaser than its author";
                require(!(is_author && self.lacks_approval(definition, now)), message)?;
                self.take_step(definition);
            }
            RolloutAction::Approve => {
                let next = self.next_step(definition).filter(|(_, step)| step.approval.is_some());
                let (step, _) = next.ok_or("the next step asks for no approval")?;
                require(!is_author, "you are its author; ask another releaser")?;
                self.approval = Some(Approval { step, by: self.last.by.clone(), at: now });
            }
            RolloutAction::StepDown => self.step_down(definition, self.phase),
            RolloutAction::Rollback | RolloutAction::Abort => self.roll_back(definition)?,
            RolloutAction::Fail => self.enter(RolloutPhase::Failed, None),
            RolloutAction::Pause => self.mode = RolloutMode::Paused,
            RolloutAction::Freeze => self.mode = RolloutMode::Frozen,
            RolloutAction::Resume => {
                require(self.mode != RolloutMode::Running, "it is neither paused nor frozen")?;
                self.mode = RolloutMode::Running;
            }
            RolloutAction::Answer => self.take_answer(definition)?,
        }
        Ok(())
    }

    /// Begins an epoch. Approvals and answers belong to the traffic that their authors saw.
    fn enter(&mut self, phase: RolloutPhase, traffic: Option<Traffic>) {
        self.epoch = self.epoch.saturating_add(1);
        if phase != self.phase || self.last.action.is_withdrawal() {
            self.evidence_from = self.epoch;
        }
        if phase.is_terminal() {
            self.mode = RolloutMode::Running;
        }
        (self.phase, self.traffic, self.since) = (phase, traffic, self.last.at);
        (self.approval, self.answers) = (None, IndexMap::new());
    }

    fn advance(&mut self, definition: &RolloutDefinition) -> Result<(), String> {
        match self.last.to {
            None => self.take_step(definition),
            Some(AdvanceTo::Labels) => {
                require(self.yields() && !self.awaits_labels(), "no comparison is in progress")?;
                self.enter(RolloutPhase::Champion, None);
            }
            Some(AdvanceTo::Step(position)) => {
                let may_skip = definition.follows_traffic(self) && self.phase.advances_traffic();
                let is_ahead =
                    position > self.step && (position as usize) < definition.steps().len();
                require(may_skip && is_ahead, "only later default steps can be chosen")?;

                self.step = position - 1;
                self.take_step(definition);
            }
        }
        Ok(())
    }

    fn take_step(&mut self, definition: &RolloutDefinition) {
        match (self.phase, self.next_step(definition)) {
            (RolloutPhase::Champion, _) => self.enter(RolloutPhase::Completed, None),
            (RolloutPhase::RollingBack, _) => self.step_down(definition, self.phase),
            (_, Some((position, step))) => {
                self.step = position;
                let phase = if step.shadow { RolloutPhase::Shadow } else { RolloutPhase::Canary };
                self.enter(phase, self.traffic_of(definition, &step));
            }
            (_, None) => {
                // The share of the shadow step says how much double work the nodes can afford.
                let share = definition.steps().iter().rfind(|it| it.shadow).map(|it| it.share);
                let traffic = Traffic::new(share.unwrap_or(Percent::ALL), true);
                self.enter(
                    RolloutPhase::Champion,
                    definition.experiment.is_none().then_some(traffic),
                );
            }
        }
    }

    fn traffic_of(&self, definition: &RolloutDefinition, step: &RolloutStep) -> Option<Traffic> {
        let regions = if step.regions.is_empty() { &definition.regions } else { &step.regions };
        let (share, shadow) = (step.share, step.shadow);
        let present = self.traffic.clone().unwrap_or_else(|| Traffic::new(share, shadow));
        let traffic = Traffic { share, shadow, regions: regions.clone(), ..present };
        definition.experiment.is_none().then_some(traffic)
    }

    /// Returns to the latest canary step with a lower share, or ends the run if there is none.
    fn step_down(&mut self, definition: &RolloutDefinition, phase: RolloutPhase) {
        let steps = definition.steps();
        let is_promoted = self.phase.is_promoted();
        let share = steps.get(self.step as usize).map(|step| step.share);
        let is_lower =
            |step: &RolloutStep| !step.shadow && (is_promoted || Some(step.share) < share);
        let lower = (0..=self.step).zip(steps.iter()).filter(|(_, step)| is_lower(step)).last();
        let Some((position, step)) = lower else {
            return self.enter(RolloutPhase::RolledBack, None);
        };
        self.step = position;
        let traffic = match self.traffic.clone() {
            // The regions stay, so that a way back gives the challenger no new unit.
            Some(present) if !is_promoted => Some(Traffic { share: step.share, ..present }),
            _ => self.traffic_of(definition, step),
        };
        self.enter(if phase.is_promoted() { RolloutPhase::Canary } else { phase }, traffic);
    }

    fn roll_back(&mut self, definition: &RolloutDefinition) -> Result<(), String> {
        use RollbackStrategy::{CircuitBreaker, Gradual, Immediate, Region, Segment};
        let (is_automatic, named) = (self.last.is_automatic(), definition.rollback.strategy);
        let part = match (&self.last.segment, &self.last.region) {
            (Some(_), Some(_)) => return Err("name a segment or a region, not both".to_owned()),
            (Some(_), None) => Some(Segment),
            (None, region) => region.as_ref().map(|_| Region),
        };
        let usual = if is_automatic { named } else { part.unwrap_or(Immediate) };
        let mut strategy = self.last.strategy.unwrap_or(usual);
        let wanted_part = Some(strategy).filter(|it| matches!(it, Segment | Region));
        if is_automatic {
            let is_named = [named, Immediate, CircuitBreaker].contains(&strategy);
            require(is_named, "the rollout names another strategy")?;
            if wanted_part.is_some() && wanted_part != part {
                strategy = Immediate;
            }
        } else {
            let message = "`segment` and `region` each go with the strategy of that name";
            require(wanted_part == part, message)?;
            require(strategy != CircuitBreaker, "only nodes open breakers; use `immediate`")?;
        }
        definition.find_missing_for(strategy).map_or(Ok(()), Err)?;
        self.last.strategy = Some(strategy);
        match strategy {
            Segment | Region => self.exclude(definition)?,
            Gradual => {
                // The controller must be free to take the remaining steps down.
                self.mode = RolloutMode::Running;
                self.step_down(definition, RolloutPhase::RollingBack);
            }
            _ => self.enter(RolloutPhase::RolledBack, None),
        }
        Ok(())
    }

    fn exclude(&mut self, definition: &RolloutDefinition) -> Result<(), String> {
        require(!self.phase.is_preparing(), "it has no traffic yet; use `immediate`")?;
        if self.phase.is_promoted() {
            self.step_down(definition, RolloutPhase::Canary);
        } else {
            self.enter(self.phase, self.traffic.clone());
        }
        let Some(traffic) = &mut self.traffic else { return Ok(()) };
        if let Some(segment) = &self.last.segment {
            require(definition.segments.contains_key(segment), "it has no such segment")?;
            require(!traffic.excluded_segments.contains(segment), "the segment has returned")?;
            traffic.excluded_segments.push(segment.clone());
        }
        if let Some(region) = &self.last.region {
            let is_known = definition.regions.is_empty() || definition.regions.contains(region);
            require(is_known && region.len() <= 64, "it has no such region")?;
            let excluded = &mut traffic.excluded_regions;
            require(!excluded.contains(region), "the region has returned")?;
            excluded.push(region.clone());
            let has_region = traffic.regions.is_empty()
                || traffic.regions.iter().any(|region| !excluded.contains(region));
            if !has_region || excluded.len() > EXCLUDED_REGIONS_MAX {
                (self.phase, self.traffic) = (RolloutPhase::RolledBack, None);
            }
        }
        Ok(())
    }

    fn take_answer(&mut self, definition: &RolloutDefinition) -> Result<(), String> {
        let gates = self.current_step(definition).map(|step| step.gates).unwrap_or_default();
        let answer = self.last.answer.as_mut().ok_or("name the gate")?;
        let gate = gates.iter().find(|gate| gate.name == answer.gate);
        let gate = gate.ok_or("the step in progress has no such gate")?;
        if let Some(key) = &gate.key {
            require(*key == self.last.by, "the gate names another key")?;
            let is_plain = answer.signature.is_none() && answer.cluster.is_none();
            let value = answer.value.filter(|_| is_plain).ok_or("the gate takes only a `value`")?;
            (answer.passed, answer.at) = (gate.accepts(value), self.last.at);
        } else {
            let is_signed = answer.signature.is_some() && answer.value.is_none();
            require(is_signed, "the gate takes only a signed answer")?;
            let is_new = self.answers.get(&gate.name).is_none_or(|last| last.at < answer.at);
            require(is_new, "the gate has this answer or a newer one; sign a new answer")?;
            let message = "the answer has expired; sign a new one";
            require(is_fresh(answer.at, gate.valid_for, self.last.at), message)?;
        }
        self.answers.insert(gate.name.clone(), answer.clone());
        Ok(())
    }
}
