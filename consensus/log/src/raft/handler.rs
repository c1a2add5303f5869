//! The handler of Raft requests from other nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest};
use openraft::{Snapshot, SnapshotMeta};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::admission::{self, Admission, Claim};
use super::blobs;
use super::core::RaftCore;
use super::elector;
use super::members::{self, MembershipError};
use super::messages::{
    AppendResponseV1, FORWARD_MAX, FailureV1, ProvedV1, Request, RequestBody, Response,
    SnapshotChunkV1, results,
};
use super::network::complete_commit;
use super::proposer::{Proposal, Submission};
use super::snapshot_file::{FILE_BYTES_MAX, SnapshotFile};
use super::types::{Entry, LogId, StoredMembership, TypeConfig, Vote};
use super::wire::{LogIdV1, VoteV1};
use crate::command::{Author, Command, EnvelopeError, Propose};
use crate::error::ProposeError;
use crate::members::{NodeAttributes, NodeId};
use crate::proof::{Denied, Proof};
use crate::proof_check::Forwarded;

/// A snapshot that is being received.
struct IncomingSnapshot {
    snapshot_id: String,
    file: SnapshotFile,
}

/// The handler of requests from other nodes. Clones share the log.
#[derive(Clone)]
pub struct PeerHandler {
    core: Arc<RaftCore>,
    incoming: Arc<Mutex<Option<IncomingSnapshot>>>,
}

fn failure_response(failure: FailureV1) -> Response {
    Response::Failed(failure)
}

fn misdirected(error: &EnvelopeError) -> Response {
    Response::Failed(FailureV1::Misdirected(error.to_string()))
}

impl PeerHandler {
    pub(super) fn new(core: Arc<RaftCore>) -> Self {
        Self { core, incoming: Arc::new(Mutex::new(None)) }
    }

    /// Handles a request from another node. `from` is the node id that the connection has proved.
    pub async fn handle(&self, from: NodeId, request: &[u8]) -> Vec<u8> {
        let response = match Request::decode(request) {
            Ok(request) => self.handle_request(from, request).await,
            Err(error) => misdirected(&error),
        };
        let encoded = response.encode();
        encoded.or_else(|error| misdirected(&error).encode()).unwrap_or_default()
    }

    async fn handle_request(&self, from: NodeId, request: Request) -> Response {
        let network = &self.core.network;
        let here = (self.core.node_id, network.cluster_id.as_str());
        if (request.to, request.cluster_id.as_str()) != here || request.from != from {
            let detail = format!("this is node {} of cluster {}", here.0, here.1);
            return failure_response(FailureV1::Misdirected(detail));
        }
        // A certificate outlives the membership.
        if self.core.shared.is_removed(from) {
            return failure_response(FailureV1::Removed);
        }
        if let Some(refused) = self.check_sender(from, &request.body).await {
            return failure_response(refused);
        }
        // Only members may change the catalogue or the membership.
        let asks_to_change = match &request.body {
            RequestBody::Append { .. } | RequestBody::Vote { .. } | RequestBody::Snapshot(_) => {
                false
            }
            // This node's log may not have the caller yet. Both requests change nothing.
            RequestBody::PreVote { .. } | RequestBody::Probe => false,
            RequestBody::Propose { .. }
            | RequestBody::ReadIndex
            | RequestBody::Member { .. }
            | RequestBody::PlanMembers(_)
            | RequestBody::Confirm { .. }
            | RequestBody::Clock => true,
        };
        if asks_to_change && self.core.members().get(from).is_none() {
            return failure_response(FailureV1::Misdirected(format!("node {from} is no member")));
        }
        self.dispatch(from, request.body).await
    }

