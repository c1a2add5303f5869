//! The steps of a job that follow from the catalogue alone, and the deletion of old jobs.

use serde_json::{Value as Json, json};
use verdict_config::definition::{
    DecisionComparison, DecisionMeasures, FlowDefinition, JOBS_PER_DAY_MAX, JobPhase,
    LearningDefinition, LearningJob, Quarantine, RolloutDefinition, RolloutPhase,
};
use verdict_config::{ObjectKind, TimestampMs};

use super::{awaits_rollout, champion, find, find_value, put, put_job, read_lineage, used_today};
use crate::catalogue::Catalogue;
use crate::command::Change;
use crate::rollouts;

/// The jobs of one model that stay. They cover a day, so the budgets can count them.
const JOBS_KEPT: usize = JOBS_PER_DAY_MAX as usize + 16;

/// A change of a job, with the objects that change in the same entry.
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// The next state.
    pub job: LearningJob,
    /// The other changes.
    pub others: Vec<Change>,
}

impl Step {
    /// Creates a step that changes only the job.
    #[must_use]
    pub const fn to(job: LearningJob) -> Self {
        Self { job, others: Vec::new() }
    }

    /// Returns the changes. They expect the revisions of the catalogue that the step was planned on.
    #[must_use]
    pub fn changes(&self, catalogue: &Catalogue) -> Vec<Change> {
        [put_job(catalogue, &self.job)].into_iter().chain(self.others.iter().cloned()).collect()
    }
}

/// Returns the next step of a job, unless it depends on a node or a person.
#[must_use]
pub fn next_step(
    catalogue: &Catalogue,
    jobs: &[LearningJob],
    job: &LearningJob,
    now: TimestampMs,
) -> Option<Step> {
    if matches!(job.phase, JobPhase::RollingOut | JobPhase::Promoted | JobPhase::RolledBack) {
        return follow_rollout(catalogue, job, now).map(Step::to);
    }
    if job.phase.is_terminal() {
        return None;
    }
    if let Some((phase, reason)) = find_end(catalogue, job) {
        return Some(Step::to(job.moved(phase, reason, now)));
    }
    (job.phase == JobPhase::Passed).then(|| begin_rollout(catalogue, jobs, job, now))?
}

/// Returns why a job without a rollout cannot go on.
fn find_end(catalogue: &Catalogue, job: &LearningJob) -> Option<(JobPhase, String)> {
    let model = &job.definition.learning;
    if find(catalogue, ObjectKind::Learning, model).is_none() {
        return Some((JobPhase::Cancelled, format!("learning/{model} was deleted")));
    }
    let present = champion(catalogue, model).map(|(_, it)| it.content_hash);
    if job.rebuild.is_none() && present.as_ref() != Some(&job.parent) {
        return Some((JobPhase::Cancelled, format!("another version serves as {model} now")));
    }
    let result = job.result.as_ref().filter(|_| awaits_rollout(job.phase))?;
    let challenger = champion(catalogue, &job.id()).map(|(_, it)| it.content_hash);
    if challenger != result.content_hash {
        return Some((JobPhase::Cancelled, format!("model/{} was changed or deleted", job.id())));
    }
    if result.report.comparison.iter().any(|tested| would_undo_levels(catalogue, job, tested)) {
        let reason = "the flow's thresholds were changed after the backtest: start a new job";
        return Some((JobPhase::Cancelled, reason.to_owned()));
    }
    let is_new =
        |it: &Quarantine| it.since <= job.as_of && !result.manifest.query.quarantines.contains(it);
    let mut quarantines = catalogue.of_kind(ObjectKind::Quarantine);
    let newer = quarantines.find(|object| object.parse().is_ok_and(|it| is_new(&it)))?;
    let reason = format!("{} came after the training: start a new job", newer.id);
    Some((JobPhase::Rejected, reason))
}

/// Returns whether the promotion would overwrite thresholds that a person has set since the backtest.
fn would_undo_levels(
    catalogue: &Catalogue,
    job: &LearningJob,
    tested: &DecisionComparison,
) -> bool {
    let flow = find_value::<FlowDefinition>(catalogue, ObjectKind::Flow, &job.definition.flow);
    let present = flow.and_then(|flow| flow.score.levels.probabilities());
    tested.moves_thresholds && present != Some(tested.champion.thresholds)
}

fn begin_rollout(
    catalogue: &Catalogue,
    jobs: &[LearningJob],
    job: &LearningJob,
    now: TimestampMs,
) -> Option<Step> {
    let (id, model) = (job.id(), &job.definition.learning);
    let wait = |reason: String| {
        (job.last.reason != reason).then(|| Step::to(job.moved(JobPhase::Passed, reason, now)))
    };
    // A releaser may raise the budget for a job that waits.
    let present: LearningDefinition = find_value(catalogue, ObjectKind::Learning, model)?;
    if super::is_paused(catalogue, model) {
        return wait(format!("the learning of {model} is paused"));
    }
    let budget = present.budget.promotions_per_day;
    if used_today(jobs, model, now).1 >= budget {
        return wait(format!("the budget of {budget} promotions a day is used up"));
    }
    if find(catalogue, ObjectKind::Rollout, &id).is_some() {
        return wait(format!("another rollout has the key {id}: delete it"));
    }
    let mut value = job.definition.rollout_value(&id);
    value["description"] = format!("The challenger of the learning job {id}.").into();
    if find(catalogue, ObjectKind::Alias, model).is_some() {
        value["aliases"] = json!({ model: id });
    } else {
        let (_, mut challenger) = champion(catalogue, &id)?;
        let (_, parent) = champion(catalogue, model)?;
        (challenger.owner, challenger.purpose) = (parent.owner, parent.purpose);
        challenger.review_by = parent.review_by;
        value["changes"] = json!([{ "kind": "model", "name": model, "body": challenger }]);
    }
    if let Some(comparison) =
        job.result.as_ref().and_then(|result| result.report.comparison.as_ref())
    {
        add_backtest(&mut value, comparison);
    }
    let rollout: RolloutDefinition = serde_json::from_value(value.clone()).ok()?;
    if let Some(fault) = rollouts::find_rival(catalogue, &rollout) {
        return wait(fault.message);
    }
    Some(Step {
        job: job.moved(JobPhase::RollingOut, format!("the rollout {id} has the challenger"), now),
        others: vec![put(catalogue, ObjectKind::Rollout, &id, &value)],
    })
}

