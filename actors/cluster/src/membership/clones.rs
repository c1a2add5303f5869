//! Detection of two processes with one node's identity, as after a volume was copied.
//!
//! ```text
//!  process of node 2 ─┬─> the address of node 2 in its log ────────────> the process there
//!                     └─> each member ─> its address of node 2 ────────> the process there
//! ```
//!
//! A process asks at its start, before it sends anything else, and again while it hears no leader.
//! Both processes then have both descriptions, and the later one leaves until it is restarted. The
//! requests use the port for joining, which takes any address.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use verdict_actors::Cause;
use verdict_config::TimestampMs;
use verdict_consensus::peers::{JoiningNode, PeerClients, node_of_certificate};
use verdict_consensus::{Log, Member, Peer};

use crate::membership::presence::{Process, Stage};
use crate::{Agent, Cluster};

/// The first bytes of a request. The JSON of a [`Process`] follows.
const MAGIC: &[u8] = b"VDPR";
/// The timeout of a request. A member that passes it on waits half as long.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two checks.
const PAUSE: Duration = Duration::from_secs(3);
/// The time after its last request for which the original reports a clone.
const REPORT_TIME: Duration = Duration::from_secs(12);

impl Cluster {
    /// Returns the address and the start of a clone of this node that has served before it left.
    #[must_use]
    pub fn served_clone(&self) -> Option<(String, TimestampMs)> {
        let twin = self.inner.presence.served_twin.lock().clone()?;
        Some((twin.address, TimestampMs(twin.started_ms)))
    }

    /// Sends the description of a process to a node. Returns the process that this node finds.
    async fn send_process(
        &self,
        process: &Process,
        to: &Member,
        timeout: Duration,
    ) -> Option<Process> {
        let peer = Peer { node_id: to.node_id, attributes: Arc::new(to.attributes.clone()) };
        let (address, cluster_id) = (self.clients().address(&peer), self.cluster_id());
        let request = [MAGIC, &serde_json::to_vec(process).ok()?].concat();
        let tls = self.inner.tls.current().joining();
        let sending =
            PeerClients::request_to_join(&address, &cluster_id, to.node_id, &tls, request, timeout);
        let response = sending.await.ok()?;
        let found: Option<Process> = serde_json::from_slice(&response).ok()?;
        found.filter(|found| found.node_id == process.node_id)
    }

    /// Responds to the description of a process. Returns `None` for any other request.
    pub(crate) async fn answer_process(
        &self,
        caller: &JoiningNode,
        request: &[u8],
    ) -> Option<Vec<u8>> {
        let process: Process = serde_json::from_slice(request.strip_prefix(MAGIC)?).ok()?;
        let from = node_of_certificate(caller.certificate.as_deref()?, &self.cluster_id())?;
        let found = if process.node_id == self.node_id() {
            let own = self.inner.presence.own();
            let is_trusted = from == own.node_id || self.member(from).is_ok_and(|it| it.voter);
            // A request that does not name this run may be a delayed one of the run before.
            if is_trusted && process.met == Some(own.run) {
                self.inner.presence.meet(&process);
            }
            Some(own)
        } else if process.node_id == from {
            self.pass_process_on(&process).await
        } else {
            None
        };
        serde_json::to_vec(&found).ok()
    }

    /// Sends a description to the address that this node has for its sender.
    async fn pass_process_on(&self, process: &Process) -> Option<Process> {
        let member = self.member(process.node_id).ok()?;
        let found = self.send_process(process, &member, TIMEOUT / 2).await;
        let yields = found.as_ref().is_some_and(|found| process.yields_to(found));
        if process.stage == Stage::Serving && !yields {
            // The log may have the address of a clone that has left.
            let published = &member.attributes.peer_address;
            self.clients().note_move(process.node_id, published, &process.address);
        }
        found
    }

    /// Asks the members for another process of this node.
    async fn seek_twin(&self) {
        let (own, members) = (&self.inner.presence.own(), self.log().members().members);
        let asked = members.iter().filter(|member| !member.attributes.peer_address.is_empty());
        let requests = asked.map(|member| async move {
            let found = self.send_process(own, member, TIMEOUT).await;
            // A learner cannot take a member out.
            if let Some(found) = found.filter(|_| member.voter || member.node_id == own.node_id) {
                self.inner.presence.meet(&found);
            }
        });
        join_all(requests).await;
    }
}

/// Checks at the start that no other process runs as this node. Returns whether this one stays.
pub async fn check_at_start(agent: &Agent) -> bool {
    let presence = &agent.cluster.inner.presence;
    if !presence.is_serving() {
        agent.cluster.seek_twin().await;
        if presence.own().met.is_some() {
            // The other process acts only on a request that names it.
            agent.cluster.seek_twin().await;
        }
        presence.own.send_modify(|own| {
            if own.stage == Stage::Starting {
                own.stage = Stage::Serving;
            }
        });
    }
    report(agent);
    presence.is_serving()
}

/// Repeats the check while there is a sign of a clone. It goes on after this process has left, so
/// that the original reports the clone for as long as that runs.
pub async fn keep_checking(agent: Agent) {
    let cluster = &agent.cluster;
    let mut own = cluster.inner.presence.own.subscribe();
    loop {
        let has_twin = report(&agent);
        let is_changed = tokio::time::timeout(PAUSE, own.changed()).await.is_ok();
        if !is_changed && (has_twin || cluster.log().time_since_contact() > PAUSE) {
            cluster.seek_twin().await;
        }
    }
}

/// Takes a clone out of service, or names it in the status of the original. Returns whether there
/// is one.
fn report(agent: &Agent) -> bool {
    let (presence, health) = (&agent.cluster.inner.presence, agent.runtime.health());
    let Process { stage, node_id, .. } = presence.own();
    let Some((address, heard)) = presence.twin.lock().clone() else { return false };
    if stage == Stage::Left {
        let detail = format!(
            "an earlier process runs as node {node_id} at {address}, so one state folder is a \
             clone of the other: stop this process, and start it with an empty state folder"
        );
        health.leave_service(Cause::Cloned, detail);
        agent.leave.cancel();
    } else if heard.elapsed() < REPORT_TIME {
        let detail = format!(
            "a clone of node {node_id} runs at {address}, and is out of service: stop it, and \
             start it with an empty state folder"
        );
        health.mark_decisions(Cause::Cloned, detail);
    } else {
        presence.twin.lock().take();
        health.end_cause(Cause::Cloned);
        return false;
    }
    true
}
