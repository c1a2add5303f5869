//! The table of a model's versions. Lineages have those that jobs have trained, and the history has
//! those that people have put.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use verdict_api::{RegisteredVersion, VersionState};
use verdict_config::definition::{
    AliasDefinition, DecisionComparison, FlowDefinition, JobPhase, LearningJob, LearningReport,
    Lineage, RolloutPhase,
};
use verdict_config::model::{ModelObject, held_out_metrics};
use verdict_config::{FromText, ObjectKind};
use verdict_consensus::learning::{champion, model_with_hash, read_lineages};
use verdict_consensus::rollouts::embedded_models;
use verdict_consensus::{Catalogue, HistoryQuery};

/// The most versions in the table, beside the serving one.
const VERSIONS_MAX: usize = 100;
/// The metrics of a manifest that the table shows.
const MEASURES: [&str; 3] = ["auc", "average_precision", "brier"];

/// Lists the versions of a model or an alias, newest first. `flow` is the one that it learns from.
pub(super) fn list(
    catalogue: &Catalogue,
    name: &str,
    flow: Option<&str>,
    jobs: &[LearningJob],
) -> Vec<RegisteredVersion> {
    let mut versions = from_history(catalogue, name);

    let own = read_lineages(catalogue).filter(|(_, lineage)| lineage.definition.learning == name);
    let lineages: Vec<_> = own.collect();
    for (hash, lineage) in &lineages {
        versions.insert(hash.clone(), from_job(catalogue, hash, lineage, jobs));
    }
    for (_, lineage) in &lineages {
        add_parent(catalogue, lineage, &mut versions);
    }

    if let Some((own_name, model)) = champion(catalogue, name) {
        let entry = versions.entry(model.content_hash.clone());
        let serving = entry.or_insert_with(|| from_model(&own_name, &model));
        serving.state = VersionState::Serving;
        serving.thresholds = present_thresholds(catalogue, name, flow).or(serving.thresholds);
    }

    let mut newest: Vec<_> = versions.into_values().collect();
    newest.sort_by_key(|version| Reverse(version.created_at));
    let older = newest.split_off(newest.len().min(VERSIONS_MAX));
    newest.extend(older.into_iter().filter(|version| version.state == VersionState::Serving));
    newest
}

/// Returns the versions that the history has under a name, by content hash.
fn from_history(catalogue: &Catalogue, name: &str) -> BTreeMap<String, RegisteredVersion> {
    let entries = |kind, name: &str| {
        let name = Some(name.to_owned());
        let query = HistoryQuery { kind: Some(kind), name, limit: VERSIONS_MAX, cursor: None };
        catalogue.history(&query).unwrap_or_default().entries
    };

    let mut names = vec![name.to_owned()];
    names.extend(champion(catalogue, name).map(|(target, _)| target));
    for entry in entries(ObjectKind::Alias, name) {
        let text = entry.before.as_ref().and_then(|value| value.body.as_deref());
        names.extend(text.and_then(|text| Some(AliasDefinition::from_text(text).ok()?.model)));
    }
    names.sort();
    names.dedup();

    let mut versions = BTreeMap::new();
    for name in &names {
        // Entries come newest first, so the first put of a version is the one that stays.
        for entry in entries(ObjectKind::Model, name) {
            for (value, head) in [(&entry.after, Some(&entry.head)), (&entry.before, None)] {
                let text = value.as_ref().and_then(|value| value.body.as_deref());
                let Ok(model) = ModelObject::from_text(text.unwrap_or_default()) else { continue };
                let version = RegisteredVersion {
                    created_at: head.map(|head| head.at),
                    made_by: head.map(|head| head.author.name.clone()),
                    ..from_model(name, &model)
                };
                versions.insert(model.content_hash, version);
            }
        }
    }
    versions
}

fn from_model(name: &str, model: &ModelObject) -> RegisteredVersion {
    RegisteredVersion {
        name: name.to_owned(),
        version: model.manifest.version.clone(),
        content_hash: model.content_hash.clone(),
        state: VersionState::Retired,
        created_at: None,
        made_by: None,
        promoted_at: None,
        thresholds: model.manifest.levels,
        measures: measures(model),
        gain: None,
    }
}

