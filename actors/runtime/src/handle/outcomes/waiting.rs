//! The outcomes in an outbox whose decisions are in a copy or an inherited journal of the same node.
//!
//! Readers of these journals must see an acknowledged outcome before it is delivered. A copy forgets
//! them when it closes, so each reader adds those that are missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_journal::{Journal, JournalRole, KnownOutcome};

use super::{NewOutcomeInput, OUTCOMES_MAX, check_outcome};
use crate::error::RuntimeError;
use crate::handle::parts::Outcomes;
use crate::outbox::{Outbox, OutboxEntry};

impl Outcomes<'_> {
    /// Adds the waiting outcomes of its decisions to a copy or an inherited journal.
    ///
    /// # Errors
    /// An error of the journal or of the outbox.
    pub async fn take_waiting(self, outbox: &Arc<Outbox>) -> Result<(), RuntimeError> {
        let journal = &self.core.recording.journal;
        let (role, mut nodes) = (journal.role(), outbox.nodes());
        nodes.retain(|node_id| match role {
            JournalRole::Own => false,
            JournalRole::Inherited => *node_id == u64::from(journal.id().node()),
            JournalRole::Copy => true,
        });
        for node_id in nodes {
            let outbox = Arc::clone(outbox);
            let finding = self.handle.blocking("outcomes", move |core| {
                find_missing(&core.recording.journal, &outbox, node_id)
            });
            for chunk in finding.await?.chunks(OUTCOMES_MAX) {
                let inputs = chunk.iter().map(|(_, input)| input.clone()).collect();
                let mut prepared = self.prepare_outcomes(inputs, BTreeMap::new()).await?;
                // A training set counts only what arrived before its time.
                for (one, (arrival, _)) in prepared.iter_mut().zip(chunk) {
                    one.outcome.received = Some(*arrival).filter(|_| role == JournalRole::Copy);
                }
                self.record_prepared(prepared).await?;
            }
        }
        Ok(())
    }
}

/// Returns the outcomes for a node after the last one that the journal has, oldest first. Blocking.
fn find_missing(
    journal: &Journal,
    outbox: &Outbox,
    node_id: u64,
) -> Result<Vec<(TimestampMs, NewOutcomeInput)>, RuntimeError> {
    let (mut missing, mut before) = (Vec::new(), u64::MAX);
    while let Some((sequence, arrival, entry)) = outbox.last_before(node_id, before)? {
        before = sequence;
        let OutboxEntry::Outcome(input) = entry else { continue };
        let Ok(outcome) = check_outcome(input.clone()) else { continue };
        if !outcome.decision.map_or(Ok(false), |id| journal.contains(id))? {
            continue;
        }
        match journal.known_outcome(&outcome)? {
            KnownOutcome::Absent => missing.push((arrival, input)),
            KnownOutcome::Other => {}
            KnownOutcome::Same(_) | KnownOutcome::WithoutEvents(_) => break,
        }
    }
    missing.reverse();
    Ok(missing)
}
