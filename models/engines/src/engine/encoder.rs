//! The engine of pretrained encoders. It classifies a text or a pair, or embeds a text.

use std::sync::Arc;

use verdict_config::model::{
    ColumnKind, Contribution, Embedding, ModelManifest, ModelOutput, ModelRow, ModelScores,
    ModelTask, ModelValue,
};
use verdict_stats::calibration::softmax;

use super::{Engine, EngineEntry, Lane, RowCost};
use crate::encoder::{TextEncoder, Tokens};
use crate::{ModelFiles, NeuralError, occlusion};

/// Names of the networks of imported encoders.
pub const NETWORKS: &[&str] = &["bert", "distilbert", "roberta", "mpnet", "modernbert"];

pub const ENTRY: EngineEntry = EngineEntry {
    networks: NETWORKS,
    read: |manifest, files| {
        Ok(Arc::new(EncoderEngine::new(manifest, TextEncoder::from_files(files)?)?))
    },
};

/// Number of tokens that an explanation may compute beside those of the row itself.
const EXPLANATION_TOKENS: usize = 2_048;

#[derive(Debug)]
pub struct EncoderEngine(TextEncoder);

impl EncoderEngine {
    /// Checks that the manifest describes the encoder.
    pub fn new(manifest: &ModelManifest, encoder: TextEncoder) -> Result<Self, NeuralError> {
        let refuse = |detail: &str| Err(NeuralError::folder("model.json", detail));
        let columns = &manifest.columns;
        if !(1..=2).contains(&columns.len()) || columns.iter().any(|c| c.kind != ColumnKind::Text) {
            return refuse("an encoder reads one or two columns of text");
        }
        let classes = encoder.settings.classes;
        match manifest.task {
            ModelTask::Classification if classes > 0 && classes.max(2) == manifest.labels.len() => {
            }
            ModelTask::Embedding => {}
            _ => return refuse("the task or the labels do not fit the head of the encoder"),
        }
        Ok(Self(encoder))
    }

    fn probabilities(
        &self,
        manifest: &ModelManifest,
        texts: &[&Tokens],
    ) -> Result<Vec<Vec<f32>>, NeuralError> {
        let mut rows = self.0.logits(texts)?;
        for row in &mut rows {
            if self.0.settings.multi_label && row.len() > 1 {
                for logit in row {
                    let mut odds = [0.0, *logit];
                    softmax(&mut odds, manifest.temperature);
                    *logit = odds[1];
                }
                continue;
            }
            // A single output is the log-odds of the second label.
            if row.len() == 1 {
                row.insert(0, 0.0);
            }
            softmax(row, manifest.temperature);
        }
        Ok(rows)
    }
}

/// Returns the tokens of a row of one or two texts. An absent text is empty.
pub fn tokenize_row(encoder: &TextEncoder, row: &ModelRow) -> Result<Tokens, NeuralError> {
    let texts = row.iter().map(|cell| match cell {
        ModelValue::Text(text) => Some(text.as_str()),
        ModelValue::Missing => Some(""),
        ModelValue::Number(_) => None,
    });
    match texts.collect::<Option<Vec<_>>>().as_deref() {
        Some([text]) => encoder.tokenize(text, None),
        Some([first, second]) => encoder.tokenize(first, Some(second)),
        _ => Err(NeuralError::input("an encoder reads one or two texts")),
    }
}

impl Engine for EncoderEngine {
    type Input = Tokens;

    fn name(&self) -> &'static str {
        self.0.engine()
    }

    fn prepare(&self, manifest: &ModelManifest, row: &ModelRow) -> Result<Tokens, NeuralError> {
        let (cells, columns) = (row.len(), manifest.columns.len());
        if cells != columns {
            return Err(NeuralError::input(format!("{cells} cells for {columns} columns")));
        }
        tokenize_row(&self.0, row)
    }

    fn cost(&self, tokens: &Tokens) -> RowCost {
        // The encoder groups windows by itself, so rows of any length share a batch.
        RowCost { units: tokens.len() as u32, bucket: 0 }
    }

    fn run(
        &self,
        manifest: &ModelManifest,
        texts: &[&Tokens],
    ) -> Result<Vec<ModelOutput>, NeuralError> {
        let embeds = manifest.task == ModelTask::Embedding;
        let rows = if embeds { self.0.embed(texts) } else { self.probabilities(manifest, texts) }?;
        let output = |mut values: Vec<f32>| {
            let kernel = self.0.engine().to_owned();
            if embeds {
                values.truncate(self.0.settings.dimensions.map_or(usize::MAX, usize::from));
                ModelOutput::Embedding(Embedding { values, kernel })
            } else {
                ModelOutput::Scores(ModelScores { scores: values, ood_distance: None, kernel })
            }
        };
        Ok(rows.into_iter().map(output).collect())
    }

    fn explain(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        if label >= manifest.labels.len() {
            return Err(NeuralError::input(format!("the model has no label {label}")));
        }
        let evaluations = EXPLANATION_TOKENS / self.prepare(manifest, row)?.len();
        occlusion::leave_one_out(manifest, row, evaluations, |rows| {
            let texts = rows.iter().map(|row| tokenize_row(&self.0, row));
            let texts = texts.collect::<Result<Vec<_>, _>>()?;
            let rows = self.probabilities(manifest, &texts.iter().collect::<Vec<_>>())?;
            let log_odds = |row: &Vec<f32>| match self.0.settings.multi_label {
                true => occlusion::log_odds(&[1.0 - row[label], row[label]], 1),
                false => occlusion::log_odds(row, label),
            };
            Ok(rows.iter().map(log_odds).collect())
        })
    }

    fn bytes(&self) -> usize {
        self.0.bytes()
    }

    fn lane(&self) -> Lane {
        if self.0.is_on_device() { Lane::Gpu } else { Lane::Encoder }
    }

    fn files(&self) -> ModelFiles {
        self.0.files()
    }

    fn encoder(&self) -> Option<&TextEncoder> {
        Some(&self.0)
    }

    fn tokens<'a>(&self, input: &'a Tokens) -> Vec<&'a Tokens> {
        vec![input]
    }
}
