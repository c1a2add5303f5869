//! The members of the cluster: their status, join tokens, and membership changes.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use verdict_actors::Handle;
use verdict_api::{self as api, MemberAction};
use verdict_cluster::membership::audit::ChangeOrigin;
use verdict_cluster::membership::members::{IssuedToken, TokenOptions};
use verdict_cluster::membership::secret_keys::SecretKeys;
use verdict_cluster::request_ids::{TOKEN_REASON, member_change_reason};
use verdict_cluster::{Cluster, ClusterError};
use verdict_config::Code;
use verdict_config::definition::MembershipState;
use verdict_consensus::{Log, Member, MemberCommand, MemberPlan, PlannedMember};
use verdict_supervision::spawn;

use super::super::changes::require_reason;
use super::super::keys::Caller;
use super::super::problem::{HandlerResult, Problem};
use super::super::{Handled, Incoming, Services, SharedServices, body, caller, json, node_status};
use super::{BODY_BYTES_MAX, cluster, features, problem};
use crate::features::Features;
use crate::machine::{self, NodeFacts};
use crate::metrics::process::find_number;

/// Maximum validity of a token.
const TOKEN_SECONDS_MAX: u64 = 7 * 86_400;

/// Returns the change that a verb names.
fn action_of(verb: &str) -> HandlerResult<MemberAction> {
    MemberAction::ALL.into_iter().find(|action| action.as_str() == verb).ok_or_else(|| {
        let known = ":promote, :remove, :drain, :replace";
        let detail = format!("{verb:?} is no verb here; there are {known}.");
        Problem::new(Code::RouteNotFound, detail)
    })
}

/// Lists the members with their place, lag and homes, as seen by this node.
pub(in crate::http) async fn members(
    State(services): SharedServices,
    request: Incoming<api::MembersParameters>,
) -> Handled<api::MembersResponse> {
    let parameters = request.parameters()?;
    let wants_machine = parameters.machine.unwrap_or(false);
    let wants_health = parameters.health.unwrap_or(false);

    let cluster = cluster(&services)?;
    let machine = if wants_machine { Some(read_machine(&services, cluster).await?) } else { None };
    let health = if wants_health { Some(read_health(&services, cluster).await?) } else { None };

    let status = cluster.log().cluster().ok_or_else(|| Problem::of(Code::NotReady))?;
    let members = cluster.member_summaries(&services.runtime, &status).await;
    let status = node_status::cluster_status(status, Some(cluster));
    let rotation = cluster.current_rotation();
    json(&api::MembersResponse { cluster: status, rotation, members, machine, health })
}

async fn read_health(services: &Services, cluster: &Cluster) -> HandlerResult<api::ClusterHealth> {
    let backups = features(services)?.records.backup_health();
    let members = cluster.member_health(&services.runtime).await;
    Ok(api::ClusterHealth { members, backups })
}

async fn read_machine(services: &Arc<Services>, cluster: &Cluster) -> HandlerResult<api::Machine> {
    let (services, identity) = (Arc::clone(services), cluster.tls_identity());
    let has_cluster_id = cluster.has_id_setting();
    let keys = SecretKeys::read(cluster);
    let reading = spawn::blocking("members", move || {
        let metrics = services.prometheus.render();
        let limit = find_number(&metrics, "verdict_memory_limit_bytes ");
        let memory = limit
            .zip(find_number(&metrics, "process_resident_memory_bytes "))
            .map(|(limit_bytes, resident_bytes)| api::Memory { limit_bytes, resident_bytes });
        let machine = machine::read(NodeFacts {
            data_dir: &services.data_dir,
            http: &services.http,
            journal_bytes_max: services.runtime.journals().current().status().bytes_max,
            chain: &identity.chain,
            authorities: &identity.authorities,
            client_certificates: &services.client_certificates,
            has_cluster_id,
        });
        let limits =
            services.runtime.health().growth().list().into_iter().map(|it| api::GrowthLimit {
                name: it.limit.name.to_owned(),
                used: it.used,
                max: it.max,
                remedy: it.is_near().then(|| it.limit.remedy.to_owned()),
            });
        api::Machine {
            memory,
            limits: limits.collect(),
            replaced_keys: keys.replaced_names(),
            first_key_waits: keys.awaits_enrolment(),
            ..machine
        }
    });
    reading.await.map_err(|_| Problem::of(Code::Internal))
}