fn measures(model: &ModelObject) -> BTreeMap<String, f64> {
    held_out_metrics(&model.manifest.metrics, &MEASURES)
}

fn from_job(
    catalogue: &Catalogue,
    hash: &str,
    lineage: &Lineage,
    jobs: &[LearningJob],
) -> RegisteredVersion {
    let id = LearningJob::id_of(&lineage.definition.learning, lineage.number);
    let model = champion(catalogue, &id).filter(|(_, model)| model.content_hash == hash);
    let job = jobs.iter().find(|job| job.number == lineage.number);
    let is_withdrawn = super::rollout_phase(catalogue, &id) == Some(RolloutPhase::RolledBack);
    let state = match job.map(|job| job.phase) {
        _ if is_withdrawn => VersionState::RolledBack,
        None | Some(JobPhase::Promoted) => VersionState::Retired,
        Some(JobPhase::RolledBack) => VersionState::RolledBack,
        Some(phase) if phase.is_terminal() => VersionState::Unused,
        Some(_) => VersionState::Challenger,
    };

    let comparison = lineage.report.comparison.as_ref();
    RegisteredVersion {
        name: lineage.name.clone(),
        version: lineage.number.to_string(),
        content_hash: hash.to_owned(),
        state,
        created_at: Some(lineage.manifest.query.as_of),
        made_by: Some(id),
        promoted_at: job.and_then(|job| job.promoted_at),
        thresholds: comparison.map(|comparison| comparison.challenger.thresholds),
        measures: model.map(|(_, model)| measures(&model)).unwrap_or_default(),
        gain: describe_gain(&lineage.report),
    }
}

/// Adds a job's champion if the history has dropped it, and the thresholds with which it served.
fn add_parent(
    catalogue: &Catalogue,
    lineage: &Lineage,
    versions: &mut BTreeMap<String, RegisteredVersion>,
) {
    let hash = &lineage.parent;
    let name = &lineage.definition.learning;
    let from_undo = || {
        let kind = ObjectKind::RolloutUndo;
        let undo = catalogue.find(kind, &LearningJob::id_of(name, lineage.number))?;
        let mut models = embedded_models(kind, &undo.body).into_iter();
        Some((name.clone(), models.find(|model| model.content_hash == *hash)?))
    };
    if !versions.contains_key(hash)
        && let Some((name, model)) = from_undo().or_else(|| model_with_hash(catalogue, hash))
    {
        versions.insert(hash.clone(), from_model(&name, &model));
    }

    if let Some(parent) = versions.get_mut(hash).filter(|parent| parent.gain.is_none())
        && let Some(comparison) = &lineage.report.comparison
    {
        parent.thresholds = Some(comparison.champion.thresholds);
    }
}

/// Returns the thresholds of the learning flow, or else of the first flow that names the model.
fn present_thresholds(catalogue: &Catalogue, name: &str, flow: Option<&str>) -> Option<[f64; 3]> {
    let objects = catalogue.of_kind(ObjectKind::Flow);
    let mut flows = objects.filter_map(|object| object.parse::<FlowDefinition>().ok());
    let user = flows.find(|user| match flow {
        Some(flow) => user.flow == flow,
        None => user.models.values().any(|stage| stage.model.names_model(name)),
    })?;
    user.score.levels.probabilities()
}

fn describe_gain(report: &LearningReport) -> Option<String> {
    let Some(DecisionComparison { frauds, champion, challenger, .. }) = &report.comparison else {
        // Without a backtest of decisions, one gate has compared the scores.
        let gate = report.gates.iter().find(|gate| gate.name == "champion")?;
        return Some(gate.detail.clone());
    };

    let money = champion.money_missed.zip(challenger.money_missed);
    let money = money.map(|(before, after)| format!(", missed money {before:.0} → {after:.0}"));
    Some(format!(
        "missed {:.0} → {:.0} of {frauds:.0}{}, reviews {:.1}% → {:.1}%, false declines {:.0} → {:.0}",
        champion.missed,
        challenger.missed,
        money.unwrap_or_default(),
        100.0 * champion.review_rate,
        100.0 * challenger.review_rate,
        champion.false_declines,
        challenger.false_declines,
    ))
}
