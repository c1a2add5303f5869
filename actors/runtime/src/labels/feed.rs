//! Labelled decisions for monitoring: a sample of those that mature, and of later corrections.
//! Positive labels and reviewers' classes come at once, whatever the age of their decision.
//!
//! The feed reads the journal when it is asked, so it has no queue and costs nothing otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_compiler::ServingState;
use verdict_config::definition::LabelDefinition;
use verdict_config::{Code, TimestampMs};
use verdict_decisions::OpenRecord;
use verdict_experiments::event::UnitId;
use verdict_experiments::label::Label;
use verdict_journal::{DecisionId, LabelTarget, Place, PlacedOutcome};

use super::sampler::{Sampler, is_sampled};
use super::{
    ClassLabel, OutcomeReader, Outcomes, Reading, Standing, Subject, Truth, classifies, is_mature,
    label_of,
};
use crate::error::RuntimeError;
use crate::recording::Recording;

/// The most records that one call reads for a flow.
const READS_MAX: usize = 8_192;
/// The bytes of records after which a batch is full.
const BATCH_BYTES_MAX: usize = 16 << 20;
/// The most pages of an index that one call reads for a flow.
const PAGES_MAX: usize = 256;
/// The decisions in each of the two generations that are found by their unit.
const GENERATION_MAX: usize = 65_536;

/// A decision whose label is new or has changed.
#[derive(Debug, Clone, PartialEq)]
pub struct LabelledDecision {
    /// The record.
    pub record: OpenRecord,
    /// The label that the feed gave earlier.
    pub before: Option<Truth>,
    /// The label now.
    pub after: Option<Truth>,
    /// Time from the decision to the receipt of the deciding outcome; `mature_after` for silence.
    pub delay_ms: u64,
    /// The decisions that this one represents. A correction has the weight of the first label.
    pub weight: u32,
}

/// A decision of a classifying flow that has become mature, or whose class label has changed.
#[derive(Debug)]
pub struct ClassChange {
    /// The record.
    pub record: OpenRecord,
    /// The label that the feed gave earlier.
    pub before: Option<ClassLabel>,
    /// The label now.
    pub after: Option<ClassLabel>,
    /// Whether the decision has just become mature.
    pub matures: bool,
    /// Time from the decision to the receipt of its label.
    pub delay_ms: u64,
    /// The decisions that this one represents.
    pub weight: u32,
}

/// The way by which a class label reaches monitoring.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// At once, and each one: the few labels of reviewers and of random samples.
    Early,
    /// At maturity, in the feed's sample with this weight: all other labels.
    Mature(u32),
}

/// A positive label at its arrival.
#[derive(Debug)]
pub struct PositiveLabel {
    /// The record.
    pub record: OpenRecord,
    /// The keyed hash of the decision's unit.
    pub unit: Option<u128>,
    /// Whether a later outcome has taken the label back.
    pub is_withdrawn: bool,
}

/// The result of [`LabelFeed::take`].
#[derive(Debug, Default)]
pub struct LabelBatch {
    /// The decisions.
    pub decisions: Vec<LabelledDecision>,
    /// The changes of class labels.
    pub classes: Vec<ClassChange>,
    /// The positive labels that have arrived. They have no weights.
    pub positives: Vec<PositiveLabel>,
    /// Mature decisions that the sampling left out.
    pub skipped: u64,
    /// Labels that may be missing: unreadable or dropped records, and outcomes of forgotten units.
    pub lost: u64,
    /// Mature stopped payments that are left out because they have no outcome.
    pub declined: u64,
    /// Declined payments that had a chargeback when they matured.
    pub unenforced: u64,
    /// Whether more decisions are waiting.
    pub is_behind: bool,
}

/// A reader of the labels of all flows. It begins with what happens after its creation.
pub struct LabelFeed {
    recording: Recording,
    per_second: u32,
    flows: BTreeMap<String, FlowFeed>,
    /// The end of the journal and the time at the previous call.
    previous: (Place, TimestampMs),
}

impl LabelFeed {
    /// Creates a feed of about `per_second` labels for each flow and second of traffic.
    pub(crate) fn new(recording: Recording, per_second: u32) -> Self {
        let previous = (recording.journal.places().end, verdict_supervision::clock::now());
        Self { recording, per_second, flows: BTreeMap::new(), previous }
    }

