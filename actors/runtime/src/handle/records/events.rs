//! Decisions as the leader gets them for webhooks: ids and codes, and no input.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use verdict_config::definition::Outcome;
use verdict_journal::{Cursor, DecisionId, FollowedItem, Items, Place, Progress};
use verdict_supervision::clock;
use verdict_window_counts::peers::WindowPeer;

use super::reviews::{is_unreadable, read};
use super::search::stream::refuse_during_repair;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;

/// The most declines of a page. A new leader may repeat as many.
const DECLINES_MAX: usize = 64;
/// The longest time after a decline in which its event waits to see whether it is a double.
const DOUBLES_WAIT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What a webhook says about a decision.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DecisionFacts {
    /// Its id.
    pub id: u128,
    /// The client's id of its request.
    pub request_id: Option<String>,
    /// Its flow.
    pub flow: String,
    /// Its outcome.
    pub outcome: Outcome,
    /// The codes of its reasons.
    pub reasons: Vec<String>,
    /// The revision that decided.
    pub revision: u64,
}

/// The decisions with the outcome `decline` or `block` that a target gets.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Declines {
    /// The flows; all if empty.
    pub flows: Vec<String>,
    /// The time of the first one.
    pub since_ms: i64,
}

impl Records<'_> {
    /// Reads decisions by their ids. It leaves out those that are absent, erased or corrupted.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn read_facts(self, ids: Vec<u128>) -> Result<Vec<DecisionFacts>, RuntimeError> {
        let work = move |core: &RuntimeCore| -> Result<Vec<DecisionFacts>, RuntimeError> {
            let mut found = Vec::new();
            for id in ids {
                match facts_of(core, id) {
                    Ok(facts) => found.extend(facts),
                    Err(error) if is_unreadable(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(found)
        };
        self.handle.blocking("events", work).await
    }

    /// Reads the next declines, without tests, doubles and those of erased units. They are durable.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn follow_declines(
        self,
        wanted: Declines,
        from: Option<Cursor>,
    ) -> Result<(Vec<DecisionFacts>, Progress), RuntimeError> {
        let end = self.core.recording.journal.sync_to_end().await?;
        let work = move |core: &RuntimeCore| read_declines(core, &wanted, from, end);
        let (mut found, progress) = self.handle.blocking("events", work).await?;
        let with_id = found.iter().filter(|facts| facts.request_id.is_some());
        let Some(newest) = with_id.map(|facts| DecisionId(facts.id).at()).max() else {
            return Ok((found, progress));
        };
        // A node that was paused decides abandoned requests before it has the others' batches.
        let (peers, began) = (&self.core.windows.peers, Instant::now());
        let lacks_batch = |peer: &WindowPeer| peers.complete_at(peer.node_id) < Some(began);
        while clock::now().0 - newest.0 < DOUBLES_WAIT.as_millis() as i64
            && began.elapsed() < DOUBLES_WAIT
            && peers.roster().iter().any(lacks_batch)
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let work = move |core: &RuntimeCore| {
            let journal = &core.recording.journal;
            found.retain(|facts| !journal.is_double(DecisionId(facts.id)).unwrap_or(false));
            Ok((found, progress))
        };
        self.handle.blocking("events", work).await
    }
}

fn facts_of(core: &RuntimeCore, id: u128) -> Result<Option<DecisionFacts>, RuntimeError> {
    let Some((record, _)) = read(core, DecisionId(id))? else { return Ok(None) };
    let open = &record.open;
    Ok(Some(DecisionFacts {
        id,
        request_id: open.request.as_ref().map(|request| request.request_id.to_string()),
        flow: open.flow.to_string(),
        outcome: open.outcome,
        reasons: open.reasons.iter().map(ToString::to_string).collect(),
        revision: open.revision,
    }))
}

fn read_declines(
    core: &RuntimeCore,
    wanted: &Declines,
    from: Option<Cursor>,
    end: Place,
) -> Result<(Vec<DecisionFacts>, Progress), RuntimeError> {
    let journal = &core.recording.journal;
    let mut flows: BTreeSet<String> = wanted.flows.iter().cloned().collect();
    if flows.is_empty() {
        // The policy still has deleted flows, and may lack the newest one.
        flows.extend(journal.policy().flows.into_keys());
        flows.extend(core.serving.state().flows.keys().cloned());
    }
    let flows: Vec<&str> = flows.iter().map(String::as_str).collect();
    let (mut found, mut has_unreadable) = (Vec::<DecisionFacts>::new(), false);
    let mut take = |item: FollowedItem| -> Result<bool, RuntimeError> {
        let outcome = Outcome::ALL.get(usize::from(item.outcome));
        let is_declined = outcome.is_some_and(|outcome| *outcome >= Outcome::Decline);
        if !is_declined || DecisionId(item.id).at().0 < wanted.since_ms {
            return Ok(true);
        }
        if found.len() >= DECLINES_MAX {
            return Ok(false);
        }
        match facts_of(core, item.id) {
            Ok(facts) => found.extend(facts),
            Err(error) if is_unreadable(&error) => has_unreadable = true,
            Err(error) => return Err(error),
        }
        Ok(true)
    };
    let from = from.unwrap_or_else(|| Cursor::at(journal.place_before(wanted.since_ms)));
    let mut progress = journal.follow(Items::Records(&flows), (from, end), &mut take)?;
    progress.has_gap |= has_unreadable;
    refuse_during_repair(core, from.to_place(), progress.next.to_place())?;
    Ok((found, progress))
}
