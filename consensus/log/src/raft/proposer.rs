//! The proposer. It combines queued proposals into one entry, or forwards them to the leader.
//!
//! ```text
//!   queue ─> waiting ──leader here──> apply one after another on the applied catalogue
//!               ^                      ├─ rejected, repeated: respond with the others
//!               │                      └─ accepted: into the entry ─> commit ─> respond to all
//!               │                           stale (another leader came first): retry
//!               └──leader there──> Propose ─> results, or retry with the next leader
//! ```
//!
//! A retry is safe, because the `request_id` identifies a change set that was already applied.

use std::collections::VecDeque;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::error::{ClientWriteError, RaftError};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use verdict_config::{Code, Fault, TimestampMs};

use super::core::{Leadership, RaftCore};
use super::entry::EntryCommand;
use super::messages::{FORWARD_MAX, FailureV1, ProvedV1, RequestBody, Response, results};
use super::options::RaftLogOptions;
use super::speculative_apply::SpeculativeApply;
use super::types::EntryReply;
use crate::apply::{Applied, LogPosition, apply_in_place};
use crate::catalogue::{Bytes, Catalogue};
use crate::command::{Author, ChangeSet, Command, Propose};
use crate::error::{ChangeRejected, ProposeError};
use crate::proof::Proof;
use crate::transport::{Peer, PeerChannel, PeerError};

/// The memory overhead of a proposal in bytes.
const PROPOSAL_OVERHEAD_BYTES: usize = 512;

/// A change set to be queued.
pub struct Submission {
    pub command: Propose,
    /// The proof of the author, for a leader on another node.
    pub proof: Option<Proof>,
    pub until: Instant,
    /// Whether another node forwarded it. It is then not forwarded again.
    pub forwarded: bool,
    /// The only term in which the change set may apply, or `None` for any.
    pub term: Option<u64>,
}

/// A queued change set.
pub struct Proposal {
    command: Propose,
    proof: Option<Proof>,
    bytes: usize,
    until: Instant,
    /// Whether another node forwarded it. It is then not forwarded again.
    forwarded: bool,
    /// The only term in which it may apply, or `None` for any.
    term: Option<u64>,
    /// Whether a log may already contain it.
    sent: bool,
    reply: oneshot::Sender<Result<Applied, ProposeError>>,
    core: Arc<RaftCore>,
}

impl Proposal {
    /// Queues a change set. The receiver returns the result.
    pub fn enqueue(
        core: &Arc<RaftCore>,
        submitted: Submission,
    ) -> Result<oneshot::Receiver<Result<Applied, ProposeError>>, ProposeError> {
        let Submission { command, proof, until, forwarded, term } = submitted;
        let sender = core.proposals.lock().clone();
        let sender = sender.ok_or_else(|| match core.failure() {
            Some(failure) => ProposeError::Storage(failure),
            None => ProposeError::Draining,
        })?;
        let values = command.change_set.changes.iter().filter_map(|change| change.body.as_ref());
        let proof_bytes = proof.as_ref().map_or(0, Proof::bytes);
        let bytes = values.map(Vec::len).sum::<usize>() + proof_bytes + PROPOSAL_OVERHEAD_BYTES;
        let (reply, response) = oneshot::channel();
        core.counts.lock().waiting += 1;
        let before = core.waiting_bytes.fetch_add(bytes, Ordering::SeqCst);
        let core = Arc::clone(core);
        let full = before + bytes > core.options.queue_bytes_max;
        let sent = false;
        let proposal = Self { command, proof, bytes, until, forwarded, term, sent, reply, core };
        if full {
            proposal.respond(Err(ProposeError::Overloaded));
        } else if let Err(refused) = sender.try_send(proposal) {
            let (error, proposal) = match refused {
                mpsc::error::TrySendError::Full(proposal) => (ProposeError::Overloaded, proposal),
                mpsc::error::TrySendError::Closed(proposal) => (ProposeError::Draining, proposal),
            };
            proposal.respond(Err(error));
        }
        Ok(response)
    }

    fn respond(self, result: Result<Applied, ProposeError>) {
        {
            let mut counts = self.core.counts.lock();
            counts.waiting = counts.waiting.saturating_sub(1);
            match &result {
                Ok(applied) if !applied.repeated => counts.applied += 1,
                Ok(_) => {}
                Err(_) => counts.refused += 1,
            }
        }
        self.core.waiting_bytes.fetch_sub(self.bytes, Ordering::SeqCst);
        // The caller may be gone. The change is applied nevertheless.
        let _ = self.reply.send(result);
    }

    fn give_up(self) {
        let error = if self.sent { ProposeError::OutcomeUnknown } else { ProposeError::NoLeader };
        self.respond(Err(error));
    }
}

