//! The fates of the decisions that a search finds, from outcomes that are gathered before the scan.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use verdict_config::definition::{LabelValue, Outcome};
use verdict_config::time::DAY_MS;
use verdict_config::{Code, TimestampMs};
use verdict_experiments::event::{OutcomeEvent, UnitId};
use verdict_experiments::label::Label;
use verdict_experiments::reopenings::is_withdrawn;
use verdict_journal::{LabelTarget, Match, SearchQuery, TimedOutcome, Traits};
use verdict_labels::delays::is_undated;
use verdict_labels::fate::{Facts, Fate, Reports, SilenceMeans, Waiver};

use super::fates::FateClass;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::labels::{is_mature, label_of};
use crate::limits::Limit;

/// The most decisions and units with outcomes that a search keeps in memory.
const TARGETS_MAX: usize = 1_000_000;
/// The most outcomes of one decision or unit that count, as in the journal.
const TARGET_OUTCOMES_MAX: usize = 10_000;
/// The time for reading outcomes. It leaves time for the scan within a request between nodes.
const GATHER_TIME_MAX: Duration = Duration::from_secs(3);
const MARKS: usize = 1 << 20;

/// The labels of the searched flows, and the outcomes that they read.
pub struct Labels {
    by_flow: BTreeMap<String, Label>,
    /// The flows that have a queue and no label. Their entries in `by_flow` read only resolutions.
    unlabelled: BTreeSet<String>,
    now: TimestampMs,
    of_decisions: HashMap<u128, Vec<TimedOutcome>>,
    of_units: HashMap<u128, Vec<TimedOutcome>>,
    /// The erased units whose rows are not marked yet, each with the last time that is erased.
    erased: BTreeMap<UnitId, i64>,
    /// Whether a decision with these low bits has outcomes. Most have none, and then need no hash.
    marks: Vec<bool>,
}

pub fn limit_exceeded(detail: String) -> RuntimeError {
    RuntimeError::Journal { code: Code::LimitExceeded, detail, retryable: false }
}

/// Returns the waiver of a decision whose flow would have objected.
pub fn shadow_waiver(shadow_outcome: Option<Outcome>) -> Option<Waiver> {
    shadow_outcome.filter(|outcome| *outcome != Outcome::Approve).map(|_| Waiver::ShadowMode)
}

/// Iterates over the readable outcomes of a decision, without those that a reopening took back.
fn not_withdrawn(own: &[TimedOutcome]) -> impl Iterator<Item = &(i64, OutcomeEvent)> {
    let events = move || own.iter().flatten().map(|(_, event)| (event.name, event.value));
    own.iter().flatten().filter(move |(at_ms, event)| !is_withdrawn(event.name, *at_ms, events()))
}

impl Labels {
    /// Creates the labels without any outcome.
    pub fn new(core: &RuntimeCore, query: &SearchQuery) -> Self {
        let state = core.serving.state();
        let mut by_flow = BTreeMap::new();
        let mut unlabelled = BTreeSet::new();
        for (flow, served) in state.flows.iter().filter(|(flow, _)| query.has_flow(flow)) {
            if let Some(label) = label_of(&state, flow) {
                by_flow.insert(flow.clone(), Label::new(label));
            } else if served.flow.definition().queue().is_some() {
                by_flow.insert(flow.clone(), Label::of_resolutions());
                unlabelled.insert(flow.clone());
            }
        }

        Self {
            by_flow,
            unlabelled,
            now: verdict_supervision::clock::now(),
            of_decisions: HashMap::new(),
            of_units: HashMap::new(),
            erased: core.recording.journal.unscrubbed_units(),
            marks: vec![false; MARKS],
        }
    }

