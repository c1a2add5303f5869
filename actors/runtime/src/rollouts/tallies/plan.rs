//! The inputs of a count besides the journal: what is counted, and up to where.

use serde::{Deserialize, Serialize};
use verdict_config::definition::{
    FlowDefinition, LabelDefinition, Measure, Outcome, RolloutDefinition, RolloutGuardrail,
    RolloutState,
};
use verdict_config::{FromText, ObjectId, ObjectKind, ObjectName, TimestampMs};
use verdict_consensus::Catalogue;
use verdict_experiments::label::Label;
use verdict_journal::{
    ClassChange, DecisionId, Journal, JournalError, Place, PlacedOutcome, RolloutSample,
    content_hash,
};
use verdict_labels::fate::SilenceMeans;
use verdict_labels::origin::Stratum;
use verdict_rollouts::evidence::{Sample, needs_labels};

use super::classes::ClassFacts;
use super::samples::{Maturity, samples_of};
use crate::labels::{OutcomeReader, Outcomes, Standing, Subject};

/// The time by which this node's clock may be behind the one that dated the start of a run.
const CLOCK_DIFFERENCE_MS: i64 = 86_400_000;

/// The definition of a count. The node stores it, so that a recount needs no catalogue.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Plan {
    pub run: u64,
    pub started_at: TimestampMs,
    pub guardrails: Vec<RolloutGuardrail>,
    /// The flow's label, if a guardrail needs it.
    pub label: Option<LabelDefinition>,
    /// Whether labels count as they arrive. Plans of older programs keep their ids without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counts_young: bool,
    /// Whether the flow classifies, so that labels get weights and reviewers' codes judge differences.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub classifies: bool,
}

fn parse<T: FromText>(catalogue: &Catalogue, kind: ObjectKind, name: &str) -> Option<T> {
    catalogue.get(&ObjectId { kind, name: ObjectName::new(kind, name).ok()? })?.parse().ok()
}

impl Plan {
    /// Returns the plan of a rollout, if it is live.
    pub(super) fn of(catalogue: &Catalogue, key: &str, state: &RolloutState) -> Option<Self> {
        if state.phase.is_terminal() {
            return None;
        }

        let definition: RolloutDefinition = parse(catalogue, ObjectKind::Rollout, key)?;
        let guardrails = definition.guardrails(state).into_owned();
        let counts_young = definition.judges_model(state);
        let flow = definition.flow.as_ref();
        let flow = flow.and_then(|flow| parse::<FlowDefinition>(catalogue, ObjectKind::Flow, flow));
        let classifies =
            state.adds_guardrails && flow.as_ref().is_some_and(|flow| flow.classify.is_some());
        let label = flow
            .filter(|_| guardrails.iter().any(|guardrail| needs_labels(&guardrail.measure)))
            .and_then(|flow| flow.label)
            .and_then(|label| parse(catalogue, ObjectKind::Label, &label))
            // A new description must not start the count again.
            .map(|label| LabelDefinition {
                description: None,
                owner: None,
                purpose: None,
                review_by: None,
                ..label
            });
        Some(Self {
            run: state.run,
            started_at: state.started_at,
            guardrails,
            label,
            counts_young,
            classifies,
        })
    }

    pub(super) fn id(&self) -> u64 {
        content_hash(&serde_json::to_vec(self).unwrap_or_default()) as u64
    }

    /// Returns a place before the first sample.
    pub(super) fn start(&self, journal: &Journal) -> Place {
        journal.place_before(self.started_at.0.saturating_sub(CLOCK_DIFFERENCE_MS))
    }
}

/// The progress of a count. With the plan and the journal it determines the tally.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cursor {
    /// The number of samples before `counted`.
    pub samples: u64,
    /// The samples before this place count.
    pub counted: Place,
    /// The samples before this place are mature.
    pub mature: Place,
    /// The outcomes before this place apply to all samples.
    pub applied: Place,
    /// The outcomes before this place apply to the samples from `corrected` on.
    pub applying: Place,
    pub corrected: Place,
}

impl Cursor {
    /// Returns the position as it appears in a log entry: seven hexadecimal numbers.
    pub(super) fn position(&self, plan: u64) -> String {
        let Self { samples, counted, mature, applied, applying, corrected } = *self;
        let numbers = [plan, samples, counted.0, mature.0, applied.0, applying.0, corrected.0];
        numbers.map(|number| format!("{number:x}")).join(".")
    }

    /// Reads a position into the id of its plan and its cursor.
    pub(super) fn parse(position: &str) -> Option<(u64, Self)> {
        let numbers = position.splitn(7, '.').map(|text| u64::from_str_radix(text, 16).ok());
        let [plan, samples, places @ ..]: [u64; 7] =
            numbers.collect::<Option<Vec<_>>>()?.try_into().ok()?;
        let [counted, mature, applied, applying, corrected] = places.map(Place);
        Some((plan, Self { samples, counted, mature, applied, applying, corrected }))
    }
}