    /// Returns the labels since the last call, up to about 16 MiB. Blocking.
    pub fn take(
        &mut self,
        state: &ServingState,
        unit_key: Option<[u8; 16]>,
        now: TimestampMs,
    ) -> LabelBatch {
        let journal = &self.recording.journal;
        let end = journal.places().end;
        let (applied, since) = std::mem::replace(&mut self.previous, (end, now));
        self.flows.retain(|flow, feed| {
            label_of(state, flow) == feed.definition.as_ref()
                && (feed.definition.is_some() || classifies(state, flow))
        });
        let mut batch = LabelBatch::default();
        for flow in state.flows.keys() {
            let definition = label_of(state, flow);
            let classifies = classifies(state, flow);
            if definition.is_none() && !classifies {
                continue;
            }
            let bytes_left = BATCH_BYTES_MAX / self.flows.len().max(1);
            let feed = self.flows.entry(flow.clone()).or_insert_with(|| {
                let mature_after_ms = definition.map_or(0, |label| label.mature_after.0);
                let since_ms = since.0.saturating_sub(mature_after_ms);
                FlowFeed::new(definition, since_ms, journal.place_before(since_ms), applied)
            });
            let elapsed_s = now.0.saturating_sub(since.0).max(0) as f64 / 1e3;
            let early_reads = feed.early_reads + elapsed_s * f64::from(self.per_second);
            feed.early_reads = early_reads.min(READS_MAX as f64);

            let mut pass = Pass {
                recording: &self.recording,
                outcomes: OutcomeReader::new(journal),
                flow,
                classifies,
                unit_key,
                reads_left: READS_MAX,
                bytes_left,
                batch: &mut batch,
            };
            let result = (feed.correct(&mut pass, end))
                .and_then(|is_done| Ok(is_done && feed.mature(&mut pass, now, self.per_second)?));
            let unreadable = pass.outcomes.unreadable;
            batch.lost += unreadable;
            batch.is_behind |= !result.unwrap_or_else(|error| {
                tracing::warn!(flow, code = %error.code(), %error, "labels cannot be read: check the disk");
                true
            });
        }
        batch
    }
}

/// The work of one call for one flow.
struct Pass<'a> {
    recording: &'a Recording,
    outcomes: OutcomeReader<'a>,
    flow: &'a str,
    classifies: bool,
    unit_key: Option<[u8; 16]>,
    reads_left: usize,
    bytes_left: usize,
    batch: &'a mut LabelBatch,
}

/// A record with its outcomes.
struct Joined {
    record: OpenRecord,
    unit: Option<u128>,
    outcomes: Outcomes,
}

impl Joined {
    fn read(&self, label: &Label, end: Place) -> Reading<'_> {
        let standing = Standing::mature(self.record.outcome);
        self.outcomes.read(label, standing, &|outcome| outcome.place < end)
    }

    /// Returns the label by the outcomes before `end`, and its delay in milliseconds.
    fn truth(&self, label: &Label, end: Place) -> Option<(Truth, u64)> {
        let reading = self.read(label, end);
        let delay_ms = reading.deciding.map_or(label.mature_after_ms(), |outcome| {
            outcome.event.received_ms.saturating_sub(self.outcomes.at_ms)
        });
        Some((reading.truth?, delay_ms.try_into().unwrap_or(0)))
    }

    /// Returns the class label by the outcomes before `end`, if it goes this way.
    fn class(&self, label: &Label, end: Place, way: Way) -> Option<ClassLabel> {
        let counts = |outcome: &PlacedOutcome| outcome.place < end;
        let class =
            self.outcomes.class_label(label, Standing::mature(self.record.outcome), &counts)?;
        let is_early =
            class.origin.is_representative() || self.outcomes.find_code(&counts).is_some();
        (is_early == (way == Way::Early)).then_some(class)
    }

    /// Returns the time from the decision to the outcome with its class, in milliseconds.
    fn class_delay_ms(&self, label: &Label, end: Place) -> u64 {
        let code = self.outcomes.find_code(&|outcome| outcome.place < end);
        let naming = code.or_else(|| self.read(label, end).deciding);
        let received_ms = naming.map_or(0, |outcome| outcome.event.received_ms);
        received_ms.saturating_sub(self.outcomes.at_ms).try_into().unwrap_or(0)
    }
}

