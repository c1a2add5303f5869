//! The interface to a model, and the meaning of its scores.

use verdict_config::model::{ColumnKind, ModelManifest, ModelRow, ModelTask, ModelValue};

/// A model under test. Each error is a sentence for the report.
pub trait Scorer {
    /// Returns the manifest.
    fn manifest(&self) -> &ModelManifest;

    /// Returns the size of the model's files.
    fn bytes(&self) -> u64;

    /// Reads a cell as training does.
    ///
    /// # Errors
    /// The text is no value of this kind.
    fn read_cell(&self, text: &str, kind: ColumnKind) -> Result<ModelValue, String>;

    /// Returns the scores of each row, or its vector for an embedding model.
    ///
    /// # Errors
    /// The model refuses a row, or the time for the run is over.
    fn score(&self, rows: &[ModelRow]) -> Result<Vec<Vec<f32>>, String>;

    /// Scores one row and returns the time in milliseconds.
    ///
    /// # Errors
    /// Those of [`Self::score`].
    fn time(&self, row: &ModelRow) -> Result<f64, String>;
}

/// A scorer with the threshold of the suite.
#[derive(Clone, Copy)]
pub(crate) struct Subject<'a> {
    pub scorer: &'a dyn Scorer,
    pub threshold: f64,
}

impl Subject<'_> {
    pub fn manifest(&self) -> &ModelManifest {
        self.scorer.manifest()
    }

    pub fn is_anomaly(&self) -> bool {
        self.manifest().task == ModelTask::Anomaly
    }

    /// Returns whether an output has the shape and the range of the model's task.
    pub fn is_valid(&self, output: &[f32]) -> bool {
        let in_range = output.iter().all(|score| (-1e-5..=1.00001).contains(score));
        match self.manifest().task {
            ModelTask::Regression => matches!(output, [value] if value.is_finite()),
            ModelTask::Embedding => output.iter().all(|value| value.is_finite()),
            ModelTask::Anomaly => in_range && output.len() == 1,
            ModelTask::Classification => in_range && output.len() == self.manifest().labels.len(),
        }
    }

    /// Returns one valid output for each row.
    pub fn outputs(&self, rows: &[ModelRow]) -> Result<Vec<Vec<f32>>, String> {
        let outputs = self.scorer.score(rows)?;
        let valid = outputs.iter().filter(|output| self.is_valid(output)).count();
        if valid != rows.len() || valid != outputs.len() {
            return Err(format!("only {valid} of {} rows have a valid output", rows.len()));
        }
        Ok(outputs)
    }

    /// Like [`Self::outputs`], for tests that need labels or risks.
    pub fn scores(&self, rows: &[ModelRow]) -> Result<Vec<Vec<f32>>, String> {
        if self.manifest().task == ModelTask::Embedding {
            return Err("the model gives vectors and no scores: test a classifier on it".into());
        }
        self.outputs(rows)
    }

    /// Returns the class, 0 or 1, whose score is the risk.
    pub fn positive(&self) -> Result<usize, String> {
        let ModelManifest { labels, positive_label, .. } = self.manifest();
        match labels.as_slice() {
            _ if self.is_anomaly() => Ok(1),
            [first, _] => Ok(usize::from(positive_label.as_ref() != Some(first))),
            _ => Err("the test needs a risk score, and so a model with two labels".into()),
        }
    }

    /// Returns the risk, or the highest probability for a model without one.
    pub fn risk(&self, scores: &[f32]) -> f64 {
        let position = self.positive().unwrap_or_else(|_| highest(scores));
        // An anomaly model has two classes and one score.
        scores.get(position).or(scores.first()).map_or(0.0, |score| f64::from(*score))
    }

    /// Returns the predicted class.
    pub fn class(&self, scores: &[f32]) -> usize {
        match self.positive() {
            Ok(positive) if self.risk(scores) > self.threshold => positive,
            Ok(positive) => 1 - positive,
            Err(_) => highest(scores),
        }
    }

    pub fn label(&self, class: usize) -> &str {
        let of_anomaly = if class == 1 { "anomaly" } else { "normal" };
        self.manifest().labels.get(class).map_or(of_anomaly, String::as_str)
    }

    pub fn column(&self, name: &str) -> Result<usize, String> {
        let found = self.manifest().columns.iter().position(|column| column.name == name);
        found.ok_or_else(|| format!("the model does not read the column {name:?}"))
    }
}

/// Returns the first position of the highest score.
pub(crate) fn highest(scores: &[f32]) -> usize {
    (0..scores.len()).fold(0, |best, next| if scores[next] > scores[best] { next } else { best })
}

/// Returns the largest difference between two outputs.
pub(crate) fn distance(left: &[f32], right: &[f32]) -> f64 {
    left.iter().zip(right).map(|(left, right)| f64::from((left - right).abs())).fold(0.0, f64::max)
}
