//! The abstention curve and the threshold for a wanted accuracy, in `train` and `eval`.

use serde::Serialize;
use verdict_config::model::{ModelScores, ModelTask};
use verdict_engines::model::label_positions;
use verdict_engines::{Dataset, Model};
use verdict_stats::abstention::{AbstentionCurve, AbstentionPoint};
use verdict_stats::short_lists::{RankedRow, ShortLists};

use crate::Failure;
use crate::output::Output;

/// Number of reported points of the curve.
const POINTS: usize = 10;

#[derive(Serialize)]
pub(super) struct AbstentionReport {
    curve: Vec<AbstentionPoint>,
    target_accuracy: Option<f64>,
    /// The lowest threshold for which the rows prove the target.
    target: Option<AbstentionPoint>,
    /// An estimate of the further rows that a threshold needs, if more would help.
    labels_missing: Option<usize>,
    /// The lists that hold the right label as often as the target says.
    short_lists: Option<ShortLists>,
}

pub(super) fn parse_accuracy(text: &str) -> Result<f64, String> {
    let share = text.parse().ok().filter(|share| *share > 0.0 && *share <= 1.0);
    share.ok_or_else(|| "expected a share above 0 and at most 1, like 0.95".to_owned())
}

/// Refuses a wanted accuracy for a model that predicts no labels.
pub(super) fn check_target(task: ModelTask, target: Option<f64>) -> Result<(), Failure> {
    if target.is_some() && task != ModelTask::Classification {
        return Err(Failure::new("--target-accuracy needs a classification model: leave it out"));
    }
    Ok(())
}

fn fit_lists(
    model: &Model,
    dataset: &Dataset,
    outputs: &[ModelScores],
    coverage: f64,
) -> Option<ShortLists> {
    let rank = |(output, truth): (&ModelScores, u32)| {
        let scores = (0..).zip(&output.scores);
        RankedRow::new(scores.map(|(label, score)| (f64::from(*score), truth == label)))
    };
    let truths = label_positions(model.manifest(), dataset);
    let rows: Vec<RankedRow> = outputs.iter().zip(truths).map(rank).collect();
    ShortLists::fit(&rows.iter().collect::<Vec<_>>(), coverage)
}

impl AbstentionReport {
    /// Returns the report of a classification model.
    pub fn new(
        model: &Model,
        dataset: &Dataset,
        outputs: &[ModelScores],
        target_accuracy: Option<f64>,
    ) -> Option<Self> {
        (model.manifest().task == ModelTask::Classification).then(|| {
            let (confidence, right) = model.confidences(dataset, outputs);
            let curve = AbstentionCurve::new(&confidence, &right);
            let target = target_accuracy.and_then(|accuracy| curve.threshold_for(accuracy));
            Self {
                curve: curve.sample(POINTS),
                target_accuracy,
                target,
                labels_missing: target_accuracy.and_then(|accuracy| curve.labels_missing(accuracy)),
                short_lists: target_accuracy
                    .and_then(|accuracy| fit_lists(model, dataset, outputs, accuracy)),
            }
        })
    }

    /// Prints the curve and the threshold, if the user asked for an accuracy.
    pub fn print(&self, output: &Output) {
        let Some(wanted) = self.target_accuracy else { return };
        let row = |point: &AbstentionPoint| {
            [point.threshold, point.coverage, point.accuracy]
                .map(|value| format!("{value:.4}"))
                .into()
        };
        output.print("Abstention curve:");
        output.table(
            &["confidence from", "share decided", "accuracy"],
            self.curve.iter().map(row).collect(),
        );
        match (self.target, self.labels_missing) {
            (Some(point), _) => output.print(format!(
                "For an accuracy of {wanted}, set `classify.min_confidence: {}` in the flow. That \
                 decides {:.1} % of these rows, with accuracy {:.4}. Its 99 % lower bound reaches {wanted}.",
                point.threshold as f32,
                100.0 * point.coverage,
                point.accuracy
            )),
            (None, Some(missing)) => output.warn(format!(
                "these rows prove an accuracy of {wanted} at no threshold: about {missing} labels \
                 are missing. Label more random rows, or lower --target-accuracy."
            )),
            (None, None) => output.warn(format!(
                "no threshold reaches an accuracy of {wanted} on a tenth of the rows, and more \
                 labels would not help: lower --target-accuracy, or improve the model."
            )),
        }

        if let Some(ShortLists { threshold, mean_length }) = self.short_lists {
            output.print(format!(
                "A short list for {wanted} has the best label and all others from the probability \
                 {threshold:.4}: {mean_length:.1} labels on average."
            ));
        }
    }
}
