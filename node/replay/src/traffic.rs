//! One request on its way through a version of the flow, or through the arms of a rollout.

use verdict_config::flags::{EvaluationContext, RolloutArm};
use verdict_decisions::{BriefDecision, RequestRejected, Session, TestScorer};
use verdict_experiments::event::UnitId;
use verdict_history::backtest::RecordedWindows;
use verdict_history::{PastDecision, Timeline};
use verdict_journal::{ArmResult, RolloutSample, SampleMarks};

use crate::UNIT_KEY;
use crate::cluster::{Serving, Trial, Version};
use crate::labels::Labelling;

/// A row of the history, with all that deciding it needs.
pub(crate) struct Request<'a> {
    pub past: &'a PastDecision,
    pub is_imported: bool,
    pub recorded: RecordedWindows<'a>,
    pub models: &'a dyn TestScorer,
    pub labelling: &'a Labelling,
}

/// The decision of one version.
pub(crate) struct Decided {
    pub session: Session,
    pub decision: BriefDecision,
    /// The evidence for a rollout.
    pub sample: Option<RolloutSample>,
}

impl Request<'_> {
    /// Decides by one version, and counts the decision in the windows.
    pub fn serve(
        &self,
        timeline: &mut Timeline,
        version: &Version,
    ) -> Result<Decided, RequestRejected> {
        let decided = self.decide(timeline, version)?;

        let outcome = decided.decision.outcome;
        if self.is_imported {
            timeline.count(&decided.session, self.past, self.past.outcome);
        } else if self.labelling.hides(outcome) {
            let unlabelled = PastDecision { labels: Vec::new(), ..self.past.clone() };
            timeline.count(&decided.session, &unlabelled, Some(outcome));
        } else {
            timeline.count(&decided.session, self.past, Some(outcome));
        }
        Ok(decided)
    }

    fn decide(
        &self,
        timeline: &mut Timeline,
        version: &Version,
    ) -> Result<Decided, RequestRejected> {
        // The windows of an export have counted labels that the replay hides.
        let recorded = |window: usize| {
            let counts_labels = version.flow.windows().get(window)?.counts_labels();
            let is_usable = self.labelling.labels_declines || !counts_labels;
            (self.recorded)(&version.flow, window).filter(|_| is_usable)
        };

        timeline.use_version(&version.flow, &version.flags);
        let mut session = timeline.begin_with(self.past, recorded)?;
        if !self.is_imported {
            session.draw_control_group(&UNIT_KEY);
        }

        let decision = timeline.decide(&mut session, self.models);
        Ok(Decided { session, decision, sample: None })
    }

    /// Does what [`Self::serve`] does, with the version that the unit gets.
    pub fn route(
        &self,
        timeline: &mut Timeline,
        serving: &Serving,
        unit: Option<&str>,
    ) -> Result<Decided, RequestRejected> {
        let champion = &serving.champion;
        let Some(trial) = &serving.trial else { return self.serve(timeline, champion) };
        let (arm, mut sample) = self.assign(trial, unit);

        let mut decided;
        match (arm, trial.rollout.splits()) {
            (RolloutArm::Canary, true) => {
                decided = self.serve(timeline, &trial.other)?;
                sample.canary = Some(decided.result_in(trial));
            }
            (RolloutArm::Control, true) => {
                decided = self.serve(timeline, champion)?;
                sample.control = Some(decided.result_in(trial));
            }
            (RolloutArm::Canary, false) => {
                // The shadow reads the windows before this request counts in them.
                sample.canary = Some(self.decide(timeline, &trial.other)?.result_in(trial));
                decided = self.serve(timeline, champion)?;
                sample.control = Some(decided.result_in(trial));
                if trial.rollout.is_promoted() {
                    std::mem::swap(&mut sample.canary, &mut sample.control);
                }
            }
            _ => return self.serve(timeline, champion),
        }

        decided.sample = Some(sample);
        Ok(decided)
    }

    /// Returns the unit's arm, and a sample without results.
    fn assign(&self, trial: &Trial, unit: Option<&str>) -> (RolloutArm, RolloutSample) {
        let at = self.past.as_of;
        let key = unit.unwrap_or(&self.past.id);
        let context = EvaluationContext::new(unit, &self.past.input).received_at(at);
        let (arm, segments) = trial.rollout.assign(key, &context, at);

        let masks = &trial.overlay.masks;
        let is_masked = !masks.is_empty() && masks.apply_to(&context, at);

        let sample = RolloutSample {
            decision: 0,
            at_ms: at.0,
            run: trial.rollout.state.run,
            epoch: trial.rollout.state.epoch,
            segments,
            group: UnitId::new(&UNIT_KEY, key).0[1],
            unit: None,
            canary: None,
            control: None,
            response: None,
            marks: SampleMarks::default(),
        };
        (if is_masked { RolloutArm::Rest } else { arm }, sample)
    }
}

impl Decided {
    pub fn unit_hash(&self) -> Option<u128> {
        self.session.unit().map(|unit| u128::from_le_bytes(UnitId::new(&UNIT_KEY, unit).0))
    }

    pub fn into_parts(self) -> (Session, BriefDecision) {
        (self.session, self.decision)
    }

    fn result_in(&self, trial: &Trial) -> ArmResult {
        ArmResult {
            outcome: Some(self.decision.outcome),
            error: self.decision.model_failure.is_some(),
            risk: trial.overlay.score.as_ref().and_then(|key| self.session.risk_probability(key)),
            ..ArmResult::default()
        }
    }
}
