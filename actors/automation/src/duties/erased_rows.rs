//! Duty of the leader: to remove the rows of erased units from the tables of classifiers.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use verdict_actors::{Handle, Proposal};
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::rollouts::is_frozen;
use verdict_consensus::{Author, ChangeSet};
use verdict_sets::{TrainingSets, remove_erased_rows};

use crate::handle::{Agent, Leader};
use crate::rollouts::compute;

/// The author of these changes in the history.
const AUTHOR: &str = "duty:erasures";
/// The kinds that determine the tables and their rows.
const KINDS: [ObjectKind; 4] =
    [ObjectKind::Table, ObjectKind::Learning, ObjectKind::Suite, ObjectKind::Flow];

/// Changes one table in each run.
pub(crate) struct RemoveErasedRows {
    runtime: Handle,
    /// The state in which no table had such a row. Tables are parsed again only after it changes.
    clean: Option<State>,
}

#[derive(PartialEq, Eq)]
struct State {
    erasures: usize,
    newest_erasure: Option<TimestampMs>,
    revision: Option<u64>,
}

impl LeaderDuty for RemoveErasedRows {
    type Feature = crate::Automation;
    const NAME: &'static str = "erased_rows";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), clean: None }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let catalogue = Arc::clone(&leader.catalogue);
        let lacks = |kind| catalogue.of_kind(kind).next().is_none();
        if lacks(ObjectKind::Learning) || lacks(ObjectKind::Table) || is_frozen(&catalogue) {
            return Ok(Next::Change);
        }

        let erased = TrainingSets::new(&self.runtime).erased_since(TimestampMs(0));
        let newest_change = |kind| catalogue.of_kind(kind).map(|object| object.revision).max();
        let state = State {
            erasures: erased.len(),
            newest_erasure: erased.iter().map(|(_, at)| *at).max(),
            revision: KINDS.into_iter().filter_map(newest_change).max(),
        };
        if erased.is_empty() || self.clean.as_ref() == Some(&state) {
            return Ok(Next::Period);
        }

        let runtime = self.runtime.clone();
        let planning = compute(move || {
            let units: HashSet<u128> = erased.into_iter().map(|(unit, _)| unit).collect();
            let sets = TrainingSets::new(&runtime);
            let is_erased = |unit: &str| sets.unit_hash(unit).is_some_and(|id| units.contains(&id));
            remove_erased_rows(&catalogue, is_erased)
        });
        let Some(change) = planning.await? else {
            self.clean = Some(state);
            return Ok(Next::Period);
        };

        let why = format!("the table {} had rows of erased units", change.name);
        let change_set = ChangeSet::new(ulid::Ulid::generate().to_string(), why, vec![change]);
        let proposal = Proposal { change_set, author: Author::named(AUTHOR) };
        let (prepared, _) = self.runtime.changes().prepare_proposal(proposal).await?;
        leader.cluster.propose(prepared.change_set, prepared.author).await?;
        Ok(Next::Period)
    }
}
