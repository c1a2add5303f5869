//! `config.json` of a Hugging Face folder, and the names of the weights that it implies.

use serde::Deserialize;
use verdict_kernels::{Activation, PROJECTIONS, Stack};

use crate::folder::read_json;
use crate::{ModelFiles, NeuralError};

pub const CONFIG: &str = "config.json";
pub const WORDS: &str = "embeddings.word_embeddings.weight";
pub const POSITIONS: &str = "embeddings.position_embeddings.weight";
pub const SEGMENTS: &str = "embeddings.token_type_embeddings.weight";
pub const FIRST_NORM: &str = "embeddings.LayerNorm";
/// MPNet's table `[BUCKETS, heads]` of what a distance between two tokens adds to their attention.
pub const DISTANCES: &str = "encoder.relative_attention_bias.weight";
/// Number of rows of that table. transformers uses so many whatever `config.json` says.
pub const BUCKETS: usize = 32;
/// Distance from which all tokens on one side share a bucket.
pub const DISTANCE_MAX: isize = 128;

/// Returns the bucket of a key's position minus a query's (Raffel et al. 2020, section 2.1). Each side
/// has eight buckets of one distance, and then two for each doubling.
pub fn distance_bucket(distance: isize) -> usize {
    let size = distance.unsigned_abs().min(DISTANCE_MAX.unsigned_abs());
    let bucket = if size < 8 { size } else { 8 + (size * size / 64).ilog2() as usize };
    bucket.min(BUCKETS / 2 - 1) + if distance > 0 { BUCKETS / 2 } else { 0 }
}

/// Family of an encoder. All have one graph, and differ in names, positions and head.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    Bert,
    DistilBert,
    Roberta,
    Mpnet,
}

impl Family {
    /// Returns the name of the network. It is also the prefix of the weights below a head.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Bert => "bert",
            Self::DistilBert => "distilbert",
            Self::Roberta => "roberta",
            Self::Mpnet => "mpnet",
        }
    }

    /// Returns whether positions begin after the id of the padding.
    pub const fn counts_from_padding(self) -> bool {
        matches!(self, Self::Roberta | Self::Mpnet)
    }

    /// Returns the names of the two linear layers of a classification head.
    pub const fn head(self) -> [&'static str; 2] {
        match self {
            Self::Bert => ["pooler.dense", "classifier"],
            Self::DistilBert => ["pre_classifier", "classifier"],
            Self::Roberta | Self::Mpnet => ["classifier.dense", "classifier.out_proj"],
        }
    }

    /// Returns the name of a projection, counted over all layers.
    pub fn projection(self, number: usize) -> String {
        const NAMES: [[&str; 3]; PROJECTIONS] = [
            ["attention.self.query", "attention.q_lin", "attention.attn.q"],
            ["attention.self.key", "attention.k_lin", "attention.attn.k"],
            ["attention.self.value", "attention.v_lin", "attention.attn.v"],
            ["attention.output.dense", "attention.out_lin", "attention.attn.o"],
            ["intermediate.dense", "ffn.lin1", "intermediate.dense"],
            ["output.dense", "ffn.lin2", "output.dense"],
        ];
        self.in_layer(number / PROJECTIONS, NAMES[number % PROJECTIONS])
    }

    /// Returns the names of the two normalisations of a layer.
    pub fn norms(self, layer: usize) -> [String; 2] {
        [
            ["attention.output.LayerNorm", "sa_layer_norm", "attention.LayerNorm"],
            ["output.LayerNorm", "output_layer_norm", "output.LayerNorm"],
        ]
        .map(|names| self.in_layer(layer, names))
    }

    fn in_layer(self, layer: usize, [bert, distilbert, mpnet]: [&str; 3]) -> String {
        match self {
            Self::Bert | Self::Roberta => format!("encoder.layer.{layer}.{bert}"),
            Self::DistilBert => format!("transformer.layer.{layer}.{distilbert}"),
            Self::Mpnet => format!("encoder.layer.{layer}.{mpnet}"),
        }
    }
}

/// Checked sizes and functions of an encoder.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Config {
    pub family: Family,
    pub vocabulary: usize,
    pub width: usize,
    pub inner_width: usize,
    pub layers: usize,
    pub heads: usize,
    pub positions: usize,
    /// Number of token types; DistilBERT and MPNet have none.
    pub segments: usize,
    /// RoBERTa and MPNet count positions from the id after this one.
    pub padding_id: u32,
    pub epsilon: f32,
    pub activation: Activation,
}

/// The keys that change the graph, apart from the sizes.
#[derive(Deserialize)]
struct Functions {
    #[serde(default)]
    model_type: String,
    hidden_act: Option<String>,
    activation: Option<String>,
    layer_norm_eps: Option<f32>,
    position_embedding_type: Option<String>,
    pad_token_id: Option<u16>,
    is_decoder: Option<bool>,
}