/// A compiled plan: the function from a stored sample to what the guardrails count.
pub(super) struct Measurer {
    pub plan: Plan,
    pub label: Option<Label>,
    /// The label of a flow that has none: reviewers still give codes.
    resolutions: Label,
    /// The outcomes whose sums guardrails read.
    pub sums: Vec<String>,
}

impl Measurer {
    pub(super) fn new(plan: Plan) -> Self {
        let mut sums = Vec::new();
        for guardrail in &plan.guardrails {
            if let Measure::Outcome(name) = &guardrail.measure
                && !sums.contains(name)
            {
                sums.push(name.clone());
            }
        }
        let label = plan.label.as_ref().map(Label::new);
        Self { label, resolutions: Label::of_resolutions(), sums, plan }
    }

    /// Returns whether outcomes can change the sample at a place.
    pub(super) fn reads_outcomes(&self, place: Place, cursor: &Cursor) -> bool {
        let is_labelled = self.plan.counts_young || place < cursor.mature;
        !self.sums.is_empty() || (self.label.is_some() && is_labelled)
    }

    /// Reads a sample of the run, with the outcomes that it needs at a cursor.
    pub(super) fn read(
        &self,
        reader: &mut OutcomeReader<'_>,
        place: Place,
        cursor: &Cursor,
    ) -> Result<Option<Joined>, JournalError> {
        let stored = reader.journal.sample_at(place)?;
        reader.unreadable += u64::from(stored.is_none());
        let Some(stored) = stored.filter(|stored| stored.run == self.plan.run) else {
            return Ok(None);
        };
        let subject =
            Subject { id: DecisionId(stored.decision), at_ms: stored.at_ms, unit: stored.unit };
        let is_read = self.reads_outcomes(place, cursor) || is_difference(&stored);
        let outcomes = if is_read { reader.read(subject)? } else { Some(Outcomes::default()) };
        Ok(Some(Joined { place, stored, outcomes }))
    }

    /// Returns what a sample counts at a cursor, for each arm that it has.
    pub(super) fn measure(&self, joined: &Joined, cursor: &Cursor) -> [Option<Sample>; 2] {
        let Joined { place, stored, outcomes } = joined;
        let end = if *place < cursor.corrected { cursor.applied } else { cursor.applying };
        let is_mature = *place < cursor.mature;

        // Samples of older programs lack the response. They count as they did, so that a recount
        // still confirms the verdicts of that time.
        let outcome = stored.response.unwrap_or(Outcome::Approve);
        let standing = Standing { outcome, waiver: None, is_mature };
        let counts = |outcome: &PlacedOutcome| outcome.place < end;
        let labelled = self.label.as_ref().zip(outcomes.as_ref());
        let reading = labelled.map(|(label, outcomes)| outcomes.read(label, standing, &counts));

        let maturity = Maturity { is_mature, counts_young: self.plan.counts_young };
        let mut samples = samples_of(stored, reading.as_ref(), maturity);
        if self.plan.classifies {
            // At another cursor, the same sample must have counted without outcomes that it did not read.
            let is_read = self.reads_outcomes(*place, cursor) || is_difference(stored);
            let outcomes = outcomes.as_ref().filter(|_| is_read);
            self.read_class(outcomes, standing, &counts).apply(stored, &mut samples);
        }
        if stored.marks.is_control_only {
            let [_, control] = samples;
            let alone = |control: Sample| Sample { disagrees: None, other: None, ..control };
            samples = [None, control.map(alone)];
        }

        let sum = |name: &String| Some((name.clone(), outcomes.as_ref()?.sum(name, end)));
        for sample in samples.iter_mut().flatten() {
            sample.outcomes = self.sums.iter().filter_map(sum).collect();
        }
        samples
    }

    fn read_class(
        &self,
        outcomes: Option<&Outcomes>,
        standing: Standing,
        counts: &dyn Fn(&PlacedOutcome) -> bool,
    ) -> ClassFacts {
        let label = self.label.as_ref().unwrap_or(&self.resolutions);
        ClassFacts {
            label: outcomes.and_then(|outcomes| outcomes.class_label(label, standing, counts)),
            is_reviewed: outcomes.is_some_and(|outcomes| outcomes.find_code(counts).is_some()),
            stratum: Stratum::of(standing.outcome),
            is_mature: standing.is_mature,
            has_negative_silence: label.silence_means(true, true) == SilenceMeans::Good,
        }
    }
}

fn is_difference(stored: &RolloutSample) -> bool {
    stored.marks.class_change.is_some_and(|change| change != ClassChange::Kept)
}

/// A stored sample with its outcomes.
pub(super) struct Joined {
    place: Place,
    pub stored: RolloutSample,
    /// `None` if the unit is erased. No move of a cursor then changes the sample.
    pub outcomes: Option<Outcomes>,
}