    /// Creates the labels with the outcomes of the query's period. Blocking.
    pub fn gather(core: &RuntimeCore, query: &SearchQuery) -> Result<Self, RuntimeError> {
        let (mut labels, journal) = (Self::new(core, query), &core.recording.journal);
        // The time of an outcome may be a day after its receipt.
        let since = query.since.map_or(i64::MIN, |since| since.0.saturating_sub(DAY_MS));
        let until = query.until.map_or(i64::MAX, |until| until.0.saturating_add(DAY_MS));
        let (own, began) = (&core.journals.own, Instant::now());
        // Only a node's own journal gets the newest outcomes of units.
        for journal in [journal].into_iter().chain((own.id() != journal.id()).then_some(own)) {
            let mut range = journal.place_before(since)..journal.places().end;
            let is_searched = journal.id() == core.recording.journal.id();
            while !range.is_empty() && !labels.by_flow.is_empty() {
                let targets = labels.of_decisions.len() + labels.of_units.len();
                if targets > TARGETS_MAX || began.elapsed() > GATHER_TIME_MAX {
                    core.limits.raise(
                        Limit::COUNTED_LABELS,
                        targets as u64,
                        targets.min(TARGETS_MAX) as u64,
                    );
                    let detail = "the period has too many outcomes for one request (the limit \
                                  counted_labels): shorten it with since and until";
                    return Err(limit_exceeded(detail.to_owned()));
                }
                let mut add = |target, outcome| {
                    if is_searched || matches!(target, LabelTarget::Unit(_)) {
                        labels.add(target, outcome);
                    }
                };
                range.start = journal.visit_outcomes(&range, &(since..until), &mut add)?;
            }
        }
        // The time may end before the memory does.
        let targets = (labels.of_decisions.len() + labels.of_units.len()) as u64;
        let in_time = targets as f64 * GATHER_TIME_MAX.div_duration_f64(began.elapsed());
        let is_slow = began.elapsed() > GATHER_TIME_MAX / 2 && targets > 0;
        let most = if is_slow { TARGETS_MAX.min(in_time as usize) } else { TARGETS_MAX };
        core.limits.raise(Limit::COUNTED_LABELS, targets, most as u64);
        Ok(labels)
    }

    /// Adds the outcomes of one decision and of its unit. Blocking.
    pub fn load(&mut self, core: &RuntimeCore, found: &Match<'_>) -> Result<(), RuntimeError> {
        if !self.by_flow.contains_key(found.flow) {
            return Ok(());
        }
        let unit = found.unit.map(|unit| u128::from_le_bytes(unit.0));
        let unit = unit.filter(|unit| !self.of_units.contains_key(unit)).map(LabelTarget::Unit);
        let (journal, own) = (&core.recording.journal, &core.journals.own);
        let targets = unit.into_iter().chain([LabelTarget::Decision(found.id)]);
        let of_own = unit.filter(|_| own.id() != journal.id()).map(|unit| (own, unit));
        for (journal, target) in targets.map(|target| (journal, target)).chain(of_own) {
            let (outcomes, unreadable) = journal.label_outcomes(target)?;
            outcomes.iter().for_each(|one| self.add(target, Some((one.at_ms, one.event))));
            if unreadable > 0 {
                self.add(target, None);
            }
        }
        Ok(())
    }

    fn add(&mut self, target: LabelTarget, outcome: TimedOutcome) {
        let is_read = |name| self.by_flow.values().any(|label| label.reads(name));
        if outcome.is_some_and(|(_, event)| !is_read(event.name)) {
            return;
        }
        let known = match target {
            LabelTarget::Decision(id) => {
                self.marks[id.0 as usize % MARKS] = true;
                self.of_decisions.entry(id.0).or_default()
            }
            LabelTarget::Unit(_) if outcome.is_none() => return,
            LabelTarget::Unit(unit) => self.of_units.entry(unit).or_default(),
        };
        // Of the outcomes with one id, the one received first counts.
        let id_of = |one: &TimedOutcome| one.map(|(_, event)| event.id);
        let receipt_of = |one: &TimedOutcome| one.map(|(_, event)| event.received_ms);
        match known.iter().position(|one| id_of(one) == id_of(&outcome)) {
            Some(at) if receipt_of(&outcome) < receipt_of(&known[at]) => known[at] = outcome,
            None if known.len() < TARGET_OUTCOMES_MAX => known.push(outcome),
            Some(_) | None => {}
        }
    }

    /// Returns the units that have outcomes, or may have had some until their erasure.
    pub fn units(&self) -> Vec<UnitId> {
        let with_outcomes = self.of_units.keys().map(|unit| UnitId(unit.to_le_bytes()));
        with_outcomes.chain(self.erased.keys().copied()).collect()
    }

