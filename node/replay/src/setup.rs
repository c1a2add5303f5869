//! The catalogue at the start of a replay: the folder with a live flow, and one learning object that
//! waits for no person.

use serde_json::{Value as Json, json};
use verdict_actors::learning::{plan_query, sensitive_inputs};
use verdict_compiler::CatalogueObjects;
use verdict_config::definition::{
    FlowDefinition, LearningDefinition, Measure, ModelChoice, SetQuery,
};
use verdict_config::{Code, Fault, ObjectKind, TimestampMs};
use verdict_consensus::learning::champion;
use verdict_consensus::{Catalogue, Change};
use verdict_experiments::label::Label;
use verdict_learning::default_definition;
use verdict_training::levels::REVIEW_SHARE;
use verdict_training::{StoredOptions, resolve_method};

use crate::cluster::Cluster;

/// The fields of a rollout's step that need a person, another system or several nodes.
const OUTSIDE_FIELDS: [&str; 3] = ["approval", "gates", "regions"];

pub(crate) struct Setup {
    pub cluster: Cluster,
    pub definition: LearningDefinition,
    /// The query of a job at the start.
    pub query: SetQuery,
    pub stage: Stage,
    pub label: Label,
    /// What differs from the folder.
    pub notes: Vec<String>,
}

/// The model's entry in the flow's `models`.
pub(crate) struct Stage {
    pub key: String,
    pub position: usize,
}

impl Setup {
    pub fn new(
        objects: &CatalogueObjects,
        flow_name: &str,
        since: TimestampMs,
    ) -> Result<Self, Fault> {
        let mut cluster = Cluster::new(since);
        let mut notes = Vec::new();
        let written = load_folder(&mut cluster, objects, flow_name, &mut notes)?;

        let compiled = cluster.publish(flow_name, None)?.champion.flow;
        let mut flow = compiled.definition().clone();
        let mut definition = match written.clone() {
            Some(definition) => definition,
            None => propose_definition(&cluster.catalogue, &flow, &mut notes)?,
        };
        remove_waits(&mut definition, &mut notes);

        let name = &definition.learning;
        let model = champion(&cluster.catalogue, name);
        let (_, model) = model.ok_or_else(|| refuse(format!("the folder has no model {name}")))?;
        resolve_method(&model.manifest, definition.method, &definition.options).map_err(refuse)?;
        notes.extend(describe_other_costs(&definition, &StoredOptions::read(&model.manifest)));

        if flow.is_shadow() {
            flow.mode = None;
            notes.push("The flow is in shadow mode. The replay runs it live.".to_owned());
        }
        let sensitive = sensitive_inputs(&compiled, &model.manifest.columns);
        if written.is_none() && !sensitive.is_empty() {
            flow.training.get_or_insert_default().sensitive = sensitive;
        }
        if flow != *compiled.definition() {
            cluster.load(Change::put(ObjectKind::Flow, flow_name, json!(flow).to_string()))?;
        }
        cluster.load(Change::put(ObjectKind::Learning, name, json!(definition).to_string()))?;

        let query = plan_query(&cluster.catalogue, &definition, &model.manifest, since);
        let query = query.map_err(|error| refuse(error.0))?;
        if !query.tables.is_empty() {
            return Err(refuse(
                "a replay reads no data.files: remove them, and add their rows or columns to --data",
            ));
        }
        if let Some(absent) =
            query.columns.iter().find(|column| compiled.column(&column.name).is_none())
        {
            return Err(refuse(format!(
                "{} is no column of the flow: name it under `windows`",
                absent.name
            )));
        }

        let stage = query.stage.as_ref().and_then(|key| flow.models.get_full(key));
        let Some(((position, key, _), label)) = stage.zip(query.label.as_ref()) else {
            return Err(refuse(format!(
                "{name} must have two labels, and be under the flow's `models`"
            )));
        };
        let stage = Stage { key: key.clone(), position };
        let label = Label::new(&label.definition);
        Ok(Self { cluster, definition, query, stage, label, notes })
    }
}

