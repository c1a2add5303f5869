//! Reports on the origins of model versions.

pub(crate) mod units;

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_actors::Handle;
use verdict_api::{LineageReport, VersionOrigin};
use verdict_cluster::ClusterError;
use verdict_config::definition::{FlowDefinition, LearningJob, LearningMethod, Lineage};
use verdict_config::model::ModelObject;
use verdict_config::{Code, FromText, ObjectKind};
use verdict_consensus::Catalogue;
use verdict_consensus::learning::{
    model_with_hash, read_job, read_lineage, read_lineages, read_validation, resolve_version,
};
use verdict_sets::TrainingSets;
use verdict_supervision::clock;

use crate::learning::jobs::plan_error;
use crate::rollouts::compute;
use units::Units;

/// The most versions in a report.
const VERSIONS_MAX: usize = 200;

/// Returns a version with its ancestors. `version` is `NAME`, `NAME@VERSION` or a content hash.
///
/// # Errors
/// [`Code::ObjectNotFound`].
pub async fn of_version(
    catalogue: Arc<Catalogue>,
    version: String,
) -> Result<LineageReport, ClusterError> {
    compute(move || {
        let first =
            describe(&catalogue, resolve_version(&catalogue, &version).map_err(plan_error)?);
        let parent = |child: &VersionOrigin| Some(describe(&catalogue, child.parent.clone()?));
        Ok(limited(std::iter::successors(Some(first), parent), Vec::new()))
    })
    .await?
}

/// Returns the versions that have learnt from a unit: by their own set, or because they continue such
/// a version.
///
/// # Errors
/// The cluster has no key for hashes of units yet.
pub async fn of_unit(
    runtime: &Handle,
    catalogue: Arc<Catalogue>,
    unit: &str,
) -> Result<LineageReport, ClusterError> {
    let unit = TrainingSets::new(runtime).unit_hash(unit).ok_or_else(|| {
        let detail = "The cluster has no key for units yet: try again once it has a leader.";
        ClusterError::new(Code::JobState, detail, true)
    })?;
    let reading = Arc::clone(&catalogue);
    let mut lineages = compute(move || read_lineages(&reading).collect::<Vec<_>>()).await?;
    lineages.sort_by_key(|(_, lineage)| lineage.manifest.query.as_of);
    let (mut found, mut order, mut notes) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (hash, lineage) in lineages {
        let rows = match Units::read(runtime, &hash).await {
            Ok(units) => units.rows_of(unit),
            Err(error) => {
                let (model, number) = (&lineage.definition.learning, lineage.number);
                notes.push(format!("The units of {model}@{number} are unknown: {error}"));
                0
            }
        };
        if rows > 0
            || (lineage.method != LearningMethod::Full && found.contains_key(&lineage.parent))
        {
            found.insert(hash.clone(), (rows, lineage.definition.flow));
            order.push(hash);
        }
    }
    compute(move || {
        let version = |hash: String| {
            let (rows, flow) = found.remove(&hash).unwrap_or_default();
            let retrain_on_erasure = Some(retrains_on_erasure(&catalogue, &flow));
            VersionOrigin {
                unit_rows: Some(rows),
                retrain_on_erasure,
                ..describe(&catalogue, hash)
            }
        };
        limited(order.into_iter().rev().map(version), notes)
    })
    .await
}

fn retrains_on_erasure(catalogue: &Catalogue, flow: &str) -> bool {
    let object = catalogue.of_kind(ObjectKind::Flow).find(|it| it.id.name.as_str() == flow);
    let training = object.and_then(|it| it.parse::<FlowDefinition>().ok()?.training);
    training.is_some_and(|it| it.retrain_on_erasure)
}

fn limited(versions: impl Iterator<Item = VersionOrigin>, mut notes: Vec<String>) -> LineageReport {
    let mut versions: Vec<_> = versions.take(VERSIONS_MAX + 1).collect();
    if versions.len() > VERSIONS_MAX {
        versions.truncate(VERSIONS_MAX);
        notes.push(format!("The report ends after {VERSIONS_MAX} versions."));
    }
    LineageReport { versions, notes }
}

fn describe(catalogue: &Catalogue, content_hash: String) -> VersionOrigin {
    let origin = match read_lineage(catalogue, &content_hash) {
        Some(lineage) => of_job(catalogue, lineage),
        None => of_push(catalogue, &content_hash).unwrap_or_default(),
    };
    let validation = read_validation(catalogue, &content_hash);
    let overdue = validation.as_ref().is_some_and(|entry| entry.until <= clock::now());
    VersionOrigin { content_hash, validation, overdue, ..origin }
}

fn of_job(catalogue: &Catalogue, lineage: Lineage) -> VersionOrigin {
    let id = LearningJob::id_of(&lineage.definition.learning, lineage.number);
    VersionOrigin {
        name: Some(lineage.definition.learning),
        version: Some(lineage.number.to_string()),
        parent: Some(lineage.parent),
        phase: read_job(catalogue, &id).map(|job| job.phase),
        job: Some(id),
        method: serde_json::json!(lineage.method).as_str().map(str::to_owned),
        seed: Some(lineage.seed),
        program: Some(lineage.program),
        data_hash: Some(lineage.manifest.content_hash.clone()),
        manifest: Some(lineage.manifest),
        erased_rows: lineage.erased_rows,
        report: Some(lineage.report),
        author: Some(lineage.started_by),
        approver: lineage.approver,
        ..VersionOrigin::default()
    }
}

/// Describes a version that a person has pushed, by its manifest and by the history.
fn of_push(catalogue: &Catalogue, hash: &str) -> Option<VersionOrigin> {
    let mut pushes = catalogue.history_entries().filter(|it| it.object.kind == ObjectKind::Model);
    let pushed = pushes.find_map(|entry| {
        let model: ModelObject =
            FromText::from_text(entry.after.as_ref()?.body.as_deref()?).ok()?;
        (model.content_hash == hash).then_some((entry, model))
    });
    let author = pushed.as_ref().map(|(entry, _)| entry.head.author.name.clone());
    let former = pushed.map(|(entry, model)| (entry.object.name.to_string(), model));
    let (name, ModelObject { manifest, .. }) = model_with_hash(catalogue, hash).or(former)?;
    let is_imported = manifest.verified.is_some();
    Some(VersionOrigin {
        name: Some(name),
        version: Some(manifest.version),
        parent: manifest.parent,
        method: Some(if is_imported { "import" } else { "train" }.to_owned()),
        seed: (!is_imported).then_some(manifest.seed),
        data_hash: manifest.training_data_sha256,
        author,
        ..VersionOrigin::default()
    })
}
