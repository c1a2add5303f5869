//! The embedding model below a head: an encoder that Verdict runs itself, or an ONNX graph.

use std::sync::Arc;

use verdict_config::model::{
    ColumnKind, ModelColumn, ModelManifest, ModelOutput, ModelTask, ModelValue,
};

use crate::encoder::settings::PROMPT_BYTES_MAX;
use crate::encoder::{Pooling, TextEncoder, Tokens};
use crate::engine::Engine;
use crate::engine::onnx::{BINDING, Binding, GraphRow, InputForm, NETWORK, OnnxModel, OutputForm};
use crate::folder::{content_hash, read_json};
use crate::{ModelFiles, NeuralError};

/// Number of last layers of an encoder whose pools the network reads.
const POOLED_LAYERS: usize = 4;

/// A model that turns a text into vectors. Clones are cheap.
#[derive(Debug, Clone)]
pub enum Embedder {
    Native { encoder: TextEncoder, pooling: Pooling },
    Graph(Arc<EmbeddingGraph>),
}

/// An imported graph. It shows only its output, so it counts as one layer.
#[derive(Debug)]
pub struct EmbeddingGraph {
    model: OnnxModel,
    manifest: ModelManifest,
    fingerprint: String,
}

/// A text as its embedder reads it.
pub enum PreparedText {
    Native(Tokens),
    Graph(GraphRow),
}

impl PreparedText {
    pub const fn native(&self) -> Option<&Tokens> {
        if let Self::Native(tokens) = self { Some(tokens) } else { None }
    }

    const fn graph(&self) -> Option<&GraphRow> {
        if let Self::Graph(row) = self { Some(row) } else { None }
    }

    pub fn count_tokens(&self) -> usize {
        match self {
            Self::Native(tokens) => tokens.len(),
            Self::Graph(row) => row.tokens,
        }
    }

    pub const fn is_cut(&self) -> bool {
        match self {
            Self::Native(tokens) => tokens.is_cut(),
            Self::Graph(row) => row.is_cut,
        }
    }
}

impl From<TextEncoder> for Embedder {
    fn from(encoder: TextEncoder) -> Self {
        // The first token of a classifier says little beyond that classifier's labels.
        let is_classifier = encoder.settings.classes > 0;
        let pooling = if is_classifier { Pooling::Mean } else { encoder.settings.pooling };
        Self::Native { encoder, pooling }
    }
}

impl Embedder {
    /// Reads a Hugging Face folder, or the folder of an imported encoder or graph.
    pub fn from_files(files: &ModelFiles) -> Result<Self, NeuralError> {
        if !files.contains_key(BINDING) {
            return TextEncoder::from_files(files).map(Self::from);
        }

        let binding: Binding = read_json(files, BINDING)?;
        let reads_text = matches!(binding.input, InputForm::Tokens { .. });
        if !reads_text || !matches!(binding.meaning, OutputForm::Embedding { .. }) {
            let detail = "a head needs a graph that turns a text into a vector: import such a graph \
                          with --task embedding";
            return Err(NeuralError::folder(BINDING, detail));
        }

        let column = ModelColumn { name: "text".to_owned(), kind: ColumnKind::Text };
        let manifest = ModelManifest::new(ModelTask::Embedding, NETWORK, vec![column]);
        let model = OnnxModel::read(&manifest, files)?;
        let fingerprint = content_hash(&model.files);
        Ok(Self::Graph(Arc::new(EmbeddingGraph { model, manifest, fingerprint })))
    }

    pub fn files(&self) -> ModelFiles {
        match self {
            Self::Native { encoder, .. } => encoder.files(),
            Self::Graph(graph) => graph.model.files.clone(),
        }
    }

    /// Returns the embedder with a text before every input, in place of its default prompt.
    pub fn with_prefix(&self, prefix: &str) -> Result<Self, NeuralError> {
        if prefix.len() > PROMPT_BYTES_MAX {
            let detail = format!("--prefix has more than {PROMPT_BYTES_MAX} bytes: shorten it");
            return Err(NeuralError::training(detail));
        }

        if let Some(mut encoder) = self.native().cloned() {
            prefix.clone_into(&mut encoder.settings.prompt);
            return Self::from_files(&encoder.files());
        }

        let mut files = self.files();
        let mut binding: Binding = read_json(&files, BINDING)?;
        if let InputForm::Tokens { prompt, .. } = &mut binding.input {
            prefix.clone_into(prompt);
        }
        files.insert(BINDING.to_owned(), serde_json::to_vec_pretty(&binding).unwrap_or_default());
        Self::from_files(&files)
    }

    pub const fn native(&self) -> Option<&TextEncoder> {
        if let Self::Native { encoder, .. } = self { Some(encoder) } else { None }
    }

    /// Returns the pooling of a native encoder, unless it is the mean.
    pub const fn other_pooling(&self) -> Option<Pooling> {
        match self {
            Self::Native { pooling: Pooling::Mean, .. } | Self::Graph(_) => None,
            Self::Native { pooling, .. } => Some(*pooling),
        }
    }

    /// Returns a name for everything that determines the vectors.
    pub fn fingerprint(&self) -> String {
        match self {
            Self::Native { encoder, pooling: Pooling::Mean } => encoder.fingerprint().to_owned(),
            Self::Native { encoder, pooling } => format!("{}-{pooling:?}", encoder.fingerprint()),
            Self::Graph(graph) => graph.fingerprint.clone(),
        }
    }

    pub fn width(&self) -> usize {
        match self {
            Self::Native { encoder, .. } => encoder.width(),
            Self::Graph(graph) => graph.model.width,
        }
    }

    /// Returns the number of layers that a head reads.
    pub fn layers(&self) -> usize {
        self.native().map_or(1, |encoder| encoder.layers().clamp(1, POOLED_LAYERS))
    }

    pub fn engine(&self) -> &'static str {
        self.native().map_or(NETWORK, TextEncoder::engine)
    }

    pub fn bytes(&self) -> usize {
        match self {
            Self::Native { encoder, .. } => encoder.bytes(),
            Self::Graph(graph) => graph.model.bytes(),
        }
    }

    pub fn prepare(&self, text: &str) -> Result<PreparedText, NeuralError> {
        match self {
            Self::Native { encoder, .. } => encoder.tokenize(text, None).map(PreparedText::Native),
            Self::Graph(graph) => {
                let row = vec![ModelValue::Text(text.to_owned())];
                graph.model.prepare(&graph.manifest, &row).map(PreparedText::Graph)
            }
        }
    }

    /// Returns `[layers, width]` for each text that this embedder has prepared.
    pub fn pools(&self, texts: &[&PreparedText]) -> Result<Vec<Vec<f32>>, NeuralError> {
        match self {
            Self::Native { encoder, pooling } => {
                let tokens: Vec<_> = texts.iter().filter_map(|text| text.native()).collect();
                encoder.layer_pools(&tokens, *pooling, self.layers())
            }
            Self::Graph(graph) => {
                let rows: Vec<_> = texts.iter().filter_map(|text| text.graph()).collect();
                let outputs = graph.model.run(&graph.manifest, &rows)?;
                let vectors = outputs.into_iter().map(|output| match output {
                    ModelOutput::Embedding(embedding) => embedding.values,
                    ModelOutput::Scores(output) => output.scores,
                });
                Ok(vectors.collect())
            }
        }
    }
}
