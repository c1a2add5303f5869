//! The work of the leader's learning duty, as far as it follows from the catalogue.
//!
//! Finished jobs, their rollouts and old versions pile up for years. The duty reads them when they
//! change, and looks only at this agenda every second.

use verdict_config::definition::{LearningDefinition, LearningJob};
use verdict_config::model::ModelObject;
use verdict_config::{ObjectKind, TimestampMs};

use super::{
    champion, next_start, next_step, plan_clean_up, read_definitions, read_jobs, read_validation,
};
use crate::catalogue::Catalogue;
use crate::rollouts::Stamp;

/// The kinds on which an agenda and the automatic start of a job depend.
const KINDS: [ObjectKind; 10] = [
    ObjectKind::Alias,
    ObjectKind::Automation,
    ObjectKind::Flow,
    ObjectKind::Label,
    ObjectKind::Learning,
    ObjectKind::LearningJob,
    ObjectKind::Lineage,
    ObjectKind::Model,
    ObjectKind::Rollout,
    ObjectKind::RolloutState,
];

/// The jobs and the learning objects of a catalogue.
#[derive(Debug, Default)]
pub struct Agenda {
    stamp: Stamp,
    /// The learning objects whose model exists.
    pub models: Vec<LearningModel>,
    /// All jobs, newest first.
    pub jobs: Vec<LearningJob>,
    /// The jobs that can take a step, oldest first.
    pub open_jobs: Vec<LearningJob>,
    /// Whether [`plan_clean_up`] has a job to delete.
    pub has_old_job: bool,
}

/// A model with a learning object.
#[derive(Debug)]
pub struct LearningModel {
    /// The learning object.
    pub definition: LearningDefinition,
    /// The name of the model that serves.
    pub champion: String,
    /// The time from which the schedule wants a job.
    pub next_start: Option<TimestampMs>,
}

impl Agenda {
    /// Parses all jobs and their rollouts.
    #[must_use]
    pub fn read(catalogue: &Catalogue) -> Self {
        let jobs = read_jobs(catalogue);

        // A finished job only follows its rollout, so the time does not decide whether it has a step.
        let is_open = |job: &&LearningJob| {
            !job.phase.is_terminal() || next_step(catalogue, &jobs, job, catalogue.at()).is_some()
        };
        let models = read_definitions(catalogue).filter_map(|definition| {
            let (champion, _) = champion(catalogue, &definition.learning)?;
            let next_start = next_start(catalogue, &jobs, &definition).map(|next| next.at);
            Some(LearningModel { definition, champion, next_start })
        });

        Self {
            stamp: Stamp::of(catalogue, &KINDS),
            models: models.collect(),
            open_jobs: jobs.iter().rev().filter(is_open).cloned().collect(),
            has_old_job: !plan_clean_up(catalogue, &jobs).is_empty(),
            jobs,
        }
    }

    /// Returns whether the agenda still holds for a catalogue. It parses nothing.
    #[must_use]
    pub fn is_current(&self, catalogue: &Catalogue) -> bool {
        self.stamp == Stamp::of(catalogue, &KINDS)
    }
}

/// The end of a model's validation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidationEnd {
    /// The model's name.
    pub model: String,
    /// The time from which the validation is overdue.
    pub until: TimestampMs,
}

/// Returns the validations of the models that an object refers to. It parses no other model.
#[must_use]
pub fn validations_in_use(catalogue: &Catalogue) -> Vec<ValidationEnd> {
    let models = catalogue.of_kind(ObjectKind::Model);
    let in_use = models.filter(|object| catalogue.referrers_of(&object.id).next().is_some());

    let ends = in_use.filter_map(|object| {
        let model: ModelObject = object.parse().ok()?;
        let until = read_validation(catalogue, &model.content_hash)?.until;
        Some(ValidationEnd { model: object.id.name.to_string(), until })
    });
    ends.collect()
}
