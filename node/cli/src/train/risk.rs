//! The stage `risk` of a flow, which turns the probability of a model into a level and an outcome.

use serde_json::{Value as Json, json};
use verdict_config::definition::{
    FlowDefinition, FlowLevels, Level, ModelChoice, Outcome, RiskModelDefinition, ScoreDefinition,
};

use crate::{Failure, yaml};

pub(super) const STAGE: &str = "risk";

/// Returns the flow with a model in the stage, or `None` if a flag or an ensemble occupies it.
pub(super) fn put_model(
    flow: &FlowDefinition,
    model: &str,
) -> Result<Option<FlowDefinition>, Failure> {
    let mut flow = flow.clone();
    if let Some(stage) = flow.models.get_mut(STAGE) {
        let ModelChoice::Name(name) = &mut stage.model else { return Ok(None) };
        model.clone_into(name);
        return Ok(Some(flow));
    }
    let mut stage = json!({ "model": model });
    if flow.models.is_empty() && flow.score.levels == FlowLevels::default() {
        let levels = json!({ "medium": 0.05, "high": 0.2, "critical": 0.8 });
        flow.score.levels = serde_json::from_value(levels).map_err(anyhow::Error::from)?;
    }
    // With probabilities the flow chooses a scale. Scores need one that reaches all levels.
    let others_score = flow.models.values().any(|other| other.points_per_logit != 0.0);
    if flow.score.levels.probabilities().is_none() {
        (stage["points_per_logit"], stage["offset"], stage["points_max"]) =
            (130.into(), (-5).into(), 1_000.into());
    } else if !flow.models.is_empty() && !others_score {
        return Ok(None);
    }
    flow.models
        .insert(STAGE.to_owned(), serde_json::from_value(stage).map_err(anyhow::Error::from)?);
    Ok(Some(flow))
}

/// Returns whether a flow can take levels that are probabilities of a model.
pub(super) fn takes_levels(flow: &FlowDefinition, model: &str) -> bool {
    let is_alone = |stage: &RiskModelDefinition| {
        stage.points_per_logit == 0.0 && stage.model.names_model(model)
    };
    flow.models.len() == 1
        && flow.models.get(STAGE).is_some_and(is_alone)
        && flow.score.levels.probabilities().is_some()
}

/// Returns the text of a flow's file with the stages and the score of a new definition.
pub(super) fn edit(source: &str, before: &FlowDefinition, after: &FlowDefinition) -> String {
    let without = |mut value: Json, defaults: &Json| {
        if let Some(members) = value.as_object_mut() {
            members.retain(|key, member| defaults.get(key) != Some(&*member));
        }
        value
    };
    let defaults = json!({ "points_per_logit": 0.0, "offset": 0.0, "points_max": 400 });
    let stages =
        after.models.iter().map(|(key, stage)| (key.clone(), without(json!(stage), &defaults)));
    let text = yaml::set_entry(source, "models", &Json::Object(stages.collect()));
    if before.score == after.score {
        return text;
    }
    yaml::set_entry(
        &text,
        "score",
        &without(json!(after.score), &json!(ScoreDefinition::default())),
    )
}

/// Returns each level with the probability from which the model alone reaches it, and its outcome.
pub(super) fn describe_levels(flow: &FlowDefinition) -> Option<Vec<(Level, f64, Outcome)>> {
    let (stage, score) = (flow.models.get(STAGE)?, &flow.score);
    let starts = score.levels.probabilities().or_else(|| {
        let points = score.levels.points().filter(|_| stage.points_per_logit > 0.0)?;
        let points =
            [points.medium, points.high, points.critical].map(|it| it.saturating_sub(score.base));
        let logit = |points: i32| stage.offset + f64::from(points) / stage.points_per_logit;
        (points[2] <= stage.points_max).then(|| points.map(|it| 1.0 / (1.0 + (-logit(it)).exp())))
    })?;
    let levels = [Level::Medium, Level::High, Level::Critical].into_iter().zip(starts);
    Some(
        levels
            .filter_map(|(level, from)| Some((level, from, *score.outcomes.get(&level)?)))
            .collect(),
    )
}
