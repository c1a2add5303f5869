//! The join of decisions with their outcomes.
//!
//! A label is a function of the outcomes before a place in the journal. A reader that moves this
//! place computes the label before and after, so it stores no label of a single decision.

mod classes;
mod feed;
mod sampler;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use verdict_compiler::ServingState;
use verdict_config::TimestampMs;
use verdict_config::definition::{LabelDefinition, LabelValue, Outcome};
use verdict_config::time::DAY_MS;
use verdict_decisions::DecisionRecord;
use verdict_experiments::event::{OutcomeValue, TextHash, UnitId};
use verdict_experiments::label::Label;
use verdict_experiments::reopenings::is_withdrawn;
use verdict_journal::{DecisionId, Journal, JournalError, LabelTarget, Place, PlacedOutcome};
use verdict_labels::fate::{Facts, SilenceMeans, Waiver};

pub use classes::ClassLabel;
pub use feed::{ClassChange, LabelBatch, LabelFeed, LabelledDecision, PositiveLabel};

/// The most units whose outcomes a reader keeps.
const UNITS_CACHED_MAX: usize = 32;

/// What became of a mature decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Truth {
    /// Whether the label is positive.
    pub positive: bool,
    /// The true class: the text of the outcome that decided the label.
    pub class: Option<TextHash>,
}

impl Truth {
    /// Returns whether this is the true class.
    #[must_use]
    pub fn is_class(&self, name: &str) -> bool {
        self.class == Some(TextHash::new(name))
    }

    /// Returns whether a chosen class was right, if the label says so. `other` is the second of two
    /// classes, and whether it is the positive one. A label that names neither counts by its sign.
    pub(crate) fn confirms(&self, chosen: &str, other: Option<&(String, bool)>) -> Option<bool> {
        match other {
            Some((other, is_positive)) if !self.is_class(chosen) && !self.is_class(other) => {
                Some(self.positive != *is_positive)
            }
            _ => self.class.map(|_| self.is_class(chosen)),
        }
    }
}

/// Returns the label object that a flow names.
pub fn label_of<'a>(state: &'a ServingState, flow: &str) -> Option<&'a Arc<LabelDefinition>> {
    state.experiments.labels.get(state.flows.get(flow)?.flow.definition().label.as_ref()?)
}

/// Returns whether a flow asks a model for a class, so that reviewers' codes label it.
pub(crate) fn classifies(state: &ServingState, flow: &str) -> bool {
    let stage = state.flows.get(flow).and_then(|served| served.flow.definition().classify.as_ref());
    stage.is_some_and(|stage| stage.model.is_some())
}

/// Returns whether a decision is mature. One from the far future was made with a wrong clock, and
/// must not hold up all later ones.
pub fn is_mature(label: &Label, at_ms: i64, now: TimestampMs) -> bool {
    !(-DAY_MS..label.mature_after_ms()).contains(&now.0.saturating_sub(at_ms))
}

/// Returns a warning if the journal drops a flow's decisions before they are mature. The empty name
/// stands for the flow that is kept longest.
pub(crate) fn retention_warning(
    journal: &Journal,
    flow: &str,
    label: &LabelDefinition,
) -> Option<String> {
    let held = journal.status().days_held.unwrap_or(f64::INFINITY);
    let held = held.min(journal.keep_days(flow).into());
    let needed = label.mature_after.0 as f64 / DAY_MS as f64;
    (held < needed).then(|| {
        format!(
            "the journal holds about {held:.1} days, but the label {} matures after {needed:.1}: \
             raise journal.retention_bytes or the flow's record.keep_days, or lower mature_after",
            label.label
        )
    })
}

/// A decision, as far as outcomes refer to it.
#[derive(Debug, Clone, Copy)]
pub struct Subject {
    /// The decision.
    pub id: DecisionId,
    /// The time of its record.
    pub at_ms: i64,
    /// The bytes of the [`UnitId`], little-endian.
    pub unit: Option<u128>,
}

/// A reader of the outcomes that were in the journal when it was created.
pub struct OutcomeReader<'a> {
    pub(crate) journal: &'a Journal,
    /// The journal with the copies of the outcomes of units.
    own: &'a Journal,
    units: BTreeMap<u128, Rc<[PlacedOutcome]>>,
    /// Failed reads of outcomes.
    pub unreadable: u64,
}

