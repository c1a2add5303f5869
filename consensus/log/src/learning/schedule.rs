//! The date of a model's next job.
//!
//! It follows from the stored jobs alone. So it outlasts promotions, rejections and changes of the
//! leader, and the budget of the triggers does not apply to it.

use verdict_config::definition::{
    FlowDefinition, JobPhase, LABEL_PACE_CHECK, LEARNING_AUTHOR, LabelDefinition,
    LearningDefinition, LearningJob, Schedule, TriggerKind,
};
use verdict_config::time::{DAY_MS, DurationMs};
use verdict_config::{ObjectKind, TimestampMs};

use super::{find, find_value};
use crate::catalogue::Catalogue;

/// The longest automatic interval before a job has measured the labels, in days.
const FIRST_INTERVAL_DAYS_MAX: i64 = 7;
/// Right after a loss, so many jobs run in one interval.
const JOBS_AFTER_LOSS: i64 = 3;
/// The shortest time until a held job checks its data again.
const RECHECK_MS_MIN: i64 = 5_000;

/// The next job that needs no trigger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextStart {
    /// The earliest time. A live job, the freeze and the daily budget can delay the job.
    pub at: TimestampMs,
    /// The cause, for people.
    pub reason: String,
}

impl NextStart {
    fn after(since: TimestampMs, wait_ms: i64, reason: String) -> Self {
        Self { at: TimestampMs(since.0.saturating_add(wait_ms)), reason }
    }
}

/// Returns the next job by the schedule, or the next check of a job that bad data holds. `jobs` has
/// the newest first.
#[must_use]
pub fn next_start(
    catalogue: &Catalogue,
    jobs: &[LearningJob],
    definition: &LearningDefinition,
) -> Option<NextStart> {
    if definition.paused == Some(true) {
        return None;
    }

    let model = &definition.learning;
    let is_own = |job: &&LearningJob| job.definition.learning == *model && job.rebuild.is_none();
    let own: Vec<&LearningJob> = jobs.iter().filter(is_own).collect();
    let maturity_ms = maturity_ms(catalogue, &definition.flow).unwrap_or(DAY_MS);

    if let Some(held) = held_for_bad_data(jobs, model) {
        // Each check builds a set, so short waits grow.
        let growth = i64::from(held.attempt.max(1)).saturating_pow(2);
        let wait_ms = maturity_ms.max(RECHECK_MS_MIN).saturating_mul(growth).min(DAY_MS);
        let reason = "the held job checks its data again".to_owned();
        return Some(NextStart::after(held.as_of, wait_ms, reason));
    }

    let interval_ms = match definition.schedule {
        Some(Schedule::Every(interval)) => interval.0,
        Some(Schedule::Auto) | None => automatic_interval_ms(&own, maturity_ms),
    };
    let routine = format!("schedule: a job is due every {}", DurationMs(interval_ms));

    let Some(last) = own.first() else {
        // The champion's own rows may have ended long ago, and only a job measures the labels.
        let (wait_ms, reason) = match definition.schedule? {
            Schedule::Auto => (DAY_MS, "schedule: the first job is due".to_owned()),
            Schedule::Every(_) => (interval_ms, routine),
        };
        let object = find(catalogue, ObjectKind::Learning, model)?;
        return Some(match catalogue.history.of_object_after(&object.id, 0).next() {
            Some(written) => NextStart::after(written.head.at, wait_ms, reason),
            None => NextStart::after(catalogue.at(), 0, reason),
        });
    };

    // The first job of a loss has few of its labels. Further jobs follow at growing distances.
    if let Some(first) = own.iter().find(|job| is_caused_by_loss(job)) {
        let elapsed_ms = last.as_of.0.saturating_sub(first.as_of.0);
        let wait_ms = (elapsed_ms / 2).max(interval_ms / JOBS_AFTER_LOSS).max(DAY_MS);
        let follows = match definition.schedule {
            Some(_) => wait_ms < interval_ms,
            None => last.phase == JobPhase::Rejected && elapsed_ms < maturity_ms,
        };
        if follows {
            let reason = format!("follow-up: labels have grown since the loss of {}", first.as_of);
            return Some(NextStart::after(last.as_of, wait_ms, reason));
        }
    }

    definition.schedule?;
    let failures = own.iter().take_while(|job| job.phase == JobPhase::Failed).count();
    if failures == 1 && interval_ms > DAY_MS {
        let reason = format!("follow-up: {} has failed", last.id());
        return Some(NextStart::after(last.as_of, DAY_MS, reason));
    }
    Some(NextStart::after(last.as_of, interval_ms, routine))
}

/// Returns the job of a model that waits for the repair of an input or a label feed.
pub(super) fn held_for_bad_data<'a>(
    jobs: &'a [LearningJob],
    model: &str,
) -> Option<&'a LearningJob> {
    let mut own = jobs.iter().filter(|job| job.definition.learning == model);
    own.find(|job| job.phase == JobPhase::Held && job.bad_data().is_some())
}

fn maturity_ms(catalogue: &Catalogue, flow: &str) -> Option<i64> {
    let flow: FlowDefinition = find_value(catalogue, ObjectKind::Flow, flow)?;
    let label: LabelDefinition = find_value(catalogue, ObjectKind::Label, &flow.label?)?;
    Some(label.mature_after.0)
}

/// Returns the interval that a job has measured, or else half the time in which labels mature.
fn automatic_interval_ms(jobs: &[&LearningJob], maturity_ms: i64) -> i64 {
    let measured = jobs.iter().find_map(|job| job.check(LABEL_PACE_CHECK)?.value);
    let guessed = (maturity_ms / DAY_MS / 2).min(FIRST_INTERVAL_DAYS_MAX);
    measured.map_or(guessed, |days| days as i64).max(1).saturating_mul(DAY_MS)
}

/// The text of a trigger record begins with its loss, if it has one.
fn is_caused_by_loss(job: &LearningJob) -> bool {
    let losses = [TriggerKind::Performance, TriggerKind::DriftWithLoss];
    job.started_by == LEARNING_AUTHOR
        && losses.iter().any(|loss| job.cause.starts_with(loss.as_str()))
}
