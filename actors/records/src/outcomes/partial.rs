//! Outcomes that are taken item by item.
//!
//! A node refuses a whole list and names its faulty outcomes. So the receiver takes those out and
//! sends the rest again.

use std::collections::BTreeMap;

use verdict_actors::{Handle, NewOutcomeInput, OwnId};
use verdict_cluster::ClusterError;
use verdict_config::{Code, Fault};

use super::own_ids::resolve_each;
use super::{OutcomeReceipt, record_all, split_position};
use crate::Records;

/// A recorded outcome with its receipt, or the reason for its refusal.
pub type ItemResult = Result<(NewOutcomeInput, OutcomeReceipt), ClusterError>;

/// Outcomes, each with its position in the request.
type Placed = Vec<(usize, NewOutcomeInput)>;

/// Records the outcomes that can be recorded. Returns a result for each position.
///
/// # Errors
/// A failure that concerns no single outcome. Some outcomes may be recorded, and a retry is harmless.
pub async fn record_each(
    cluster: Option<&Records>,
    runtime: &Handle,
    flows: Option<&[String]>,
    named: Vec<(usize, (NewOutcomeInput, OwnId))>,
) -> Result<BTreeMap<usize, ItemResult>, ClusterError> {
    let (positions, named): (Vec<usize>, Vec<_>) = named.into_iter().unzip();
    let (outcomes, faults) = resolve_each(cluster, runtime, flows, named).await?;
    let mut results = BTreeMap::new();
    let unresolved = ClusterError { faults, ..ClusterError::new(Code::OutcomeInvalid, "", false) };
    let placed = positions.into_iter().zip(outcomes).collect();
    let resolved = take_out_refused(placed, &unresolved, &mut results);
    // Each member gets its own list, or a second attempt would report the others as repeated.
    let mut failure = None;
    for mut group in group_by_member(cluster, resolved).into_values() {
        while !group.is_empty() {
            let outcomes = group.iter().map(|(_, outcome)| outcome.clone()).collect();
            let error = match record_all(cluster, runtime, flows, outcomes).await {
                Ok(receipts) => {
                    for ((position, outcome), receipt) in group.into_iter().zip(receipts) {
                        results.insert(position, Ok((outcome, receipt)));
                    }
                    break;
                }
                Err(error) => error,
            };
            let count = group.len();
            group = take_out_refused(group, &error, &mut results);
            if group.len() == count {
                failure = Some(error);
                break;
            }
        }
    }
    failure.map_or(Ok(results), Err)
}

fn group_by_member(cluster: Option<&Records>, outcomes: Placed) -> BTreeMap<Option<u64>, Placed> {
    let Some(cluster) = cluster else { return BTreeMap::from([(None, outcomes)]) };
    let placement = cluster.placement();
    let mut groups: BTreeMap<Option<u64>, Placed> = BTreeMap::new();
    for (position, outcome) in outcomes {
        let id = outcome.decision_id.as_deref();
        let member = id.and_then(|id| cluster.deciding_member(&placement, id));
        groups.entry(member).or_default().push((position, outcome));
    }
    groups
}

/// Gives each outcome that the faults of an error name its refusal, and returns the others.
fn take_out_refused(
    outcomes: Placed,
    error: &ClusterError,
    results: &mut BTreeMap<usize, ItemResult>,
) -> Placed {
    let mut refusals: BTreeMap<usize, ClusterError> = BTreeMap::new();
    for Fault { path, code, message, .. } in &error.faults {
        let Some((in_list, field)) = split_position(path) else { continue };
        let reason = match field.strip_prefix('.') {
            Some(field) => format!("{field}: {message}"),
            None => message.clone(),
        };
        if let Some(refusal) = refusals.get_mut(&in_list) {
            refusal.detail = format!("{}; {reason}", refusal.detail);
            continue;
        }
        let code = if error.code == Code::PeerUnreachable { error.code } else { *code };
        refusals.insert(in_list, ClusterError::new(code, reason, code == Code::PeerUnreachable));
    }
    let mut rest = Placed::new();
    for (in_list, (position, outcome)) in outcomes.into_iter().enumerate() {
        if let Some(refusal) = refusals.remove(&in_list) {
            results.insert(position, Err(refusal));
        } else {
            rest.push((position, outcome));
        }
    }
    rest
}
