//! Comparison of forwarded requests with what the operator signed.

use verdict_actors::prepare_lists;
use verdict_api::{MemberAction, RollbackRequest, RotationRequest, TimeResetRequest, TokenRequest};
use verdict_config::definition::KEEP_DAYS_MAX;
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName};
use verdict_consensus::experiments::{Intent, PlanTime};
use verdict_consensus::permissions::{cluster_objects, is_planned};
use verdict_consensus::{
    BlobRef, Change, ChangeSet, Denied, Forwarded, MemberCommand, Op, Restores, RollbackOptions,
    plan_rollback_with_notes,
};

use super::expected_changes::{CheckedCluster, check_rotation_step, check_time_reset};
use super::signed_change::{MemberChange, SignedChange};
use super::{SignedRequest, invalid};
use crate::membership::token::{StoredToken, token_object_name};
use crate::request_ids::{TOKEN_REASON, audit_request_id, member_change_reason, token_request_id};

/// Maximum difference between the clocks of two nodes, in milliseconds.
const CLOCK_DIFFERENCE_MS_MAX: i64 = 120_000;
/// Validity of a token for a replacement, in seconds.
const REPLACEMENT_VALIDITY_S: u64 = 86_400;

/// Returns whether two changes are equal. Missing large values are compared by their hashes.
fn is_same_change(left: &Change, right: &Change) -> bool {
    let content = |change: &Change| change.body.as_deref().map(BlobRef::of).or(change.blob);
    left.kind == right.kind
        && left.name == right.name
        && left.op == right.op
        && left.expected_revision == right.expected_revision
        && content(left) == content(right)
}

/// Returns whether two change sets make the same changes.
fn same_changes(left: &ChangeSet, right: &ChangeSet) -> bool {
    let mut pairs = left.changes.iter().zip(&right.changes);
    left.changes.len() == right.changes.len()
        && pairs.all(|(one, other)| is_same_change(one, other))
}

impl SignedRequest {
    /// Checks that a change set matches the signed request.
    ///
    /// # Errors
    /// [`Code::ProofInvalid`] with the mismatch.
    pub(super) fn check_change_set(
        &self,
        own: &CheckedCluster,
        forwarded: &Forwarded<'_>,
        set: &ChangeSet,
    ) -> Result<(), Denied> {
        let Some(change) = &self.change else {
            return Err(invalid("the signed request changes nothing"));
        };
        match change {
            SignedChange::Planned(intent) => check_intent(intent, forwarded, set),
            SignedChange::Rollback(rollback) => check_rollback(rollback, forwarded, set),
            SignedChange::Token(TokenRequest { valid_s, voter, why, .. }) => {
                self.check_name_and_reason(set, None, why.as_deref().unwrap_or(TOKEN_REASON))?;
                self.check_token(set, *voter, None, *valid_s)
            }
            SignedChange::Member(change) => match member_command(change) {
                Some(command) => {
                    self.check_audit_entry(change, forwarded, set)?;
                    own.check_member_change(forwarded, &command, set)
                }
                None => self.check_replacement(change, forwarded, set),
            },
            SignedChange::Rotation(requested) => check_rotation_request(requested, forwarded, set),
            SignedChange::TimeReset(requested) => check_reset_request(requested, set),
        }
    }

    /// Checks the token for a node that replaces a member.
    fn check_replacement(
        &self,
        change: &MemberChange,
        forwarded: &Forwarded<'_>,
        set: &ChangeSet,
    ) -> Result<(), Denied> {
        let default_why = member_change_reason(change.action.as_str(), change.node_id);
        let why = change.request.why.as_deref().unwrap_or(&default_why);
        self.check_name_and_reason(set, change.request.request_id.as_deref(), why)?;

        let voter = forwarded.members.get(change.node_id).is_some_and(|member| member.voter);
        self.check_token(set, voter, Some(change.node_id), REPLACEMENT_VALIDITY_S)
    }

    /// Checks the name and the reason of a token's change set. Unless the request contains a name,
    /// the name must follow from the request, so that the log rejects a second token.
    fn check_name_and_reason(
        &self,
        set: &ChangeSet,
        request_id: Option<&str>,
        why: &str,
    ) -> Result<(), Denied> {
        let own = token_request_id(&self.name);
        if set.request_id == request_id.unwrap_or(&own) && set.why == why {
            return Ok(());
        }
        Err(invalid("the name or the reason of the change set is not the one that was signed"))
    }

