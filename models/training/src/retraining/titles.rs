//! A new correction for a head from titles. The titles and the labels of `verdict train` stay.

use verdict_engines::engine::head::Head;
use verdict_engines::engine::head::titles::Titles;
use verdict_engines::{Model, NeuralError};

use super::rows::{empty_dataset, select};
use super::{Challenger, Job, LabelledRows, Retraining, finish};
use crate::TrainHost;
use crate::trainers::head::correction::{Corrector, count_rows_max};

/// Labels are few, so the challenger also learns the calibration rows, after it has scored them.
pub(super) fn correct(
    job: &mut Job<'_>,
    host: &mut dyn TrainHost,
) -> Result<Challenger, NeuralError> {
    let Retraining { champion, train, calibration, .. } = job.task;
    let head = champion.engine_as::<Head>().ok_or_else(|| job.wrong_engine())?;
    let titles = head.titles.as_ref().ok_or_else(|| job.wrong_engine())?;
    let with_learnt =
        |learnt| Head { titles: Some(Titles { learnt, ..titles.clone() }), ..head.clone() };

    let all = LabelledRows {
        rows: [&train.rows[..], &calibration.rows].concat(),
        labels: [&train.labels[..], &calibration.labels].concat(),
        weights: [&train.weights[..], &calibration.weights].concat(),
    };
    let first = all.rows.len().saturating_sub(count_rows_max(head));
    let newest = Vec::from_iter(first..all.rows.len());
    job.notes.push(format!("the model keeps its titles, and {} labels correct them", newest.len()));

    let mut dataset = empty_dataset(&job.manifest);
    all.append_to(&mut dataset, &newest);
    let weights: Vec<f32> = all.relative_weights().map(|weight| weight as f32).collect();
    let start = with_learnt(None);
    let corrector = Corrector::new(&start, dataset, &select(&weights, &newest), host)?;

    let mut manifest = job.manifest.clone();
    manifest.ood_threshold = champion.manifest().ood_threshold;
    let draft = corrector.fit(&|row| first + row < train.rows.len())?;
    let draft = Model::new(manifest.clone(), with_learnt(Some(draft.into())));
    let progressive = Some(finish::score(&draft, &calibration.rows, host)?);

    let correction = corrector.fit(&|_| true)?;
    Ok(Challenger {
        model: Model::new(manifest, with_learnt(Some(correction.into()))),
        progressive,
    })
}
