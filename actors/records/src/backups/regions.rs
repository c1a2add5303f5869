//! The leader's requests for work in the store of another region, which only that region's members reach.

use std::time::Duration;

use verdict_cluster::ClusterError;
use verdict_consensus::Log;

use super::places::Step;
use super::region_messages::{StoreRequest, StoreTask, TaskResult};
use crate::Records;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time after which the task of a member counts as stuck.
const TASK_TIMEOUT: Duration = Duration::from_secs(12 * 3_600);
/// Failed polls in a row after which a member counts as away.
const FAILURES_MAX: u32 = 5;

/// The wait for a long task of a member.
pub(crate) struct Polling {
    member: u64,
    deadline: tokio::time::Instant,
    failures: u32,
}

impl Polling {
    pub fn new(member: u64) -> Self {
        Self { member, deadline: tokio::time::Instant::now() + TASK_TIMEOUT, failures: 0 }
    }

    /// Pauses after a poll without a result, or gives up.
    pub async fn pause(&mut self, error: Option<ClusterError>) -> Step<()> {
        let member = self.member;
        match error {
            None if tokio::time::Instant::now() < self.deadline => self.failures = 0,
            None => return Err(format!("node {member} does not finish its part").into()),
            Some(error) if error.retryable && self.failures < FAILURES_MAX => self.failures += 1,
            Some(error) => return Err(format!("node {member}: {error}").into()),
        }

        tokio::time::sleep(POLL_INTERVAL).await;
        Ok(())
    }
}

/// Lets a member do a task in its store.
pub(crate) async fn run_on(cluster: &Records, member: u64, task: StoreTask) -> Step<TaskResult> {
    let request = StoreRequest { number: rand::random(), task };
    let mut polling = Polling::new(member);
    loop {
        match cluster.request(member, &request).await {
            Ok(Some(result)) => return Ok(result),
            polled => polling.pause(polled.err()).await?,
        }
    }
}

/// Tries a task on the members of a region in turn. Returns `None` if the region has no member left.
pub(crate) async fn run_in(
    cluster: &Records,
    region: &str,
    task: &StoreTask,
) -> Step<Option<TaskResult>> {
    let mut members = cluster.log().members().members;
    members.retain(|member| member.attributes.region == region);
    members.retain(|member| member.node_id != cluster.node_id());

    let mut result = Ok(None);
    for member in members {
        result = run_on(cluster, member.node_id, task.clone()).await.map(Some);
        if result.is_ok() {
            break;
        }
    }
    result
}