    fn check_token(
        &self,
        set: &ChangeSet,
        voter: bool,
        replaces: Option<u64>,
        valid_s: u64,
    ) -> Result<(), Denied> {
        let name = token_object_name(&self.name);
        let token = single_member_put(set).filter(|(put, _)| *put == name);
        let token = token.and_then(|(_, body)| serde_json::from_slice::<StoredToken>(body).ok());
        let valid_ms = i64::try_from(valid_s.saturating_mul(1_000)).unwrap_or(i64::MAX);
        let latest = verdict_supervision::clock::now()
            .0
            .saturating_add(valid_ms)
            .saturating_add(CLOCK_DIFFERENCE_MS_MAX);
        let same = token.is_some_and(|token| {
            token.voter == voter
                && token.replaces == replaces
                && token.used_by.is_none()
                && token.expires.0 <= latest
        });
        if same && set.restores.is_none() {
            return Ok(());
        }
        Err(invalid("the token is not the one that was asked for"))
    }

    /// Checks the name and the reason of an entry in the membership audit.
    fn check_audit_entry(
        &self,
        change: &MemberChange,
        forwarded: &Forwarded<'_>,
        set: &ChangeSet,
    ) -> Result<(), Denied> {
        let requested = &change.request;
        let why = member_change_reason(change.action.as_str(), change.node_id);
        let why = requested.why.as_deref().unwrap_or(&why);
        // If the leader has corrected an audit entry, a new attempt needs another name.
        let used = |id: &str| {
            let done = forwarded.catalogue.changes_of_request(id);
            !done.is_empty() && done.iter().all(is_cluster_object)
        };
        let named = match requested.request_id.as_deref() {
            Some(id) if set.request_id == id => true,
            Some(id) if !used(id) => false,
            _ => set.request_id == audit_request_id(&self.name),
        };
        if named && set.why == why {
            return Ok(());
        }
        Err(invalid("the name or the reason of the change set is not the one that was signed"))
    }

    /// Checks that a membership change matches the signed request.
    ///
    /// # Errors
    /// [`Code::ProofInvalid`].
    pub(super) fn check_member_command(&self, command: &MemberCommand) -> Result<(), Denied> {
        let covered = match (&self.change, command) {
            // If the operator provides the certificates, a token reserves a node id. Only the token
            // of this request may do so.
            (
                Some(
                    SignedChange::Token(_)
                    | SignedChange::Member(MemberChange { action: MemberAction::Replace, .. }),
                ),
                MemberCommand::Allocate { request_id },
            ) => *request_id == self.name,
            (Some(SignedChange::Member(change)), _) => {
                member_command(change).as_ref() == Some(command)
            }
            _ => false,
        };
        if covered {
            return Ok(());
        }
        Err(invalid("the signed request asks for another change of the members"))
    }
}

/// Returns the membership change that promotes or removes a node. A replacement has none, because
/// it only issues a token.
const fn member_command(change: &MemberChange) -> Option<MemberCommand> {
    let node_id = change.node_id;
    match change.action {
        MemberAction::Promote => Some(MemberCommand::Promote { node_id }),
        MemberAction::Remove | MemberAction::Drain => Some(MemberCommand::Remove { node_id }),
        MemberAction::Replace => None,
    }
}

/// Checks a change set against a signed request, whose lists the forwarding node may have prepared.
fn check_intent(intent: &Intent, forwarded: &Forwarded<'_>, set: &ChangeSet) -> Result<(), Denied> {
    // Most requests stay as they were signed, and a long list takes seconds to hash.
    let Err(denied) = check_plan(intent, forwarded, set) else { return Ok(()) };
    let Intent::Changes(signed) = intent else { return Err(denied) };
    if !signed.changes.iter().any(|change| change.kind == ObjectKind::List) {
        return Err(denied);
    }

    let mut prepared = signed.clone();
    let unit_key = forwarded.unit_key.map(|key| key.0);
    prepare_lists(unit_key, forwarded.catalogue, &mut prepared).map_err(|_| denied)?;
    check_plan(&Intent::Changes(prepared), forwarded, set)
}