    async fn dispatch(&self, from: NodeId, body: RequestBody) -> Response {
        match body {
            RequestBody::Append { vote, previous, entries, committed } => {
                let entries = entries.into_iter().map(Entry::try_from).collect();
                match entries {
                    Ok(entries) => self.append(vote, previous, entries, committed).await,
                    Err(error) => misdirected(&error),
                }
            }
            RequestBody::Vote { vote, last } => self.vote(vote, last).await,
            RequestBody::Snapshot(chunk) => self.snapshot(chunk).await,
            RequestBody::Propose { proposals, wait_ms } => {
                self.propose(from, proposals, wait_ms).await
            }
            RequestBody::ReadIndex => match self.core.read_index().await {
                Ok(index) => Response::ReadIndex { index },
                Err(failure) => failure_response(failure),
            },
            // Before it has applied all committed entries, a node may not know the person's key or
            // the join token.
            RequestBody::Member { .. } if !self.core.leads() => {
                failure_response(FailureV1::NotLeader)
            }
            RequestBody::Member { command, proof } => {
                let (command, proof) = (command.into(), proof.map(Proof::from));
                match self.check_member_proof(from, proof.as_ref(), &command) {
                    Ok(()) => self.member(command).await,
                    Err(denied) => Response::Member(Err(MembershipError::Denied(denied)).into()),
                }
            }
            RequestBody::PlanMembers(command) => match self.core.leads() {
                true => Response::Planned(members::plan_change(&self.core, &command.into()).into()),
                false => failure_response(FailureV1::NotLeader),
            },
            RequestBody::Confirm { node_id, term } => {
                Response::Confirmed { confirmed: self.core.confirms_claim(node_id, term) }
            }
            RequestBody::Clock => {
                Response::Clock { now_ms: self.core.clock.shown(&self.core.options).0 }
            }
            RequestBody::PreVote { last, is_nominee } => Response::PreVote {
                granted: elector::grants_pre_vote(&self.core, last, is_nominee),
            },
            RequestBody::Probe => {
                let round_trip = self.core.network.quorum_round_trip();
                let micros = round_trip.and_then(|time| u32::try_from(time.as_micros()).ok());
                Response::Probed { quorum_round_trip_us: micros }
            }
        }
    }

    /// Returns the reason for rejecting votes, entries or a snapshot from a node, if there is one.
    async fn check_sender(&self, from: NodeId, body: &RequestBody) -> Option<FailureV1> {
        let (vote, claim) = match body {
            RequestBody::Append { vote, .. } => (vote, Claim::Leader { term: vote.term }),
            RequestBody::Snapshot(chunk) => (&chunk.vote, Claim::Leader { term: chunk.vote.term }),
            RequestBody::Vote { vote, .. } => (vote, Claim::Candidate),
            _ => return None,
        };
        let core = &self.core;
        match admission::decide(&core.membership.facts(), from, vote.node_id) {
            Admission::Admit => None,
            Admission::Refuse(reason) => {
                tracing::warn!(
                    from,
                    claim = claim.name(),
                    reason,
                    "a vote or entries of a node are refused"
                );
                Some(FailureV1::NotAVoter(reason.to_owned()))
            }
            Admission::Confirm(sets) => {
                let confirmation =
                    core.inquiry.is_confirmed(&core.membership, &core.network, from, claim, &sets);
                let detail = format!("the voters that node {} knows do not confirm", core.node_id);
                (!confirmation.await).then_some(FailureV1::NotAVoter(detail))
            }
        }
    }

    async fn append(
        &self,
        vote: VoteV1,
        previous: Option<LogIdV1>,
        entries: Vec<Entry>,
        committed: Option<LogIdV1>,
    ) -> Response {
        let is_bare = previous.is_none() && entries.is_empty() && committed.is_none();
        let rpc = AppendEntriesRequest {
            vote: vote.into(),
            prev_log_id: previous.map(LogId::from),
            entries,
            leader_commit: committed.map(LogId::from),
        };
        let response = self.core.raft.append_entries(rpc).await;
        if matches!(&response, Ok(response) if !matches!(response, AppendEntriesResponse::HigherVote(_)))
        {
            match is_bare {
                true => self.core.network.record_bare_heartbeat(),
                false => self.core.network.record_leader_contact(),
            }
            if let Some(committed) = complete_commit(vote, committed) {
                let applied = *self.core.shared.applied().borrow();
                self.core.network.record_commit(vote.node_id, committed, applied);
            }
        }
        match response {
            Ok(AppendEntriesResponse::Success) => Response::Append(AppendResponseV1::Success),
            Ok(AppendEntriesResponse::PartialSuccess(upto)) => {
                let upto = upto.as_ref().map(LogIdV1::from);
                Response::Append(AppendResponseV1::PartialSuccess(upto))
            }
            Ok(AppendEntriesResponse::Conflict) => Response::Append(AppendResponseV1::Conflict),
            Ok(AppendEntriesResponse::HigherVote(vote)) => {
                Response::Append(AppendResponseV1::HigherVote((&vote).into()))
            }
            Err(_) => failure_response(FailureV1::Stopped),
        }
    }

    async fn vote(&self, vote: VoteV1, last: Option<LogIdV1>) -> Response {
        let rpc = VoteRequest::new(vote.into(), last.map(LogId::from));
        match self.core.raft.vote(rpc).await {
            Ok(response) => {
                if response.vote_granted {
                    self.core.network.record_vote();
                }
                Response::Vote {
                    vote: (&response.vote).into(),
                    granted: response.vote_granted,
                    last: response.last_log_id.as_ref().map(LogIdV1::from),
                }
            }
            Err(_) => failure_response(FailureV1::Stopped),
        }
    }

