//! This node's exact tally of each live rollout.
//!
//! ```text
//! journal   ───── samples with labels ─────┬──── samples without ────┬── unread ──>
//!                                        mature                   counted
//! ```
//!
//! A tally is a function of the journal, a plan and a cursor. It depends on no clock, so a recount at
//! the same cursor gives the same integers, whatever was written or changed later.

mod classes;
mod counter;
mod inherited;
mod plan;
mod recount;
mod samples;
pub(crate) mod store;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use verdict_config::ObjectKind;
use verdict_config::definition::RolloutState;
use verdict_consensus::Catalogue;
use verdict_consensus::rollouts::Stamp;
use verdict_journal::{Journal, JournalError, JournalId, Place};
use verdict_rollouts::evidence::Tally;
use verdict_rollouts::proof::Proof;

pub use recount::Recount;
pub use samples::{Maturity, samples_of};

use self::counter::{Counter, Progress};
use self::plan::{Cursor, Plan};
use crate::error::RuntimeError;
use crate::labels::retention_warning;

/// The time for which a count works before it lets a report pass.
const SLICE: Duration = Duration::from_millis(25);
/// The time of one page of a recount.
const RECOUNT_SLICE: Duration = Duration::from_millis(500);
/// A count that has not reached the end of the journal for this time is behind.
const LAG_MAX: Duration = Duration::from_secs(1);
/// The same for the copies of other nodes' outcomes.
const COPY_LAG_MAX: Duration = Duration::from_secs(10);
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(10);
/// The same for a watch that only waits for labels. Dozens of them wait, and each checkpoint is a sync.
const WAITING_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);
/// The kinds from which the plans follow.
const PLAN_KINDS: [ObjectKind; 4] =
    [ObjectKind::Rollout, ObjectKind::RolloutState, ObjectKind::Flow, ObjectKind::Label];

/// The need of the counts for another round, in rising order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// No run gets samples, and the journal has nothing new.
    #[default]
    Idle,
    /// The counts follow the journal.
    Counting,
    /// A count has not reached the end of the journal.
    Behind,
}

/// This node's evidence about one run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NodeTally {
    /// The counts and sums.
    pub tally: Tally,
    /// The position for a recount: at most 136 characters for each journal.
    pub position: String,
    /// Why the tally lacks decisions or labels that will come.
    pub incomplete: Option<String>,
    /// Losses that waiting does not repair.
    pub warnings: Vec<String>,
}

struct LiveCount {
    id: u64,
    counter: Counter,
    caught_up: Option<Instant>,
    /// The time and the cursor of the last checkpoint.
    saved: (Instant, Cursor),
}

impl LiveCount {
    fn open(journal: &Journal, plan: Plan) -> Self {
        let id = plan.id();
        store::logged(store::write(journal, &store::plan_name(id), &plan));
        let counter =
            Counter::new(journal, plan, store::read(journal, &store::checkpoint_name(id)));
        Self { id, saved: (Instant::now(), counter.progress.cursor), counter, caught_up: None }
    }

    fn advance(&mut self, journal: &Journal) -> Result<bool, JournalError> {
        let start = Instant::now();
        let is_done =
            self.counter.advance(journal, verdict_supervision::clock::now(), &mut || {
                start.elapsed() >= SLICE
            })?;
        self.caught_up = is_done.then(Instant::now).or(self.caught_up);
        Ok(is_done)
    }

    fn warnings(&self, journal: &Journal) -> Vec<String> {
        let Progress { unreadable, has_gap, .. } = self.counter.progress;
        let label = self.counter.measurer.plan.label.as_ref();
        let warnings = [
            label.and_then(|label| retention_warning(journal, "", label)),
            has_gap.then(|| {
                "the journal dropped decisions before they were counted with their labels: raise \
                 journal.retention_bytes"
                    .to_owned()
            }),
            (unreadable > 0).then(|| {
                format!(
                    "{unreadable} reads of samples or outcomes failed: check the disk, and send at \
                     most 10,000 outcomes for one decision or unit"
                )
            }),
        ];
        warnings.into_iter().flatten().collect()
    }
}

