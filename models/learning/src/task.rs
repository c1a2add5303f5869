//! The order for one challenger, and the learning object that repeats a model's training.

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use verdict_config::definition::{FlowDefinition, LearningDefinition, LearningJob, SetQuery};
use verdict_config::model::ModelManifest;
use verdict_training::StoredOptions;
use verdict_training::levels::REVIEW_SHARE;

use crate::policy::Policy;

/// The order for one challenger. Its form is JSON, because absent values are left out.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Task {
    /// The name of the challenger.
    pub name: String,
    /// The version of the challenger.
    pub version: String,
    /// The content hash of the champion.
    pub parent: String,
    /// The seed of the replay and the training.
    pub seed: u64,
    /// The learning object.
    pub definition: LearningDefinition,
    /// Whether an operator has accepted suspect labels.
    pub released: bool,
    /// Whether the job looks for broken inputs and label feeds.
    #[serde(default)]
    pub finds_bad_data: bool,
    /// The flow's use of the champion's score. Only the gates read it, so it changes no model.
    #[serde(default)]
    pub policy: Option<Policy>,
}

impl Task {
    /// Returns the task of a job, for a challenger with this name and number.
    #[must_use]
    pub fn of_job(
        job: &LearningJob,
        name: String,
        number: u64,
        flow: Option<&FlowDefinition>,
        query: &SetQuery,
    ) -> Self {
        // Today's thresholds do not belong to the parent of a version that is built again.
        let stage = query.stage.as_deref().filter(|_| job.rebuild.is_none());

        Self {
            name,
            version: number.to_string(),
            parent: job.parent.clone(),
            seed: job.seed,
            definition: job.definition.clone(),
            released: job.released_by.is_some(),
            finds_bad_data: query.stage.is_some(),
            policy: flow.zip(stage).and_then(|(flow, stage)| Policy::of(flow, stage)),
        }
    }
}

/// Returns the learning object that repeats the training of a model. `model` is its name in the flow.
#[must_use]
pub fn default_definition(manifest: &ModelManifest, model: &str, flow: &FlowDefinition) -> Json {
    let mut definition = json!({ "learning": model, "flow": flow.flow, "schedule": "auto" });
    let stage = flow.models.iter().find(|(_, stage)| stage.model.names_model(model));
    let Some((stage, _)) = stage else { return definition };
    definition["method"] = "full".into();

    let Some(policy) = Policy::of(flow, stage).filter(Policy::can_move) else { return definition };
    let stored = StoredOptions::read(manifest);

    // Levels that a person wrote stay, as they do in `verdict train`.
    let are_from_options = stored.review_share.or(stored.cost_false_decline).is_some();
    let moves = are_from_options || manifest.levels == Some(policy.thresholds);
    definition["thresholds"] = json!({ "move": moves });
    if moves {
        definition["thresholds"]["review_share"] =
            stored.review_share.unwrap_or(REVIEW_SHARE).into();
    }
    if let Some(cost) = stored.cost_false_decline {
        definition["thresholds"]["cost_false_decline"] = cost.into();
    }
    definition
}