    /// Receives a chunk. After the last one, it verifies the hash and installs the snapshot.
    async fn snapshot(&self, chunk: SnapshotChunkV1) -> Response {
        let own = self.core.raft.with_raft_state(|state| *state.vote_ref()).await;
        let Ok(own) = own else { return failure_response(FailureV1::Stopped) };
        let sender = Vote::from(chunk.vote);
        if own > sender || chunk.bytes > FILE_BYTES_MAX {
            return Response::Snapshot { vote: (&own).into(), next_offset: 0, installed: false };
        }
        let (vote, bytes, last) = (chunk.vote, chunk.bytes, chunk.last);
        let (members, snapshot_id) = (chunk.members.clone(), chunk.snapshot_id.clone());
        let file = match self.append_chunk(chunk) {
            Ok(file) => file,
            Err(error) => {
                tracing::error!(
                    %error,
                    "a snapshot cannot be written: check the disk; the leader sends it again"
                );
                return failure_response(FailureV1::Busy);
            }
        };
        let next_offset = match file {
            Ok(next_offset) => next_offset,
            Err(file) => {
                let members = match StoredMembership::try_from(members) {
                    Ok(members) => members,
                    Err(error) => return misdirected(&error),
                };
                let meta = SnapshotMeta {
                    last_log_id: last.map(LogId::from),
                    last_membership: members,
                    snapshot_id,
                };
                return self.install(sender, meta, file).await;
            }
        };
        debug_assert!(next_offset <= bytes);
        Response::Snapshot { vote, next_offset, installed: false }
    }

    /// Returns `Ok` with the offset of the next chunk, or `Err` with the complete file.
    fn append_chunk(&self, chunk: SnapshotChunkV1) -> std::io::Result<Result<u64, SnapshotFile>> {
        let mut incoming = self.incoming.lock();
        let same = incoming.as_ref().is_some_and(|known| known.snapshot_id == chunk.snapshot_id);
        if !same {
            if let Some(given_up) = incoming.take() {
                // The next start removes files that remain.
                let _ = std::fs::remove_file(&given_up.file.path);
            }
            let file = self.core.shared.incoming()?;
            *incoming = Some(IncomingSnapshot { snapshot_id: chunk.snapshot_id.clone(), file });
        }
        let Some(current) = incoming.as_mut() else { return Ok(Ok(0)) };
        let at = current.file.bytes;
        let fits = chunk.offset == at && at + chunk.data.0.len() as u64 <= chunk.bytes;
        if fits {
            current.file.append(&chunk.data.0)?;
        }
        if current.file.bytes < chunk.bytes {
            return Ok(Ok(current.file.bytes));
        }
        match incoming.take() {
            Some(whole) => Ok(Err(whole.file)),
            None => Ok(Ok(0)),
        }
    }

    async fn install(
        &self,
        sender: Vote,
        meta: SnapshotMeta<NodeId, NodeAttributes>,
        file: SnapshotFile,
    ) -> Response {
        // A corrupted snapshot must not reach the state machine, where it would be fatal. It must
        // also be on the disk before openraft gets it: openraft purges the covered log while the
        // installation still runs, and a process that ends between the two needs the snapshot.
        let (received, shared) = (file.clone(), Arc::clone(&self.core.shared));
        let verify = move || {
            let bytes = received.read().map_err(|error| error.to_string())?;
            let state = super::snapshot_file::decode_state(&bytes)
                .map_err(|unreadable| unreadable.to_string())?;
            shared.write_received_snapshot(&state, &bytes).map_err(|error| error.to_string())?;
            Ok::<_, String>(state.last_applied)
        };
        match tokio::task::spawn_blocking(verify).await {
            Ok(Ok(last_applied)) if last_applied == meta.last_log_id => {}
            other => {
                let detail = match other {
                    Ok(Err(detail)) => detail,
                    _ => "it is of another place in the log".to_owned(),
                };
                let snapshot = &meta.snapshot_id;
                tracing::warn!(%snapshot, detail, "a snapshot of the leader cannot be used: it sends it again");
                let _ = std::fs::remove_file(&file.path);
                return Response::Snapshot {
                    vote: (&sender).into(),
                    next_offset: 0,
                    installed: false,
                };
            }
        }
        let snapshot = Snapshot::<TypeConfig> { meta, snapshot: Box::new(file) };
        match self.core.raft.install_full_snapshot(sender, snapshot).await {
            Ok(response) => Response::Snapshot {
                vote: (&response.vote).into(),
                next_offset: 0,
                installed: true,
            },
            Err(_) => failure_response(FailureV1::Stopped),
        }
    }

