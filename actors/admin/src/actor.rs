//! The admin actor, the only actor that a remote peer can message.
//!
//! The actor stores the nonces of requests. It runs each request in a task of its own with a
//! timeout, so that a slow request delays no other. The guards of the connections bound the number
//! of requests.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use tokio::task::JoinSet;
use verdict_config::Code;

use crate::admission::{Admission, NodeIdentity, RejectedRequest};
use crate::envelope::{EnvelopeFault, NodeSigner, ResponseEnvelope, generate_random};
use crate::request::decode_request;
use crate::service::{AdminService, Refusal, RequestOrigin, ResponseBody};
use crate::tls::SharedAdminIdentity;

/// Timeout of a request's work, whatever timeout the caller has set.
const WORK_TIMEOUT: Duration = Duration::from_secs(50);

/// A call of the admin actor.
pub struct AdminMessage {
    /// The sealed request.
    pub sealed: Vec<u8>,
    /// The port for the sealed response.
    pub reply: RpcReplyPort<Vec<u8>>,
    /// Address of the client, from the guard.
    pub from: IpAddr,
}

/// The actor that started last, and its boot id.
pub(crate) type CurrentActor = Arc<Mutex<Option<(ActorRef<AdminMessage>, u32)>>>;

/// Parts of an admin actor.
#[derive(Clone)]
pub struct AdminActorOptions {
    /// Identity of the node that responds.
    pub node: NodeIdentity,
    /// Signs the responses and verifies the callers' certificates.
    pub identity: SharedAdminIdentity,
    /// Executes the requests.
    pub service: Arc<dyn AdminService>,
}

/// The admin actor. A supervisor may restart it. Its connections then end, and it rejects every
/// request that was signed before, because the nonces are lost.
pub struct AdminActor {
    pub(crate) options: AdminActorOptions,
    /// Number of requests in progress.
    pub(crate) requests_in_progress: Arc<AtomicU64>,
    /// The actor that started last. New connections call it.
    pub(crate) current: CurrentActor,
}

/// State of the actor between messages.
pub struct AdminState {
    admission: Admission,
    tasks: JoinSet<()>,
}

impl Actor for AdminActor {
    type Msg = AdminMessage;
    type State = AdminState;
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        (): (),
    ) -> Result<Self::State, ActorProcessingErr> {
        let boot_id = u32::from_be_bytes(generate_random()?);
        *self.current.lock() = Some((myself, boot_id));
        let admission = Admission::new(self.options.node.clone(), boot_id);
        Ok(AdminState { admission, tasks: JoinSet::new() })
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        message: Self::Msg,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        while state.tasks.try_join_next().is_some() {}
        self.handle_request(message, state);
        Ok(())
    }
}

/// Counts a request while it is in progress, also if its work is aborted.
struct RequestInProgress(Arc<AtomicU64>);

impl RequestInProgress {
    fn begin(count: &Arc<AtomicU64>) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(count))
    }
}

impl Drop for RequestInProgress {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl AdminActor {
    fn handle_request(&self, message: AdminMessage, state: &mut AdminState) {
        let AdminMessage { sealed, reply, from } = message;
        let AdminActorOptions { service, identity, node } = &self.options;
        let now = service.now();
        let admitted = state.admission.admit(&sealed, now, |name| service.operator(name));
        let admitted = match admitted {
            Ok(admitted) => admitted,
            Err(rejected) => return self.reject(&rejected, reply),
        };
        let nonce = admitted.envelope.nonce;
        let origin = RequestOrigin { from, sealed: sealed.into() };
        let request = match decode_request(&admitted.envelope.body) {
            Ok(request) => request,
            Err(fault) => {
                let key = Some(admitted.key.name);
                return self.reject(&RejectedRequest { fault, key, nonce }, reply);
            }
        };
        let (service, identity) = (Arc::clone(service), identity.clone());
        let node = node.clone();
        let progress = RequestInProgress::begin(&self.requests_in_progress);
        state.tasks.spawn(async move {
            let _progress = progress;
            let work = service.perform(admitted.key, origin, request);
            let response = tokio::time::timeout(WORK_TIMEOUT, work).await.unwrap_or_else(|_| {
                let detail = "it took too long here; whether it was done is unknown";
                ResponseBody::Refused(Refusal::new(Code::DeadlineExceeded, detail))
            });
            let signer = &identity.current().signer;
            send_response(&node, signer, nonce, &response, &*service, reply);
        });
    }

    fn reject(&self, rejected: &RejectedRequest, reply: RpcReplyPort<Vec<u8>>) {
        let AdminActorOptions { service, identity, node } = &self.options;
        let signer = &identity.current().signer;
        let EnvelopeFault { code, detail } = &rejected.fault;
        service.report_rejection(rejected.key.as_deref(), *code, detail);
        let response = ResponseBody::Refused(Refusal::new(*code, detail.clone()));
        send_response(node, signer, rejected.nonce, &response, &**service, reply);
    }
}

fn send_response(
    node: &NodeIdentity,
    signer: &NodeSigner,
    nonce: [u8; 16],
    response: &ResponseBody,
    service: &dyn AdminService,
    reply: RpcReplyPort<Vec<u8>>,
) {
    let envelope = ResponseEnvelope {
        cluster_id: node.cluster_id.clone(),
        node_id: node.node_id,
        nonce,
        at: service.now(),
        chain: signer.chain().to_vec(),
        body: serde_json::to_vec(response).unwrap_or_default(),
    };
    match signer.seal(&envelope) {
        // A caller that has disconnected sends the request again.
        Ok(sealed) => drop(reply.send(sealed)),
        Err(error) => {
            tracing::error!(
                %error,
                "the response to an operator cannot be signed: check identity/identity.json of \
                 the state folder"
            )
        }
    }
}
