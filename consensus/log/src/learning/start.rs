//! The start of a job: by a person, by a trigger, by the schedule, or after an erasure.

use verdict_config::definition::{
    FlowDefinition, JobAction, JobEntry, JobPhase, LEARNING_AUTHOR, LearningDefinition,
    LearningJob, LearningMethod, TriggerKind,
};
use verdict_config::{Code, Fault, FromText, ObjectId, ObjectKind, TimestampMs};

use super::schedule::{held_for_bad_data, next_start};
use super::versions::last_number;
use super::{
    champion, find, find_value, model_with_hash, read_jobs, read_lineage, read_lineages,
    resolve_version, state_fault, used_today,
};
use crate::catalogue::Catalogue;
use crate::digest::PartsHasher;
use crate::rollouts::is_frozen;

/// The most ancestors of a version that are examined.
const ANCESTORS_MAX: usize = 4_096;
/// The rise of the Brier score that is accepted to get rid of erased rows. Such a challenger need not
/// be better than its champion.
const ERASURE_LOSS_MAX: f64 = 0.01;

/// A record of a model's retraining triggers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cause {
    /// The time of the record.
    pub at: TimestampMs,
    /// The content hash of the version that it judged.
    pub content_hash: String,
    /// The triggers that fired.
    pub triggers: Vec<TriggerKind>,
    /// Their reasons, for people.
    pub text: String,
}

/// Returns the first state of a job for a model or an alias. A job that bad data holds begins again.
pub(super) fn start(
    catalogue: &Catalogue,
    model: &str,
    entry: JobEntry,
) -> Result<LearningJob, Fault> {
    match held_for_bad_data(&read_jobs(catalogue), model).filter(|_| !is_frozen(catalogue)) {
        Some(held) => Ok(check_again(catalogue, held, entry)),
        None => start_new(catalogue, model, entry),
    }
}

/// Queues a held job with a newer set. It keeps its result meanwhile, so that its alert lasts.
fn check_again(catalogue: &Catalogue, held: &LearningJob, last: JobEntry) -> LearningJob {
    let mut job = LearningJob { phase: JobPhase::Queued, as_of: last.at, last, ..held.clone() };

    // A hold can last weeks. Only a job after an erasure has a definition of its own.
    let object = find(catalogue, ObjectKind::Learning, &held.definition.learning);
    if let Some(object) = object.filter(|_| held.erased_rows.is_none())
        && let Ok(definition) = object.parse()
    {
        job.definition = definition;
        job.defined_by = find_author(catalogue, &object.id);
    }
    job
}

/// Returns who has last edited a learning object. A pause approves no challenger, so it is no edit.
fn find_author(catalogue: &Catalogue, id: &ObjectId) -> Option<String> {
    let edits = catalogue.history.of_object_after(id, 0).filter(|entry| {
        let [before, after] = [&entry.before, &entry.after].map(|value| {
            let definition =
                LearningDefinition::from_text(value.as_ref()?.body.as_deref()?).ok()?;
            Some(LearningDefinition { paused: None, ..definition })
        });
        before.is_none() || before != after
    });
    edits.last().map(|entry| entry.head.author.name.clone())
}

fn start_new(catalogue: &Catalogue, model: &str, entry: JobEntry) -> Result<LearningJob, Fault> {
    let absent = || {
        let message =
            format!("there is no learning object {model:?}: put one, or correct the name");
        Fault::new(Code::ObjectNotFound, "model", message)
    };
    let object = find(catalogue, ObjectKind::Learning, model).ok_or_else(absent)?;
    let definition: LearningDefinition = object.parse().map_err(|_| absent())?;
    let (_, parent) = champion(catalogue, model).ok_or_else(absent)?;
    let jobs = read_jobs(catalogue);
    check_room(catalogue, &jobs, &definition, entry.at)?;
    let number = next_number(catalogue, &jobs, model, &parent.manifest.version);
    let mut hasher = PartsHasher::new("verdict learning seed 1");
    hasher.part(parent.content_hash.as_bytes()).number(number);
    let bits = hasher.finish().0.iter().take(8).fold(0, |bits, byte| bits << 8 | u64::from(*byte));
    Ok(LearningJob {
        // Every reader of JSON keeps 53 bits.
        seed: definition.options.seed.unwrap_or(bits >> 11),
        definition,
        defined_by: find_author(catalogue, &object.id),
        cause: entry.reason.clone(),
        started_by: entry.by.clone(),
        as_of: entry.at,
        parent: parent.content_hash,
        number,
        rebuild: None,
        labels_after: None,
        erased_rows: None,
        phase: JobPhase::Queued,
        last: entry,
        node: None,
        attempt: 0,
        released_by: None,
        approved_by: None,
        promoted_at: None,
        result: None,
        log: Vec::new(),
    })
}

