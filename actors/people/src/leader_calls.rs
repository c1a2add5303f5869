//! Routes that the leader handles itself: the topic `leader`.
//!
//! Any node takes the request, and passes it on with the person's proof. The leader checks that proof,
//! so leases, approvals and sessions rest on no other node's word. Every call can be repeated.

use std::net::IpAddr;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use verdict_actors::Handle;
use verdict_api::{self as api, Deadline, Route};
use verdict_cluster::keys::Caller;
use verdict_cluster::proof::Sender;
use verdict_cluster::topic::{Senders, Topic};
use verdict_cluster::{ClusterError, Feature};
use verdict_config::Code;
use verdict_consensus::{Log, PeerChannel, ProofV1, ProposeError};

use crate::People;
use crate::handle::Incoming;

/// The time for which a call looks for a leader, and the same for one that may activate a model.
const PATIENCE: Duration = Duration::from_secs(6);
const ACTIVATION_PATIENCE: Duration = Duration::from_secs(120);
/// The time for a sign-on that a leader has started: four requests to the provider, and a write.
const SIGN_ON_TIMEOUT: Duration = Duration::from_secs(30);
const BRIEF_BYTES_MAX: usize = 8 << 10;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The `key` of a sign-on that some leader may have started.
pub(crate) const STARTED: &str = "started";

/// The response of a handler, as JSON.
pub(crate) type Answer = Result<String, ClusterError>;
type Handler = for<'a> fn(&'a Asked<'a>) -> BoxFuture<'a, Answer>;

/// The routes that need a person, with their handlers.
const HANDLERS: &[(&Route, Handler)] = &[
    (&api::LIST_QUEUES.route, |it| Box::pin(it.list_queues())),
    (&api::GET_QUEUE.route, |it| Box::pin(it.get_queue())),
    (&api::LIST_CASES.route, |it| Box::pin(it.list_cases())),
    (&api::OPEN_CASES.route, |it| Box::pin(it.open_cases())),
    (&api::CLOSE_CASES.route, |it| Box::pin(it.close_cases())),
    (&api::NEXT_CASE.route, |it| Box::pin(it.next_case())),
    (&api::GET_CASE.route, |it| Box::pin(it.get_case())),
    (&api::CASE_CONTEXT.route, |it| Box::pin(it.similar_cases())),
    (&api::TAKE_CASE.route, |it| Box::pin(it.take_case())),
    (&api::RELEASE_CASE.route, |it| Box::pin(it.release_case())),
    (&api::ESCALATE_CASE.route, |it| Box::pin(it.escalate_case())),
    (&api::ASSIGN_CASE.route, |it| Box::pin(it.assign_case())),
    (&api::RESOLVE_CASE.route, |it| Box::pin(it.resolve_case())),
    (&api::REOPEN_CASE.route, |it| Box::pin(it.reopen_case())),
    (&api::STREAM_RESOLUTIONS.route, |it| Box::pin(it.stream_resolutions())),
    (&api::LIST_SCREENINGS.route, |it| Box::pin(it.list_screenings())),
    (&api::UNIT_NOTES.route, |it| Box::pin(it.unit_notes())),
    (&api::UNIT_FILE.route, |it| Box::pin(it.unit_file())),
    (&api::TAKE_BACK.route, |it| Box::pin(it.take_back())),
    (&api::END_MONITORING.route, |it| Box::pin(it.end_monitoring())),
    (&api::TERMINATE_UNIT.route, |it| Box::pin(it.terminate())),
    (&api::REINSTATE_UNIT.route, |it| Box::pin(it.reinstate())),
    (&api::SAVE_DRAFT.route, |it| Box::pin(it.save_draft())),
    (&api::DISCARD_DRAFT.route, |it| Box::pin(it.discard_draft())),
    (&api::COMMENT_DRAFT.route, |it| Box::pin(it.comment_draft())),
    (&api::ATTACH_BACKTEST.route, |it| Box::pin(it.attach_backtest())),
    (&api::APPROVE_DRAFT.route, |it| Box::pin(it.approve_draft())),
    (&api::PUBLISH_DRAFT.route, |it| Box::pin(it.publish_draft())),
    (&api::UNSCHEDULE_DRAFT.route, |it| Box::pin(it.unschedule_draft())),
    (&api::SAVE_FOLDER.route, |it| Box::pin(it.save_folder())),
    (&api::SAVE_OFFSETS.route, |it| Box::pin(it.save_offsets())),
    (&api::SIGN_OUT.route, |it| Box::pin(it.sign_out())),
];

/// The routes whose responses may be large, or take many seconds.
const LONG_ROUTES: &[&Route] = &[
    &api::LIST_CASES.route,
    &api::OPEN_CASES.route,
    &api::CLOSE_CASES.route,
    &api::LIST_SCREENINGS.route,
    &api::TERMINATE_UNIT.route,
    &api::REINSTATE_UNIT.route,
    &api::UNIT_FILE.route,
    &api::CASE_CONTEXT.route,
    &api::STREAM_RESOLUTIONS.route,
    &api::PUBLISH_DRAFT.route,
];

/// A call of a route.
#[derive(Clone, Serialize, Deserialize)]
pub struct LeaderCall {
    operation: String,
    /// The name or number in the path.
    pub(crate) key: String,
    /// The body, or the parameters of a read, as JSON.
    pub(crate) body: String,
    /// The same text in each attempt, by which a handler knows a repeat.
    pub(crate) nonce: String,
}

impl LeaderCall {
    /// Creates a call.
    pub fn new(route: &Route, key: &str, body: &impl Serialize) -> Self {
        Self {
            operation: route.operation.to_owned(),
            key: key.to_owned(),
            body: serde_json::to_string(body).unwrap_or_default(),
            nonce: ulid::Ulid::generate().to_string(),
        }
    }