    /// Returns the ids of the decisions that have outcomes.
    pub fn decisions(&self) -> impl Iterator<Item = u128> {
        self.of_decisions.keys().copied()
    }

    /// Returns whether silence can label a flow's decisions of a time.
    pub fn is_mature(&self, flow: &str, at_ms: i64) -> bool {
        self.by_flow.get(flow).is_some_and(|label| is_mature(label, at_ms, self.now))
    }

    /// Returns the label of a decision with a fate; `None` if it is unknown.
    pub fn label(&self, flow: &str, fate: Fate) -> Option<LabelValue> {
        fate.label().filter(|_| !self.unlabelled.contains(flow))
    }

    /// Returns what counts and filters need of a decision. The index does not mark the control group.
    pub fn classify(&self, found: &Match<'_>, traits: Traits<'_>) -> FateClass {
        let facts = self.facts(found, shadow_waiver(traits.shadow_outcome));
        FateClass {
            outcome: found.outcome,
            fate: facts.fate(),
            is_charged_back: facts.reports.is_charged_back,
            shadow_outcome: traits.shadow_outcome,
            is_imported: traits.is_imported,
        }
    }

    /// Returns what determines the fate of a decision.
    pub fn facts(&self, found: &Match<'_>, waiver: Option<Waiver>) -> Facts {
        let outcome = found.outcome;
        let Some(label) = self.by_flow.get(found.flow) else {
            let silence = SilenceMeans::Nothing;
            return Facts { outcome, waiver, reports: Reports::default(), silence };
        };

        let own = self.own_outcomes(found);
        let content = |(_, event): &(i64, OutcomeEvent)| (event.name, event.value);
        let of_unit = self.unit_outcomes(found.unit, found.at_ms).map(content);
        let timed = not_withdrawn(own).map(|(at_ms, event)| (*at_ms, (event.name, event.value)));
        let reports = label.timed_reports(timed, of_unit);

        // An erasure may have removed an outcome of the unit.
        let erased_ms = found.unit.and_then(|unit| self.erased.get(&unit));
        let is_complete = !found.is_erased
            && erased_ms.is_none_or(|until_ms| found.at_ms > *until_ms)
            && own.iter().all(Option::is_some);
        let silence = label.silence_means(is_mature(label, found.at_ms, self.now), is_complete);

        Facts { outcome, waiver, reports, silence }
    }

    /// Returns the time from a decision to its first positive outcome, if that is known.
    pub fn delay_ms(&self, found: &Match<'_>, is_imported: bool) -> Option<i64> {
        let label = self.by_flow.get(found.flow)?;
        let own = not_withdrawn(self.own_outcomes(found));
        let outcomes = own.chain(self.unit_outcomes(found.unit, found.at_ms));

        let positives = outcomes.filter(|(_, event)| label.is_positive(event.name, event.value));

        // An import dates a young label without a time at its receipt.
        let dated = positives.filter(|(at_ms, event)| {
            let has_time =
                *at_ms != event.received_ms && !is_undated(at_ms.saturating_sub(found.at_ms));
            has_time || !is_imported
        });

        let first_ms = dated.map(|(at_ms, event)| event.received_ms.min(*at_ms)).min()?;
        Some(first_ms.saturating_sub(found.at_ms).max(0))
    }

    fn own_outcomes(&self, found: &Match<'_>) -> &[TimedOutcome] {
        let is_marked = self.marks[found.id.0 as usize % MARKS];
        let own = if is_marked { self.of_decisions.get(&found.id.0) } else { None };
        own.map_or(&[][..], Vec::as_slice)
    }

    fn unit_outcomes(
        &self,
        unit: Option<UnitId>,
        since_ms: i64,
    ) -> impl Iterator<Item = &(i64, OutcomeEvent)> {
        let all = unit.and_then(|unit| self.of_units.get(&u128::from_le_bytes(unit.0)));
        let readable = all.map_or(&[][..], Vec::as_slice).iter().flatten();
        readable.filter(move |(at_ms, _)| *at_ms >= since_ms)
    }
}
