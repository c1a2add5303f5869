//! The change that a signed call asks for. Pure.
//!
//! An operator signs a call of a route. The leader reads that call as the route's handler does, so
//! that it can compare a forwarded change with it. A call that is not listed here permits no change.

use verdict_admin::{AnswerRequest, ExperimentRequest, LearningRequest, RolloutRequest};
use verdict_api::{
    self as api, ExperimentVerb, JobVerb, MemberAction, Operation, ROLLOUT_VERBS, RouteCall,
};
use verdict_config::accepted::add_to_reason;
use verdict_consensus::experiments::Intent;
use verdict_consensus::{Change, ChangeSet, Op};

/// A change that an operator has signed.
pub(super) enum SignedChange {
    /// A change set, or a verb from which nodes plan one.
    Planned(Intent),
    Rollback(api::RollbackRequest),
    Token(api::TokenRequest),
    Member(MemberChange),
    Rotation(api::RotationRequest),
    TimeReset(api::TimeResetRequest),
}

/// A change of one member.
pub(super) struct MemberChange {
    pub node_id: u64,
    pub action: MemberAction,
    pub request: api::MemberRequest,
}

/// The field that the bodies of all changes share.
#[derive(serde::Deserialize)]
struct Head {
    #[serde(default)]
    dry_run: bool,
}

impl SignedChange {
    /// Reads the change of a call. Returns `None` if the call is a dry run or asks for no change.
    pub(super) fn read(call: &RouteCall, author: &str, cluster_id: &str) -> Option<Self> {
        // The only query that these routes know is `dry_run`.
        if call.path.contains('?') || call.read_body::<Head>()?.dry_run {
            return None;
        }

        if api::ROLLBACK.matches(call) {
            call.read_body().map(Self::Rollback)
        } else if api::MAKE_TOKEN.matches(call) {
            call.read_body().map(Self::Token)
        } else if api::CHANGE_MEMBER.matches(call) {
            read_member_change(call).map(Self::Member)
        } else if api::ROTATE_AUTHORITY.matches(call) {
            call.read_body().map(Self::Rotation)
        } else if api::RESET_TIME.matches(call) {
            call.read_body().map(Self::TimeReset)
        } else {
            read_intent(call, author, cluster_id).map(Self::Planned)
        }
    }
}

fn read_member_change(call: &RouteCall) -> Option<MemberChange> {
    let (node_id, verb) = api::CHANGE_MEMBER.key_and_verb(call)?;
    let action = MemberAction::ALL.into_iter().find(|action| action.as_str() == verb)?;
    Some(MemberChange { node_id: node_id.parse().ok()?, action, request: call.read_body()? })
}

fn read_intent(call: &RouteCall, author: &str, cluster_id: &str) -> Option<Intent> {
    if api::CHANGE.matches(call) {
        return Some(Intent::Changes(to_change_set(call.read_body()?)));
    }
    if let Some((key, verb)) = api::CHANGE_EXPERIMENT.key_and_verb(call) {
        let verb = ExperimentVerb::ALL.into_iter().find(|known| known.as_str() == verb)?;
        return Some(ExperimentRequest { key, verb, body: call.read_body()? }.intent());
    }
    if let Some((key, verb)) = api::CHANGE_ROLLOUT.key_and_verb(call) {
        let verb = ROLLOUT_VERBS.into_iter().find(|known| known.as_str() == verb)?;
        return Some(RolloutRequest { key, verb, body: call.read_body()? }.intent(author));
    }
    if let Some(key) = api::ANSWER_GATE.key(call) {
        return Some(AnswerRequest { key, body: call.read_body()? }.intent(author, cluster_id));
    }
    read_learning_request(call).map(|request| request.intent(author))
}

fn read_learning_request(call: &RouteCall) -> Option<LearningRequest> {
    if api::START_JOB.matches(call) {
        return Some(LearningRequest::Start { body: call.read_body()? });
    }
    if api::VALIDATE_MODEL.matches(call) {
        return Some(LearningRequest::Validate { body: call.read_body()? });
    }

    let (id, verb) = api::CHANGE_JOB.key_and_verb(call)?;
    let verb = JobVerb::ALL.into_iter().find(|known| known.as_str() == verb)?;
    Some(LearningRequest::Job { id, verb, body: call.read_body()? })
}

fn to_change_set(request: api::ChangeRequest) -> ChangeSet {
    let changes = request.changes.into_iter().map(to_change).collect();
    ChangeSet::new(request.request_id, add_to_reason(&request.why, &request.accept), changes)
}

fn to_change(change: api::ObjectChange) -> Change {
    Change {
        kind: change.kind,
        name: change.name,
        op: match change.op {
            Operation::Put => Op::Put,
            Operation::Delete => Op::Delete,
            Operation::Patch => Op::Patch,
        },
        expected_revision: change.expected_revision,
        body: change.body.map(|body| body.get().as_bytes().to_vec()),
        blob: None,
    }
}
