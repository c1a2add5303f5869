//! The watch on a member whose batches do not arrive: whether it is still stopped, or may be deciding.
//!
//! Its result goes to the marks of windows and to the list of losses, so that both agree.

use std::sync::Arc;
use std::time::Duration;

use verdict_config::Code;
use verdict_consensus::{Log, PeerError};
use verdict_window_counts::peers::{Quiet, START_HOLD};
use verdict_windows::Origin;

use super::stop_reports::{self, StopReport};
use crate::duty::Agent;
use crate::journals::is_refused;
use crate::{Cluster, ClusterError};

/// The time between two comparisons with the other members.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(1);

/// The watch on one member. Times are those of the exchange.
pub(super) struct Absence {
    node_id: u64,
    quiet: Arc<Quiet>,
    /// The time since which no request has shown what runs at the member's address.
    silent_since: Option<Duration>,
    next_comparison: Duration,
}

impl Absence {
    pub const fn new(node_id: u64, quiet: Arc<Quiet>) -> Self {
        Self { node_id, quiet, silent_since: None, next_comparison: Duration::ZERO }
    }

    /// Notes the result of a request. Returns whether the member does not listen at its address.
    pub async fn follow(
        &mut self,
        agent: &Agent,
        sent: Duration,
        failure: Option<&ClusterError>,
    ) -> bool {
        let silent_since = self.silent_since.take().unwrap_or(sent);
        let Some(error) = failure else { return false };
        let is_replaced = has_successor(&agent.cluster, self.node_id);
        let is_absent = is_replaced || is_refused(error);

        if !is_absent && is_silence(error, self.node_id) {
            self.silent_since = Some(silent_since);
        }
        let now = agent.runtime.windows().window_peers().now();
        let may_have_started = self.silent_since.is_some_and(|since| since + START_HOLD <= now);
        if may_have_started && self.quiet.has_stopped() {
            tracing::info!(node_id = self.node_id, "a stopped member may have started again");
        }
        if may_have_started {
            self.quiet.revoke(now);
        }
        if may_have_started || self.quiet.has_returned() {
            agent.cluster.inner.sightings.note_possible_start(self.node_id);
        }

        if is_replaced && self.quiet.has_stopped() {
            // The successor listened at that address before it joined, which explains a gap in refusals.
            self.quiet.note_stop(sent);
        } else if is_absent {
            self.quiet.note_absence(sent);
            self.compare(agent, now).await;
        }
        is_absent
    }

    /// Adds what the other members have seen since the member announced its stop.
    async fn compare(&mut self, agent: &Agent, now: Duration) {
        if now < self.next_comparison || self.quiet.has_returned() {
            return;
        }
        self.next_comparison = now + COMPARISON_INTERVAL;

        for report in stop_reports::request_reports(agent, self.node_id).await {
            match report {
                StopReport::Holds(proof, pending) => {
                    if !pending.is_empty() {
                        let peers = agent.runtime.windows().window_peers();
                        peers.set_pending_outcomes(Origin::Member(self.node_id), pending);
                    }
                    self.quiet.adopt(proof, now);
                }
                StopReport::Returned => {
                    tracing::debug!(node_id = self.node_id, "a stopped member has reached another");
                    self.quiet.note_return();
                    self.quiet.revoke(now);
                }
                StopReport::Unknown => {}
            }
        }
    }
}

/// Returns whether a partition may have caused a failure. An empty node that waits to replace the
/// member responds, but with the certificate of another CA.
fn is_silence(error: &ClusterError, node_id: u64) -> bool {
    error.code == Code::PeerUnreachable
        && error.detail != PeerError::Distrusted(node_id).to_string()
}

/// Returns whether a newer member has taken a member's address.
fn has_successor(cluster: &Cluster, node_id: u64) -> bool {
    let members = cluster.log().members();
    let Some(old) = members.get(node_id) else { return false };
    members.members.iter().any(|new| {
        new.node_id > node_id && new.attributes.peer_address == old.attributes.peer_address
    })
}
