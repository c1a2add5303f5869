//! The abstention curve and the threshold for a wanted accuracy, in `train` and `eval`.

use serde::Serialize;
use verdict_config::model::{ModelScores, ModelTask};
use verdict_engines::{Dataset, Model};
use verdict_stats::abstention::{AbstentionCurve, AbstentionPoint, DECIDED_ROWS_MIN};

use crate::Failure;
use crate::output::Output;

/// Number of reported points of the curve.
const POINTS: usize = 10;

#[derive(Serialize)]
pub(super) struct AbstentionReport {
    curve: Vec<AbstentionPoint>,
    target_accuracy: Option<f64>,
    /// The lowest threshold that reaches the target.
    target: Option<AbstentionPoint>,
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
            Self { curve: curve.sample(POINTS), target_accuracy, target }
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
        match self.target {
            Some(point) => output.print(format!(
                "For an accuracy of {wanted}, set `classify.min_confidence: {}` in the flow. That \
                 decides {:.1} % of these rows, with accuracy {:.4} (95 % lower bound {:.4}).",
                point.threshold as f32,
                100.0 * point.coverage,
                point.accuracy,
                point.accuracy_low
            )),
            None => output.warn(format!(
                "no threshold reaches an accuracy of {wanted} on at least {DECIDED_ROWS_MIN} rows: \
                 lower --target-accuracy, or measure on more rows."
            )),
        }
    }
}