pub struct Proposer {
    core: Arc<RaftCore>,
    queue: mpsc::Receiver<Proposal>,
    waiting: VecDeque<Proposal>,
}

/// Proposals with their results, which are sent once the entry they depend on is committed.
type PendingResults = Vec<(Proposal, Result<Applied, ProposeError>)>;

/// The result of evaluating the change sets for one entry.
struct Evaluation {
    pending: PendingResults,
    /// The accepted change sets in their encoded form.
    commands: Vec<Vec<u8>>,
    /// The catalogue after them.
    next: Arc<Catalogue>,
    /// Whether the entry contains all values, so that no blobs are needed to apply it.
    is_self_contained: bool,
}

impl Proposer {
    pub fn new(core: Arc<RaftCore>, queue: mpsc::Receiver<Proposal>) -> Self {
        Self { core, queue, waiting: VecDeque::new() }
    }

    /// Runs until the queue is closed and empty.
    pub async fn run(mut self) {
        loop {
            if self.waiting.is_empty() {
                let Some(first) = self.queue.recv().await else { return };
                self.waiting.push_back(first);
            }
            self.take_queued();
            self.expire();
            let leadership = self.core.leadership();
            self.reject_of_other_terms(&leadership);
            let Some(until) = self.waiting.front().map(|first| first.until) else { continue };
            match leadership {
                Leadership::Local(_) if self.core.clock.is_doubted() => self.reject_for_clock(),
                Leadership::Local(_) if !self.core.clock.is_trusted() => {
                    let core = Arc::clone(&self.core);
                    self.wait_and_queue(core.wait_for_leader_change(until)).await;
                }
                Leadership::Local(_) if self.core.leads() => {
                    let core = Arc::clone(&self.core);
                    match core.write_gate.try_read() {
                        Ok(_open) => self.propose_here().await,
                        Err(_) => self.wait_and_queue(core.wait_for_leader_change(until)).await,
                    };
                }
                Leadership::Remote(peer) => self.forward(peer).await,
                Leadership::Stopped(failure) => self.fail_all(&failure),
                Leadership::Local(_) | Leadership::Unknown => {
                    let core = Arc::clone(&self.core);
                    self.wait_and_queue(core.wait_for_leader_change(until)).await;
                }
            }
        }
    }

    /// Takes queued proposals, up to the limit of the queue.
    fn take_queued(&mut self) {
        while self.waiting.len() < self.core.options.queue_max {
            let Ok(next) = self.queue.try_recv() else { return };
            self.waiting.push_back(next);
        }
    }

    fn expire(&mut self) {
        let now = Instant::now();
        if self.waiting.iter().all(|proposal| proposal.until > now) {
            return;
        }
        for proposal in std::mem::take(&mut self.waiting) {
            if proposal.until > now {
                self.waiting.push_back(proposal);
            } else {
                proposal.give_up();
            }
        }
    }

