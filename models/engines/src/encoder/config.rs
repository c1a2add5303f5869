//! `config.json` of a Hugging Face folder, and the names of the weights that it implies.

use serde::Deserialize;
use serde_json::Value as Json;
use verdict_kernels::{Activation, PROJECTIONS, Stack};

use super::modern_bert::ModernBert;
use crate::folder::read_json;
use crate::{ModelFiles, NeuralError};

pub const CONFIG: &str = "config.json";
pub const LAYERS_MAX: usize = 48;
pub const POSITIONS: &str = "embeddings.position_embeddings.weight";
pub const SEGMENTS: &str = "embeddings.token_type_embeddings.weight";
/// The normalisation inside the classification head of ModernBERT.
pub const HEAD_NORM: &str = "head.norm";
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

/// Family of an encoder. The first four have one graph, and differ in names, positions and head.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Family {
    Bert,
    DistilBert,
    Roberta,
    Mpnet,
    ModernBert(ModernBert),
}

impl Family {
    /// Returns the name of the network.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Bert => "bert",
            Self::DistilBert => "distilbert",
            Self::Roberta => "roberta",
            Self::Mpnet => "mpnet",
            Self::ModernBert(_) => "modernbert",
        }
    }

    pub const fn is_modern(self) -> bool {
        matches!(self, Self::ModernBert(_))
    }

    /// Returns the prefix of the weights below a head.
    pub const fn prefix(self) -> &'static str {
        if self.is_modern() { "model" } else { self.as_str() }
    }

    /// Returns the name of the table of words.
    pub const fn words(self) -> &'static str {
        if self.is_modern() {
            "embeddings.tok_embeddings.weight"
        } else {
            "embeddings.word_embeddings.weight"
        }
    }

    /// Returns the name of the normalisation of the embeddings.
    pub const fn first_norm(self) -> &'static str {
        if self.is_modern() { "embeddings.norm" } else { "embeddings.LayerNorm" }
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
            Self::ModernBert(_) => ["head.dense", "classifier"],
        }
    }

    /// Returns the name of a projection, counted over all layers.
    pub fn projection(self, number: usize) -> String {
        const NAMES: [[&str; 4]; PROJECTIONS] = [
            ["attention.self.query", "attention.q_lin", "attention.attn.q", "attn.Wq"],
            ["attention.self.key", "attention.k_lin", "attention.attn.k", "attn.Wk"],
            ["attention.self.value", "attention.v_lin", "attention.attn.v", "attn.Wv"],
            ["attention.output.dense", "attention.out_lin", "attention.attn.o", "attn.Wo"],
            ["intermediate.dense", "ffn.lin1", "intermediate.dense", "mlp.Wi"],
            ["output.dense", "ffn.lin2", "output.dense", "mlp.Wo"],
        ];
        self.in_layer(number / PROJECTIONS, NAMES[number % PROJECTIONS])
    }

    fn in_layer(self, layer: usize, [bert, distilbert, mpnet, modern]: [&str; 4]) -> String {
        match self {
            Self::Bert | Self::Roberta => format!("encoder.layer.{layer}.{bert}"),
            Self::DistilBert => format!("transformer.layer.{layer}.{distilbert}"),
            Self::Mpnet => format!("encoder.layer.{layer}.{mpnet}"),
            Self::ModernBert(_) => format!("layers.{layer}.{modern}"),
        }
    }
}

/// Checked sizes and functions of an encoder. Its `Debug` text is part of the hash that names stored
/// embeddings, so a new family keeps its own choices in its variant of [`Family`].
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Config {
    pub family: Family,
    pub vocabulary: usize,
    pub width: usize,
    pub inner_width: usize,
    pub layers: usize,
    pub heads: usize,
    pub positions: usize,
    /// Number of token types; only BERT and RoBERTa have any.
    pub segments: usize,
    /// RoBERTa and MPNet count positions from the id after this one.
    pub padding_id: u32,
    pub epsilon: f32,
    pub activation: Activation,
}

/// The keys that change the graph, apart from the sizes.
#[derive(Deserialize)]
struct Functions {
    hidden_act: Option<String>,
    hidden_activation: Option<String>,
    activation: Option<String>,
    layer_norm_eps: Option<f32>,
    norm_eps: Option<f32>,
    position_embedding_type: Option<String>,
    pad_token_id: Option<u32>,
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

        // The other keys of an unknown architecture may have any type.
        let json: Json = read_json(files, CONFIG)?;
        let family = read_family(json["model_type"].as_str().unwrap_or_default(), files)?;
        let functions: Functions = read_json(files, CONFIG)?;
        functions.check(family)?;