impl<'a> OutcomeReader<'a> {
    pub(crate) const fn new(journal: &'a Journal) -> Self {
        Self::beside(journal, journal)
    }

    /// Creates a reader for any journal of a node. Only the `own` one gets new outcomes of units.
    pub(crate) const fn beside(journal: &'a Journal, own: &'a Journal) -> Self {
        Self { journal, own, units: BTreeMap::new(), unreadable: 0 }
    }

    /// Returns the outcomes of a decision and its unit; `None` if the unit is erased. Blocking.
    pub fn read(&mut self, subject: Subject) -> Result<Option<Outcomes>, JournalError> {
        let Subject { id, at_ms, unit } = subject;
        let of_unit = match unit {
            Some(unit)
                if self.journal.is_erased(UnitId(unit.to_le_bytes()), TimestampMs(at_ms)) =>
            {
                return Ok(None);
            }
            Some(unit) => self.read_unit(unit)?,
            None => Rc::default(),
        };
        let before = self.unreadable;
        let own = self.read_target(LabelTarget::Decision(id))?;
        Ok(Some(Outcomes { at_ms, own, of_unit, is_incomplete: self.unreadable > before }))
    }

    fn read_unit(&mut self, unit: u128) -> Result<Rc<[PlacedOutcome]>, JournalError> {
        if let Some(known) = self.units.get(&unit) {
            return Ok(Rc::clone(known));
        }
        if self.units.len() == UNITS_CACHED_MAX {
            // The unit with the fewest outcomes is the cheapest to read again.
            let fewest = self.units.values().map(|outcomes| outcomes.len()).min();
            self.units.retain(|_, outcomes| Some(outcomes.len()) > fewest);
        }
        let outcomes: Rc<[_]> = self.read_target(LabelTarget::Unit(unit))?.into();
        self.units.insert(unit, Rc::clone(&outcomes));
        Ok(outcomes)
    }

    fn read_target(&mut self, target: LabelTarget) -> Result<Vec<PlacedOutcome>, JournalError> {
        let (mut outcomes, unreadable) = self.journal.label_outcomes(target)?;
        self.unreadable += unreadable;
        if matches!(target, LabelTarget::Unit(_)) && self.own.id() != self.journal.id() {
            let (later, unreadable) = self.own.label_outcomes(target)?;
            self.unreadable += unreadable;
            outcomes.extend(later);
        }
        outcomes.sort_by_key(|outcome| (outcome.event.id, outcome.event.received_ms));
        Ok(outcomes)
    }
}

/// The outcomes of a decision and of its unit, each sorted by id and receipt.
#[derive(Default)]
pub struct Outcomes {
    at_ms: i64,
    own: Vec<PlacedOutcome>,
    of_unit: Rc<[PlacedOutcome]>,
    /// Whether an outcome that names the decision cannot be read.
    pub is_incomplete: bool,
}

/// Returns the outcomes that count. Of those with one id, the one received first does.
fn distinct(
    outcomes: &[PlacedOutcome],
    counts: impl Fn(&PlacedOutcome) -> bool,
) -> impl Iterator<Item = &PlacedOutcome> {
    let by_id = outcomes.chunk_by(|left, right| left.event.id == right.event.id);
    by_id.filter_map(move |repeats| repeats.iter().find(|outcome| counts(outcome)))
}

/// What a decision contributes to its own fate.
#[derive(Debug, Clone, Copy)]
pub struct Standing {
    /// The outcome in the response.
    pub outcome: Outcome,
    /// Why the response approves against the flow's outcome.
    pub waiver: Option<Waiver>,
    /// Whether the label's `mature_after` has passed.
    pub is_mature: bool,
}

impl Standing {
    /// Returns the standing of a mature decision of which only the response's outcome is known.
    #[must_use]
    pub const fn mature(outcome: Outcome) -> Self {
        Self { outcome, waiver: None, is_mature: true }
    }

    /// Returns the standing of a recorded decision.
    #[must_use]
    pub fn of_record(record: &DecisionRecord, is_mature: bool) -> Self {
        let outcome = record.open.outcome;
        let in_shadow = (record.open.live_outcome() != outcome).then_some(Waiver::ShadowMode);
        let waiver = in_shadow.or_else(|| record.control_weight().map(|_| Waiver::ControlGroup));
        Self { outcome, waiver, is_mature }
    }
}