    /// Rejects proposals for a term in which this node does not lead. If the term ends after this
    /// check, either another entry comes first and the proposal is evaluated again, or the
    /// catalogue is still the one that the proposal was made for.
    fn reject_of_other_terms(&mut self, leadership: &Leadership) {
        let current = match leadership {
            Leadership::Local(term) => Some(*term),
            _ => None,
        };
        let is_other = |proposal: &Proposal| proposal.term.is_some() && proposal.term != current;
        if !self.waiting.iter().any(is_other) {
            return;
        }
        let (other, waiting): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut self.waiting).into_iter().partition(is_other);
        self.waiting = waiting;
        other.into_iter().for_each(Proposal::give_up);
    }

    /// Rejects all waiting proposals, because a leader whose clock is in doubt stamps no changes.
    fn reject_for_clock(&mut self) {
        for proposal in std::mem::take(&mut self.waiting) {
            proposal.respond(Err(ProposeError::ClockDoubtful));
        }
    }

    fn fail_all(&mut self, failure: &str) {
        for proposal in std::mem::take(&mut self.waiting) {
            proposal.respond(Err(ProposeError::Storage(failure.to_owned())));
        }
    }

    /// Waits for a future, and meanwhile accepts new proposals and expires old ones.
    async fn wait_and_queue<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            let room = self.waiting.len() < self.core.options.queue_max;
            let first_ends = self.waiting.iter().map(|proposal| proposal.until).min();
            tokio::select! {
                biased;
                output = &mut future => return output,
                Some(next) = self.queue.recv(), if room => self.waiting.push_back(next),
                () = sleep_until(first_ends) => self.expire(),
            }
        }
    }

    /// Combines waiting proposals into one entry, and responds once it is committed and applied.
    async fn propose_here(&mut self) {
        let (base, applied) = self.core.shared.applied_catalogue();
        let (base_revision, index) = (base.revision(), applied.saturating_add(1));
        let Evaluation { pending, commands, next, is_self_contained } = self.evaluate(&base, index);
        if commands.is_empty() {
            return respond_to_all(pending);
        }
        let core = Arc::clone(&self.core);
        let payload = match (EntryCommand::Changes { base_revision, commands }).encode() {
            Ok(payload) => payload,
            Err(error) => return reject_all(pending, &ProposeError::Storage(error.to_string())),
        };
        let speculative =
            || SpeculativeApply { payload: payload.clone(), index, base: Arc::clone(&base), next };
        core.shared.set_speculative(is_self_contained.then(speculative));
        let until = pending.iter().map(|(proposal, _)| proposal.until).max();
        let until = until.unwrap_or_else(Instant::now);
        let begun = Instant::now();
        let write = tokio::time::timeout_at(until, core.raft.client_write(payload));
        let written = self.wait_and_queue(write).await;
        core.shared.set_speculative(None);
        match written {
            Ok(Ok(response)) if matches!(response.data, EntryReply::Applied { .. }) => {
                let commit_us = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
                core.counts.lock().commit_us_last = commit_us;
                respond_to_all(pending);
            }
            // Another entry came first, and nothing of this one was applied.
            Ok(Ok(_)) => self.put_back(pending, false),
            // The next leader's log may contain the entry. That leader decides.
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) | Err(_) => {
                self.put_back(pending, true);
            }
            Ok(Err(RaftError::APIError(error))) => {
                reject_all(pending, &ProposeError::Storage(error.to_string()));
            }
            Ok(Err(RaftError::Fatal(fatal))) => {
                // The store reports the actual failure. openraft's message is meant for its
                // developers.
                let failure = core.failure().unwrap_or_else(|| fatal.to_string());
                reject_all(pending, &ProposeError::Storage(failure));
            }
        }
    }

    /// Applies the waiting change sets in sequence, exactly as every node will.
    fn evaluate(&mut self, base: &Catalogue, index: u64) -> Evaluation {
        self.core.follow_time_reset(base);
        self.core.recheck_clock();
        let mut catalogue = base.clone();
        let (mut pending, mut commands, mut bytes) =
            (PendingResults::new(), Vec::<Vec<u8>>::new(), 0);
        let mut is_self_contained = true;
        let options = &self.core.options;
        while pending.len() < options.batch_max && bytes < options.batch_bytes {
            let Some(mut proposal) = self.waiting.pop_front() else { break };
            let reset = self.core.check_time_reset(&catalogue, &proposal.command.change_set);
            let now = self.core.clock.now(options);
            // The clock may be behind the previous leader's. Only an operator's time reset lowers
            // the time.
            proposal.command.at = match reset {
                Ok(true) => now,
                _ => now.max(catalogue.at()),
            };
            let command = Command::Propose(proposal.command.clone());
            let position = u32::try_from(commands.len()).unwrap_or(u32::MAX);
            let place = LogPosition { index, position };
            let step = || {
                reset?;
                apply_next(&mut catalogue, &command, place, options)
            };
            let result = match catch_unwind(AssertUnwindSafe(step)) {
                Ok(Ok((applied, encoded))) => {
                    bytes += encoded.as_ref().map_or(0, Vec::len);
                    // Blobs are loaded and verified when the entry is applied.
                    let changes = &proposal.command.change_set.changes;
                    is_self_contained &= changes.iter().all(|change| change.blob.is_none());
                    commands.extend(encoded);
                    Ok(applied)
                }
                Ok(Err(refused)) => Err(refused),
                // A panic in a check costs only that change set, not the log. The partly changed
                // catalogue is not used.
                Err(_) => {
                    let message = "the change set could not be checked: a fault of our own";
                    proposal.respond(Err(invalid_change(Code::Internal, message)));
                    self.put_back(pending, false);
                    let next = Arc::new(catalogue);
                    return Evaluation {
                        pending: PendingResults::new(),
                        commands: Vec::new(),
                        next,
                        is_self_contained,
                    };
                }
            };
            pending.push((proposal, result));
        }
        Evaluation { pending, commands, next: Arc::new(catalogue), is_self_contained }
    }

    fn put_back(&mut self, pending: PendingResults, sent: bool) {
        for (mut proposal, _) in pending.into_iter().rev() {
            proposal.sent |= sent;
            self.waiting.push_front(proposal);
        }
    }

    /// Forwards waiting proposals to the leader. Proposals from other nodes are returned to them
    /// instead.
    async fn forward(&mut self, peer: Peer) {
        let (back, mine): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut self.waiting).into_iter().partition(|p| p.forwarded);
        back.into_iter().for_each(Proposal::give_up);
        self.waiting = mine;
        let (mut batch, mut proposals, mut bytes) = (Vec::new(), Vec::<ProvedV1>::new(), 0);
        while batch.len() < FORWARD_MAX && bytes < self.core.options.batch_bytes {
            let Some(proposal) = self.waiting.pop_front() else { break };
            match Command::Propose(proposal.command.clone()).encode() {
                Ok(encoded) => {
                    bytes += encoded.len() + proposal.proof.as_ref().map_or(0, Proof::bytes);
                    let proof = proposal.proof.as_ref().map(Into::into);
                    proposals.push(ProvedV1 { command: Bytes(encoded.into()), proof });
                    batch.push(proposal);
                }
                Err(error) => proposal.respond(Err(ProposeError::Storage(error.to_string()))),
            }
        }
        let Some(until) = batch.iter().map(|proposal| proposal.until).max() else { return };
        let left = until.saturating_duration_since(Instant::now());
        let wait_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
        let body = RequestBody::Propose { proposals, wait_ms };
        let core = Arc::clone(&self.core);
        let forwarding = async {
            tokio::select! {
                response = core.network.send_request(&peer, PeerChannel::Forward, body, left) => response,
                () = core.wait_until_leader_lost(peer.node_id) => {
                    Err(PeerError::NoAnswer("the leader was lost".to_owned()))
                }
            }
        };
        let response = self.wait_and_queue(forwarding).await;
        let sent = match response {
            Ok(Response::Proposed(results)) if results.len() == batch.len() => {
                if self.deliver_results(batch, results) {
                    return;
                }
                return self.wait_and_queue(core.wait_for_leader_change(until)).await;
            }
            Ok(Response::Failed(FailureV1::NotLeader | FailureV1::Busy))
            | Err(PeerError::Unreachable(_) | PeerError::Removed(_) | PeerError::Distrusted(_)) => {
                false
            }
            _ => true,
        };
        for mut proposal in batch.into_iter().rev() {
            proposal.sent |= sent;
            self.waiting.push_front(proposal);
        }
        self.wait_and_queue(core.wait_for_leader_change(until)).await;
    }

    /// Sends the leader's results to the callers, and queues failed proposals for a retry. Returns
    /// whether all are complete.
    fn deliver_results(
        &mut self,
        batch: Vec<Proposal>,
        results: Vec<results::ProposalResultV1>,
    ) -> bool {
        let mut again = VecDeque::new();
        for (mut proposal, result) in batch.into_iter().zip(results) {
            match results::from_wire(result) {
                Ok(Err(ProposeError::NoLeader | ProposeError::Draining)) => {
                    again.push_back(proposal)
                }
                Ok(Err(ProposeError::OutcomeUnknown | ProposeError::Storage(_))) => {
                    proposal.sent = true;
                    again.push_back(proposal);
                }
                Ok(result) => proposal.respond(result),
                Err(error) => {
                    tracing::warn!(
                        %error,
                        "the response of the leader cannot be read"
                    );
                    proposal.respond(Err(ProposeError::OutcomeUnknown));
                }
            }
        }
        let done = again.is_empty();
        again.append(&mut self.waiting);
        self.waiting = again;
        done
    }
}

