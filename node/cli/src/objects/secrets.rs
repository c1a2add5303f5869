//! The request by which a node hashes the sensitive values of a folder's lists.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use serde_json::value::RawValue;
use verdict_api::{GET_SESSION, ListsTrialRequest, ObjectChange, Operation, Role, TRY_LISTS};
use verdict_compiler::{CatalogueObjects, ListReaders};
use verdict_config::catalogue::CatalogueText;
use verdict_config::definition::ListKey;
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::Change;

use crate::Failure;
use crate::catalogue_dir::{ClearValues, PresentObject, find_clear_lists};
use crate::client::{Client, HttpClient, call_route, call_with_retries};
use crate::output::Output;

/// The result of [`hash_lists`].
#[derive(Default)]
pub(crate) struct HashedLists {
    pub clear_values: ClearValues,
    /// The lists that keep their clear values, because a viewer could test any guess with their hashes.
    pub skipped: Vec<ObjectId>,
}

/// Gives a folder's lists the form that the cluster stores.
pub(crate) fn hash_lists(
    client: &mut HttpClient,
    folder: &mut CatalogueText,
    present: &BTreeMap<ObjectId, PresentObject>,
) -> Result<HashedLists, Failure> {
    let mut stored = CatalogueObjects::default();
    for (id, object) in present.iter().filter(|(id, _)| ListReaders::can_read(id.kind)) {
        stored.put(id.clone(), object.body.to_string().into_bytes());
    }
    let changes = find_clear_lists(folder, &stored);
    let mut result = HashedLists::default();
    if changes.is_empty() {
        return Ok(result);
    }

    if is_viewer(client)? {
        let ids = changes.iter().filter_map(|change| change.object().ok());
        result.skipped.extend(ids.filter(|id| id.kind == ObjectKind::List));
        return Ok(result);
    }

    let request = ListsTrialRequest { changes: changes.into_iter().map(to_sent).collect() };
    let trial = call_with_retries(client, &TRY_LISTS.call(&()).body(&request))?.read()?;
    for (name, body) in trial.lists {
        result.clear_values.replace_list(folder, &name, body);
    }
    Ok(result)
}

fn is_viewer(client: &mut dyn Client) -> Result<bool, Failure> {
    Ok(call_route(client, GET_SESSION.call(&()))?.read()?.role < Role::Editor)
}

fn to_sent(change: Change) -> ObjectChange {
    let Change { kind, name, body, .. } = change;
    let body = body.and_then(|body| serde_json::from_slice::<Box<RawValue>>(&body).ok());
    ObjectChange { kind, name, op: Operation::Put, expected_revision: None, body }
}

/// Leaves the hashed entries of some lists out of a comparison: the folder gets those of the cluster.
pub(super) fn skip_hashed_entries(
    folder: &mut CatalogueText,
    lists: &[ObjectId],
    present: &BTreeMap<ObjectId, PresentObject>,
    reason: &str,
    output: &Output,
) {
    for id in lists {
        let Some((file, stored)) = folder.objects.get_mut(id).zip(present.get(id)) else {
            continue;
        };
        let entries = &stored.body["entries"];
        if ListKey::is_in(&entries.to_string()) {
            output.warn(format!("the entries of the list {} stay as they are: {reason}", id.name));
            file.body["entries"] = entries.clone();
        }
    }
}

/// Leaves the hashed entries of some lists out of an export: the folder keeps its clear values.
pub(super) fn keep_clear_entries(
    folder: &CatalogueText,
    lists: &[ObjectId],
    exported: &mut BTreeMap<ObjectId, Json>,
    output: &Output,
) {
    for id in lists {
        let Some((file, stored)) = folder.objects.get(id).zip(exported.get_mut(id)) else {
            continue;
        };
        if ListKey::is_in(&stored["entries"].to_string()) {
            output.warn(format!(
                "the entries of the list {} stay as they are: only an editor can compare their \
                 sensitive values",
                id.name
            ));
            stored["entries"] = file.body["entries"].clone();
        }
    }
}
