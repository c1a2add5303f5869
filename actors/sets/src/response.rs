//! The parts of a recorded response that give a row its context.

use std::borrow::Cow;

use serde::Deserialize;
use verdict_config::definition::Outcome;
use verdict_learning::set::RowContext;

use crate::cells::Version;

#[derive(Deserialize)]
struct Response<'a> {
    #[serde(borrow)]
    reasons: Vec<Reason<'a>>,
    #[serde(borrow)]
    models: Vec<Model<'a>>,
}

#[derive(Deserialize)]
struct Reason<'a> {
    #[serde(borrow)]
    source: Cow<'a, str>,
    points: Option<i32>,
    outcome: Option<Outcome>,
}

#[derive(Deserialize)]
struct Model<'a> {
    #[serde(borrow)]
    stage: Cow<'a, str>,
    role: &'a str,
    score: Option<f64>,
}

/// Adds the effect of the rules and the score of a stage. Returns `None` for an unreadable response.
pub(super) fn read_into(
    context: &mut RowContext,
    response: &[u8],
    version: &Version,
    stage: &str,
) -> Option<()> {
    let Response { reasons, models } = serde_json::from_slice(response).ok()?;

    for reason in reasons.iter().filter(|reason| version.early_rules.contains(&*reason.source)) {
        context.rule_outcome = context.rule_outcome.max(reason.outcome.unwrap_or(Outcome::Approve));
        context.rule_points = context.rule_points.saturating_add(reason.points.unwrap_or(0));
    }

    let mut primaries = models.iter().filter(|model| model.role == "primary");
    let own = primaries.find(|model| model.stage.strip_prefix("scores.") == Some(stage));
    context.score = own.and_then(|model| model.score);
    Some(())
}
