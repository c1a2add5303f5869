//! The progress of the copies of this node's journals, and the wait for it.
//!
//! The cluster's duty writes this state. Without a cluster nothing does, and nothing waits.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use verdict_journal::{Journal, JournalId, JournalRole, Place};

/// The longest wait for a copy. It covers the change to another holder.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// The longest wait of a decision for the holder to learn that a rest has ended.
const WAKE_WAIT_MAX: Duration = Duration::from_millis(25);

/// Whether a member can hold this node's copies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Reach {
    /// The node is alone, or copies are off.
    #[default]
    Unwanted,
    /// No other member is in a region to which the records may go.
    Forbidden,
    /// Every member that may has failed.
    Unreachable,
    /// One takes the pushes, or is being tried.
    Reachable,
}

/// The copy of one journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyState {
    /// The member that took the last push; `None` after a failure.
    pub holder: Option<u64>,
    /// The place before which a holder has synced the new frames.
    pub end: Place,
    /// Whether the holder has every older frame.
    pub is_complete: bool,
    /// When a holder last had all that was written.
    pub current_at: Instant,
}

/// The copies of all journals that this node writes.
#[derive(Debug, Clone, Default)]
pub struct CopyStates {
    /// Whether a member can hold them.
    pub reach: Reach,
    /// The state of each. It is empty while no copy is wanted.
    pub journals: BTreeMap<JournalId, CopyState>,
}

impl CopyStates {
    /// Returns the lag of the copy that is furthest behind; `None` if no copy is wanted.
    #[must_use]
    pub fn lag(&self) -> Option<Duration> {
        self.journals.values().map(|state| state.current_at.elapsed()).max()
    }
}

/// The copying of this node's journals.
#[derive(Debug, Default)]
pub struct Copying {
    /// The setting `journal.copy`.
    pub is_on: bool,
    /// The setting `journal.wait_for_copy`.
    delays_durable: bool,
    /// The states after the last pushes.
    pub states: watch::Sender<CopyStates>,
    /// Signal that somebody waits for a push.
    pub wanted: Notify,
    /// The members that have failed as holders, each with the time before which it is passed over.
    pub failed: Mutex<BTreeMap<u64, Instant>>,
    /// Whether the holder may believe that it has every decision of this node.
    is_resting: AtomicBool,
    /// Whether a decision has ended the rest, and the holder has not been told.
    must_wake: AtomicBool,
    woken: Notify,
}

impl Copying {
    pub(crate) fn new(is_on: bool, delays_durable: bool) -> Self {
        Self { is_on, delays_durable, ..Self::default() }
    }

    /// Waits until all that is written to a journal is synced at its copy. Returns at once if no
    /// member can hold one, and after three seconds at the latest.
    pub async fn wait(&self, journal: &Journal) {
        self.wait_within(journal, WAIT_MAX).await;
    }

    /// Returns `false` if a member should have the journal's end, and does not have it in time.
    async fn wait_within(&self, journal: &Journal, timeout: Duration) -> bool {
        let (id, end, mut states) = (journal.id(), journal.places().end, self.states.subscribe());
        let is_copied =
            |states: &CopyStates| states.journals.get(&id).is_some_and(|it| it.end >= end);
        let is_over = |states: &CopyStates| states.reach != Reach::Reachable || is_copied(states);
        if journal.role() == JournalRole::Copy {
            return true;
        }
        if !is_over(&states.borrow()) {
            self.wanted.notify_one();
            drop(tokio::time::timeout(timeout, states.wait_for(is_over)).await);
        }
        let last = states.borrow();
        if last.reach != Reach::Unwanted && !is_copied(&last) {
            metrics::counter!("verdict_journal_copy_waits_missed_total").increment(1);
        }
        matches!(last.reach, Reach::Unwanted | Reach::Forbidden) || is_copied(&last)
    }

    /// Makes the next decision wait until the holder has been told of it.
    pub fn begin_rest(&self) {
        self.is_resting.store(true, Ordering::SeqCst);
    }

    /// Runs `tell` if a decision has ended the rest, and then lets the decisions go on.
    pub async fn wake_holder(&self, tell: impl Future<Output = ()>) {
        if self.must_wake.swap(false, Ordering::SeqCst) {
            tell.await;
            self.is_resting.store(false, Ordering::SeqCst);
            self.woken.notify_waiters();
        }
    }

    /// Ends a rest before the response of a decision, so that the holder can name its loss.
    pub(crate) async fn end_rest(&self) {
        if !self.is_resting.load(Ordering::SeqCst) {
            return;
        }
        let woken = self.woken.notified();
        self.must_wake.store(true, Ordering::SeqCst);
        self.wanted.notify_one();
        // The box keeps the future of every decision small.
        if Box::pin(tokio::time::timeout(WAKE_WAIT_MAX, woken)).await.is_err() {
            self.is_resting.store(false, Ordering::SeqCst);
        }
    }

    /// Waits as the response of a `durable` flow does, at most until a deadline. Returns `false` if
    /// the replica lacks the record.
    pub(crate) async fn confirm_durable(
        &self,
        journal: &Journal,
        deadline: Option<Instant>,
    ) -> bool {
        let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let timeout = left.map_or(WAIT_MAX, |left| left.min(WAIT_MAX));

        // The box keeps the future of every decision small.
        !self.delays_durable || Box::pin(self.wait_within(journal, timeout)).await
    }
}