/// A decision's outcomes, as a label reads them.
pub struct Reading<'a> {
    /// What determines the decision's fate.
    pub facts: Facts,
    /// The label by that fate, if it gives one.
    pub truth: Option<Truth>,
    /// The outcome that decided the label. Among outcomes of one rank it is the latest.
    pub deciding: Option<&'a PlacedOutcome>,
}

const fn text_of(outcome: &PlacedOutcome) -> Option<TextHash> {
    match outcome.event.value {
        OutcomeValue::Text(class) => Some(class),
        OutcomeValue::Number(_) => None,
    }
}

impl<'a> Reading<'a> {
    /// Returns the reading in which a reviewer's code decides, also for a decision without a label.
    #[must_use]
    pub fn decided_by(self, code: &'a PlacedOutcome) -> Self {
        let positive = self.truth.is_some_and(|truth| truth.positive);
        Self { truth: Some(Truth { positive, class: text_of(code) }), deciding: Some(code), ..self }
    }

    /// Returns whether silence would label the decision if its payment had gone through.
    #[must_use]
    pub fn is_silent_stop(&self) -> bool {
        self.truth.is_none() && self.facts.silence == SilenceMeans::Good
    }
}

impl Outcomes {
    /// Reads the outcomes that `counts` accepts.
    pub fn read(
        &self,
        label: &Label,
        standing: Standing,
        counts: &dyn Fn(&PlacedOutcome) -> bool,
    ) -> Reading<'_> {
        let own = || distinct(&self.own, counts).filter(|outcome| self.holds(outcome, counts));
        let of_unit =
            || distinct(&self.of_unit, counts).filter(|outcome| outcome.at_ms >= self.at_ms);

        let content = |outcome: &PlacedOutcome| (outcome.event.name, outcome.event.value);
        let timed = own().map(|outcome| (outcome.at_ms, content(outcome)));
        let facts = Facts {
            outcome: standing.outcome,
            waiver: standing.waiver,
            reports: label.timed_reports(timed, of_unit().map(content)),
            silence: label.silence_means(standing.is_mature, !self.is_incomplete),
        };

        let deciding = (own().chain(of_unit()))
            .filter_map(|outcome| {
                Some((label.rank(outcome.event.name, outcome.event.value)?, outcome))
            })
            .min_by_key(|(rank, outcome)| {
                (*rank, std::cmp::Reverse((outcome.at_ms, outcome.place)))
            })
            .map(|(_, outcome)| outcome);

        // A reviewer's code goes before a reported text.
        let number = deciding.and_then(|found| label.class_in(found.event.name, found.event.value));
        let number = number.filter(|class| class.is_certain).map(|class| class.hash);
        let class = self.find_code(counts).or(deciding).and_then(text_of).or(number);

        let value = facts.fate().label();
        let truth = value.map(|value| Truth { positive: value == LabelValue::Positive, class });
        Reading { facts, truth, deciding }
    }

    /// Returns the outcome with a reviewer's code, among those that `counts` accepts.
    pub fn find_code(&self, counts: &dyn Fn(&PlacedOutcome) -> bool) -> Option<&PlacedOutcome> {
        let code = TextHash::new(verdict_config::definition::CODE_OUTCOME);
        let codes = distinct(&self.own, counts).filter(|outcome| outcome.event.name == code);
        codes.filter(|outcome| text_of(outcome).is_some() && self.holds(outcome, counts)).last()
    }

    /// Returns whether no reopening that `counts` accepts has taken an outcome back.
    fn holds(&self, outcome: &PlacedOutcome, counts: &dyn Fn(&PlacedOutcome) -> bool) -> bool {
        let counted = self.own.iter().filter(|other| counts(other));
        let contents = counted.map(|other| (other.event.name, other.event.value));
        !is_withdrawn(outcome.event.name, outcome.at_ms, contents)
    }

    /// Returns the sum of the outcomes before `end` that have a name and name the decision.
    pub(crate) fn sum(&self, name: &str, end: Place) -> f64 {
        let name = TextHash::new(name);
        let number = |outcome: &PlacedOutcome| match outcome.event.value {
            OutcomeValue::Number(number) if outcome.event.name == name => number,
            _ => 0.0,
        };
        distinct(&self.own, |outcome| outcome.place < end).map(number).sum()
    }
}