/// Issues a one-time token that lets a node join.
///
/// With `dry_run`, it only reports the members before and after.
pub(in crate::http) async fn post_token(
    State(services): SharedServices,
    request: Incoming<api::DryRunParameters, api::TokenRequest>,
) -> Handled<api::TokenResponse> {
    let caller = caller(&request)?;
    let asks_dry_run = request.parameters()?.dry_run.unwrap_or(false);
    let wanted: api::TokenRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    if !(1..=TOKEN_SECONDS_MAX).contains(&wanted.valid_s) {
        let message = format!("a token is good for 1 to {TOKEN_SECONDS_MAX} seconds");
        return Err(Problem::parameter("valid_s", message));
    }
    wanted.why.as_deref().map_or(Ok(()), require_reason)?;
    let cluster = cluster(&services)?;
    if wanted.dry_run || asks_dry_run {
        let before = members_now(cluster);
        let joining = member(None, wanted.voter);
        let after = before.iter().copied().chain([joining]).collect::<Vec<_>>();
        return json(&api::TokenResponse::DryRun(api::TokenDryRun {
            dry_run: true,
            valid_s: wanted.valid_s,
            before: member_set(before),
            after: member_set(after),
        }));
    }
    let valid = Duration::from_secs(wanted.valid_s);
    let options = TokenOptions { valid, voter: wanted.voter, replaces: None };
    let why = wanted.why.unwrap_or_else(|| TOKEN_REASON.to_owned());
    let origin = ChangeOrigin { author: caller.author(), why, request_id: None };
    let issued = cluster.issue_token(options, &origin).await.map_err(problem)?;
    json(&api::TokenResponse::Issued(issued_token(issued)))
}

/// Returns a token for the caller. If the operator provides the certificates, it includes the name
/// that the certificate needs.
fn issued_token(issued: IssuedToken) -> api::IssuedToken {
    let IssuedToken { token, for_node } = issued;
    let (joins_as, certificate_name) = for_node.unzip();
    api::IssuedToken { token, joins_as, certificate_name }
}

/// Promotes, removes, drains or replaces a member.
///
/// The verbs are `{id}:promote`, `{id}:remove`, `{id}:drain` and `{id}:replace`; the body is
/// optional. `drain` permanently removes a member; a leader transfers its leadership first.
/// `replace` returns a token: the node that joins with it replaces the member in one change, once
/// it has caught up. Each change has an entry in the history: the object `member/standing-ID`.
pub(in crate::http) async fn post_member(
    State(services): SharedServices,
    request: Incoming<api::MemberParameters, api::MemberRequest>,
) -> Handled<api::MemberResponse> {
    let caller = caller(&request)?;
    let (api::MemberParameters { key, dry_run }, faults) = request.parameters_and_faults()?;
    let (id, verb) = key.split_once(':').unwrap_or((&key, ""));
    let digits = !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_digit());
    let node_id: Option<u64> = id.parse().ok().filter(|_| digits);
    let node_id = node_id.ok_or_else(|| {
        Problem::parameter("id", format!("expected a node's id, a number such as 3; got {id:?}"))
    })?;
    let action = action_of(verb)?;
    faults.finish()?;
    let asks_dry_run = dry_run.unwrap_or(false);
    let wanted: api::MemberRequest =
        body::json_or_default(request, BODY_BYTES_MAX, &services.http).await?;
    wanted.why.as_deref().map_or(Ok(()), require_reason)?;
    let features = features(&services)?.clone();
    if wanted.dry_run || asks_dry_run {
        let plan = plan_change(&features.experiments, node_id, action).await.map_err(problem)?;
        return json(&api::MemberResponse::DryRun(plan));
    }
    let origin = change_origin(&caller, wanted, &member_change_reason(verb, node_id));
    let runtime = services.runtime.clone();
    // The change is completed even if the client disconnects.
    let work = async move { change_member(&features, &runtime, node_id, action, &origin).await };
    let replacement = services
        .tasks
        .spawn(work)
        .await
        .map_err(|_| Problem::of(Code::Internal))?
        .map_err(problem)?;
    tracing::info!(by = caller.name, node_id, verb, "a member was changed");
    if let Some(issued) = replacement {
        let replacement = api::MemberReplacement { token: issued_token(issued), node_id };
        return json(&api::MemberResponse::Replacing(replacement));
    }
    let authority = rotation_notice(&services, action).map(str::to_owned);
    json(&api::MemberResponse::Changed(api::MemberChanged { done: action, authority, node_id }))
}

/// Describes what happens to the certificate authority after a removal.
fn rotation_notice(services: &Services, action: MemberAction) -> Option<&'static str> {
    let cluster = services.cluster.as_ref()?;
    match action {
        MemberAction::Promote | MemberAction::Replace => None,
        MemberAction::Remove | MemberAction::Drain if cluster.has_provided_certificates() => Some(
            "the operator provides the certificates: nothing is rotated, revoke the node's where it was made",
        ),
        MemberAction::Remove | MemberAction::Drain => cluster
            .current_rotation()
            .map(|_| "a voter had its key: it is being replaced, see GET /v1/admin/authority"),
    }
}

