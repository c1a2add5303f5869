//! The leader's maintenance of the membership and the cluster version.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use verdict_config::definition::VersionHold;
use verdict_config::{ObjectKind, ObjectType};

use super::super::core::{Leadership, RaftCore};
use super::super::messages::{RequestBody, Response};
use super::{MemberCommand, MembershipError, change, execute, reject};
use crate::catalogue::Catalogue;
use crate::transport::{Peer, PeerChannel};

/// The timeout for a member's response with its supported version.
const VERSION_TIMEOUT: Duration = Duration::from_secs(1);

/// Checks that every member supports a command version. A member that does not respond counts as
/// one that does not.
pub(super) async fn check_version_support(
    core: &RaftCore,
    version: u16,
) -> Result<(), MembershipError> {
    if let Some(held) = held_version(&core.shared.state().catalogue).filter(|held| version > *held)
    {
        return reject(format!("operators hold the cluster's version at {held}"));
    }
    if core.options.version < version {
        return reject(format!("this program knows commands up to {}", core.options.version));
    }
    for member in core.members().members {
        let node_id = member.node_id;
        if node_id == core.node_id {
            continue;
        }
        let peer = Peer { node_id, attributes: Arc::new(member.attributes) };
        let body = RequestBody::Version;
        match core.network.send_request(&peer, PeerChannel::Forward, body, VERSION_TIMEOUT).await {
            Ok(Response::Version { version: known }) if known >= version => {}
            Ok(Response::Version { version: known }) => {
                return reject(format!("node {node_id} knows commands up to version {known}"));
            }
            // An old program does not know this request.
            _ => return reject(format!("node {node_id} did not say which commands it knows")),
        }
    }
    Ok(())
}

/// Returns the version beyond which operators do not let the cluster go, if there is one.
pub(in crate::raft) fn held_version(catalogue: &Catalogue) -> Option<u16> {
    let mut members = catalogue.of_kind(ObjectKind::Member);
    let hold = members.find(|object| object.id.object_type() == ObjectType::VersionHold)?;
    // The object was validated when it was proposed.
    hold.parse::<VersionHold>().ok().map(|hold| hold.version)
}

/// Completes a membership change that an earlier leader left unfinished, and raises the cluster
/// version once every member supports a higher one.
pub(in crate::raft) async fn maintain(core: &RaftCore) {
    if !matches!(core.leadership(), Leadership::Local(_)) {
        return;
    }
    if core.members().changing {
        // An empty change makes openraft complete the second step of the unfinished one.
        let nothing = ChangeMembers::AddVoterIds(BTreeSet::new());
        let ended = tokio::time::timeout(core.options.timeout, change(core, nothing)).await;
        tracing::debug!(?ended, "a change of members was half done");
    }
    let state = core.shared.state();
    let version = core.options.version.min(held_version(&state.catalogue).unwrap_or(u16::MAX));
    if state.cluster.version < version {
        let raising = execute(core, MemberCommand::RaiseVersion { version });
        match tokio::time::timeout(core.options.timeout, raising).await {
            Ok(Ok(_)) => tracing::info!(version, "the cluster's version was raised"),
            Ok(Err(error)) => tracing::debug!(version, %error, "the version stays"),
            Err(_) => tracing::debug!(version, "the version stays"),
        }
    }
}
