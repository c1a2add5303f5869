//! Rotation of the certificate authority after the removal of a voter.
//!
//! A voter has the authority's private key, and keeps its copy when it is removed. So the entry
//! that removes a voter also lists the authorities to replace, in the object `member/rotation`. The
//! leader takes one step after another until none of them is trusted. Each step waits until every
//! member has applied the previous one. The next leader continues from the catalogue.

use std::time::Duration;

use tokio::time::Instant;
use verdict_api::RotationStep;
use verdict_config::definition::{ClusterAuthority, PendingRotation, ROTATION_NAME};
use verdict_config::{ObjectKind, ObjectType, TimestampMs};
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, Log};

use super::{RotationRequest, after_use};
use crate::membership::member_objects::{authority_object, pending_object, start_rotation_change};
use crate::membership::token::StoredToken;
use crate::{Cluster, ClusterError};

/// Maximum time that the step `use` waits for nodes that may still join with older tokens.
const TOKEN_WAIT_MAX: Duration = Duration::from_secs(120);
/// Time for which the old authority stays trusted after `use`, so that key files in use can be
/// updated.
const KEY_UPDATE_WAIT: Duration = Duration::from_secs(5);
/// Author of the automatic steps. Only the leader takes them: nodes may not make these changes
/// without a person, so the leader rejects forwarded ones.
const AUTHOR: &str = "duty:authority";

/// The next action of a pending rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NextAction {
    Step(RotationStep),
    /// None of the authorities to replace is trusted any more.
    Done,
}

fn next_action(pending: &PendingRotation, now: &ClusterAuthority) -> NextAction {
    let is_replaced = |sha256: &String| pending.replaces.contains(sha256);
    match now.trusted.as_slice() {
        [_] if is_replaced(&now.issues) => NextAction::Step(RotationStep::Install),
        [_] => NextAction::Done,
        // The new authority's key went to a voter that has since been removed, so it is not used.
        [.., last] if after_use(now).is_ok() && is_replaced(&last.sha256) => {
            NextAction::Step(RotationStep::Abandon)
        }
        _ if after_use(now).is_ok() => NextAction::Step(RotationStep::Use),
        _ => NextAction::Step(RotationStep::Remove),
    }
}

/// Returns whether a node may still join with a token from before the new authority was installed.
/// The token becomes invalid when the new authority signs, so the step waits for a limited time.
fn has_open_tokens(catalogue: &Catalogue, now: TimestampMs) -> bool {
    let installed = authority_object(catalogue).map_or(0, |(revision, _)| revision);
    let objects = catalogue.of_kind(ObjectKind::Member);
    let mut tokens = objects.filter(|object| object.id.object_type() == ObjectType::JoinToken);
    let is_good = |token: StoredToken| token.used_by.is_none() && now < token.expires;
    tokens.any(|object| {
        object.revision < installed && serde_json::from_slice(&object.body).is_ok_and(is_good)
    })
}

/// The revision of the pending rotation that this leader saw last, and when it first saw it.
pub type SeenStep = Option<(u64, Instant)>;

impl Cluster {
    /// Returns the pending rotation and the revision of its object. A rotation of another cluster,
    /// from before a restore, is ignored.
    pub(crate) fn pending_rotation(&self, catalogue: &Catalogue) -> Option<(u64, PendingRotation)> {
        let found = pending_object(catalogue);
        found.filter(|(_, pending)| pending.cluster_id == self.cluster_id())
    }

    /// Returns the pending rotation in the current catalogue.
    pub fn current_rotation(&self) -> Option<PendingRotation> {
        self.pending_rotation(&self.log().catalogue()).map(|(_, pending)| pending)
    }

    /// Returns the change that starts a rotation because voters are removed. Returns `None` if the
    /// rotation has already started, or if the operator provides the certificates.
    pub(crate) fn rotation_for_removal(
        &self,
        catalogue: &Catalogue,
        removed: &[u64],
    ) -> Result<Option<Change>, ClusterError> {
        if removed.is_empty() {
            return Ok(None);
        }
        if self.has_provided_certificates() {
            tracing::warn!(
                ?removed,
                "a voter is removed whose certificate the operator provides: the log refuses it; \
                 revoke it where it was made"
            );
            return Ok(None);
        }
        let (_, now) = self.current_authorities(catalogue)?;
        let trusted = now.trusted.into_iter().map(|authority| authority.sha256).collect();
        Ok(start_rotation_change(catalogue, &self.cluster_id(), removed, trusted))
    }