/// Returns the first state of a job that builds a version again.
pub(super) fn start_rebuild(
    catalogue: &Catalogue,
    version: &str,
    entry: JobEntry,
) -> Result<LearningJob, Fault> {
    let hash = resolve_version(catalogue, version)?;
    let refuse = |reason: &str| Fault::new(Code::RebuildRefused, "", format!("{version} {reason}"));
    let lineage = read_lineage(catalogue, &hash)
        .ok_or_else(|| refuse("has no manifest of its data, because no job has trained it"))?;
    if lineage.erased_rows > 0 {
        let (gone, all) = (lineage.erased_rows, lineage.manifest.rows);
        return Err(refuse(&format!("has lost {gone} of its {all} rows by erasures")));
    }
    if model_with_hash(catalogue, &lineage.parent).is_none() {
        let parent = &lineage.parent;
        return Err(refuse(&format!("needs its parent {parent:.12}: push that model again")));
    }
    let job = start_new(catalogue, &lineage.definition.learning, entry)?;
    Ok(LearningJob {
        // The limits of today apply, and they change no bit.
        definition: LearningDefinition {
            budget: job.definition.budget.clone(),
            ..lineage.definition
        },
        parent: lineage.parent,
        seed: lineage.seed,
        rebuild: Some(hash),
        released_by: lineage.released_by,
        ..job
    })
}

fn check_room(
    catalogue: &Catalogue,
    jobs: &[LearningJob],
    definition: &LearningDefinition,
    now: TimestampMs,
) -> Result<(), Fault> {
    let model = &definition.learning;
    if is_frozen(catalogue) {
        let message = "all jobs are frozen: end that with `verdict admin freeze --release`";
        return Err(state_fault(message));
    }
    let is_live =
        |job: &&LearningJob| job.definition.learning == *model && !job.phase.is_terminal();
    if let Some(job) = jobs.iter().find(is_live) {
        let (id, phase) = (job.id(), job.phase);
        return Err(state_fault(format!("{model} has the job {id} ({phase}): wait for its end")));
    }
    let budget = definition.budget.jobs_per_day;
    if used_today(jobs, model, now).0 >= budget {
        let message = format!(
            "{model} has used its {budget} jobs of this day: wait, or raise `budget.jobs_per_day`"
        );
        return Err(Fault::new(Code::JobLimit, "", message));
    }
    Ok(())
}

/// Returns a number above all earlier ones, whose name no model and no rollout has.
fn next_number(catalogue: &Catalogue, jobs: &[LearningJob], model: &str, version: &str) -> u64 {
    let of_jobs = jobs.iter().filter(|it| it.definition.learning == model).map(|it| it.number);
    let lineages = read_lineages(catalogue).filter(|(_, it)| it.definition.learning == model);
    // A version such as a date would make long names.
    let own = version.parse::<u64>().ok().filter(|number| *number < 1_000_000).unwrap_or(1);
    let last = of_jobs.chain(lineages.map(|(_, it)| it.number)).fold(own, u64::max);
    let last = last.max(last_number(catalogue, model));
    let is_free = |number: &u64| {
        let id = LearningJob::id_of(model, *number);
        let kinds = [ObjectKind::Model, ObjectKind::Alias, ObjectKind::Rollout];
        kinds.into_iter().all(|kind| find(catalogue, kind, &id).is_none())
    };
    (last.saturating_add(1)..u64::MAX).find(is_free).unwrap_or(u64::MAX)
}

