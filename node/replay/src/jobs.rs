//! The learning jobs of a replay: the steps of the leader's duty, and the work of the node that trains.

use std::sync::Arc;

use verdict_actors::learning::plan_query;
use verdict_automation::learning::{attempt, triggers};
use verdict_compiler::check_rollouts;
use verdict_config::definition::{
    JobPhase, JobResult, LEARNING_AUTHOR, LearningDefinition, LearningJob,
};
use verdict_config::model::ModelObject;
use verdict_config::{Fault, ObjectKind};
use verdict_consensus::learning::{
    Step, champion, next_start, next_step, plan_clean_up, plan_result, read_jobs,
};
use verdict_consensus::{Change, rollouts};
use verdict_learning::learn;
use verdict_learning::set::TrainingSet;
use verdict_monitoring::report::Retraining;
use verdict_training::TrainHost;

use crate::cluster::Cluster;
use crate::models::Models;
use crate::report::{Event, LoopReport};
use crate::sets::Sets;

pub(crate) struct Jobs<'a> {
    pub sets: Sets,
    pub models: Models<'a>,
    definition: LearningDefinition,
    host: &'a mut dyn TrainHost,
    /// The jobs in the catalogue, newest first.
    jobs: Vec<LearningJob>,
    /// The revision at the last round.
    revision: u64,
}

impl<'a> Jobs<'a> {
    pub fn new(
        definition: LearningDefinition,
        sets: Sets,
        models: Models<'a>,
        host: &'a mut dyn TrainHost,
    ) -> Self {
        Self { sets, models, definition, host, jobs: Vec::new(), revision: 0 }
    }

    /// Returns the name of the model or alias that learns.
    pub fn model(&self) -> &str {
        &self.definition.learning
    }

    /// Takes the next step of each job, and starts one that is due.
    pub fn control(
        &mut self,
        cluster: &mut Cluster,
        retraining: Option<&Retraining>,
        report: &mut LoopReport,
    ) -> Result<(), Fault> {
        let revision = self.revision;
        self.revision = cluster.catalogue.revision();

        // A job that has ended only follows its rollout.
        let can_move = |job: &&LearningJob| {
            let state = cluster.catalogue.find(ObjectKind::RolloutState, &job.id());
            !job.phase.is_terminal() || state.is_some_and(|state| state.revision > revision)
        };
        let moving: Vec<_> = self.jobs.iter().rev().filter(can_move).cloned().collect();
        for job in &moving {
            match next_step(&cluster.catalogue, &self.jobs, job, cluster.now) {
                Some(step) => self.follow(cluster, job, &step, report)?,
                None if job.phase == JobPhase::Queued => self.run(cluster, job, report)?,
                None => {}
            }
        }

        let catalogue = &cluster.catalogue;
        if let Some(job) =
            triggers::due_job(catalogue, &self.jobs, &self.definition, retraining, cluster.now)
        {
            self.clean_up(cluster)?;
            report.jobs += u64::from(self.jobs.iter().all(|known| known.number != job.number));
            report.add_event(event_of(&job));
            self.commit(cluster, &Step::to(job))?;
        }
        Ok(())
    }

    /// Takes a step that follows from the catalogue.
    fn follow(
        &mut self,
        cluster: &mut Cluster,
        job: &LearningJob,
        step: &Step,
        report: &mut LoopReport,
    ) -> Result<(), Fault> {
        let next = self.take(cluster, job, step)?;
        report.promotions += u64::from(job.promoted_at.is_none() && next.promoted_at.is_some());
        report.rollbacks += u64::from(next.phase == JobPhase::RolledBack);

        // The rollout's own events say the same.
        if !matches!(next.phase, JobPhase::RollingOut | JobPhase::Promoted | JobPhase::RolledBack) {
            report.add_event(event_of(&next));
        }
        Ok(())
    }

    /// Commits a step, and returns the job. As on a node, a step that the catalogue refuses fails it.
    fn take(
        &mut self,
        cluster: &mut Cluster,
        job: &LearningJob,
        step: &Step,
    ) -> Result<LearningJob, Fault> {
        let before = cluster.catalogue.clone();
        let committed = self.commit(cluster, step).and_then(|()| self.test_rollouts(cluster, step));
        let Err(fault) = committed else { return Ok(step.job.clone()) };

        cluster.catalogue = before;
        let reason = format!("the step to {} is refused: {}", step.job.phase, fault.message);
        let failure = Step::to(job.moved(JobPhase::Failed, reason, cluster.now));
        self.commit(cluster, &failure)?;
        Ok(failure.job)
    }

    fn commit(&mut self, cluster: &mut Cluster, step: &Step) -> Result<(), Fault> {
        cluster.commit(step.changes(&cluster.catalogue), LEARNING_AUTHOR)?;
        self.jobs = read_jobs(&cluster.catalogue);
        Ok(())
    }

