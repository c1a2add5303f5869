//! Weights of a head's pool and its out-of-distribution threshold, fitted on validation rows.

use verdict_engines::engine::head::{MEMBER_NAMES, MemberScores, Novelty, Outputs, Pool};
use verdict_engines::model::highest;
use verdict_stats::ensemble::Predictions;

use crate::trainers::ReportTable;

/// Usual weight of each member. The fit stays near them if there are few validation rows.
const EXPECTED_WEIGHTS: [f64; 6] = [0.8, 1.0, 0.25, 4.0, 4.0, 0.5];
/// Usual share of the sums over labels in the pool of a level.
const EXPECTED_SHARE_OF_SUMS: f64 = 0.4;
/// Weights of the novelty signals, each in its standard deviations.
const SIGNAL_WEIGHTS: [f32; 3] = [0.3, 0.7, 0.25];
/// Minimum threshold. If all validation texts are known, a quantized encoder must still pass it.
const THRESHOLD_MIN: f32 = 0.5;
/// With fewer labels, a low logit means a row between two labels and not one outside all of them.
const LOGIT_SIGNAL_LABELS_MIN: usize = 5;

/// Scores of the members for the validation rows.
#[derive(Default)]
pub struct Validation {
    pub rows: Vec<MemberScores>,
    pub labels: Vec<u32>,
    /// The out-of-scope examples, which have no label.
    pub outliers: Vec<MemberScores>,
}

impl Validation {
    /// Fits the pool from the labels up to the coarsest level, and reports each member's accuracy.
    pub fn fit_pool(&self, members: usize, outputs: &Outputs) -> (Pool, ReportTable) {
        let (mut pool, mut table) = (Pool::default(), Vec::new());
        let levels = std::iter::once(None).chain(outputs.levels.iter().map(Some));
        for (level, range) in levels.zip(outputs.ranges()) {
            let collect = |member: usize| -> Vec<f32> {
                self.rows
                    .iter()
                    .flat_map(|row| &row.scores[member][range.clone()])
                    .copied()
                    .collect()
            };
            let mut logits: Vec<Vec<f32>> = (0..members).map(collect).collect();
            let mut expected = EXPECTED_WEIGHTS[..members].to_vec();
            let mut truth = self.labels.clone();
            if let Some(level) = level {
                let sums = self.rows.iter().flat_map(|row| level.sum(&pool.combine(row, outputs)));
                logits.push(sums.map(f32::ln).collect());
                expected.iter_mut().for_each(|weight| *weight *= 1.0 - EXPECTED_SHARE_OF_SUMS);
                expected.push(EXPECTED_SHARE_OF_SUMS);
                truth.iter_mut().for_each(|label| *label = level.of_label[*label as usize]);
            }
            let predictions = Predictions::new(&logits, range.len(), &truth);
            let weights = predictions.map(|rows| rows.fit_pool(&expected)).unwrap_or(expected);
            let names = MEMBER_NAMES[..members].iter().chain(&["sums of the finer level"]);
            for ((name, logits), weight) in names.zip(&logits).zip(&weights) {
                let rows = logits.chunks_exact(range.len()).zip(&truth);
                let right = rows.filter(|(row, truth)| highest(row) == **truth as usize).count();
                table.push(vec![
                    level.map_or("label", |level| &level.level.name).to_owned(),
                    (*name).to_owned(),
                    format!("{:.4}", right as f64 / truth.len() as f64),
                    format!("{weight:.3}"),
                ]);
            }
            let weights = weights.into_iter().map(|weight| weight as f32).collect();
            match level {
                None => pool.labels = weights,
                Some(_) => pool.levels.push(weights),
            }
        }
        let header = ["level", "member", "accuracy", "weight"];
        (pool, ReportTable::new("Members on validation", &header, table))
    }

    /// Standardises the novelty signals on the rows in scope.
    pub fn fit_novelty(&self, pool: &Pool, outputs: &Outputs) -> Novelty {
        let signals: Vec<_> =
            self.rows.iter().map(|row| pool.novelty_signals(row, outputs)).collect();
        let rows = signals.len() as f32;
        let mut novelty = Novelty::default();
        for (at, weight) in SIGNAL_WEIGHTS.into_iter().enumerate() {
            let mean = signals.iter().map(|row| row[at]).sum::<f32>() / rows;
            let variance = signals.iter().map(|row| (row[at] - mean).powi(2)).sum::<f32>() / rows;
            novelty.centres[at] = mean;
            novelty.weights[at] = weight / variance.sqrt().max(0.01);
        }
        if outputs.labels < LOGIT_SIGNAL_LABELS_MIN {
            novelty.weights[0] /= SIGNAL_WEIGHTS[0];
            novelty.weights[1] = 0.0;
        }
        novelty
    }

    /// Returns the distance that the share `kept` of new rows in scope does not exceed, and a
    /// report. The rank is that of split conformal prediction, `(rows + 1) * kept` rounded up.
    pub fn fit_threshold(
        &self,
        kept: f64,
        distance: impl Fn(&MemberScores) -> f32,
    ) -> (f64, ReportTable) {
        let mut distances: Vec<f32> = self.rows.iter().map(&distance).collect();
        distances.sort_by(f32::total_cmp);
        let rank = ((distances.len() + 1) as f64 * kept).ceil() as usize;
        // The margin keeps copies of the row at that rank in scope despite rounding.
        let threshold = distances.into_iter().take(rank).fold(THRESHOLD_MIN, f32::max) + 1e-3;
        let describe = |(name, rows): (&str, &Vec<MemberScores>)| {
            let above = rows.iter().filter(|row| distance(row) > threshold).count();
            let cells = [rows.len().to_string(), above.to_string(), format!("{threshold:.3}")];
            std::iter::once(name.to_owned()).chain(cells).collect()
        };
        let parts = [("in scope", &self.rows), ("out of scope", &self.outliers)];
        let rows = parts.into_iter().filter(|(_, rows)| !rows.is_empty()).map(describe).collect();
        let header = ["validation rows", "count", "above the threshold", "threshold"];
        (f64::from(threshold), ReportTable::new("Out of distribution", &header, rows))
    }
}