    fn is_sign_on(&self) -> bool {
        self.operation == api::FINISH_SIGN_ON.operation
    }

    /// Returns whether the call is small and quick enough for a channel that decisions wait on.
    fn is_brief(&self) -> bool {
        let is_long = LONG_ROUTES.iter().any(|route| route.operation == self.operation);
        !is_long && self.body.len() <= BRIEF_BYTES_MAX
    }

    fn handler(&self) -> Option<&'static (&'static Route, Handler)> {
        HANDLERS.iter().find(|(route, _)| route.operation == self.operation)
    }
}

/// A call on the leader, whose person is known.
pub(crate) struct Asked<'a> {
    /// The cluster. Its changes apply in this term only.
    pub cluster: &'a People,
    pub runtime: &'a Handle,
    pub caller: &'a Caller,
    /// The node that took the request.
    pub from: u64,
    pub call: &'a LeaderCall,
}

impl Asked<'_> {
    pub fn body<T: DeserializeOwned>(&self) -> Result<T, ClusterError> {
        parse(&self.call.body)
    }
}

pub(crate) fn parse<T: DeserializeOwned>(json: &str) -> Result<T, ClusterError> {
    let invalid = |error| ClusterError::new(Code::PeerMessageInvalid, format!("{error}"), false);
    serde_json::from_str(json).map_err(invalid)
}

pub(crate) fn reply(value: &impl Serialize) -> Answer {
    let internal = |error| ClusterError::new(Code::Internal, format!("{error}"), false);
    serde_json::to_string(value).map_err(internal)
}

impl People {
    /// Has the leader handle a call, and returns its JSON. Only the end of a sign-on has no caller.
    ///
    /// # Errors
    /// Those of the route, or no leader responds in time.
    pub async fn ask_leader(
        &self,
        runtime: &Handle,
        caller: Option<&Caller>,
        call: LeaderCall,
    ) -> Answer {
        let is_slow = call.handler().is_some_and(|it| it.0.deadline == Deadline::Activation);
        let mut timeout = if is_slow { ACTIVATION_PATIENCE } else { PATIENCE };
        let began = Instant::now();
        let mut request = LeaderRequest {
            call,
            proof: caller.and_then(Caller::proof).map(ProofV1::from),
            address: caller.and_then(|caller| caller.author().address),
        };
        loop {
            let attempt = match self.log().leader().filter(|it| *it != self.node_id()) {
                Some(leader) => self.forward(leader, &request).await,
                None => self.serve_call(runtime, (caller, self.node_id()), &request.call).await,
            };
            let may_have_started =
                attempt.as_ref().is_err_and(|it| it.code == Code::OutcomeUnknown);
            if may_have_started && request.call.is_sign_on() {
                STARTED.clone_into(&mut request.call.key);
                timeout = SIGN_ON_TIMEOUT;
            }
            match attempt {
                Err(error) if seeks_leader(&error) && began.elapsed() < timeout => {}
                result => return result,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn forward(&self, leader: u64, request: &LeaderRequest) -> Answer {
        let replaced = async {
            while self.log().leader().is_none_or(|now| now == leader) {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        tokio::select! {
            response = self.request(leader, request) => response,
            () = replaced => Err(ProposeError::OutcomeUnknown.into()),
        }
    }

    async fn serve_call(
        &self,
        runtime: &Handle,
        (caller, from): (Option<&Caller>, u64),
        call: &LeaderCall,
    ) -> Answer {
        let cluster = &self.in_term(self.log().leading_term().ok_or(ProposeError::NoLeader)?);
        if call.is_sign_on() {
            return cluster.finish_sign_on(call);
        }
        let (route, handler) = call.handler().ok_or_else(ClusterError::unexpected_response)?;
        let unproved = || ClusterError::new(Code::ProofMissing, "Send an API key.", false);
        let caller = caller.ok_or_else(unproved)?;
        caller.require(route.access.role().unwrap_or(api::Role::Operator))?;
        handler(&Asked { cluster, runtime, caller, from, call }).await
    }
}

const fn seeks_leader(error: &ClusterError) -> bool {
    matches!(
        error.code,
        Code::NoLeader | Code::OutcomeUnknown | Code::PeerUnreachable | Code::Draining
    )
}

/// A call from another node.
#[derive(Serialize, Deserialize)]
pub(crate) struct LeaderRequest {
    call: LeaderCall,
    proof: Option<ProofV1>,
    address: Option<String>,
}

impl Topic for LeaderRequest {
    type Feature = People;
    const NAME: &'static str = "leader";
    type Response = String;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    fn channel(&self) -> PeerChannel {
        // The usual channel takes four requests at once, and a few large drafts fill it.
        if self.call.is_brief() { PeerChannel::Exact } else { Self::CHANNEL }
    }

    async fn handle(self, Incoming { from, cluster, runtime }: Incoming<'_>) -> Answer {
        let Self { mut call, proof, address } = self;
        // A former leader may not know the newest keys, and must not refuse them.
        cluster.log().leading_term().ok_or(ProposeError::NoLeader)?;
        let mut caller = None;
        if let Some((proof, (route, _))) = proof.map(Into::into).zip(call.handler()) {
            let sender = Sender { from, proof: &proof, catalogue: &cluster.log().catalogue() };
            let (person, signed) =
                cluster.authoriser().check_call(sender, route, (&call.key, &call.body))?;
            call.nonce = signed.unwrap_or(call.nonce);
            caller = Some(person.with_address(address.and_then(|it| it.parse::<IpAddr>().ok())));
        }
        cluster.serve_call(runtime, (caller.as_ref(), from), &call).await
    }
}
