//! Rotation of the cluster's certificate authority: install, use, remove. Each step is one change
//! of one object.
//!
//! ```text
//!  step      requires                                           trusted after     signs after
//!  install   a voter; it sends the new key to the voters        old, new          old
//!  use       members trust both, voters have the new key        old, new          new
//!  remove    members have a certificate of the new authority    new               new
//!  abandon   replaces `use`: the new one has signed nothing     old               old
//! ```
//!
//! A step is rejected until every member has applied the previous one. A node that trusts only the
//! old authority could not learn of the new one from members with new certificates.

mod pending;

pub use pending::SeenStep;

use std::collections::BTreeMap;

use futures::future::join_all;
use verdict_api::{AuthorityStatus, MemberTrust, RotationStep};
use verdict_config::definition::{AUTHORITY_NAME, ClusterAuthority, Endorsement, TrustedAuthority};
use verdict_config::model::sha256_hex;
use verdict_config::{Code, ObjectKind};
use verdict_consensus::peers::{CertificateAuthority, NonSigningCa, Secret};
use verdict_consensus::{Catalogue, Change, ChangeSet, Log, Members};

use crate::membership::certificate_authority::{
    CaRotationState, CertificateRequest, CertificateResponse,
};
use crate::membership::member_objects::authority_object;
use crate::{Cluster, ClusterError};

/// State reported by each member, or `None` if the member cannot be reached.
type MemberStates = BTreeMap<u64, Option<CaRotationState>>;

/// A requested step of a rotation.
pub struct RotationRequest {
    /// The step.
    pub step: RotationStep,
    /// Request id, which makes a retry harmless.
    pub request_id: String,
    /// The reason, for people to read.
    pub why: String,
    /// Whether to check the step without creating or sending anything.
    pub dry_run: bool,
}

fn refused(detail: impl Into<String>) -> ClusterError {
    ClusterError {
        code: Code::AuthorityRefused,
        detail: detail.into(),
        retryable: false,
        faults: Vec::new(),
    }
}

/// Returns the authorities after the newest one starts to sign.
fn after_use(now: &ClusterAuthority) -> Result<ClusterAuthority, ClusterError> {
    match now.trusted.last() {
        Some(last) if last.sha256 != now.issues => {
            Ok(ClusterAuthority { issues: last.sha256.clone(), ..now.clone() })
        }
        _ => Err(refused("the newest authority signs already: install another first")),
    }
}

/// Returns the authorities after all that do not sign are removed.
fn after_removal(now: &ClusterAuthority) -> Result<ClusterAuthority, ClusterError> {
    if now.trusted.len() < 2 {
        return Err(refused("there is one authority: nothing is to be removed"));
    }
    if after_use(now).is_ok() {
        return Err(refused("the new authority does not sign yet: use it first, or abandon it"));
    }
    Ok(only_signing(now))
}

/// Returns the authorities after an unused new one is abandoned.
fn after_abandoning(now: &ClusterAuthority) -> Result<ClusterAuthority, ClusterError> {
    if after_use(now).is_err() {
        return Err(refused("no authority waits to be used"));
    }
    Ok(only_signing(now))
}

fn only_signing(now: &ClusterAuthority) -> ClusterAuthority {
    let mut next = now.clone();
    next.trusted.retain(|authority| authority.sha256 == now.issues);
    next
}

/// Lists the members that are not ready for a new authority to sign.
fn not_ready_to_use(members: &Members, states: &MemberStates, next: &str) -> Vec<String> {
    let lacks = |list: &[String]| !list.iter().any(|sha256| sha256 == next);
    let faults = states.iter().filter_map(|(node_id, state)| match state {
        None => Some(unreachable_message(*node_id)),
        Some(state) if lacks(&state.trusts) => {
            Some(format!("node {node_id} does not trust the new authority yet"))
        }
        Some(state)
            if lacks(&state.keys) && members.get(*node_id).is_some_and(|member| member.voter) =>
        {
            Some(format!("node {node_id} votes and has no key of the new authority yet"))
        }
        Some(_) => None,
    });
    faults.collect()
}

/// Lists the members that still need the old authority.
fn not_ready_to_remove(states: &MemberStates, issues: &str) -> Vec<String> {
    let faults = states.iter().filter_map(|(node_id, state)| match state {
        None => Some(unreachable_message(*node_id)),
        Some(state) if state.certified_by != issues => {
            Some(format!("node {node_id} has no certificate of the new authority yet"))
        }
        Some(_) => None,
    });
    faults.collect()
}

fn unreachable_message(node_id: u64) -> String {
    format!("node {node_id} cannot be reached")
}

fn require_all_ready(faults: Vec<String>) -> Result<(), ClusterError> {
    if faults.is_empty() {
        return Ok(());
    }
    let advice = "try again when that has changed, or remove members that are gone for good";
    Err(refused(format!("{}: {advice}", faults.join("; "))))
}

