//! The difference between two revisions.

use std::collections::BTreeMap;

use axum::extract::State;
use verdict_api as api;
use verdict_cluster::keys::Reader;
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::{Catalogue, Object};

use super::super::problem::Problem;
use super::super::{Handled, Incoming, SharedServices, caller, json};

/// Maximum number of objects that are listed with their values.
const DIFFERENCES_MAX: usize = 1_000;

/// Lists the objects that differ between two revisions.
pub(in crate::http) async fn diff(
    State(services): SharedServices,
    request: Incoming<api::DifferenceParameters>,
) -> Handled<api::RevisionDifferences> {
    let api::DifferenceParameters { from, to } = request.parameters()?;
    let catalogue = services.runtime.log().catalogue();
    let catalogue_at = |revision: u64| {
        let older = catalogue.at_revision(revision);
        older.map_err(|refused| Problem::new(refused.code(), refused.to_string()))
    };
    let to = to.unwrap_or_else(|| catalogue.revision());
    let (before, after) = (catalogue_at(from)?, catalogue_at(to)?);
    let caller = caller(&request)?;
    let reader = caller.reader(&catalogue);
    let before = by_name(&before, &reader);
    let after = by_name(&after, &reader);
    let names: std::collections::BTreeSet<&ObjectId> =
        before.keys().chain(after.keys()).copied().collect();
    let differing = names.into_iter().filter(|id| {
        before.get(*id).map(|object| object.hash) != after.get(*id).map(|object| object.hash)
    });
    let differing: Vec<&ObjectId> = differing.collect();
    let differences: Vec<_> = differing
        .iter()
        .take(DIFFERENCES_MAX)
        .map(|id| api::RevisionDifference {
            kind: id.kind,
            name: id.name.as_str().to_owned(),
            before: before.get(*id).map(|object| value_of(object)),
            after: after.get(*id).map(|object| value_of(object)),
        })
        .collect();
    let left_out = (differing.len() - differences.len()) as u64;
    json(&api::RevisionDifferences { from, to, differences, left_out })
}

fn by_name<'a>(
    catalogue: &'a Catalogue,
    reader: &Reader<'_>,
) -> BTreeMap<&'a ObjectId, &'a Object> {
    let objects = catalogue.objects().filter(|object| object.id.kind != ObjectKind::Source);
    objects.filter(|object| reader.reads(object)).map(|object| (&object.id, &**object)).collect()
}

fn value_of(object: &Object) -> api::ObjectAtRevision {
    api::ObjectAtRevision { revision: object.revision, body: object.json().unwrap_or_default() }
}