impl Pass<'_> {
    const fn is_full(&self) -> bool {
        self.reads_left == 0 || self.bytes_left == 0
    }

    /// Reads a decision; `None` if it is of another flow, a test, imported, erased or unreadable.
    fn read(&mut self, id: DecisionId) -> Result<Option<Joined>, RuntimeError> {
        self.reads_left = self.reads_left.saturating_sub(1);
        match self.join(id) {
            Err(error) if matches!(error.code(), Code::StateDamaged | Code::StateVersion) => {
                self.batch.lost += 1;
                Ok(None)
            }
            joined => joined,
        }
    }

    fn join(&mut self, id: DecisionId) -> Result<Option<Joined>, RuntimeError> {
        let stored = self.recording.journal.get(id)?.filter(|stored| stored.imported_at.is_none());
        let Some(stored) = stored.filter(|one| one.flow == self.flow && !one.test) else {
            return Ok(None);
        };
        let record = self.recording.decode(&stored)?;
        if record.is_erased() {
            return Ok(None);
        }
        let bytes = record.open.input.len() + record.open.answer.len();
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        let unit = (self.unit_key.zip(record.unit()))
            .map(|(key, unit)| u128::from_le_bytes(UnitId::new(&key, unit).0));
        let outcomes = self.outcomes.read(Subject { id, at_ms: stored.at.0, unit })?;
        Ok(outcomes.map(|outcomes| Joined { record: record.open, unit, outcomes }))
    }

    /// Adds the change of a class label between two ends of the outcomes. Without `from`, the
    /// decision has just become mature.
    fn push_class(
        &mut self,
        joined: &Joined,
        label: &Label,
        way: Way,
        from: Option<Place>,
        until: Place,
    ) {
        if !self.classifies {
            return;
        }
        let before = from.and_then(|from| joined.class(label, from, way));
        let after = joined.class(label, until, way);
        let matures = from.is_none();
        if before == after && !matures {
            return;
        }

        let weight = match way {
            Way::Early => 1,
            Way::Mature(weight) => weight,
        };
        let delay_ms = joined.class_delay_ms(label, until);
        let record = joined.record.clone();
        self.batch.classes.push(ClassChange { record, before, after, matures, delay_ms, weight });
    }

    fn push(
        &mut self,
        record: OpenRecord,
        before: Option<Truth>,
        after: Option<(Truth, u64)>,
        weight: u32,
    ) {
        let (after, delay_ms) = after.unzip();
        if before != after {
            let delay_ms = delay_ms.unwrap_or(0);
            self.batch.decisions.push(LabelledDecision { record, before, after, delay_ms, weight });
        }
    }
}

struct FlowFeed {
    /// A classifying flow needs none, because reviewers label it.
    definition: Option<Arc<LabelDefinition>>,
    label: Label,
    /// Earlier decisions were mature when the feed began. It is `None` once they are passed.
    since_ms: Option<i64>,
    /// The decisions before this place are mature.
    mature: Place,
    /// The time of the decision at `mature`, if it is known.
    waiting_ms: Option<i64>,
    /// The outcomes before this place are applied.
    applied: Place,
    /// The end of the outcomes that the decisions in `affected` wait for.
    applying: Place,
    affected: BTreeSet<DecisionId>,
    /// The records that may still be read for early labels. It grows at the rate of the sample.
    early_reads: f64,
    sampler: Sampler,
    /// Units with their sampled decisions: the newer generation, then the older one.
    by_unit: [BTreeSet<(u128, DecisionId)>; 2],
    has_forgotten_units: bool,
}

impl FlowFeed {
    fn new(
        definition: Option<&Arc<LabelDefinition>>,
        since_ms: i64,
        mature: Place,
        applied: Place,
    ) -> Self {
        Self {
            definition: definition.cloned(),
            label: definition.map_or_else(Label::of_resolutions, |label| Label::new(label)),
            since_ms: Some(since_ms),
            mature,
            waiting_ms: None,
            applied,
            applying: applied,
            affected: BTreeSet::new(),
            early_reads: READS_MAX as f64,
            sampler: Sampler::default(),
            by_unit: Default::default(),
            has_forgotten_units: false,
        }
    }

    /// Applies new outcomes to mature decisions. Returns whether it reached the end.
    fn correct(&mut self, pass: &mut Pass<'_>, end: Place) -> Result<bool, RuntimeError> {
        self.pass_older(pass)?;
        for _ in 0..PAGES_MAX {
            while let Some(&id) = self.affected.first() {
                if pass.is_full() {
                    return Ok(false);
                }
                let early = self.read_early(pass, id)?;
                self.correct_one(pass, id)?;
                if let Some(joined) = early {
                    self.push_early(pass, joined);
                }
                self.affected.pop_first();
            }
            self.applied = self.applying;
            if self.applied >= end {
                return Ok(true);
            }
            let page = pass.recording.journal.targets_in(&(self.applied..end))?;
            self.applying = page.next;
            for target in page.rows.into_iter().map(|row| row.1).collect::<BTreeSet<_>>() {
                match target {
                    LabelTarget::Decision(id) => self.affected.extend([id]),
                    LabelTarget::Unit(unit) => {
                        let all = (unit, DecisionId(0))..=(unit, DecisionId(u128::MAX));
                        let found = self.by_unit.iter().flat_map(|set| set.range(all.clone()));
                        self.affected.extend(found.map(|entry| entry.1));
                        pass.batch.lost += u64::from(self.has_forgotten_units);
                    }
                }
            }
        }
        Ok(false)
    }

