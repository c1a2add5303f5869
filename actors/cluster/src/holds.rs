//! Holds of units: their change sets, their list, and the check before an erasure.

use std::time::Duration;

use verdict_actors::Handle;
use verdict_actors::holds::is_active;
use verdict_api::{Hold, HoldRequest};
use verdict_config::accepted::add_to_reason;
use verdict_config::definition::HoldDefinition;
use verdict_config::{Code, ObjectKind};
use verdict_consensus::{Catalogue, Change, ChangeSet, Object};

use crate::ClusterError;

/// The wait for the leader's word on holds. It allows for an election.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a node that may erase without that word.
const COURTESY_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the keyed hash by which holds and the audit name a unit.
///
/// # Errors
/// The cluster has no key for it yet.
pub fn unit_hash(runtime: &Handle, unit: &str) -> Result<String, ClusterError> {
    let detail = "The cluster has no key for units until it has a leader. Send the request again.";
    let id = runtime
        .experiments()
        .unit_id(unit)
        .ok_or_else(|| ClusterError::new(Code::NotReady, detail, true))?;
    Ok(hex::encode(id.0))
}

/// Returns the holds of a catalogue, or only the one with a hash.
#[must_use]
pub fn list(runtime: &Handle, catalogue: &Catalogue, hash: Option<&str>) -> Vec<Hold> {
    let describe = |object: &Object| {
        let hold: HoldDefinition = object.parse().ok()?;
        let active = is_active(&**runtime.log(), &hold);
        let HoldDefinition { reason, author, until } = hold;
        Some(Hold { unit_hash: object.id.name.to_string(), reason, author, until, active })
    };
    let holds = catalogue.of_kind(ObjectKind::Hold);
    let wanted = holds.filter(|object| hash.is_none_or(|hash| object.id.name.as_str() == hash));
    wanted.filter_map(|object| describe(object)).collect()
}

/// Returns the change set that places a hold.
///
/// # Errors
/// Those of [`unit_hash`].
pub fn place(
    runtime: &Handle,
    request: HoldRequest,
    author: &str,
) -> Result<ChangeSet, ClusterError> {
    let HoldRequest { unit, reason, until, accept } = request;
    let reason = verdict_config::personal::redact(&reason);
    let hold = HoldDefinition { reason, author: author.to_owned(), until };
    let body = serde_json::to_string(&hold).unwrap_or_default();
    let change = Change::put(ObjectKind::Hold, unit_hash(runtime, &unit)?, body);
    let why = add_to_reason(&hold.reason, &accept);
    Ok(ChangeSet::new(ulid::Ulid::generate().to_string(), why, vec![change]))
}

/// Returns the change set that releases a hold.
///
/// # Errors
/// There is no such hold, or no leader.
pub async fn release(runtime: &Handle, hash: &str, why: &str) -> Result<ChangeSet, ClusterError> {
    if list(runtime, &*runtime.log().linearizable().await?, Some(hash)).is_empty() {
        let detail = "No hold has this hash. GET /v1/holds?unit=UNIT returns that of a unit.";
        return Err(ClusterError::new(Code::ObjectNotFound, detail, false));
    }
    let change = Change::delete(ObjectKind::Hold, hash);
    Ok(ChangeSet::new(ulid::Ulid::generate().to_string(), why, vec![change]))
}

/// Checks that no acknowledged hold stops a new erasure. Orders that are already signed do not pass
/// here: their unit is erased on some nodes, so they complete.
///
/// # Errors
/// [`Code::UnitHeld`], or this node cannot rule out a hold that it has missed.
pub async fn check_erasure(runtime: &Handle, unit: &str) -> Result<(), ClusterError> {
    let log = runtime.log();
    // A node without other members has missed nothing. It erases also if its disk is full.
    let may_go_alone = log.members().members.len() < 2;
    let timeout = if may_go_alone { COURTESY_TIMEOUT } else { CONFIRMATION_TIMEOUT };
    let catalogue = match tokio::time::timeout(timeout, log.linearizable()).await {
        Ok(Ok(catalogue)) => catalogue,
        _ if may_go_alone => log.catalogue(),
        _ => {
            let detail = "This node reaches no leader, so it may have missed a hold of the unit. \
                          Nothing is erased. Send the erasure again.";
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }
    };
    let Ok(hash) = unit_hash(runtime, unit) else { return Ok(()) };
    match list(runtime, &catalogue, Some(&hash)).pop().filter(|hold| hold.active) {
        None => Ok(()),
        Some(Hold { reason, author, until, .. }) => {
            let detail =
                format!("The unit has a hold until {until}, which {author} placed: {reason}");
            Err(ClusterError::new(Code::UnitHeld, detail, false))
        }
    }
}