impl Cluster {
    /// Builds the change set of a step after checking every member. For `install`, the new key is
    /// first stored on disk by a majority of the voters.
    ///
    /// # Errors
    /// [`Code::AuthorityRefused`] with the members that are not ready; [`Code::NotAVoter`]; no
    /// leader.
    pub async fn plan_step(&self, wanted: RotationRequest) -> Result<ChangeSet, ClusterError> {
        let RotationRequest { step, request_id, why, dry_run } = wanted;
        let catalogue = self.log().linearizable().await?;
        let done = catalogue.changes_of_request(&request_id);
        if !done.is_empty() {
            // A retry returns the original changes.
            return Ok(ChangeSet::new(request_id, why, done));
        }
        let (revision, now) = self.current_authorities(&catalogue)?;
        let next = match step {
            RotationStep::Install => self.create_authority(&now, dry_run).await?,
            RotationStep::Use => {
                let next = after_use(&now)?;
                let states = self.authority_states().await;
                require_all_ready(not_ready_to_use(&self.log().members(), &states, &next.issues))?;
                next
            }
            RotationStep::Remove => {
                let next = after_removal(&now)?;
                require_all_ready(not_ready_to_remove(
                    &self.authority_states().await,
                    &next.issues,
                ))?;
                next
            }
            RotationStep::Abandon => after_abandoning(&now)?,
        };
        let body = serde_json::to_string(&next).unwrap_or_default();
        let mut change = Change::put(ObjectKind::Member, AUTHORITY_NAME, body);
        // If two steps are requested at once, only the first succeeds.
        change.expected_revision = Some(revision);
        Ok(ChangeSet::new(request_id, why, vec![change]))
    }

    /// Returns the current authorities and the revision of their object, or 0 without an object.
    fn current_authorities(
        &self,
        catalogue: &Catalogue,
    ) -> Result<(u64, ClusterAuthority), ClusterError> {
        if let Some(agreed) = self.agreed_authorities(catalogue) {
            return Ok(agreed);
        }
        let revision = authority_object(catalogue).map_or(0, |(revision, _)| revision);
        let parts = self.tls_identity();
        let first = parts.authorities.first().ok_or_else(|| refused("this node trusts nobody"))?;
        let first = TrustedAuthority::new(first, None);
        let (cluster_id, issues) = (parts.cluster_id, first.sha256.clone());
        Ok((revision, ClusterAuthority { cluster_id, issues, trusted: vec![first] }))
    }

    /// Creates an authority, endorsed by the one that signs now. A majority of the voters,
    /// including this node, store its key on disk before any member trusts it.
    async fn create_authority(
        &self,
        now: &ClusterAuthority,
        dry_run: bool,
    ) -> Result<ClusterAuthority, ClusterError> {
        if now.trusted.len() > 1 {
            return Err(refused("an authority was installed already: use, remove or abandon it"));
        }
        let no_key_here = || ClusterError {
            code: Code::NotAVoter,
            detail: format!("node {} has no key of the authority: ask a voter", self.node_id()),
            retryable: true,
            faults: Vec::new(),
        };
        let signs = self.authority().filter(|_| self.is_voter()).ok_or_else(no_key_here)?;
        let creation_failed =
            |error: verdict_consensus::peers::CredentialError| refused(error.to_string());
        let new =
            CertificateAuthority::generate(&self.cluster_id(), verdict_supervision::clock::now())
                .map_err(creation_failed)?;
        let signature = hex::encode(signs.endorse(new.certificate()).map_err(creation_failed)?);
        if !dry_run {
            let spare = NonSigningCa {
                certificate: new.certificate().to_vec(),
                key_pem: new.key_pem(),
                pending: true,
            };
            self.change_identity(|identity| Some(identity.with_spare(spare)))?;
            self.distribute_key(&new).await?;
        }
        let endorsed = Endorsement { by: sha256_hex(signs.certificate()), signature };
        let mut next = now.clone();
        next.trusted.push(TrustedAuthority::new(new.certificate(), Some(endorsed)));
        Ok(next)
    }

    async fn distribute_key(&self, new: &CertificateAuthority) -> Result<(), ClusterError> {
        let voters = self.log().members().members.into_iter().filter(|member| member.voter);
        let voters: Vec<u64> = voters.map(|member| member.node_id).collect();
        let request = CertificateRequest::StoreNextCaKey {
            certificate: new.certificate().to_vec(),
            key_pem: Secret(new.key_pem()),
        };
        let others = voters.iter().copied().filter(|node_id| *node_id != self.node_id());
        let handed = join_all(others.map(|node_id| self.request(node_id, &request))).await;
        let stored =
            handed.iter().filter(|response| matches!(response, Ok(CertificateResponse::Done)));
        let holders = 1 + stored.count();
        if holders > voters.len() / 2 {
            return Ok(());
        }
        let code = Code::PeerUnreachable;
        let detail =
            format!("{holders} of {} voters keep the new key: a majority has to", voters.len());
        Err(ClusterError { code, detail, retryable: true, faults: Vec::new() })
    }