impl Config {
    /// Reads and checks the file.
    pub fn read(files: &ModelFiles) -> Result<Self, NeuralError> {
        let modules = files.get("modules.json").map(|bytes| String::from_utf8_lossy(bytes));
        if modules.is_some_and(|modules| modules.contains("StaticEmbedding")) {
            let detail = "Verdict runs static embeddings only as ONNX: name a model.onnx with the \
                          inputs input_ids and attention_mask, beside its tokenizer.json";
            return Err(NeuralError::folder("modules.json", detail));
        }

        let functions: Functions = read_json(files, CONFIG)?;
        let family = functions.family()?;
        let json: serde_json::Value = read_json(files, CONFIG)?;
        let is_distilled = family == Family::DistilBert;
        let is_mpnet = family == Family::Mpnet;
        let size = |keys: [&str; 2], most: u64| {
            let key = keys[usize::from(is_distilled)];
            let size = json[key].as_u64().filter(|size| (1..=most).contains(size));
            let fault = || refuse(format!("`{key}` is {}; it must be 1 to {most}", json[key]));
            size.map(|size| size as usize).ok_or_else(fault)
        };
        let config = Self {
            family,
            vocabulary: size(["vocab_size"; 2], 1 << 20)?,
            width: size(["hidden_size", "dim"], 4_096)?,
            inner_width: size(["intermediate_size", "hidden_dim"], 16_384)?,
            layers: size(["num_hidden_layers", "n_layers"], 48)?,
            heads: size(["num_attention_heads", "n_heads"], 64)?,
            positions: size(["max_position_embeddings"; 2], 8_194)?,
            segments: if is_distilled || is_mpnet { 0 } else { size(["type_vocab_size"; 2], 256)? },
            padding_id: functions.pad_token_id.filter(|_| !is_mpnet).unwrap_or(1).into(),
            epsilon: functions.layer_norm_eps.filter(|_| !is_distilled).unwrap_or(1e-12),
            activation: functions.activation(family)?,
        };
        let Self { width, heads, epsilon, .. } = config;
        if !width.is_multiple_of(heads) {
            return Err(refuse(format!("{heads} heads do not divide the hidden size {width}")));
        }
        if !(epsilon > 0.0 && epsilon <= 1.0) {
            return Err(refuse(format!("`layer_norm_eps` is {epsilon}; give above 0 and up to 1")));
        }
        Ok(config)
    }

    /// Returns the position of the first token.
    pub fn first_position(&self) -> usize {
        if self.family.counts_from_padding() { self.padding_id as usize + 1 } else { 0 }
    }

    /// Returns the number of tokens that have a position.
    pub fn tokens_max(&self) -> usize {
        self.positions.saturating_sub(self.first_position())
    }

    /// Returns the name and number of rows of each table of embeddings.
    pub fn tables(&self) -> impl Iterator<Item = (&'static str, usize)> {
        let all =
            [(WORDS, self.vocabulary), (POSITIONS, self.positions), (SEGMENTS, self.segments)];
        all.into_iter().filter(|(_, rows)| *rows > 0)
    }

    /// Returns the name and `[outputs, inputs]` of each projection.
    pub fn projections(&self) -> impl Iterator<Item = (String, [usize; 2])> {
        let shapes = Stack::shapes(self.width, self.inner_width).into_iter().cycle();
        (0..self.layers * PROJECTIONS).map(|number| self.family.projection(number)).zip(shapes)
    }

    /// Returns the names of all normalisations, in the order of their use.
    pub fn norms(&self) -> impl Iterator<Item = String> {
        let in_layers = (0..self.layers).flat_map(|layer| self.family.norms(layer));
        std::iter::once(FIRST_NORM.to_owned()).chain(in_layers)
    }
}

impl Functions {
    fn family(&self) -> Result<Family, NeuralError> {
        if self.is_decoder == Some(true) {
            return Err(unsupported("is_decoder", "true", "encoders"));
        }
        if let Some(kind) = self.position_embedding_type.as_ref().filter(|kind| *kind != "absolute")
        {
            return Err(unsupported("position_embedding_type", kind, "absolute positions"));
        }
        match self.model_type.as_str() {
            "bert" => Ok(Family::Bert),
            "distilbert" => Ok(Family::DistilBert),
            "roberta" | "xlm-roberta" => Ok(Family::Roberta),
            "mpnet" => Ok(Family::Mpnet),
            other => Err(unsupported("model_type", other, "bert, distilbert, roberta and mpnet")),
        }
    }

    fn activation(&self, family: Family) -> Result<Activation, NeuralError> {
        let (key, name) = match family {
            Family::DistilBert => ("activation", &self.activation),
            Family::Bert | Family::Roberta | Family::Mpnet => ("hidden_act", &self.hidden_act),
        };
        match name.as_deref().unwrap_or("gelu") {
            "gelu" | "gelu_python" => Ok(Activation::Gelu),
            "gelu_new" | "gelu_fast" | "gelu_pytorch_tanh" => Ok(Activation::GeluTanh),
            "relu" => Ok(Activation::Relu),
            other => Err(unsupported(key, other, "gelu, gelu_new and relu")),
        }
    }
}

fn refuse(detail: String) -> NeuralError {
    NeuralError::folder(CONFIG, detail)
}

fn unsupported(key: &str, value: &str, known: &str) -> NeuralError {
    refuse(format!(
        "`{key}` is {value:?}, and Verdict runs {known}: export the model to ONNX and import that"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_begin_where_those_of_transformers_do() {
        let firsts = [0, 1, 2, 3, 4, 5, 6, 7, 8, 12, 16, 23, 32, 46, 64, 91];
        for size in 1..600 {
            let bucket = firsts.iter().rposition(|first| *first <= size).unwrap();
            assert_eq!([-size, size].map(distance_bucket), [bucket, bucket + 16], "{size}");
        }
        assert_eq!(distance_bucket(0), 0);
    }
}
