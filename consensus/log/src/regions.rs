//! The regions of flows and experiments, as a catalogue has them. An empty list means all regions.

use serde::Deserialize;
use verdict_config::definition::{ExperimentDefinition, MemberLocation, NODE_PREFIX};
use verdict_config::{ObjectId, ObjectKind, ObjectName};

use crate::catalogue::{Catalogue, Object};
use crate::members::NodeId;

/// The part of a flow or an experiment that names its regions.
#[derive(Deserialize)]
struct Limited {
    #[serde(default)]
    regions: Vec<String>,
}

/// Returns the key `regions` of an object.
pub(crate) fn regions_in(object: &Object) -> Vec<String> {
    serde_json::from_slice::<Limited>(&object.body)
        .map(|limited| limited.regions)
        .unwrap_or_default()
}

fn find<'a>(catalogue: &'a Catalogue, kind: ObjectKind, name: &str) -> Option<&'a Object> {
    let name = ObjectName::new(kind, name).ok()?;
    catalogue.get(&ObjectId { kind, name }).map(|object| &**object)
}

/// Returns the regions of a flow, or `None` if the catalogue has no such flow. It parses the flow.
#[must_use]
pub fn regions_of_flow(catalogue: &Catalogue, flow: &str) -> Option<Vec<String>> {
    find(catalogue, ObjectKind::Flow, flow).map(regions_in)
}

/// Returns the regions to which the data of an experiment may go.
#[must_use]
pub fn regions_of_experiment(
    catalogue: &Catalogue,
    experiment: &ExperimentDefinition,
) -> Vec<String> {
    let of_flow = experiment.flow.as_ref().and_then(|flow| regions_of_flow(catalogue, flow));
    experiment.regions_within(&of_flow.unwrap_or_default())
}

/// Returns the region that an operator gave to a member, in place of the node's own setting.
#[must_use]
pub fn assigned_region(catalogue: &Catalogue, node_id: NodeId) -> Option<String> {
    let object = find(catalogue, ObjectKind::Member, &format!("{NODE_PREFIX}{node_id}"))?;
    Some(object.parse::<MemberLocation>().ok()?.region)
}

/// Checks that a member may publish another region than it had. Otherwise any member could obtain
/// the data of a region by claiming to be in it.
///
/// # Errors
/// Data is limited to regions, and no operator has assigned a region to the member.
pub fn check_move(
    catalogue: &Catalogue,
    node_id: NodeId,
    from: &str,
    to: &str,
) -> Result<(), String> {
    if from == to || assigned_region(catalogue, node_id).is_some() {
        return Ok(());
    }
    let has_own_homes = |object: &Object| object.json().is_ok_and(|it| it["own_homes"] == true);
    let flows = catalogue.of_kind(ObjectKind::Flow).filter(|flow| !regions_in(flow).is_empty());
    let runs = catalogue.of_kind(ObjectKind::Experiment).filter(|run| has_own_homes(run));
    flows.chain(runs).next().map_or(Ok(()), |limited| {
        Err(format!(
            "node {node_id} may not move from the region {from} to {to} by itself, because {} is \
             limited to regions: put the object member/{NODE_PREFIX}{node_id} with the region, or \
             correct node.region",
            limited.id
        ))
    })
}
