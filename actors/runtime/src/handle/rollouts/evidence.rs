//! Evidence of rollouts: this node's tallies, their recount, and the outcomes that nodes share.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Instant;

use verdict_experiments::event::TextHash;
use verdict_journal::{Cursor, Journal, JournalId, Place, Sender, UnitOutcomePage};
use verdict_rollouts::proof::Proof;

use crate::error::RuntimeError;
use crate::handle::parts::Rollouts;
use crate::labels::{label_of, retention_warning};
use crate::rollouts::copy_progress::CopyProgress;
use crate::rollouts::tallies::{Activity, NodeTally, Recount};

impl Rollouts<'_> {
    /// Lets the tally of each live rollout follow the journals for a moment, and writes the
    /// checkpoints that are due. Returns the highest activity of a tally.
    ///
    /// # Errors
    /// The journal has failed.
    pub async fn advance_tallies(self) -> Result<Activity, RuntimeError> {
        let mut activity = Activity::Idle;
        for journal in self.core.journals.owned() {
            activity = activity.max(self.advance_journal(journal).await?);
        }
        Ok(activity)
    }

    async fn advance_journal(self, journal: Journal) -> Result<Activity, RuntimeError> {
        let counted = journal.clone();
        let counting = self.handle.blocking("tallies", move |core| {
            core.tallies.keep_only(&core.journals.owned());
            Ok(core.tallies.advance(&counted, &core.log.catalogue()))
        });
        let round = counting.await?;
        if !round.has_checkpoints() {
            return Ok(round.activity);
        }
        journal.sync_all_written().await?;
        self.handle
            .blocking("tallies", move |_| {
                round.save(&journal)?;
                Ok(round.activity)
            })
            .await
    }

    /// Returns the inherited journals that have samples of a live rollout.
    ///
    /// # Errors
    /// A fault of the program.
    pub async fn inherited_with_samples(self) -> Result<Vec<JournalId>, RuntimeError> {
        let finding = self.handle.blocking("tallies", |core| {
            let catalogue = core.log.catalogue();
            let inherited = core.journals.owned().into_iter().skip(1);
            let counted = inherited.filter(|journal| core.tallies.has_samples(journal, &catalogue));
            Ok(counted.map(|journal| journal.id()).collect())
        });
        finding.await
    }

    /// Returns this node's tally of a run, compacted to a range of epochs.
    ///
    /// # Errors
    /// A fault of the program. Any other cause is in [`NodeTally::incomplete`].
    pub async fn tally(
        self,
        run: u64,
        epochs: RangeInclusive<u32>,
    ) -> Result<NodeTally, RuntimeError> {
        self.handle
            .blocking("tallies", move |core| {
                Ok(core.tallies.report(&core.journals.owned(), &core.log.catalogue(), run, &epochs))
            })
            .await
    }

    /// Counts a page of this node's sums in a proof again. Returns `None` if the journal does not
    /// have the proof's position.
    ///
    /// # Errors
    /// The journal cannot be read, or too many recounts wait.
    pub async fn recount(self, proof: Proof, from: Place) -> Result<Option<Recount>, RuntimeError> {
        self.handle
            .blocking("recount", move |core| {
                core.tallies.recount(
                    &core.journals.owned(),
                    &proof,
                    core.options.node_id.into(),
                    from,
                )
            })
            .await
    }

    /// Asks this node's cases for reviews of a run's decisions, in place of those that it asked for.
    pub fn want_reviews(self, run: u64, decisions: Vec<u128>) {
        self.core.wanted_reviews.set(run, decisions);
    }

    /// Removes and returns the decisions that rollouts want reviewed, by run.
    #[must_use]
    pub fn take_wanted_reviews(self) -> BTreeMap<u64, Vec<u128>> {
        self.core.wanted_reviews.take()
    }

    /// Returns the names of the outcomes that decide the label of any flow.
    #[must_use]
    pub fn label_outcome_names(self) -> BTreeSet<TextHash> {
        let state = self.handle.serving();
        let flows = state.flows_in(self.core.region_in(&state).unwrap_or_default(), true);
        let labels = flows.filter_map(|flow| label_of(&state, flow));
        labels.flat_map(|label| label.outcome_names()).map(TextHash::new).collect()
    }

    /// Returns a warning for each flow whose records are dropped before they are mature.
    #[must_use]
    pub fn label_warnings(self) -> BTreeMap<String, String> {
        let (state, journal) = (self.handle.serving(), &self.core.recording.journal);
        let warn = |flow: &String| {
            Some((flow.clone(), retention_warning(journal, flow, label_of(&state, flow)?)?))
        };
        state.flows.keys().filter_map(warn).collect()
    }

    /// Returns a page of the outcomes of units that this node received. The page is durable, so its
    /// end stays valid after a power loss.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn unit_outcomes(
        self,
        from: Cursor,
        names: BTreeSet<TextHash>,
    ) -> Result<UnitOutcomePage, RuntimeError> {
        let reading = self.handle.blocking("outcomes", move |core| {
            Ok(core.recording.journal.unit_outcomes(from, &names)?)
        });
        let page = reading.await?;
        self.core.recording.journal.sync_all_written().await?;
        Ok(page)
    }

    /// Stores copies of outcomes of units, so that they label this node's decisions.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn copy_outcomes(self, page: UnitOutcomePage) -> Result<(), RuntimeError> {
        self.handle
            .blocking("outcomes", move |core| {
                let senders = page.senders.into_iter().chain(std::iter::repeat(Sender::default()));
                for (outcome, sender) in page.outcomes.into_iter().zip(senders) {
                    core.recording.journal.copy_outcome(outcome, &sender)?;
                }
                Ok(())
            })
            .await
    }

    /// Records for each member whether this node now has all its outcomes of units.
    pub fn set_copied(self, members: impl Iterator<Item = (u64, bool)>) {
        let mut copied = self.core.tallies.copied.lock();
        let time =
            |node, is_done: bool| is_done.then(Instant::now).or_else(|| *copied.get(&node)?);
        *copied = members.map(|(node, is_done)| (node, time(node, is_done))).collect();
    }

    /// Returns the stored progress of copying. An older one only causes repeats.
    ///
    /// # Errors
    /// A fault of the program.
    pub async fn copy_progress(self) -> Result<CopyProgress, RuntimeError> {
        self.handle
            .blocking("outcomes", |core| Ok(CopyProgress::read(&core.recording.journal)))
            .await
    }

    /// Stores the progress of copying, once the copies are durable.
    ///
    /// # Errors
    /// The journal has failed.
    pub async fn save_copy_progress(self, progress: CopyProgress) -> Result<(), RuntimeError> {
        let end = self.core.recording.journal.sync_to_end().await?;
        self.handle
            .blocking("outcomes", move |core| Ok(progress.write(&core.recording.journal, end)?))
            .await
    }
}
