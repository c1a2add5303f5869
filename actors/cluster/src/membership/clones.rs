//! Detection of two processes with one node's identity, as after a volume was copied.
//!
//! ```text
//!  process of node 2 ─┬─> the address of node 2 in its log ────────────> the process there
//!                     └─> each member ─> its address of node 2 ────────> the process there
//! ```
//!
//! A process asks at its start, before it sends anything else, and again while it hears no leader.
//! Both processes then have both descriptions, and the later one leaves until it is restarted. The
//! requests use the port for joining, which takes any address and needs no cluster version.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use verdict_actors::Cause;
use verdict_config::TimestampMs;
use verdict_consensus::peers::{JoiningNode, PeerClients, node_of_certificate};
use verdict_consensus::{Log, Member, Peer, PeerChannel, PeerError, PeerFuture, PeerTransport};

use crate::{Agent, Cluster};

/// The first bytes of a request. The JSON of a [`Process`] follows.
const MAGIC: &[u8] = b"VDPR";
/// The timeout of a request. A member that passes it on waits half as long.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two checks.
const PAUSE: Duration = Duration::from_secs(3);
/// The time after its last request for which the original reports a clone.
const REPORT_TIME: Duration = Duration::from_secs(12);

/// The stage of a process. Of two processes, the one with the lower stage stays.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Stage {
    #[default]
    Serving,
    Starting,
    Left,
}

/// One run of a node. The order of the fields decides which of two stays.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Process {
    stage: Stage,
    started_ms: i64,
    /// A random number that tells two processes apart.
    run: u64,
    node_id: u64,
    address: String,
    /// The run of another process of this node that this one has met.
    met: Option<u64>,
}

impl Process {
    fn yields_to(&self, other: &Self) -> bool {
        self.run != other.run && other < self
    }
}

/// This process, and what it knows of another one with its identity.
pub(crate) struct Presence {
    own: watch::Sender<Process>,
    /// The address of the other process, and the time of its last message.
    twin: Mutex<Option<(String, Instant)>>,
}

impl Presence {
    /// A node that has never run can have no clone.
    pub(crate) fn new(node_id: u64, has_run: bool) -> Arc<Self> {
        let stage = if has_run { Stage::Starting } else { Stage::Serving };
        let TimestampMs(started_ms) = verdict_supervision::clock::now();
        let own = Process { stage, started_ms, run: rand::random(), node_id, ..Process::default() };
        Arc::new(Self { own: watch::Sender::new(own), twin: Mutex::default() })
    }

    /// Sets the peer address of this process.
    pub(crate) fn set_address(&self, address: &str) {
        self.own.send_modify(|own| address.clone_into(&mut own.address));
    }

    fn own(&self) -> Process {
        self.own.borrow().clone()
    }

    /// Returns whether this process may act as its node.
    pub(crate) fn is_serving(&self) -> bool {
        self.own.borrow().stage == Stage::Serving
    }

    /// Returns whether this process has yielded to another one.
    pub(crate) fn has_left(&self) -> bool {
        self.own.borrow().stage == Stage::Left
    }

    /// Compares this process with one of the same node, and leaves if that one is the earlier.
    fn meet(&self, other: &Process) {
        if self.own.borrow().run == other.run {
            return;
        }
        *self.twin.lock() = Some((other.address.clone(), Instant::now()));
        self.own.send_if_modified(|own| {
            own.met = Some(other.run);
            let leaves = own.stage != Stage::Left && own.yields_to(other);
            if leaves {
                own.stage = Stage::Left;
            }
            leaves
        });
    }
}

/// The transport of the log. It holds messages back while this process may be a clone, because two
/// processes would vote twice.
pub(crate) struct GuardedTransport {
    pub(crate) clients: Arc<PeerClients>,
    pub(crate) presence: Arc<Presence>,
}

impl PeerTransport for GuardedTransport {
    fn call(
        &self,
        peer: Peer,
        channel: PeerChannel,
        request: Vec<u8>,
        timeout: Duration,
    ) -> PeerFuture<'_> {
        if self.presence.is_serving() {
            return self.clients.call(peer, channel, request, timeout);
        }
        Box::pin(async move {
            let mut own = self.presence.own.subscribe();
            let checked = async { own.wait_for(|own| own.stage != Stage::Starting).await.is_ok() };
            let _ = tokio::time::timeout(timeout, checked).await;
            if !self.presence.is_serving() {
                let cause = "another process may run as this node".to_owned();
                return Err(PeerError::Unreachable(cause));
            }
            self.clients.call(peer, channel, request, timeout).await
        })
    }
}

impl Cluster {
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
        // An older program cannot read the request, but TLS has proved which node it is.
        let older = Process { node_id: to.node_id, address, ..Process::default() };
        let found: Option<Process> = serde_json::from_slice(&response).unwrap_or(Some(older));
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

#[cfg(test)]
mod tests {
    use super::*;

    fn process(stage: Stage, started_ms: i64, run: u64) -> Process {
        Process { stage, started_ms, run, ..Process::default() }
    }

    #[test]
    fn exactly_one_of_two_processes_yields() {
        let stays_and_yields = [
            (process(Stage::Serving, 1, 9), process(Stage::Serving, 2, 8)),
            (process(Stage::Starting, 5, 8), process(Stage::Starting, 5, 9)),
            // The clock of the one that starts is behind.
            (process(Stage::Serving, 2, 9), process(Stage::Starting, 1, 8)),
            // The original restarts beside a clone that has left.
            (process(Stage::Starting, 2, 9), process(Stage::Left, 1, 8)),
        ];
        for (stays, yields) in stays_and_yields {
            assert!(yields.yields_to(&stays) && !stays.yields_to(&yields), "{stays:?}");
        }
        let (before, now) = (process(Stage::Starting, 1, 8), process(Stage::Serving, 1, 8));
        assert!(!before.yields_to(&now), "a process meets itself");
    }
}
