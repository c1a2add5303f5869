//! The distribution of blobs over the nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::State;
use futures::future::join_all;
use verdict_actors::NodeBlobs;
use verdict_api as api;
use verdict_blobs::StoredBlob;
use verdict_cluster::Cluster;
use verdict_config::ObjectKind;
use verdict_config::model::ModelObject;
use verdict_consensus::Log;

use super::super::runtime_errors::problem_of;
use super::super::{Handled, Incoming, Services, SharedServices, caller, json};
use super::cluster;

/// Timeout for another node's list of blobs.
const HOLDINGS_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of reported folders per node that no model refers to.
const UNREFERENCED_MAX: usize = 100;

/// Lists the blobs on each node: the catalogue's models, and other contents of the stores.
///
/// Nodes that could not be asked are in `not_asked`, with the reason.
pub(in crate::http) async fn blobs(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::BlobDistribution> {
    request.check_query()?;
    let cluster = cluster(&services)?;
    let mut models = referenced_models(&services);
    let caller = caller(&request)?;
    let catalogue = services.runtime.log().catalogue();
    let reader = caller.reader(&catalogue);
    models.retain(|name, _| !reader.hides(ObjectKind::Model, name));
    let own = services.runtime.models().list_blobs().await.map_err(|error| problem_of(&error))?;
    let state = services.runtime.serving();
    let here = models.iter().map(|(name, hash)| {
        let loaded = state.models.contains_key(name);
        api::ServedModel { model: name.clone(), content_hash: hash.clone(), loaded }
    });
    let here = here.collect();
    let mut nodes = vec![(cluster.node_id(), own)];
    let mut not_asked = Vec::new();
    let members = cluster.log().members().members;
    let others = members.iter().map(|member| member.node_id).filter(|id| *id != cluster.node_id());
    let requests =
        others.map(|node_id| async move { (node_id, fetch_holdings(cluster, node_id).await) });
    for (node_id, response) in join_all(requests).await {
        match response {
            Ok(holdings) => nodes.push((node_id, holdings)),
            Err(reason) => not_asked.push(api::UnreachedNode { node_id, reason }),
        }
    }
    nodes.sort_by_key(|(node_id, _)| *node_id);
    let nodes = nodes.iter().map(|(node_id, holdings)| node_blobs(*node_id, holdings, &models));
    json(&api::BlobDistribution {
        node_id: cluster.node_id(),
        models: here,
        nodes: nodes.collect(),
        not_asked,
    })
}

/// Returns the catalogue's models with the hashes of their folders.
fn referenced_models(services: &Services) -> BTreeMap<String, String> {
    let catalogue = services.runtime.log().catalogue();
    let named = catalogue.of_kind(ObjectKind::Model).filter_map(|object| {
        let model: ModelObject = object.parse().ok()?;
        Some((object.id.name.as_str().to_owned(), model.content_hash))
    });
    named.collect()
}

async fn fetch_holdings(cluster: &Cluster, node_id: u64) -> Result<NodeBlobs, String> {
    let asking = cluster.list_blobs_of(node_id);
    let response = tokio::time::timeout(HOLDINGS_TIMEOUT, asking).await;
    let response = response.map_err(|_| "it does not answer in time".to_owned())?;
    response.map_err(|error| error.to_string())
}

fn node_blobs(
    node_id: u64,
    holdings: &NodeBlobs,
    models: &BTreeMap<String, String>,
) -> api::NodeBlobs {
    let NodeBlobs { held, loaded } = holdings;
    let entries = models.iter().map(|(name, hash)| {
        let present = held.folders.binary_search_by(|folder| folder.hash.cmp(hash)).is_ok();
        api::StoredModel {
            model: name.clone(),
            content_hash: hash.clone(),
            present,
            loaded: loaded.contains(hash),
        }
    });
    let bytes = |all: &[StoredBlob]| all.iter().map(|one| one.bytes).sum::<u64>();
    let is_named = |folder: &&StoredBlob| models.values().any(|hash| *hash == folder.hash);
    let unnamed = held.folders.iter().filter(|folder| !is_named(folder));
    api::NodeBlobs {
        node_id,
        models: entries.collect(),
        folders: held.folders.len() as u64,
        folder_bytes: bytes(&held.folders),
        unnamed: unnamed.map(|folder| folder.hash.clone()).take(UNREFERENCED_MAX).collect(),
        objects: held.objects.len() as u64,
        object_bytes: bytes(&held.objects),
        left_out: held.left_out,
    }
}