        let is_distilled = family == Family::DistilBert;
        let has_segments = matches!(family, Family::Bert | Family::Roberta);
        let has_own_padding = family != Family::Mpnet && !family.is_modern();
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
            layers: size(["num_hidden_layers", "n_layers"], LAYERS_MAX as u64)?,
            heads: size(["num_attention_heads", "n_heads"], 64)?,
            positions: size(["max_position_embeddings"; 2], 8_194)?,
            segments: if has_segments { size(["type_vocab_size"; 2], 256)? } else { 0 },
            padding_id: functions.pad_token_id.filter(|_| has_own_padding).unwrap_or(1),
            epsilon: functions.epsilon(family)?,
            activation: functions.activation(family)?,
        };
        let Self { width, heads, .. } = config;
        if !width.is_multiple_of(heads) {
            return Err(refuse(format!("{heads} heads do not divide the hidden size {width}")));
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
        let words = (self.family.words(), self.vocabulary);
        let positions = if self.family.is_modern() { 0 } else { self.positions };
        let all = [words, (POSITIONS, positions), (SEGMENTS, self.segments)];
        all.into_iter().filter(|(_, rows)| *rows > 0)
    }

    /// Returns the name and `[outputs, inputs]` of each projection.
    pub fn projections(&self) -> impl Iterator<Item = (String, [usize; 2])> {
        let shapes = if self.family.is_modern() { Stack::gated_shapes } else { Stack::shapes };
        let shapes = shapes(self.width, self.inner_width).into_iter().cycle();
        (0..self.layers * PROJECTIONS).map(|number| self.family.projection(number)).zip(shapes)
    }

    /// Returns the names of all normalisations, in the order of their use.
    pub fn norms(&self) -> impl Iterator<Item = String> {
        let in_layers = (0..self.layers).flat_map(|layer| self.layer_norms(layer));
        std::iter::once(self.family.first_norm().to_owned()).chain(in_layers)
    }

    /// Returns the names of the normalisations after a layer's attention and after its feed-forward
    /// block. ModernBERT names each by the block that it precedes.
    pub fn layer_norms(&self, layer: usize) -> [String; 2] {
        const NAMES: [[&str; 4]; 2] = [
            ["attention.output.LayerNorm", "sa_layer_norm", "attention.LayerNorm", "mlp_norm"],
            ["output.LayerNorm", "output_layer_norm", "output.LayerNorm", "attn_norm"],
        ];
        let second = if !self.family.is_modern() {
            self.family.in_layer(layer, NAMES[1])
        } else if layer + 1 < self.layers {
            self.family.in_layer(layer + 1, NAMES[1])
        } else {
            "final_norm".to_owned()
        };
        [self.family.in_layer(layer, NAMES[0]), second]
    }
}

impl Functions {
    fn check(&self, family: Family) -> Result<(), NeuralError> {
        if self.is_decoder == Some(true) {
            return Err(unsupported("is_decoder", "true", "encoders"));
        }
        // ModernBERT's files have this key too, and transformers ignores it there.
        match self.position_embedding_type.as_deref() {
            Some(kind) if kind != "absolute" && !family.is_modern() => {
                Err(unsupported("position_embedding_type", kind, "absolute positions"))
            }
            _ => Ok(()),
        }
    }

    fn epsilon(&self, family: Family) -> Result<f32, NeuralError> {
        let (key, epsilon) = match family {
            Family::DistilBert => return Ok(1e-12),
            Family::ModernBert(_) => ("norm_eps", self.norm_eps.unwrap_or(1e-5)),
            Family::Bert | Family::Roberta | Family::Mpnet => {
                ("layer_norm_eps", self.layer_norm_eps.unwrap_or(1e-12))
            }
        };
        if !(epsilon > 0.0 && epsilon <= 1.0) {
            return Err(refuse(format!("`{key}` is {epsilon}; give above 0 and up to 1")));
        }
        Ok(epsilon)
    }

    fn activation(&self, family: Family) -> Result<Activation, NeuralError> {
        let (key, name) = match family {
            Family::DistilBert => ("activation", &self.activation),
            Family::ModernBert(_) => ("hidden_activation", &self.hidden_activation),
            Family::Bert | Family::Roberta | Family::Mpnet => ("hidden_act", &self.hidden_act),
        };
        read_activation(key, name.as_deref())
    }
}

fn read_family(model_type: &str, files: &ModelFiles) -> Result<Family, NeuralError> {
    const KNOWN: &str = "bert, distilbert, roberta, mpnet and modernbert";
    match model_type {
        "bert" => Ok(Family::Bert),
        "distilbert" => Ok(Family::DistilBert),
        "roberta" | "xlm-roberta" => Ok(Family::Roberta),
        "mpnet" => Ok(Family::Mpnet),
        "modernbert" => ModernBert::read(files).map(Family::ModernBert),
        other => Err(unsupported("model_type", other, KNOWN)),
    }
}

pub(super) fn read_activation(key: &str, name: Option<&str>) -> Result<Activation, NeuralError> {
    match name.unwrap_or("gelu") {
        "gelu" | "gelu_python" => Ok(Activation::Gelu),
        "gelu_new" | "gelu_fast" | "gelu_pytorch_tanh" => Ok(Activation::GeluTanh),
        "relu" => Ok(Activation::Relu),
        "silu" | "swish" => Ok(Activation::Silu),
        other => Err(unsupported(key, other, "gelu, gelu_new, relu and silu")),
    }
}

fn refuse(detail: String) -> NeuralError {
    NeuralError::folder(CONFIG, detail)
}

pub(super) fn unsupported(key: &str, value: &str, known: &str) -> NeuralError {
    const SCRIPT: &str = include_str!("export_script.txt");
    refuse(format!(
        "`{key}` is {value:?}, and Verdict runs {known}: export the model to ONNX. Save the script \
         below as export.py, and run:\n\n\
         pip install torch transformers onnxscript\n\
         python export.py NAME_OR_FOLDER\n\
         verdict model import exported --out FOLDER\n\n{}",
        SCRIPT.trim_end()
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

    #[test]
    fn the_text_that_names_stored_embeddings_stays() {
        let json = r#"{"model_type": "bert", "vocab_size": 9, "hidden_size": 8, "intermediate_size": 7,
            "num_hidden_layers": 6, "num_attention_heads": 4, "max_position_embeddings": 5,
            "type_vocab_size": 2, "pad_token_id": 0}"#;
        let config = Config::read(&ModelFiles::from([(CONFIG.to_owned(), json.into())])).unwrap();
        assert_eq!(
            format!("{config:?}"),
            "Config { family: Bert, vocabulary: 9, width: 8, inner_width: 7, layers: 6, heads: 4, \
             positions: 5, segments: 2, padding_id: 0, epsilon: 1e-12, activation: Gelu }"
        );
    }
}