fn change_origin(caller: &Caller, wanted: api::MemberRequest, default_why: &str) -> ChangeOrigin {
    let api::MemberRequest { request_id, why, .. } = wanted;
    let why = why.unwrap_or_else(|| default_why.to_owned());
    ChangeOrigin { author: caller.author(), why, request_id }
}

/// Makes the change. Returns the token for a replacement.
async fn change_member(
    features: &Features,
    runtime: &Handle,
    node_id: u64,
    action: MemberAction,
    origin: &ChangeOrigin,
) -> Result<Option<IssuedToken>, ClusterError> {
    let Features { experiments: cluster, records, .. } = features;
    match action {
        MemberAction::Promote => cluster.promote(node_id, origin).await?,
        MemberAction::Remove => {
            cluster.try_to_secure_rows_of(runtime, node_id).await;
            let removal = async {
                // A removal does not depend on the member. The heir names what its copy lacks.
                drop(records.secure_journals_of(runtime, node_id).await);
                cluster.remove(node_id, origin).await
            };
            cluster.retire(runtime, node_id, removal).await?;
        }
        MemberAction::Drain => {
            cluster.move_homes_of(runtime, node_id).await;
            let removal = async {
                cluster.secure_rows_of(runtime, node_id).await?;
                records.secure_journals_of(runtime, node_id).await?;
                cluster.drain(node_id, origin).await
            };
            cluster.retire(runtime, node_id, removal).await?;
        }
        MemberAction::Replace => return cluster.replace(node_id, origin).await.map(Some),
    }
    Ok(None)
}

/// Returns the members before and after a change, without making it.
async fn plan_change(
    cluster: &Cluster,
    node_id: u64,
    action: MemberAction,
) -> Result<api::MemberDryRun, ClusterError> {
    let set = |members: &[PlannedMember]| {
        member_set(members.iter().map(|one| member(Some(one.node_id), one.voter)).collect())
    };
    let response = |plan: &MemberPlan, candidates: Option<Vec<u64>>| api::MemberDryRun {
        before: set(&plan.before),
        after: set(&plan.after),
        leader: Some(plan.leader),
        lead_goes_to_one_of: candidates,
        dry_run: true,
        node_id,
        would: action,
    };
    match action {
        MemberAction::Promote => {
            let plan = cluster.plan_members(MemberCommand::Promote { node_id }).await?;
            if !plan.is_done() {
                cluster.check_can_receive_key(node_id).await?;
            }
            Ok(response(&plan, None))
        }
        MemberAction::Remove => {
            let plan = cluster.plan_members(MemberCommand::Remove { node_id }).await?;
            Ok(response(&plan, None))
        }
        MemberAction::Drain => {
            cluster.member(node_id)?;
            let plan = cluster.plan_members(MemberCommand::Remove { node_id }).await?;
            // In the order of the requests for a leadership transfer.
            let candidates = if plan.leader == node_id {
                cluster.leadership_candidates(node_id)
            } else {
                Vec::new()
            };
            Ok(response(&plan, Some(candidates)))
        }
        MemberAction::Replace => {
            let Member { voter, .. } = cluster.member(node_id)?;
            let before = members_now(cluster);
            let mut after = before.clone();
            after.retain(|member| member.node_id != Some(node_id));
            after.push(member(None, voter));
            Ok(api::MemberDryRun {
                before: member_set(before),
                after: member_set(after),
                leader: None,
                lead_goes_to_one_of: None,
                dry_run: true,
                node_id,
                would: action,
            })
        }
    }
}

fn members_now(cluster: &Cluster) -> Vec<api::PlannedMember> {
    let members = cluster.log().members().members.into_iter();
    members.map(|one| member(Some(one.node_id), one.voter)).collect()
}

/// Returns a member of a plan. The id of a node that has not joined yet is unknown.
const fn member(node_id: Option<u64>, voter: bool) -> api::PlannedMember {
    api::PlannedMember { node_id, standing: MembershipState::of_member(voter) }
}

/// Returns members with the number of voters and the size of a majority.
fn member_set(members: Vec<api::PlannedMember>) -> api::MemberSet {
    let is_voter = |member: &&api::PlannedMember| member.standing == MembershipState::Voter;
    let voters = members.iter().filter(is_voter).count() as u64;
    api::MemberSet { members, voters, majority: voters / 2 + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_voters_count_for_a_majority() {
        let members = vec![
            member(Some(1), true),
            member(Some(2), true),
            member(Some(4), false),
            member(None, true),
        ];
        let set = member_set(members);
        assert_eq!((set.voters, set.majority), (3, 2));
    }
}