/// Gives a rollout the thresholds that were tested with its model, and the rates to expect.
fn add_backtest(rollout: &mut Json, comparison: &DecisionComparison) {
    if comparison.moves_thresholds {
        let [medium, high, critical] = comparison.challenger.thresholds;
        rollout["levels"] = json!({ "medium": medium, "high": high, "critical": critical });
    }

    let rates = |side: &DecisionMeasures| {
        json!({
            "review_rate": (side.challenge_rate + side.review_rate).min(1.0),
            "decline_rate": side.decline_rate.min(1.0),
        })
    };
    rollout["predicted"] = json!({ "champion": rates(&comparison.champion), "challenger": rates(&comparison.challenger) });
}

/// Returns the job as its rollout has left it. A person can abort a completed rollout, or start a
/// withdrawn one again, so a job follows also after its end.
fn follow_rollout(
    catalogue: &Catalogue,
    job: &LearningJob,
    now: TimestampMs,
) -> Option<LearningJob> {
    let is_live = job.phase == JobPhase::RollingOut;
    let Some(rollout) = rollouts::read(catalogue, &job.id()) else {
        let phase =
            if job.promoted_at.is_some() { JobPhase::Promoted } else { JobPhase::Cancelled };
        return is_live.then(|| job.moved(phase, "a person has deleted the rollout", now));
    };
    let state = rollout.state?;
    let promoted_at = job.promoted_at.or(state.phase.is_promoted().then_some(now));
    let phase = match state.phase {
        RolloutPhase::Completed => JobPhase::Promoted,
        // The watch can last for months, and must not keep the next job from starting.
        RolloutPhase::Champion if state.yields() => JobPhase::Promoted,
        RolloutPhase::RolledBack => JobPhase::RolledBack,
        RolloutPhase::Failed if is_live && promoted_at.is_some() => JobPhase::Promoted,
        RolloutPhase::Failed if is_live => JobPhase::Failed,
        _ => job.phase,
    };
    let reason = format!("the rollout is in the phase {}: {}", state.phase, state.last.reason);
    ((phase, promoted_at) != (job.phase, job.promoted_at))
        .then(|| LearningJob { promoted_at, ..job.moved(phase, reason, now) })
}

/// Returns the deletion of the oldest job of a model with too many, or nothing. Its rollout goes with
/// it. Its challenger and the lineage stay if that version has ever decided, or is in use.
#[must_use]
pub fn plan_clean_up(catalogue: &Catalogue, jobs: &[LearningJob]) -> Vec<Change> {
    let is_old = |job: &&LearningJob| {
        let own = jobs.iter().filter(|it| it.definition.learning == job.definition.learning);
        job.phase.is_terminal()
            && own.filter(|it| it.number > job.number).count() >= JOBS_KEPT
            && rollouts::read(catalogue, &job.id()).is_none_or(|it| it.live_state().is_none())
    };
    let Some(job) = jobs.iter().rfind(is_old) else { return Vec::new() };
    let id = job.id();
    let mut doomed = vec![(ObjectKind::LearningJob, id.clone())];
    let has_decided = matches!(job.phase, JobPhase::Promoted | JobPhase::RolledBack);
    if has_decided || job.phase == JobPhase::Failed {
        let kinds = [ObjectKind::Rollout, ObjectKind::RolloutState, ObjectKind::RolloutUndo];
        doomed.extend(kinds.map(|kind| (kind, id.clone())));
    }
    let hash = job.result.as_ref().and_then(|it| it.content_hash.clone());
    let is_own = |hash: &String| {
        read_lineage(catalogue, hash).is_some_and(|it| it.number == job.number)
            && champion(catalogue, &id).is_some_and(|(_, it)| it.content_hash == *hash)
    };
    let is_free = find(catalogue, ObjectKind::Model, &id)
        .is_some_and(|model| catalogue.referrers_of(&model.id).next().is_none());
    if let Some(hash) = hash.filter(|hash| !has_decided && is_free && is_own(hash)) {
        doomed
            .extend([ObjectKind::Lineage, ObjectKind::Validation].map(|kind| (kind, hash.clone())));
        doomed.push((ObjectKind::Model, id));
    }
    let delete = |(kind, name): (ObjectKind, String)| {
        Some(Change::delete(kind, &name).expecting(find(catalogue, kind, &name)?.revision))
    };
    doomed.into_iter().filter_map(delete).collect()
}