    /// Moves past the decisions that were mature when the feed began.
    fn pass_older(&mut self, pass: &Pass<'_>) -> Result<(), RuntimeError> {
        while let Some(since_ms) = self.since_ms {
            let page =
                pass.recording.journal.decisions_in(pass.flow, &(self.mature..self.applied))?;
            let newer = page.rows.iter().find(|(_, row)| row.at_ms >= since_ms);
            self.mature = newer.map_or(page.next, |row| row.0);
            self.since_ms = (newer.is_none() && page.next < self.applied).then_some(since_ms);
        }
        Ok(())
    }

    /// Reads a decision with new outcomes, as far as the rate allows.
    fn read_early(
        &mut self,
        pass: &mut Pass<'_>,
        id: DecisionId,
    ) -> Result<Option<Joined>, RuntimeError> {
        if self.early_reads < 1.0 {
            return Ok(None);
        }
        self.early_reads -= 1.0;
        pass.read(id)
    }

    /// Adds the early labels that the new outcomes give a decision, or take from it.
    fn push_early(&self, pass: &mut Pass<'_>, joined: Joined) {
        pass.push_class(&joined, &self.label, Way::Early, Some(self.applied), self.applying);

        let is_positive =
            |end| joined.truth(&self.label, end).is_some_and(|(truth, _)| truth.positive);
        let is_withdrawn = is_positive(self.applied);
        if self.definition.is_some() && is_withdrawn != is_positive(self.applying) {
            let Joined { record, unit, .. } = joined;
            pass.batch.positives.push(PositiveLabel { record, unit, is_withdrawn });
        }
    }

    fn correct_one(&self, pass: &mut Pass<'_>, id: DecisionId) -> Result<(), RuntimeError> {
        if self.definition.is_none() {
            return Ok(());
        }
        let place = pass.recording.journal.place_of(id)?;
        let Some(place) = place.filter(|place| *place < self.mature) else { return Ok(()) };
        let known = self.sampler.weight_at(place);
        let weight = known.unwrap_or(self.sampler.last_weight());
        if is_sampled(id, weight)
            && let Some(joined) = pass.read(id)?
        {
            let before = joined.truth(&self.label, self.applied).map(|truth| truth.0);
            // The reader cannot take back a label from before the feed began.
            if known.is_some() || before.is_none() {
                let after = joined.truth(&self.label, self.applying);
                let way = Way::Mature(weight);
                pass.push_class(&joined, &self.label, way, Some(self.applied), self.applying);
                pass.push(joined.record, before, after, weight);
            }
        }
        Ok(())
    }

    /// Labels the decisions that have become mature. Returns whether it reached the last one.
    fn mature(
        &mut self,
        pass: &mut Pass<'_>,
        now: TimestampMs,
        per_second: u32,
    ) -> Result<bool, RuntimeError> {
        if self.definition.is_none() {
            return Ok(true);
        }
        let journal = &pass.recording.journal;
        if self.mature < journal.places().start {
            pass.batch.lost += u64::from(self.waiting_ms.take().is_some());
        }
        for _ in 0..PAGES_MAX {
            let is_waiting = self.waiting_ms.is_some_and(|at| !is_mature(&self.label, at, now));
            if is_waiting || self.mature >= self.applied {
                return Ok(true);
            }
            let page = journal.decisions_in(pass.flow, &(self.mature..self.applied))?;
            for (place, row) in page.rows {
                if journal.is_imported(place, &row)? {
                    continue;
                }
                (self.mature, self.waiting_ms) = (place, Some(row.at_ms));
                if pass.is_full() || !is_mature(&self.label, row.at_ms, now) {
                    return Ok(!pass.is_full());
                }
                let (id, weight) =
                    (DecisionId(row.id), self.sampler.count(place, row.at_ms, per_second));
                if !is_sampled(id, weight) {
                    pass.batch.skipped += 1;
                } else if let Some(joined) = pass.read(id)? {
                    self.remember(joined.unit, id);
                    let reading = joined.read(&self.label, self.applied);
                    if reading.is_silent_stop() {
                        pass.batch.declined += u64::from(weight);
                    } else if reading.facts.is_unenforced_decline() {
                        pass.batch.unenforced += u64::from(weight);
                    }
                    let truth = joined.truth(&self.label, self.applied);
                    pass.push_class(&joined, &self.label, Way::Mature(weight), None, self.applied);
                    pass.push(joined.record, None, truth, weight);
                }
            }
            (self.mature, self.waiting_ms) = (page.next, None);
        }
        Ok(false)
    }

    fn remember(&mut self, unit: Option<u128>, id: DecisionId) {
        let [newer, older] = &mut self.by_unit;
        newer.extend(unit.map(|unit| (unit, id)));
        if newer.len() == GENERATION_MAX {
            self.has_forgotten_units |= !older.is_empty();
            *older = std::mem::take(newer);
        }
    }
}
