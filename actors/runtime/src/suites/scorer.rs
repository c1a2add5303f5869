//! A loaded model as the subject of a suite, for nodes and for the command line.

use std::time::Instant;

use verdict_config::model::{ColumnKind, ModelManifest, ModelOutput, ModelRow, ModelValue};
use verdict_engines::{Model, NeuralError};
use verdict_suites::Scorer;

/// Rows in one batch. A run can end between two batches.
const BATCH_ROWS: usize = 16;

/// A model that computes on the caller's thread, without the queues, caches and breakers of decisions.
pub struct ModelScorer<'a> {
    /// The model.
    pub model: &'a Model,
    /// The size of its files.
    pub bytes: u64,
    /// Gets the number of rows before each batch. An error ends the test with this reason.
    pub proceed: &'a dyn Fn(usize) -> Result<(), String>,
}

impl Scorer for ModelScorer<'_> {
    fn manifest(&self) -> &ModelManifest {
        self.model.manifest()
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn read_cell(&self, text: &str, kind: ColumnKind) -> Result<ModelValue, String> {
        verdict_engines::read_cell(text, kind)
    }

    fn score(&self, rows: &[ModelRow]) -> Result<Vec<Vec<f32>>, String> {
        let mut all = Vec::with_capacity(rows.len());
        for batch in rows.chunks(BATCH_ROWS) {
            (self.proceed)(batch.len())?;
            let outputs = self.model.outputs(batch).map_err(describe)?;
            all.extend(outputs.into_iter().map(|output| match output {
                ModelOutput::Scores(output) => output.scores,
                ModelOutput::Embedding(output) => output.values,
            }));
        }
        Ok(all)
    }

    fn time(&self, row: &ModelRow) -> Result<f64, String> {
        (self.proceed)(1)?;
        let started = Instant::now();
        self.model.outputs(std::slice::from_ref(row)).map_err(describe)?;
        Ok(started.elapsed().as_secs_f64() * 1e3)
    }
}

fn describe(error: NeuralError) -> String {
    verdict_inference::ModelError::from(error).detail
}
