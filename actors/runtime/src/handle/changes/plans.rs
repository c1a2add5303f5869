//! The warnings about rollouts and learning objects that cannot finish.
//!
//! They block no change: traffic can grow, and earlier releases accepted these objects.

use serde_json::json;
use verdict_compiler::ObjectFinding;
use verdict_config::definition::{
    FlowDefinition, LabelDefinition, LearningDefinition, RolloutDefinition,
};
use verdict_config::time::DAY_MS;
use verdict_config::{FromText, ObjectId, ObjectKind};
use verdict_consensus::rollouts::{check_plan, read};
use verdict_consensus::{Author, Catalogue, ChangeSet, Command, NoValidation, Propose, apply};
use verdict_monitoring::{Query, ReportScope, Subject};
use verdict_rollouts::pace::find_unreachable_step;
use verdict_supervision::clock;

use crate::core::RuntimeCore;

/// A YAML field, and the reason why it keeps a plan from finishing.
type Obstacle = (&'static str, String);

/// Returns the warnings about the plans among the objects that a change set puts. Blocking.
pub(super) fn unfinishable_plans(
    core: &RuntimeCore,
    catalogue: &Catalogue,
    set: &ChangeSet,
    put: &[ObjectId],
) -> Vec<ObjectFinding> {
    let is_plan = |id: &&ObjectId| matches!(id.kind, ObjectKind::Rollout | ObjectKind::Learning);
    let plans: Vec<_> = put.iter().filter(is_plan).collect();
    let mut findings = Vec::new();
    if plans.is_empty() {
        return findings;
    }

    let Some(next) = preview(catalogue, set) else { return findings };

    for id in plans {
        let obstacles = if id.kind == ObjectKind::Learning {
            check_learning(core, &next, id)
        } else {
            check_rollout(core, &next, id)
        };
        for (path, reason) in obstacles.unwrap_or_default() {
            let message = format!("this plan cannot finish: {reason}");
            findings.push(ObjectFinding::new(
                id.clone(),
                "cannot_finish",
                path.to_owned(),
                message,
            ));
        }
    }
    findings
}

/// Returns the catalogue after a change set. The log reports one that cannot be applied.
pub(super) fn preview(catalogue: &Catalogue, set: &ChangeSet) -> Option<Catalogue> {
    let propose =
        Propose { change_set: set.clone(), author: Author::default(), at: catalogue.at() };
    Some(apply(catalogue, &Command::Propose(propose), 0, &NoValidation).ok()?.catalogue)
}

fn check_rollout(
    core: &RuntimeCore,
    catalogue: &Catalogue,
    id: &ObjectId,
) -> Option<Vec<Obstacle>> {
    let rollout = read(catalogue, id.name.as_str()).filter(|rollout| rollout.state.is_none())?;
    Some(vec![("steps", check_traffic(core, &rollout.definition)?)])
}

/// Returns an obstacle if a flow's own `keep_days` deletes its records before they are mature.
fn find_expiry_before_label(catalogue: &Catalogue, flow: &str) -> Option<Obstacle> {
    let flow: FlowDefinition = catalogue.find(ObjectKind::Flow, flow)?.parse().ok()?;
    let days = flow.record.0.keep_days?;
    let label = catalogue.find(ObjectKind::Label, flow.label.as_deref()?)?;
    let LabelDefinition { mature_after, .. } = label.parse().ok()?;

    let reason = format!(
        "records expire after {days} days, and their label matures after {mature_after}: remove or \
         raise record.keep_days"
    );
    (i64::from(days) * DAY_MS <= mature_after.0).then_some(("flow", reason))
}

fn check_learning(
    core: &RuntimeCore,
    catalogue: &Catalogue,
    id: &ObjectId,
) -> Option<Vec<Obstacle>> {
    let learning: LearningDefinition = catalogue.get(id)?.parse().ok()?;
    let mut obstacles = Vec::new();

    if learning.budget.jobs_per_day == 0 || learning.budget.promotions_per_day == 0 {
        let reason = "a budget of 0 allows no new version: write at least 1";
        obstacles.push(("budget", reason.to_owned()));
    }

    obstacles.extend(find_expiry_before_label(catalogue, &learning.flow));

    // The checks need to know which object a job replaces, and that it has a backtest, but no values.
    let is_alias = catalogue.find(ObjectKind::Alias, &learning.learning).is_some();
    let kind = if is_alias { "alias" } else { "model" };
    let rates = json!({ "review_rate": 0, "decline_rate": 0 });
    let mut value = learning.rollout_value(&learning.learning);
    value["changes"] = json!([{ "kind": kind, "name": learning.learning, "body": {} }]);
    value["predicted"] = json!({ "champion": rates, "challenger": rates });
    let rollout = RolloutDefinition::from_text(value.to_string().as_bytes()).ok()?;

    if let Err(fault) = check_plan(catalogue, &rollout) {
        obstacles.push(("rollout", format!("`{}`: {}", fault.path, fault.message)));
    }
    obstacles.extend(check_traffic(core, &rollout).map(|reason| ("rollout.steps", reason)));
    Some(obstacles)
}

/// Compares the steps with this node's recent traffic, as if every member had as much.
fn check_traffic(core: &RuntimeCore, rollout: &RolloutDefinition) -> Option<String> {
    let flow = rollout.flow.as_deref().filter(|_| rollout.experiment.is_none())?;
    let now = clock::now();
    let subject = Subject::Flow(flow.into());
    let query = Query::new(subject, ReportScope::default(), core.monitor.settings(), now);

    let daily = core.monitor.summary(&query, None)?.daily_requests(now)?;
    let members = core.placement().members().len().max(1);
    find_unreachable_step(rollout, daily * members as f64)
}