/// Returns the erased rows that a version has learnt from: its own, and those of the ancestors whose
/// weights it continues.
#[must_use]
pub fn erased_rows_behind(catalogue: &Catalogue, hash: &str) -> u64 {
    let chain = std::iter::successors(read_lineage(catalogue, hash), |child| {
        (child.method != LearningMethod::Full).then(|| read_lineage(catalogue, &child.parent))?
    });
    chain.take(ANCESTORS_MAX).map(|it| it.erased_rows).fold(0, u64::saturating_add)
}

/// Returns the job that is due for a learning object, if there is one. Each record of the triggers
/// and each erasure starts one job at most.
///
/// # Errors
/// A job is due, but the freeze, a live job or the budget holds it.
pub fn automatic_start(
    catalogue: &Catalogue,
    jobs: &[LearningJob],
    definition: &LearningDefinition,
    causes: &[Cause],
    now: TimestampMs,
) -> Result<Option<LearningJob>, Fault> {
    let model = &definition.learning;
    if definition.paused == Some(true) {
        return Ok(None);
    }

    let Some((_, parent)) = champion(catalogue, model) else { return Ok(None) };
    let own = jobs.iter().filter(|it| it.definition.learning == *model && it.rebuild.is_none());
    let entry = |reason: String| JobEntry {
        action: JobAction::Start,
        reason,
        by: LEARNING_AUTHOR.to_owned(),
        at: now,
    };

    let scheduled = next_start(catalogue, jobs, definition).filter(|next| next.at <= now);
    let scheduled = scheduled.map(|next| entry(next.reason));
    if held_for_bad_data(jobs, model).is_some() {
        return scheduled.map(|entry| start(catalogue, model, entry)).transpose();
    }

    // A due job can wait for hours, and this check parses no job.
    let start = |entry: JobEntry| {
        check_room(catalogue, jobs, definition, entry.at)?;
        start_new(catalogue, model, entry)
    };

    let flow = find_value::<FlowDefinition>(catalogue, ObjectKind::Flow, &definition.flow);
    let follows_erasures = flow.and_then(|it| it.training).is_some_and(|it| it.retrain_on_erasure);
    let erased =
        if follows_erasures { erased_rows_behind(catalogue, &parent.content_hash) } else { 0 };
    let tried = own.clone().filter(|job| job.parent == parent.content_hash);
    if erased > tried.filter_map(|job| job.erased_rows).max().unwrap_or(0) {
        let reason = format!("erasure: the champion has learnt from {erased} erased rows");
        let mut job = start(entry(reason))?;
        // Every other method keeps what the champion has learnt from these rows.
        job.definition.method = LearningMethod::Full;
        job.definition.gates.gain_min = Some(-ERASURE_LOSS_MAX);
        return Ok(Some(LearningJob { erased_rows: Some(erased), ..job }));
    }
    let last_start = own.clone().map(|job| job.as_of).max();
    let is_wanted =
        |kind: &TriggerKind| definition.triggers.as_ref().is_none_or(|it| it.contains(kind));
    let due = causes.iter().rfind(|cause| {
        cause.content_hash == parent.content_hash
            && last_start.is_none_or(|at| cause.at > at)
            && cause.triggers.iter().any(is_wanted)
    });
    let triggered =
        due.map(|cause| JobEntry { at: now.max(cause.at), ..entry(cause.text.clone()) });
    let Some(first_entry) = triggered.or(scheduled) else { return Ok(None) };

    // A person can also return to an older version without the rollout.
    let is_withdrawn = |job: &&LearningJob| {
        job.parent == parent.content_hash
            && (job.phase == JobPhase::RolledBack || job.promoted_at.is_some())
    };
    let labels_after = own.filter(is_withdrawn).map(|job| job.as_of).max();
    let job = start(first_entry)?;
    Ok(Some(LearningJob { labels_after, ..job }))
}
