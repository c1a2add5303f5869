//! Steps that follow every trainer: calibration and metrics.

use verdict_engines::{Dataset, NeuralError};
use verdict_stats::calibration::{Calibration, CalibrationMethod};

use super::{Network, ReportTable, TrainOptions, Trained, set_metrics};

/// Calibrates a model on its held-out probabilities, and sets its metrics from the result.
pub(super) fn finish(
    mut trained: Trained,
    dataset: &Dataset,
    options: &TrainOptions,
) -> Result<Trained, NeuralError> {
    if trained.held_out.rows.is_empty() {
        return Ok(trained);
    }
    let part = dataset.subset(&trained.held_out.rows);
    let manifest = trained.model.manifest();
    let truth = verdict_engines::model::label_positions(manifest, &part);
    let (scores, labels) = (trained.held_out.scores.concat(), manifest.labels.len());
    let method = options.calibration.unwrap_or_else(|| {
        let choice = Calibration::compare(candidates(options), &scores, labels, &truth);
        let row = |(method, loss): &(CalibrationMethod, f64)| {
            let result = if *method == choice.method { "chosen" } else { "" };
            vec![method.as_str().to_owned(), format!("{loss:.4}"), result.to_owned()]
        };
        if !choice.losses.is_empty() {
            trained.report.tables.push(ReportTable::new(
                "Final calibration (a later method must gain one standard error)",
                &["method", "cross-validated log loss", "result"],
                choice.losses.iter().map(row).collect(),
            ));
        }
        choice.method
    });
    let calibration = Calibration::fit(method, &scores, labels, &truth);
    for row in &mut trained.held_out.scores {
        calibration.apply(row);
    }
    trained.model = trained.model.with_calibration(calibration);
    let report = trained.model.measure(&part, &trained.held_out.outputs())?;
    set_metrics(&mut trained.model.manifest_mut().metrics, &report);
    trained.report.validation = Some(report);
    Ok(trained)
}

/// Returns the methods that compete if the options name none.
fn candidates(options: &TrainOptions) -> &'static [CalibrationMethod] {
    if options.network == Some(Network::Scorecard) {
        // People sign the table, so its points alone must determine the odds.
        &[]
    } else if options.head.from_titles {
        // The correction has fitted its own temperature.
        &[]
    } else if options.balanced || !options.class_weights.is_empty() {
        // The other methods would move the boundary between two labels back, and undo the weights.
        &[CalibrationMethod::Identity, CalibrationMethod::Temperature]
    } else {
        &CalibrationMethod::ALL
    }
}