async fn sleep_until(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}

fn respond_to_all(pending: PendingResults) {
    pending.into_iter().for_each(|(proposal, result)| proposal.respond(result));
}

fn reject_all(pending: PendingResults, error: &ProposeError) {
    pending.into_iter().for_each(|(proposal, _)| proposal.respond(Err(error.clone())));
}

fn invalid_change(code: Code, message: impl Into<String>) -> ProposeError {
    ChangeRejected::Invalid(vec![Fault::new(code, "", message)]).into()
}

/// Applies a change set. Returns the response, with the encoded change set if it is new.
fn apply_next(
    catalogue: &mut Catalogue,
    command: &Command,
    place: LogPosition,
    options: &RaftLogOptions,
) -> Result<(Applied, Option<Vec<u8>>), ProposeError> {
    let encoded = command.encode();
    let encoded =
        encoded.map_err(|error| invalid_change(Code::LimitExceeded, error.to_string()))?;
    let Command::Propose(Propose { change_set, author, .. }) = command;
    crate::guards::check(catalogue, change_set, &author.name)?;
    let applied = apply_in_place(catalogue, command, place, &*options.validator)?;
    let new = !applied.repeated;
    Ok((applied, new.then_some(encoded)))
}

/// Creates a proposal without a time.
pub fn proposal_without_time(change_set: ChangeSet, author: Author) -> Propose {
    Propose { change_set, author: author.without_proof(), at: TimestampMs(0) }
}