/// The count of a live run.
#[derive(Clone)]
struct CountedRun {
    plan_id: u64,
    awaits_labels: bool,
    count: Arc<Mutex<LiveCount>>,
}

impl CountedRun {
    /// Counts for one slice, and adds the result to a round.
    fn advance(&self, journal: &Journal, round: &mut Round) {
        let mut count = self.count.lock();
        let before = count.counter.progress.cursor;
        // The next report has the error.
        let is_behind = count.advance(journal).is_ok_and(|is_done| !is_done);
        let cursor = count.counter.progress.cursor;

        if is_behind {
            round.activity = Activity::Behind;
        } else if !self.awaits_labels || cursor != before {
            round.activity = round.activity.max(Activity::Counting);
        }

        let interval =
            if self.awaits_labels { WAITING_CHECKPOINT_INTERVAL } else { CHECKPOINT_INTERVAL };
        if count.saved.0.elapsed() >= interval && count.saved.1 != cursor {
            count.saved = (Instant::now(), cursor);
            round.checkpoints.push((self.plan_id, count.counter.progress.clone()));
        }
    }
}

/// The counts by run.
type Counts = BTreeMap<u64, CountedRun>;

/// The counts of one journal.
#[derive(Default)]
struct JournalCounts {
    revision: u64,
    /// The objects that the plans were read from.
    stamp: Stamp,
    counts: Counts,
}

impl JournalCounts {
    /// Reads the plans of a newer catalogue. A run whose label has changed is counted again.
    fn follow(&mut self, journal: &Journal, catalogue: &Catalogue) {
        if self.revision >= catalogue.revision() {
            return;
        }
        self.revision = catalogue.revision();

        let stamp = Stamp::of(catalogue, &PLAN_KINDS);
        if std::mem::replace(&mut self.stamp, stamp) == stamp {
            return;
        }

        let mut ended = std::mem::take(&mut self.counts);
        for object in catalogue.of_kind(ObjectKind::RolloutState) {
            let Ok(state) = object.parse::<RolloutState>() else { continue };
            let Some(plan) = Plan::of(catalogue, object.id.name.as_str(), &state) else { continue };

            let plan_id = plan.id();
            let count = match ended.remove(&state.run) {
                Some(known) if known.plan_id == plan_id => known.count,
                _ => Arc::new(Mutex::new(LiveCount::open(journal, plan))),
            };
            let awaits_labels = state.awaits_labels();
            self.counts.insert(state.run, CountedRun { plan_id, awaits_labels, count });
        }

        if !ended.is_empty() {
            let live: Vec<u64> = self.counts.values().map(|run| run.plan_id).collect();
            store::collect(journal, &live);
        }
    }
}

/// The result of one round of counting.
#[derive(Default)]
pub(crate) struct Round {
    pub activity: Activity,
    checkpoints: Vec<(u64, Progress)>,
}

impl Round {
    pub(crate) const fn has_checkpoints(&self) -> bool {
        !self.checkpoints.is_empty()
    }

    /// Writes the checkpoints. The journal must be synced, or a power loss could cut it before them.
    pub(crate) fn save(&self, journal: &Journal) -> Result<(), JournalError> {
        for (id, progress) in &self.checkpoints {
            store::write(journal, &store::checkpoint_name(*id), &progress.to_checkpoint(journal))?;
        }
        Ok(())
    }
}

/// The counts of all live rollouts. All methods block.
#[derive(Default)]
pub(crate) struct Tallies {
    counts: Mutex<BTreeMap<JournalId, JournalCounts>>,
    /// The last time at which this node had the outcomes of units from each member.
    pub copied: Mutex<BTreeMap<u64, Option<Instant>>>,
    recount_turn: Mutex<()>,
}

impl Tallies {
    /// Returns the counts of a catalogue.
    fn counts(&self, journal: &Journal, catalogue: &Catalogue) -> Counts {
        let mut by_journal = self.counts.lock();
        let known = by_journal.entry(journal.id()).or_default();
        known.follow(journal, catalogue);
        known.counts.clone()
    }

