//! The way of a double's outcomes to the first decision of its request.
//!
//! They stay with the double too, so their durability does not depend on the other node.

use std::collections::BTreeMap;

use verdict_actors::Handle;
use verdict_actors::outbox::OutboxEntry;
use verdict_cluster::ClusterError;
use verdict_journal::DecisionId;

use crate::Records;

impl Records {
    /// Puts the outcomes of those decisions that are doubles into the outbox. Repeats count once.
    pub(crate) async fn forward_outcomes(
        &self,
        runtime: &Handle,
        decisions: Vec<DecisionId>,
    ) -> Result<(), ClusterError> {
        let mut by_node = BTreeMap::<u64, Vec<OutboxEntry>>::new();
        for outcome in runtime.outcomes().of_doubles(decisions).await? {
            if let Some(first) = outcome.decision() {
                by_node.entry(first.node().into()).or_default().push(OutboxEntry::Outcome(outcome));
            }
        }
        for (node_id, entries) in by_node {
            self.store_for(vec![node_id], entries).await?;
        }
        Ok(())
    }
}
