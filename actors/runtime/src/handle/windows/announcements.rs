//! The recent request ids of records that this node's batches have not announced.
//!
//! These are in inherited journals, and in the own journal from before the node had other members.
//! Without them, a node that joins later would decide a retry again, and count it twice.

use std::collections::VecDeque;

use verdict_config::{Code, TimestampMs};
use verdict_journal::{DecisionId, Journal, JournalRole, request_hash};
use verdict_supervision::clock;
use verdict_windows::{Request, Scope};

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Windows;
use crate::recording::Recording;

impl Windows<'_> {
    /// Makes the journal keep track of its changes for other members. Returns whether they may lack its
    /// earlier request ids, also from before a restart.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn start_sharing(self) -> Result<bool, RuntimeError> {
        let share = |core: &RuntimeCore| {
            if !core.journals.own.shares_windows() {
                core.windows.members().set_owes_requests(true);
            }

            core.journals.own.share_windows(true)?;
            Ok(core.windows.members().owes_requests())
        };
        self.handle.blocking("announcements", share).await
    }

    /// Records durably that the earlier request ids of the own journal are announced.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn finish_own_announcements(self) -> Result<(), RuntimeError> {
        let finish = |core: &RuntimeCore| {
            core.journals.own.checkpoint_windows()?;
            core.windows.members().set_owes_requests(false);
            Ok(())
        };
        self.handle.blocking("announcements", finish).await
    }

    /// Returns the newest decisions of a journal that a client may still retry, oldest first.
    ///
    /// # Errors
    /// An index cannot be read.
    pub async fn list_retryable(self, journal: Journal) -> Result<Vec<DecisionId>, RuntimeError> {
        self.handle.blocking("announcements", move |core| list_retryable(core, &journal)).await
    }

    /// Makes the next batches announce the request ids of a journal's decisions.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn announce_requests(
        self,
        journal: Journal,
        decisions: Vec<DecisionId>,
    ) -> Result<(), RuntimeError> {
        let announce_all = move |core: &RuntimeCore| {
            let recording = Recording { journal };
            for id in decisions {
                match announce(core, &recording, id) {
                    // The scrub reports a corrupted record, and no retry would repair it.
                    Err(error) if error.code() == Code::StateDamaged => {}
                    result => result?,
                }
            }

            core.windows.peers.notify_record();
            Ok(())
        };
        self.handle.blocking("announcements", announce_all).await
    }
}

fn list_retryable(core: &RuntimeCore, journal: &Journal) -> Result<Vec<DecisionId>, RuntimeError> {
    let state = core.serving.state();
    let flows: Vec<&str> = state.flows.keys().map(String::as_str).collect();

    let own = &core.journals.own;
    let since = TimestampMs(clock::now().0.saturating_sub(own.request_known_ms()));
    let decisions_max = own.windows().missed_requests_max();

    let mut newest = VecDeque::new();
    let mut range = journal.place_before(since.0)..journal.places().end;
    while !range.is_empty() {
        let page = journal.records_in(&flows, &range)?;
        let ids = page.rows.iter().map(|(_, row)| DecisionId(row.id));
        newest.extend(ids.filter(|id| id.at() >= since));
        newest.drain(..newest.len().saturating_sub(decisions_max));
        range.start = page.next;
    }
    Ok(newest.into())
}

fn announce(core: &RuntimeCore, recording: &Recording, id: DecisionId) -> Result<(), RuntimeError> {
    let journal = &recording.journal;
    let Some(stored) = journal.get(id)?.filter(|stored| stored.is_live()) else { return Ok(()) };
    let Some(request) = recording.decode_open(&stored.open)?.request else { return Ok(()) };

    // A double must not displace its first decision, and a shadow run has not reserved its id.
    let reserved = journal.records_of_request(request_hash(&stored.flow, &request.request_id))?;
    if !reserved.contains(&id) || journal.is_taken_out(id)? {
        return Ok(());
    }

    let own = &core.journals.own;
    let Some(hash) = own.shared_request(&stored.flow, &request.request_id) else { return Ok(()) };
    let is_inherited = journal.role() != JournalRole::Own;

    let request = Request { hash, decision: id.0 };
    own.windows().announce_missed(Scope::of_flow(&stored.flow), request, is_inherited);
    Ok(())
}
