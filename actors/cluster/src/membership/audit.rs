//! Membership audit: who requested which change of the members, kept consistent with the actual
//! members.
//!
//! ```text
//!  request ─> the leader plans it ─> audit entry standing-N, by the requester ─> membership change
//!               └ rejected: no entry    └ the change fails: a correcting entry
//! ```
//!
//! The consensus layer owns the members, and its entries have no author. So an entry of the
//! catalogue precedes each change, once all checks have passed. The leader compares the two. If
//! they disagree for long (a node died in between), the leader
//! writes a correction. In a cluster restored from a backup, audit entries of the old cluster are
//! deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use verdict_config::definition::{MembershipAudit, MembershipState};
use verdict_config::{ObjectId, ObjectKind, ObjectType};
use verdict_consensus::command::CHANGES_MAX;
use verdict_consensus::permissions::MEMBERSHIP_AUTHOR;
use verdict_consensus::{
    Author, Catalogue, Change, ChangeSet, Log, MemberCommand, MemberPlan, Members,
};

use crate::membership::member_objects::{missing_entries, required_entries};
use crate::membership::token::StoredToken;
use crate::request_ids::{audit_request_id, result_name};
use crate::{Cluster, ClusterError};

/// Maximum time for which the audit and the members may disagree. It exceeds the duration of a
/// change.
pub const DISAGREEMENT_TIME_MAX: Duration = Duration::from_secs(30);
/// Maximum number of nodes named in the reason for a correction.
const NODES_NAMED_MAX: usize = 8;

/// The author of a membership change, and the reason.
#[derive(Debug, Clone)]
pub struct ChangeOrigin {
    /// The author.
    pub author: Author,
    /// The reason, for people to read.
    pub why: String,
    /// Request id, which makes a retry harmless.
    pub request_id: Option<String>,
}

impl ChangeOrigin {
    /// Creates the author and reason of an automatic change.
    pub fn automatic(why: String) -> Self {
        Self { author: Author::named(MEMBERSHIP_AUTHOR), why, request_id: None }
    }
}

/// Returns the voters that a planned change removes.
fn removed_voters(plan: &MemberPlan) -> Vec<u64> {
    let stays = |node_id| plan.after.iter().any(|member| member.node_id == node_id);
    let before = plan.before.iter().filter(|member| member.voter && !stays(member.node_id));
    before.map(|member| member.node_id).collect()
}

/// An audit entry that disagrees with the members.
#[derive(Debug, Clone, PartialEq, Eq)]
struct AuditMismatch {
    name: String,
    node_id: u64,
    /// Revision of the entry.
    revision: u64,
    /// The correct entry, or `None` if the entry belongs to another cluster.
    correct: Option<MembershipAudit>,
}

/// Returns the audit entries that disagree with the members.
fn find_mismatches(
    catalogue: &Catalogue,
    members: &Members,
    cluster_id: &str,
) -> Vec<AuditMismatch> {
    let objects = catalogue.of_kind(ObjectKind::Member);
    let is_audit = |id: &ObjectId| id.object_type() == ObjectType::MembershipAudit;
    let found = objects.filter(|object| is_audit(&object.id)).filter_map(|object| {
        let entry: MembershipAudit = object.parse().ok()?;
        let mismatch = |correct| AuditMismatch {
            name: object.id.name.as_str().to_owned(),
            node_id: entry.node_id,
            revision: object.revision,
            correct,
        };
        if entry.cluster_id != cluster_id {
            return Some(mismatch(None));
        }
        let member = members.get(entry.node_id);
        let correct = member
            .map_or(MembershipState::Removed, |member| MembershipState::of_member(member.voter));
        let agrees = entry.standing == correct;
        (!agrees).then(|| mismatch(Some(MembershipAudit::new(cluster_id, entry.node_id, correct))))
    });
    found.collect()
}

/// Incorrect audit entries, with the time when each was first seen.
#[derive(Debug, Default)]
pub struct AuditMismatches(BTreeMap<(u64, u64), Instant>);