    /// Runs the tests of the flow and its rules with the challenger of a new rollout.
    fn test_rollouts(&self, cluster: &Cluster, step: &Step) -> Result<(), Fault> {
        let puts = step.others.iter().filter(|change| change.kind == ObjectKind::Rollout);
        let ids: Vec<_> = puts.flat_map(Change::object).collect();
        if ids.is_empty() {
            return Ok(());
        }

        let state = cluster.compile()?;
        let first = check_rollouts(&state, &ids, &self.models).into_iter().next();
        first.map_or(Ok(()), |found| Err(found.fault))
    }

    /// Does the work of a queued job, and stores its result.
    fn run(
        &mut self,
        cluster: &mut Cluster,
        job: &LearningJob,
        report: &mut LoopReport,
    ) -> Result<(), Fault> {
        let mut job = job.moved(JobPhase::Running, "the replay trains", cluster.now);
        job.attempt = job.attempt.saturating_add(1);
        job.result = None;

        let step = self.work(cluster, &job)?;
        let mut event = event_of(&self.take(cluster, &job, &step)?);
        if let Some(JobResult { report, manifest, .. }) = step.job.result {
            event.gates = [report.checks, report.gates].concat();
            event.notes.push(format!("The set has {} rows with a label.", manifest.rows));
            event.notes.extend(report.notes);
        }
        report.add_event(event);
        Ok(())
    }

    fn work(&mut self, cluster: &Cluster, job: &LearningJob) -> Result<Step, Fault> {
        let stop = |phase, reason: String| Ok(Step::to(job.moved(phase, reason, cluster.now)));
        let Some((name, parent)) = champion(&cluster.catalogue, self.model()) else {
            return stop(JobPhase::Failed, "the champion is gone".to_owned());
        };

        let query =
            match plan_query(&cluster.catalogue, &job.definition, &parent.manifest, job.as_of) {
                Ok(query) if self.sets.fit(&query) => query,
                Ok(_) => {
                    return stop(
                        JobPhase::Failed,
                        "the replay lacks the champion's columns".into(),
                    );
                }
                Err(error) => return stop(JobPhase::Failed, error.0),
            };
        let set = self.sets.build(query)?;
        if let Some(reason) = attempt::refusal(job, &set) {
            return stop(JobPhase::Rejected, reason);
        }

        self.train(cluster, job, &name, set).or_else(|reason| stop(JobPhase::Failed, reason))
    }

    fn train(
        &mut self,
        cluster: &Cluster,
        job: &LearningJob,
        champion_name: &str,
        set: TrainingSet,
    ) -> Result<Step, String> {
        let champion = self.models.find(champion_name, &job.parent)?;
        let task = attempt::task(&cluster.catalogue, job, &set.manifest.query);
        let learned = learn(&task, &champion, &set, &mut *self.host);
        let learned = learned.map_err(|error| format!("{} {error}", error.code()))?;

        let mut challenger = None;
        if let Some(model) = learned.model {
            let object = ModelObject::describe(&model.to_files())?;
            self.models.trained.insert(object.content_hash.clone(), Arc::new(model));
            challenger = Some(object);
        }

        let result = JobResult {
            manifest: set.manifest,
            method: learned.method,
            program: env!("CARGO_PKG_VERSION").to_owned(),
            report: learned.report,
            suspicions: learned.suspicions,
            content_hash: challenger.as_ref().map(|object| object.content_hash.clone()),
        };
        Ok(plan_result(&cluster.catalogue, job, result, challenger.as_ref(), cluster.now))
    }

    /// Deletes an old job, and unloads the challengers that can no longer serve.
    fn clean_up(&mut self, cluster: &mut Cluster) -> Result<(), Fault> {
        let catalogue = &cluster.catalogue;
        let is_live = |job: &&LearningJob| {
            let rollout = rollouts::read(catalogue, &job.id());
            !job.phase.is_terminal()
                || rollout.is_some_and(|rollout| rollout.live_state().is_some())
        };

        let serving = champion(catalogue, self.model()).map(|(_, model)| model.content_hash);
        let mut needed = Vec::from_iter(serving);
        for job in self.jobs.iter().filter(is_live) {
            needed.push(job.parent.clone());
            needed.extend(job.result.as_ref().and_then(|result| result.content_hash.clone()));
        }
        self.models.trained.retain(|hash, _| needed.contains(hash));

        let deletions = plan_clean_up(catalogue, &self.jobs);
        if deletions.is_empty() { Ok(()) } else { cluster.commit(deletions, LEARNING_AUTHOR) }
    }

    /// Says what the loop would do next, or why it has done nothing.
    pub fn describe_end(&self, cluster: &Cluster) -> Option<String> {
        if let Some(next) = next_start(&cluster.catalogue, &self.jobs, &self.definition) {
            return Some(format!("The next job is due at {} ({}).", next.at, next.reason));
        }

        let note = "No trigger has started a job, and the learning object has no schedule: add \
                    `schedule: auto` to retrain regularly.";
        (self.jobs.is_empty() && self.definition.schedule.is_none()).then(|| note.to_owned())
    }
}

fn event_of(job: &LearningJob) -> Event {
    Event::new(job.last.at, "job", &job.id(), &job.phase.to_string(), &job.last.reason)
}
