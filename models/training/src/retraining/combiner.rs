//! New weights or a new rule for the members of an ensemble.

use verdict_config::model::{ModelManifest, ModelRow};
use verdict_engines::model::ensemble::{Combination, Ensemble, Member};
use verdict_engines::{Model, NeuralError};

use super::finish::score;
use super::rows::{replicate, select};
use super::{Job, LabelledRows};
use crate::trainers::ensemble::weights::ScoredRows;
use crate::trainers::head::advance;
use crate::{EnsembleMethod, TrainHost};

/// The rules that compete in `restack`. Votes give no graded probabilities.
const STACKED: [EnsembleMethod; 3] =
    [EnsembleMethod::WeightedAverage, EnsembleMethod::Pool, EnsembleMethod::Stacking];

/// Resampled rows with the probabilities of each member, row-major.
struct MemberScores<'a> {
    rows: Vec<&'a ModelRow>,
    truth: Vec<u32>,
    members: Vec<Vec<f32>>,
}

impl<'a> MemberScores<'a> {
    /// Scores the rows of a part from the position `first` on.
    fn new(
        members: &[Member],
        part: &'a LabelledRows,
        first: usize,
        host: &mut dyn TrainHost,
    ) -> Result<Self, NeuralError> {
        host.stage("scoring with the members");
        let (rows, positions) = (&part.rows[first..], replicate(&part.weights[first..]));
        let mut probabilities = Vec::new();
        for member in members {
            let cells: Vec<ModelRow> = rows.iter().map(|row| member.project(row)).collect();
            let outputs = score(&member.model, &cells, host)?;
            let aligned = positions.iter().flat_map(|at| member.align(&outputs[*at].scores));
            probabilities.push(aligned.map(|probability| probability as f32).collect());
        }
        Ok(Self {
            rows: positions.iter().map(|at| &rows[*at]).collect(),
            truth: select(&part.labels[first..], &positions),
            members: probabilities,
        })
    }

    fn view(&self, job: &Job<'_>) -> ScoredRows<'_> {
        ScoredRows {
            rows: self.rows.clone(),
            truth: self.truth.clone(),
            labels: job.manifest.labels.len(),
            members: self.members.iter().map(Vec::as_slice).collect(),
        }
    }
}

/// Fits the parameters of the champion's rule again.
pub(super) fn reweight(job: &mut Job<'_>, host: &mut dyn TrainHost) -> Result<Model, NeuralError> {
    let (ensemble, scores) = score_new_rows(job, host)?;
    let combination = refit(&ensemble.combination, &scores.view(job));
    assemble(job, ensemble.members.clone(), combination)
}

/// Fits several rules, and takes the one with the lowest loss on the calibration rows.
pub(super) fn restack(job: &mut Job<'_>, host: &mut dyn TrainHost) -> Result<Model, NeuralError> {
    let (ensemble, scores) = score_new_rows(job, host)?;
    let validation = MemberScores::new(&ensemble.members, job.task.calibration, 0, host)?;
    let (scores, validation) = (scores.view(job), validation.view(job));
    host.stage("fitting the combiner");
    let mut candidates = Vec::new();
    for (done, method) in STACKED.into_iter().enumerate() {
        advance(host, done, STACKED.len())?;
        candidates.extend(scores.fit(method, None));
    }
    if matches!(ensemble.combination, Combination::BestSingle { .. }) {
        candidates.extend(refit(&ensemble.combination, &scores));
    }
    let judged = candidates.into_iter().filter_map(|combination| {
        Some((validation.loss(&validation.combine(&combination)?), combination))
    });
    let best = judged.min_by(|left, right| left.0.total_cmp(&right.0));
    assemble(job, ensemble.members.clone(), best.map(|(_, combination)| combination))
}

/// Joins members that have learnt from the training rows, by a rule of the same kind as `like`.
pub(super) fn join(
    job: &Job<'_>,
    members: Vec<Member>,
    like: &Combination,
    host: &mut dyn TrainHost,
) -> Result<Model, NeuralError> {
    let scores = MemberScores::new(&members, job.task.calibration, 0, host)?;
    assemble(job, members, refit(like, &scores.view(job)))
}

fn score_new_rows<'a>(
    job: &mut Job<'a>,
    host: &mut dyn TrainHost,
) -> Result<(&'a Ensemble, MemberScores<'a>), NeuralError> {
    let task = job.task;
    let ensemble = task.champion.engine_as::<Ensemble>().ok_or_else(|| job.wrong_engine())?;
    let scores = MemberScores::new(&ensemble.members, task.train, task.old_rows, host)?;
    if scores.rows.is_empty() {
        return Err(NeuralError::training("all training rows are old ones: wait for more labels"));
    }
    if task.old_rows > 0 {
        job.notes.push(format!(
            "the {} replayed rows are not used, because the members may have learnt them",
            task.old_rows
        ));
    }
    Ok((ensemble, scores))
}

/// Fits a rule of the same kind. A plain mean has no weights, so it becomes a weighted one.
fn refit(like: &Combination, scores: &ScoredRows<'_>) -> Option<Combination> {
    match like {
        Combination::SoftVoting { .. } | Combination::WeightedAverage { .. } => {
            scores.fit(EnsembleMethod::WeightedAverage, None)
        }
        Combination::Voting { .. } => scores.fit(EnsembleMethod::Voting, None),
        Combination::Pool { .. } => scores.fit(EnsembleMethod::Pool, None),
        Combination::Stacking { .. } => scores.fit(EnsembleMethod::Stacking, None),
        Combination::BestSingle { segment, .. } => scores.fit(EnsembleMethod::BestSingle, *segment),
    }
}

fn assemble(
    job: &Job<'_>,
    members: Vec<Member>,
    combination: Option<Combination>,
) -> Result<Model, NeuralError> {
    let combination = combination.filter(|rule| rule.is_sound(members.len(), &job.manifest));
    let combination = combination.ok_or_else(|| {
        NeuralError::training("no weights fit the members on these rows: write `method: full`")
    })?;
    let is_unverified = members.iter().any(|it| it.model.manifest().verified == Some(false));
    let manifest =
        ModelManifest { verified: is_unverified.then_some(false), ..job.manifest.clone() };
    Ok(Model::new(manifest, Ensemble { members, combination }))
}