    /// Drops the counts of journals that this node no longer writes.
    pub(crate) fn keep_only(&self, owned: &[Journal]) {
        self.counts.lock().retain(|id, _| owned.iter().any(|journal| journal.id() == *id));
    }

    /// Returns whether a journal has samples of a live run.
    pub(crate) fn has_samples(&self, journal: &Journal, catalogue: &Catalogue) -> bool {
        let counts = self.counts(journal, catalogue);
        counts.values().any(|run| run.count.lock().counter.progress.cursor.samples > 0)
    }

    /// Lets each count work for one slice.
    pub(crate) fn advance(&self, journal: &Journal, catalogue: &Catalogue) -> Round {
        let mut round = Round::default();
        for run in self.counts(journal, catalogue).values() {
            run.advance(journal, &mut round);
        }
        round
    }

    /// Counts what is new, and returns the tally of a range of epochs.
    pub(crate) fn report(
        &self,
        owned: &[Journal],
        catalogue: &Catalogue,
        run: u64,
        epochs: &RangeInclusive<u32>,
    ) -> NodeTally {
        let report = |journal: &Journal| self.report_journal(journal, catalogue, run, epochs);
        let mut total = owned.first().map(report).unwrap_or_default();
        for journal in owned.iter().skip(1) {
            total.add_inherited(journal.id(), report(journal));
        }
        total
    }

    fn report_journal(
        &self,
        journal: &Journal,
        catalogue: &Catalogue,
        run: u64,
        epochs: &RangeInclusive<u32>,
    ) -> NodeTally {
        let without =
            |reason: &str| NodeTally { incomplete: Some(reason.into()), ..NodeTally::default() };
        let Some(CountedRun { count, .. }) = self.counts(journal, catalogue).remove(&run) else {
            return without("the run is not live there");
        };
        let Some(mut count) = count.try_lock_for(LAG_MAX) else {
            return without("its count is busy");
        };
        let incomplete = match count.advance(journal) {
            Err(error) => Some(format!("its journal cannot be read: {error}")),
            Ok(_) if count.caught_up.is_none_or(|at| at.elapsed() > LAG_MAX) => {
                Some("its count is behind its journal".to_owned())
            }
            Ok(_) => count.counter.measurer.label.as_ref().and_then(|_| self.missing_copies()),
        };
        let progress = &count.counter.progress;
        NodeTally {
            tally: progress.tally.compacted(*epochs.start(), *epochs.end()),
            position: progress.cursor.position(count.id),
            incomplete,
            warnings: count.warnings(journal),
        }
    }

    fn missing_copies(&self) -> Option<String> {
        let copied = self.copied.lock();
        match copied.iter().find(|(_, at)| at.is_none_or(|at| at.elapsed() > COPY_LAG_MAX)) {
            Some((node, _)) => Some(format!("it lacks the outcomes of units from node {node}")),
            None => {
                copied.is_empty().then(|| "it has not fetched the outcomes of units yet".into())
            }
        }
    }

    /// Returns a page of a node's sums in a proof; `None` if the journal lacks the position.
    pub(crate) fn recount(
        &self,
        owned: &[Journal],
        proof: &Proof,
        node_id: u64,
        from: Place,
    ) -> Result<Option<Recount>, RuntimeError> {
        // Recounts never take more than one core from decisions.
        let _turn = (self.recount_turn.try_lock_for(4 * RECOUNT_SLICE))
            .ok_or(RuntimeError::Overloaded("recounts"))?;
        let Some(node) = proof.nodes.iter().find(|node| node.node_id == node_id) else {
            return Ok(None);
        };
        let (start, position) = (Instant::now(), (proof.window.run, node.position.as_str()));
        let page = inherited::recount_owned(owned, position, from, &mut || {
            start.elapsed() >= RECOUNT_SLICE
        })?;
        Ok(page.map(|Recount { sums, samples, samples_expected, next }| Recount {
            sums: proof.recount(&sums),
            samples,
            samples_expected,
            next,
        }))
    }
}