    /// Returns the rotation state of every member.
    async fn authority_states(&self) -> MemberStates {
        let members = self.log().members().members.into_iter();
        let requests = members.map(|member| async move {
            let node_id = member.node_id;
            if node_id == self.node_id() {
                return (node_id, Some(self.authority_state()));
            }
            match self.request(node_id, &CertificateRequest::CaRotationState).await {
                Ok(CertificateResponse::CaRotationState(state)) => (node_id, Some(state)),
                _ => (node_id, None),
            }
        });
        join_all(requests).await.into_iter().collect()
    }

    /// Returns the authorities, the state of each member, and the next step.
    ///
    /// # Errors
    /// This node trusts no authority.
    pub async fn show_authority(&self) -> Result<AuthorityStatus, ClusterError> {
        let (revision, now) = self.current_authorities(&self.log().catalogue())?;
        let members = self.log().members();
        let states = self.authority_states().await;
        let (next, waiting) = if after_use(&now).is_ok() {
            let next = now.trusted.last().map(|last| last.sha256.clone()).unwrap_or_default();
            (RotationStep::Use, not_ready_to_use(&members, &states, &next))
        } else if now.trusted.len() > 1 {
            (RotationStep::Remove, not_ready_to_remove(&states, &now.issues))
        } else {
            (RotationStep::Install, Vec::new())
        };
        let member = |(node_id, reported): (&u64, &Option<CaRotationState>)| {
            let voter = members.get(*node_id).is_some_and(|member| member.voter);
            let state = reported.as_ref();
            MemberTrust {
                node_id: *node_id,
                voter,
                reached: state.is_some(),
                trusts: state.map(|state| state.trusts.clone()),
                certified_by: state.map(|state| state.certified_by.clone()),
                keys: state.map(|state| state.keys.clone()),
            }
        };
        Ok(AuthorityStatus {
            cluster_id: now.cluster_id,
            revision,
            issues: now.issues,
            trusted: now.trusted,
            next,
            waits_for: waiting,
            pending: self.pending_rotation(&self.log().catalogue()).map(|(_, pending)| pending),
            members: states.iter().map(member).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use verdict_consensus::{Member, NodeAttributes};

    use super::*;

    fn authorities(count: usize, issues: usize) -> ClusterAuthority {
        let trusted: Vec<_> =
            (0..count).map(|number| TrustedAuthority::new(&[number as u8], None)).collect();
        let issues = trusted[issues].sha256.clone();
        ClusterAuthority { cluster_id: "c".to_owned(), issues, trusted }
    }

    #[test]
    fn rotation_steps_have_a_fixed_order() {
        let (alone, installed, used) = (authorities(1, 0), authorities(2, 0), authorities(2, 1));
        let check = |step: fn(&ClusterAuthority) -> Result<ClusterAuthority, ClusterError>,
                     from: &ClusterAuthority,
                     to: Option<&ClusterAuthority>| {
            assert_eq!(step(from).ok().as_ref(), to);
        };
        check(after_use, &alone, None);
        check(after_use, &installed, Some(&used));
        // A repeated step does not return to the old authority.
        check(after_use, &used, None);
        check(after_removal, &alone, None);
        check(after_removal, &installed, None);
        let mut removed = used.clone();
        removed.trusted.remove(0);
        check(after_removal, &used, Some(&removed));
        check(after_abandoning, &alone, None);
        check(after_abandoning, &installed, Some(&alone));
        check(after_abandoning, &used, None);
    }

    #[test]
    fn members_that_are_not_ready_are_listed() {
        let member = |node_id, voter| {
            let attributes = NodeAttributes::default();
            Member { node_id, voter, attributes }
        };
        let members = vec![member(1, true), member(2, true), member(3, false)];
        let members = Members { members, ..Members::default() };
        let state = |trusts: &[&str], by: &str, keys: &[&str]| {
            let texts = |list: &[&str]| list.iter().map(|&text| text.to_owned()).collect();
            Some(CaRotationState {
                trusts: texts(trusts),
                certified_by: by.to_owned(),
                keys: texts(keys),
            })
        };
        let check = |states: [Option<CaRotationState>; 3],
                     not_ready_for_use: &[u64],
                     not_ready_for_removal: &[u64]| {
            let states: MemberStates = (1..).zip(states).collect();
            let named = |faults: Vec<String>| -> Vec<u64> {
                let id = |fault: &String| fault.split(' ').nth(1).unwrap().parse().unwrap();
                faults.iter().map(id).collect()
            };
            assert_eq!(named(not_ready_to_use(&members, &states, "new")), not_ready_for_use);
            assert_eq!(named(not_ready_to_remove(&states, "new")), not_ready_for_removal);
        };
        let (both, new) = (&["old", "new"][..], &["new"][..]);
        let ready = || state(both, "old", both);
        check([ready(), ready(), state(both, "old", &[])], &[], &[1, 2, 3]);
        check(
            [ready(), state(both, "new", &["old"]), state(&["old"], "old", &[])],
            &[2, 3],
            &[1, 3],
        );
        check([ready(), None, state(new, "new", &[])], &[2], &[1, 2]);
    }
}
