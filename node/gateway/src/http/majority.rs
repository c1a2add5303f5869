//! The early failure of requests that need a majority of the voters, on a node that reaches none.
//!
//! The log waits for seconds, so that a request outlasts an election. Without a majority no election
//! can succeed, and the client had better try another node.

use std::time::Duration;

use verdict_config::Code;
use verdict_consensus::Log;

use super::Services;
use super::problem::{HandlerResult, Problem};

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Runs work that needs a majority. If the node has none, the work does not start, and the request
/// fails after an election timeout. If the node loses it meanwhile, the request fails with `lost`.
pub async fn require<T>(
    services: &Services,
    lost: Code,
    work: impl Future<Output = T>,
) -> HandlerResult<T> {
    let problem = |code: Code| {
        let detail = format!("This node reaches no majority of the voters. {}", code.advice());
        Problem::new(code, detail)
    };
    let wait_until = async |is_missing: bool| {
        while find_lack(services).is_some() != is_missing {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    if let Some(election_timeout) = find_lack(services) {
        let waited = tokio::time::timeout(election_timeout, wait_until(false)).await;
        waited.map_err(|_| problem(Code::NoLeader))?;
    }
    tokio::select! {
        biased;
        done = work => Ok(done),
        () = wait_until(true) => Err(problem(lost)),
    }
}

/// Returns the election timeout, if the node has had no leader for that long and too few voters
/// respond to its probes.
fn find_lack(services: &Services) -> Option<Duration> {
    let log = services.cluster.as_ref()?.log();
    let status = log.link_status();
    let election_timeout = status.timeouts.lease + status.timeouts.delay_max;
    if log.time_since_contact() <= election_timeout {
        return None;
    }
    let voters = log.members().members.into_iter().filter(|member| member.voter);
    let (reached, silent): (Vec<_>, Vec<_>) = voters
        .map(|voter| voter.node_id)
        .partition(|id| *id == log.node_id() || status.links.is_reachable(*id, status.now));
    (reached.len() <= silent.len()).then_some(election_timeout)
}