    /// Checks the proof of a forwarded change set, and sets the author that it establishes.
    fn set_proved_author(
        &self,
        from: NodeId,
        proof: Option<&Proof>,
        command: &mut Propose,
    ) -> Result<(), Denied> {
        let Some(checks) = &self.core.options.proofs else { return Ok(()) };
        let (catalogue, _) = self.core.shared.applied_catalogue();
        let (members, claimed) = (&self.core.members(), &command.author);
        let unit_key = self.core.shared.unit_key();
        let forwarded =
            Forwarded { from, proof, claimed, members, catalogue: &catalogue, unit_key };
        command.author = checks.change(&forwarded, &command.change_set)?.without_proof();
        Ok(())
    }

    /// Checks the proof of a change set before its blobs are fetched.
    fn admits(&self, from: NodeId, proof: Option<&Proof>, command: &Propose) -> Result<(), Denied> {
        let Some(checks) = &self.core.options.proofs else { return Ok(()) };
        let (catalogue, _) = self.core.shared.applied_catalogue();
        let (members, claimed) = (&self.core.members(), &command.author);
        let unit_key = self.core.shared.unit_key();
        let forwarded =
            Forwarded { from, proof, claimed, members, catalogue: &catalogue, unit_key };
        checks.admits(&forwarded, &command.change_set)
    }

    fn check_member_proof(
        &self,
        from: NodeId,
        proof: Option<&Proof>,
        command: &super::members::MemberCommand,
    ) -> Result<(), Denied> {
        let Some(checks) = &self.core.options.proofs else { return Ok(()) };
        let (catalogue, _) = self.core.shared.applied_catalogue();
        let (members, claimed) = (&self.core.members(), &Author::default());
        let unit_key = self.core.shared.unit_key();
        let forwarded =
            Forwarded { from, proof, claimed, members, catalogue: &catalogue, unit_key };
        checks.member(&forwarded, command)
    }

    /// Proposes change sets that another node forwarded, after a check of their proofs.
    async fn propose(&self, from: NodeId, proposals: Vec<ProvedV1>, wait_ms: u32) -> Response {
        if !self.core.leads() {
            return failure_response(FailureV1::NotLeader);
        }
        if proposals.len() > FORWARD_MAX {
            return failure_response(FailureV1::Busy);
        }
        let wait = Duration::from_millis(wait_ms.into()).min(self.core.options.timeout);
        let until = Instant::now() + wait;
        let mut waiting = Vec::with_capacity(proposals.len());
        for ProvedV1 { command, proof } in proposals {
            let Command::Propose(command) = match Command::decode(&command.0) {
                Ok(command) => command,
                Err(error) => return misdirected(&error),
            };
            let proof = proof.map(Proof::from);
            if blobs::missing(&command.change_set).next().is_some()
                && let Err(denied) = self.admits(from, proof.as_ref(), &command)
            {
                tracing::warn!(from, code = %denied.code, "a forwarded change is refused");
                waiting.push(Err(ProposeError::Denied(denied)));
                continue;
            }
            // The proposing node has stored the blobs on this node first. Without them there is no
            // valid proposal.
            let Some(mut command) = self.with_blobs(command).await else {
                waiting.push(Err(ProposeError::NoLeader));
                continue;
            };
            if let Err(denied) = self.set_proved_author(from, proof.as_ref(), &mut command) {
                tracing::warn!(
                    from,
                    code = %denied.code,
                    "a forwarded change is refused: it has no proof of who asked for it"
                );
                waiting.push(Err(ProposeError::Denied(denied)));
                continue;
            }
            let submitted = Submission { command, proof: None, until, forwarded: true, term: None };
            waiting.push(Proposal::enqueue(&self.core, submitted));
        }
        let mut results = Vec::with_capacity(waiting.len());
        for receiver in waiting {
            let result = match receiver {
                Ok(receiver) => receiver.await.unwrap_or(Err(ProposeError::OutcomeUnknown)),
                Err(error) => Err(error),
            };
            results.push(results::to_wire(result));
        }
        Response::Proposed(results)
    }

    /// Fills in the values that are stored as blobs. Returns `None` if a blob cannot be found.
    async fn with_blobs(&self, mut command: Propose) -> Option<Propose> {
        let wanted: BTreeSet<_> = blobs::missing(&command.change_set).collect();
        if wanted.is_empty() {
            return Some(command);
        }
        let store = self.core.options.blobs.clone();
        let finding = move || blobs::load(store.as_ref(), &wanted, true);
        let found = tokio::task::spawn_blocking(finding).await.ok()?;
        blobs::fill(&mut command.change_set, &found).is_empty().then_some(command)
    }

    async fn member(&self, command: super::members::MemberCommand) -> Response {
        let core = &self.core;
        if !core.leads() {
            return failure_response(FailureV1::NotLeader);
        }
        let done = members::execute(core, command);
        let done = tokio::time::timeout(core.options.timeout, done).await;
        Response::Member(done.unwrap_or(Err(MembershipError::OutcomeUnknown)).into())
    }
}
