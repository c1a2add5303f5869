//! Steps that follow every trainer.

use verdict_config::model::ModelScores;

use super::{Trained, set_metrics};
use crate::Dataset;

/// Sets the metrics from the held-out probabilities.
pub(super) fn finish(mut trained: Trained, dataset: &Dataset) -> Trained {
    if trained.held_out.rows.is_empty() {
        return trained;
    }
    let output = |scores: &Vec<f32>| ModelScores {
        scores: scores.clone(),
        ood_distance: None,
        kernel: String::new(),
    };
    let outputs: Vec<ModelScores> = trained.held_out.scores.iter().map(output).collect();
    let part = dataset.subset(&trained.held_out.rows);
    let report = crate::model::classification(trained.model.manifest(), &outputs, &part);
    set_metrics(&mut trained.model.manifest_mut().metrics, &report);
    trained.report.validation = Some(report);
    trained
}