impl AuditMismatches {
    /// Returns whether the last check found every entry correct.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the entries to correct now: those of another cluster, and those incorrect for at
    /// least `grace`.
    fn due(
        &mut self,
        found: Vec<AuditMismatch>,
        now: Instant,
        grace: Duration,
    ) -> Vec<AuditMismatch> {
        let key = |mismatch: &AuditMismatch| (mismatch.node_id, mismatch.revision);
        self.0.retain(|known, _| found.iter().any(|mismatch| key(mismatch) == *known));
        let is_due = |mismatch: &AuditMismatch| {
            let since = *self.0.entry(key(mismatch)).or_insert(now);
            mismatch.correct.is_none() || now.saturating_duration_since(since) >= grace
        };
        found.into_iter().filter(is_due).collect()
    }
}

/// Returns the changes that correct audit entries, and their reason.
fn plan_correction(mismatches: &[AuditMismatch]) -> (Vec<Change>, String) {
    let change = |mismatch: &AuditMismatch| {
        let change = match &mismatch.correct {
            Some(correct) => {
                let body = serde_json::to_string(correct).unwrap_or_default();
                Change::put(ObjectKind::Member, mismatch.name.as_str(), body)
            }
            None => Change::delete(ObjectKind::Member, mismatch.name.as_str()),
        };
        change.expecting(mismatch.revision)
    };
    let reason = |mismatch: &AuditMismatch| match &mismatch.correct {
        Some(correct) => {
            let standing = match correct.standing {
                MembershipState::Learner => "a learner",
                MembershipState::Voter => "a voter",
                MembershipState::Removed => "no member",
            };
            format!(
                "node {} is {standing}, not what revision {} says",
                mismatch.node_id, mismatch.revision
            )
        }
        None => format!("node {} is of the cluster before this one", mismatch.node_id),
    };
    let shown = mismatches.len().min(CHANGES_MAX);
    let mut why: Vec<String> = mismatches.iter().take(NODES_NAMED_MAX).map(reason).collect();
    if shown > NODES_NAMED_MAX {
        why.push(format!("and {} more", shown - NODES_NAMED_MAX));
    }
    (mismatches.iter().take(shown).map(change).collect(), why.join("; "))
}

/// Returns the name of the token object that a node joined with.
fn joining_token(catalogue: &Catalogue, node_id: u64) -> Option<String> {
    let used = |body: &[u8]| {
        let token: StoredToken = serde_json::from_slice(body).ok()?;
        token.used_by.map(|(used_by, _)| used_by)
    };
    let mut objects = catalogue.of_kind(ObjectKind::Member);
    let token = objects.find(|object| {
        object.id.object_type() == ObjectType::JoinToken && used(&object.body) == Some(node_id)
    });
    token.map(|object| object.id.name.as_str().to_owned())
}

/// Returns the author of a token, if the history still contains it.
fn token_issuer(catalogue: &Catalogue, token: &str) -> Option<Author> {
    let made = catalogue.history_entries().find(|entry| {
        let object = &entry.object;
        object.kind == ObjectKind::Member && object.name.as_str() == token && entry.before.is_none()
    })?;
    Some(made.head.author.clone())
}

/// Returns author and reason for a change that follows from a node's join token. The author is the
/// automatic duty, because the person who issued the token has not proved this change. The reason
/// names that person.
pub fn origin_from_token(catalogue: &Catalogue, node_id: u64, what: &str) -> ChangeOrigin {
    let issuer =
        joining_token(catalogue, node_id).and_then(|token| token_issuer(catalogue, &token));
    let token = issuer.map_or("a token".to_owned(), |author| format!("a token of {}", author.name));
    ChangeOrigin::automatic(format!("{what}: it joined by {token} and has caught up"))
}

impl Cluster {
    /// Returns the members before and after a change, without making it.
    ///
    /// # Errors
    /// The reason that the change would fail.
    pub async fn plan_members(&self, command: MemberCommand) -> Result<MemberPlan, ClusterError> {
        Ok(self.log().plan_members(command).await?)
    }