    /// Takes the next step of the pending rotation, if any. Only the leader calls this.
    ///
    /// # Errors
    /// A member has not applied the previous step, or another change came first.
    pub(crate) async fn advance_rotation(
        &self,
        catalogue: &Catalogue,
        seen: &mut SeenStep,
    ) -> Result<(), ClusterError> {
        let Some((revision, pending)) = self.pending_rotation(catalogue) else { return Ok(()) };
        let since = seen.filter(|(known, _)| *known == revision).map(|(_, since)| since);
        let since = since.unwrap_or_else(Instant::now);
        *seen = Some((revision, since));
        let taken_for = since.elapsed();
        let (_, now) = self.current_authorities(catalogue)?;
        let nodes: Vec<String> = pending.nodes.iter().map(u64::to_string).collect();
        let why = format!("node {} was a voter and had the authority's key", nodes.join(", "));
        let expecting_current = |change: Change| change.expecting(revision);
        let set = match next_action(&pending, &now) {
            NextAction::Done => {
                let done = expecting_current(Change::delete(ObjectKind::Member, ROTATION_NAME));
                ChangeSet::new(format!("rotation-{revision}-done"), why, vec![done])
            }
            NextAction::Step(RotationStep::Use)
                if taken_for < TOKEN_WAIT_MAX
                    && has_open_tokens(catalogue, verdict_supervision::clock::now()) =>
            {
                return Ok(());
            }
            NextAction::Step(RotationStep::Remove) if taken_for < KEY_UPDATE_WAIT => return Ok(()),
            NextAction::Step(step) => {
                let request_id = format!("rotation-{revision}-{}", step.as_str());
                let wanted = RotationRequest { step, request_id, why, dry_run: false };
                let mut set = self.plan_step(wanted).await?;
                // A voter that is removed in the meantime may have received the new key. Then the
                // expected revision no longer matches, this step is rejected, and another authority
                // is created.
                let body = serde_json::to_string(&pending).unwrap_or_default();
                set.changes.push(expecting_current(Change::put(
                    ObjectKind::Member,
                    ROTATION_NAME,
                    body,
                )));
                set
            }
        };
        let request_id = set.request_id.clone();
        self.propose(set, Author::named(AUTHOR)).await?;
        tracing::warn!(
            request_id,
            "a step of the CA's rotation was taken because a voter was removed"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::definition::TrustedAuthority;

    use super::*;

    fn authorities(names: &[&str], issues: usize) -> ClusterAuthority {
        let trusted: Vec<_> =
            names.iter().map(|name| TrustedAuthority::new(name.as_bytes(), None)).collect();
        let issues = trusted[issues].sha256.clone();
        ClusterAuthority { cluster_id: "c".to_owned(), issues, trusted }
    }

    #[test]
    fn rotation_continues_until_no_authority_of_a_removed_voter_is_trusted() {
        let pending = |names: &[&str]| {
            let mut pending = PendingRotation::new("c");
            let known = authorities(names, 0);
            pending.add(&[3], known.trusted.into_iter().map(|authority| authority.sha256));
            pending
        };
        let check = |replaces: &[&str], trusted: &[&str], issues, expected| {
            assert_eq!(next_action(&pending(replaces), &authorities(trusted, issues)), expected);
        };
        use RotationStep as S;
        check(&["old"], &["old"], 0, NextAction::Step(S::Install));
        check(&["old"], &["old", "new"], 0, NextAction::Step(S::Use));
        check(&["old"], &["old", "new"], 1, NextAction::Step(S::Remove));
        check(&["old"], &["new"], 0, NextAction::Done);
        // The operator had started a rotation, and the removed voter had both keys.
        check(&["old", "next"], &["old", "next"], 0, NextAction::Step(S::Abandon));
        check(&["old", "next"], &["old", "next"], 1, NextAction::Step(S::Remove));
        check(&["old", "next"], &["next"], 0, NextAction::Step(S::Install));
        check(&["old", "next"], &["next", "new"], 0, NextAction::Step(S::Use));
    }
}