/// Puts the objects of the folder but its automation, and returns the flow's first learning object.
fn load_folder(
    cluster: &mut Cluster,
    objects: &CatalogueObjects,
    flow: &str,
    notes: &mut Vec<String>,
) -> Result<Option<LearningDefinition>, Fault> {
    let mut objects: Vec<_> = objects.objects.iter().map(|(_, object)| object).collect();
    objects.sort_by_key(|object| object.id.object_type().properties().creation_order);

    let mut found = None;
    for object in objects {
        let id = &object.id;
        if !matches!(id.kind, ObjectKind::Learning | ObjectKind::Rollout) {
            cluster.load(Change::put(id.kind, id.name.as_str(), object.body.to_vec()))?;
        } else if found.is_none()
            && let Ok(definition) = object.parse::<LearningDefinition>()
            && definition.flow == flow
        {
            notes.push(format!("The loop follows the folder's {id}."));
            found = Some(definition);
        } else {
            notes.push(format!("The replay runs one learning object, and leaves out {id}."));
        }
    }
    Ok(found)
}

/// Returns the object that `train --learning` would have written for the flow's first model that can learn.
fn propose_definition(
    catalogue: &Catalogue,
    flow: &FlowDefinition,
    notes: &mut Vec<String>,
) -> Result<LearningDefinition, Fault> {
    let names = flow.models.values().filter_map(|stage| match &stage.model {
        ModelChoice::Name(name) => Some(name),
        ModelChoice::Choice(selection) => selection.model.as_ref(),
        ModelChoice::Flag { .. } => None,
    });
    let mut models = names.filter_map(|name| Some((name, champion(catalogue, name)?.1.manifest)));
    let Some((name, manifest)) = models.find(|(_, manifest)| manifest.labels.len() == 2) else {
        return Err(refuse(format!(
            "the flow {} names no model with two labels under `models`: add one with `verdict \
             train`, or name the model in a file learning/NAME.yaml",
            flow.flow
        )));
    };

    let value = default_definition(&manifest, name, flow);
    notes.push(format!(
        "The folder has no learning object for this flow. The loop follows the one that `verdict \
         train --learning` writes: {value}"
    ));
    serde_json::from_value(value).map_err(|error| refuse(error.to_string()))
}

/// Returns a note if the two sides choose their thresholds by different settings.
fn describe_other_costs(
    definition: &LearningDefinition,
    trained: &StoredOptions,
) -> Option<String> {
    let plan = definition.thresholds.filter(|plan| plan.moves)?;
    let differs = |own: Option<f64>, first: Option<f64>| own.is_some() && own != first;
    let has_other = differs(plan.review_share, trained.review_share.or(Some(REVIEW_SHARE)))
        || differs(plan.cost_false_decline, trained.cost_false_decline);

    let note = "The learning object has another review share or cost than the frozen model was \
                trained with. A part of the difference comes from that, and not from learning.";
    has_other.then(|| note.to_owned())
}

/// Removes what no history can answer.
fn remove_waits(definition: &mut LearningDefinition, notes: &mut Vec<String>) {
    let mut ignored = Vec::new();
    if !std::mem::take(&mut definition.approvers).is_empty() {
        ignored.push("approvers".to_owned());
    }
    if definition.paused.take() == Some(true) {
        ignored.push("paused".to_owned());
    }
    if definition.rollout.shift_remove("regions").is_some() {
        ignored.push("rollout.regions".to_owned());
    }

    let steps = definition.rollout.get_mut("steps").and_then(Json::as_array_mut);
    for (position, step) in steps.into_iter().flatten().filter_map(Json::as_object_mut).enumerate()
    {
        let removed = OUTSIDE_FIELDS.into_iter().filter(|field| step.remove(*field).is_some());
        ignored.extend(removed.map(|field| format!("rollout.steps[{position}].{field}")));
    }

    if let Some(Json::Array(guardrails)) = definition.rollout.get_mut("guardrails") {
        let reads_sums = |guardrail: &mut Json| {
            matches!(serde_json::from_value(guardrail["measure"].clone()), Ok(Measure::Outcome(_)))
        };
        let removed = guardrails.extract_if(.., reads_sums);
        ignored
            .extend(removed.map(|guardrail| format!("the guardrail on {}", guardrail["measure"])));
    }

    if !ignored.is_empty() {
        notes.push(format!("The replay ignores in the learning object: {}.", ignored.join(", ")));
    }
}

fn refuse(reason: impl std::fmt::Display) -> Fault {
    Fault::new(Code::LearningInvalid, "", format!("the loop cannot be replayed: {reason}"))
}