    /// Changes a member's role: first its entry in the audit, then the members.
    ///
    /// # Errors
    /// The change is rejected, before or after its entry is written, or there is no leader.
    pub(super) async fn change_member_role(
        &self,
        command: MemberCommand,
        origin: &ChangeOrigin,
    ) -> Result<(), ClusterError> {
        let planned = self.plan_members(command.clone()).await?;
        if planned.is_done() {
            return Ok(());
        }
        let new_voter = match command {
            MemberCommand::Promote { node_id } | MemberCommand::Replace { by: node_id, .. } => {
                Some(node_id)
            }
            _ => None,
        };
        if let Some(node_id) = new_voter {
            self.check_can_receive_key(node_id).await?;
        }
        self.record_and_change(command, &planned, origin).await?;
        if let Some(node_id) = new_voter {
            self.send_authority_key(node_id).await;
        }
        Ok(())
    }

    async fn record_and_change(
        &self,
        command: MemberCommand,
        planned: &MemberPlan,
        origin: &ChangeOrigin,
    ) -> Result<(), ClusterError> {
        let removed = removed_voters(planned);
        let recorded = self.record_change(&command, &removed, origin).await?;
        match (self.change(command, origin.author.proof.as_ref()).await, recorded) {
            // A retry continues with this entry; otherwise the leader corrects it.
            (Err(error), Some(revision)) if !error.retryable => {
                self.correct_failed_change(revision, &error, origin).await;
                Err(error)
            }
            (done, _) => done,
        }
    }

    /// Writes the audit entries of a membership change. Returns their revision, or `None` if they
    /// already exist.
    async fn record_change(
        &self,
        command: &MemberCommand,
        removed: &[u64],
        origin: &ChangeOrigin,
    ) -> Result<Option<u64>, ClusterError> {
        let catalogue = self.log().linearizable().await?;
        let mut changes =
            missing_entries(&catalogue, &required_entries(command, &self.cluster_id()));
        // A removed voter has the certificate authority's key, so the authority is replaced.
        changes.extend(self.rotation_for_removal(&catalogue, removed)?);
        if changes.is_empty() {
            return Ok(None);
        }
        // If a request's entry was corrected, its repetition needs another request id. The log
        // rejects an id that belongs to another change.
        let usable = |id: &String| {
            let done = catalogue.changes_of_request(id);
            let of_members =
                |change: &Change| change.object_type().properties().changed_only_by.is_some();
            done.is_empty() || !done.iter().all(of_members)
        };
        let request_id = origin.request_id.clone().filter(usable);
        let name = || audit_request_id(&result_name(origin.author.proof.as_ref()));
        let request_id = request_id.unwrap_or_else(name);
        let set = ChangeSet::new(request_id, origin.why.clone(), changes);
        Ok(Some(self.propose(set, origin.author.clone()).await?.revision))
    }

    /// Corrects the audit entry of a failed change.
    async fn correct_failed_change(
        &self,
        revision: u64,
        error: &ClusterError,
        origin: &ChangeOrigin,
    ) {
        let correcting = async {
            let catalogue = self.log().linearizable().await?;
            let mut mismatches =
                find_mismatches(&catalogue, &self.log().members(), &self.cluster_id());
            // Entries by others may belong to changes in progress.
            mismatches.retain(|mismatch| mismatch.revision == revision);
            let (changes, _) = plan_correction(&mismatches);
            let why = format!("not done for {}: {error}", origin.author.name);
            self.propose_correction(changes, why).await
        };
        if let Err(error) = correcting.await {
            tracing::warn!(
                %error,
                "the audit entry of a change of members that was not made is corrected later"
            );
        }
    }

    async fn propose_correction(
        &self,
        changes: Vec<Change>,
        why: String,
    ) -> Result<(), ClusterError> {
        if changes.is_empty() {
            return Ok(());
        }
        let set = ChangeSet::new(ulid::Ulid::generate().to_string(), why, changes);
        self.propose(set, Author::named(MEMBERSHIP_AUTHOR)).await?;
        Ok(())
    }

    /// Corrects audit entries that have been incorrect for at least `grace`. Only the leader calls
    /// this.
    pub async fn correct_audit(
        &self,
        mismatches: &mut AuditMismatches,
        grace: Duration,
    ) -> Result<(), ClusterError> {
        let members = self.log().members();
        if members.changing {
            return Ok(());
        }
        let found = find_mismatches(&self.log().catalogue(), &members, &self.cluster_id());
        let due = mismatches.due(found, Instant::now(), grace);
        let (changes, why) = plan_correction(&due);
        self.propose_correction(changes, why).await
    }
}

#[cfg(test)]
mod tests;
