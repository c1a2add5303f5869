//! The finding `harm_proven`. Unlike other findings, it needs the results of all members.

use std::sync::Arc;

use verdict_actors::RuntimeError;
use verdict_compiler::acceptance::refuse_harms;
use verdict_compiler::{CheckReport, ObjectFinding};
use verdict_config::definition::{ExperimentDefinition, ExperimentState};
use verdict_config::{FromText, ObjectId, ObjectKind};
use verdict_consensus::experiments::find_experiment;
use verdict_consensus::{Catalogue, Change, ChangeSet};
use verdict_experiment_runs::results::GatheredRun;

use super::Services;
use super::problem::HandlerResult;
use super::runtime_errors::problem_of;

/// Rejects a change with the finding `harm_proven`, unless its reason accepts that.
pub(super) fn require_accepted_harm(id: ObjectId, message: String, why: &str) -> HandlerResult<()> {
    let finding = ObjectFinding::new(id, "harm_proven", String::new(), message);
    let faults = refuse_harms(&[finding], why);
    if faults.is_empty() {
        return Ok(());
    }
    let report = CheckReport { faults, ..CheckReport::default() };
    Err(problem_of(&RuntimeError::Check(Box::new(report))))
}

/// Rejects a planned change set that ships an arm whose guardrail has proven harm.
pub(super) async fn refuse_harmful_arms(
    services: &Services,
    catalogue: &Catalogue,
    set: &ChangeSet,
) -> HandlerResult<()> {
    let Some(features) = &services.features else { return Ok(()) };
    for change in &set.changes {
        let Some(arm) = find_shipped_arm(catalogue, change) else { continue };
        // A retry gets the response of its first attempt.
        if !catalogue.changes_of_request(&set.request_id).is_empty() {
            return Ok(());
        }

        let key = &change.name;
        let design = services.runtime.serving().experiments.designs.get(key).map(Arc::clone);
        let Some((design, id)) = design.zip(change.object().ok()) else { continue };
        let evaluate = |run: GatheredRun| run.result();
        let result = features.experiments.evaluate_run(&services.runtime, design, evaluate).await?;
        let Some(guardrail) = result.failed_guardrail(&arm) else { continue };

        let message = format!(
            "the arm {arm} does harm, as the guardrail {} has proven: ship another arm, or end the \
             test with `verdict admin experiment stop {key}`",
            guardrail.metric
        );
        require_accepted_harm(id, message, &set.why)?;
    }
    Ok(())
}

/// Returns the arm that a change ships. A later edit of a shipped experiment ships nothing.
fn find_shipped_arm(catalogue: &Catalogue, change: &Change) -> Option<String> {
    let text = change.body.as_deref().filter(|_| change.kind == ObjectKind::Experiment)?;
    let after = ExperimentDefinition::from_text(text).ok()?;
    let before = find_experiment(catalogue, &change.name)?;

    let ships = after.state == ExperimentState::Shipped && before.state != after.state;
    after.shipped_arm.filter(|_| ships)
}
