//! The way of a double's outcomes to the first decision of its request.
//!
//! They stay with the double too, so their durability does not depend on the other node.

use std::collections::BTreeMap;

use verdict_actors::outbox::OutboxEntry;
use verdict_actors::{Handle, NewOutcomeInput};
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

    /// Removes the forwarded outcomes whose first decisions no journal has, and counts their labels.
    /// The node of these decisions must be removed.
    pub(crate) async fn keep_with_doubles(
        &self,
        runtime: &Handle,
        outcomes: &mut Vec<NewOutcomeInput>,
    ) -> Result<(), ClusterError> {
        let forwarded = outcomes.iter().filter(|outcome| outcome.is_forwarded);
        let firsts: Vec<DecisionId> = forwarded.filter_map(NewOutcomeInput::decision).collect();
        if firsts.is_empty() {
            return Ok(());
        }

        let absent = runtime.outcomes().absent_records(firsts).await?;
        let mut lost: Vec<DecisionId> = absent.into_iter().map(DecisionId).collect();
        let located = self.locate(runtime, lost.clone(), None).await;
        lost.retain(|first| !located.contains_key(first));

        let is_lost = |outcome: &mut NewOutcomeInput| {
            outcome.is_forwarded && outcome.decision().is_some_and(|first| lost.contains(&first))
        };
        let kept: Vec<NewOutcomeInput> = outcomes.extract_if(.., is_lost).collect();
        self.count_at_doubles(runtime, &kept).await
    }

    /// Counts the labels of forwarded outcomes whose first decisions are lost.
    pub(crate) async fn count_at_doubles(
        &self,
        runtime: &Handle,
        forwarded: &[NewOutcomeInput],
    ) -> Result<(), ClusterError> {
        if forwarded.is_empty() {
            return Ok(());
        }

        for journal in runtime.journals().owned() {
            let opened = runtime.journals().open(journal.id()).await?;
            opened.outcomes().count_at_doubles(forwarded.to_vec()).await?;
        }
        Ok(())
    }
}
