//! Duty of the leader: to hash the sensitive values that stored lists still have in clear.

use std::sync::Arc;
use std::time::Duration;

use verdict_actors::list_secrets::ClearValueScan;
use verdict_actors::{Handle, Proposal};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_consensus::lists::{HASHING_AUTHOR, HASHING_PREFIX};
use verdict_consensus::{Author, Change, ChangeSet, Log};

use crate::handle::{Agent, Leader};
use crate::rollouts::compute;

/// The pause after a refusal, such as that of a list which would become too large.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Changes each such list once in a run.
pub(crate) struct HashListSecrets {
    runtime: Handle,
    scan: ClearValueScan,
}

impl LeaderDuty for HashListSecrets {
    type Feature = crate::Automation;
    const NAME: &'static str = "list_secrets";
    const PERIOD: Duration = Duration::from_millis(100);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), scan: ClearValueScan::default() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let Some(unit_key) = leader.cluster.log().unit_key() else { return Ok(Next::Change) };
        let catalogue = Arc::clone(&leader.catalogue);
        let mut scan = std::mem::take(&mut self.scan);
        let scanning = compute(move || (scan.find_changes(unit_key, &catalogue), scan));
        let (changes, scan) = scanning.await?;
        self.scan = scan;

        let mut next = if changes.is_empty() { Next::Change } else { Next::Period };
        for change in changes {
            let list = change.name.clone();
            if let Err(error) = self.propose(leader, change).await {
                tracing::warn!(list, %error, "a list keeps sensitive values in clear");
                next = Next::After(RETRY_PAUSE);
            }
        }
        Ok(next)
    }
}

impl HashListSecrets {
    async fn propose(&self, leader: &Leader, change: Change) -> Result<(), ClusterError> {
        let request_id = format!("{HASHING_PREFIX}{}", ulid::Ulid::generate());
        let why = format!("hash the sensitive values of the list {}", change.name);
        let change_set = ChangeSet::new(request_id, why, vec![change]);
        let proposal = Proposal { change_set, author: Author::named(HASHING_AUTHOR) };
        let (prepared, _) = self.runtime.changes().prepare_proposal(proposal).await?;
        leader.cluster.propose(prepared.change_set, prepared.author).await?;
        Ok(())
    }
}