/// Checks that a change set is the plan of a signed request, by planning that request here.
fn check_plan(intent: &Intent, forwarded: &Forwarded<'_>, set: &ChangeSet) -> Result<(), Denied> {
    if cluster_objects(set).any(|(_, object)| !is_planned(object)) {
        return Err(invalid("the change touches an object that only follows the cluster"));
    }
    // The time of a large job is unknown until it is fetched. The check then runs again.
    let is_unfetched_job = set.changes.first().is_some_and(|first| {
        first.kind == ObjectKind::LearningJob && first.body.is_none() && first.blob.is_some()
    });
    if is_unfetched_job && matches!(intent, Intent::Learning(it) if it.request_id == set.request_id)
    {
        return Ok(());
    }
    let another = || invalid("the change set is not the one that was signed");
    let planned = intent.plan(forwarded.catalogue, PlanTime::Of(&set.changes));
    // The forwarding node may have planned on an older catalogue. It then plans again.
    let mismatch = || {
        let detail = "the objects changed while the change was planned, or it is another one";
        // The values that a patch removes depend on those that its list has.
        let has_patch = set.changes.iter().any(|change| change.op == Op::Patch);
        if has_patch || intent.needs_plan(forwarded.catalogue) {
            Denied::new(Code::ChangeConflict, detail)
        } else {
            another()
        }
    };
    let mut planned = planned.map_err(|_| mismatch())?;
    if set.restores.is_some() || set.request_id != planned.request_id || set.why != planned.why {
        return Err(another());
    }
    // The times in a large experiment are unknown until it is fetched. The check then runs again.
    for (planned, sent) in planned.changes.iter_mut().zip(&set.changes) {
        if sent.kind == ObjectKind::Experiment && sent.body.is_none() && sent.blob.is_some() {
            (planned.body, planned.blob) = (None, sent.blob);
        }
    }
    if same_changes(set, &planned) { Ok(()) } else { Err(mismatch()) }
}

fn check_rollback(
    rollback: &RollbackRequest,
    forwarded: &Forwarded<'_>,
    set: &ChangeSet,
) -> Result<(), Denied> {
    let mut objects = Vec::with_capacity(rollback.objects.len());
    for object in &rollback.objects {
        let name = ObjectName::new(object.kind, object.name.as_str());
        let name = name.map_err(|fault| invalid(fault.message))?;
        objects.push(ObjectId { kind: object.kind, name });
    }
    let RollbackRequest { request_id, why, to_revision, .. } = rollback;
    let restores = Restores { to_revision: *to_revision, objects };
    if set.restores.as_ref() != Some(&restores) || set.request_id != *request_id || set.why != *why
    {
        return Err(invalid("the rollback is not the one that was signed"));
    }

    let plan = |default_keep_days: u32| {
        let options =
            RollbackOptions { default_keep_days, keeps_protections: rollback.keep_protections };
        let planned = plan_rollback_with_notes(
            forwarded.catalogue,
            request_id.clone(),
            why.clone(),
            *to_revision,
            &restores.objects,
            options,
        );
        let (planned, _) =
            planned.map_err(|refused| Denied::new(refused.code(), refused.to_string()))?;
        let planned =
            planned.normalised().map_err(|_| invalid("the rollback cannot be planned"))?;
        Ok::<_, Denied>(planned.changes)
    };

    // The plan depends on the forwarding node's `journal.retention_days`. Whatever that is, each object
    // gets the change of the shortest or of the longest setting.
    let (shortest, longest) = match (plan(1), plan(KEEP_DAYS_MAX)) {
        (Err(denied), Err(_)) => return Err(denied),
        (shortest, longest) => (shortest.unwrap_or_default(), longest.unwrap_or_default()),
    };
    let has = |changes: &[Change], wanted: &Change| {
        changes.iter().any(|change| is_same_change(change, wanted))
    };
    let is_expected =
        set.changes.iter().all(|change| has(&shortest, change) || has(&longest, change));
    let is_whole =
        shortest.iter().all(|change| !has(&longest, change) || has(&set.changes, change));
    if !is_expected || !is_whole {
        let detail = "the objects changed while the rollback was planned, or it is another one";
        return Err(Denied::new(Code::ChangeConflict, detail));
    }
    Ok(())
}

/// Returns the name and value of a set's only change, if it puts an object of the kind `member`.
fn single_member_put(set: &ChangeSet) -> Option<(&str, &[u8])> {
    match set.changes.as_slice() {
        [change] if change.kind == ObjectKind::Member && change.op == Op::Put => {
            Some((change.name.as_str(), change.body.as_deref()?))
        }
        _ => None,
    }
}

fn is_cluster_object(change: &Change) -> bool {
    change.object_type().properties().changed_only_by.is_some()
}

fn check_rotation_request(
    requested: &RotationRequest,
    forwarded: &Forwarded<'_>,
    set: &ChangeSet,
) -> Result<(), Denied> {
    check_rotation_step(forwarded, set)?;
    if set.request_id == requested.request_id && set.why == requested.why {
        return Ok(());
    }
    Err(invalid("the signed request is another step of a rotation"))
}

fn check_reset_request(requested: &TimeResetRequest, set: &ChangeSet) -> Result<(), Denied> {
    check_time_reset(set)?;
    if set.request_id == requested.request_id && set.why == requested.why {
        return Ok(());
    }
    Err(invalid("the signed request is another order about the time"))
}
