//! The keys of `config.json` that only ModernBERT has (Warner et al. 2024).
//!
//! transformers 4 and 5 write the layers and their rotary positions differently. Both forms are read,
//! with the defaults of transformers.

use serde::Deserialize;
use verdict_kernels::{Activation, RotaryAttention};

use super::config::{CONFIG, LAYERS_MAX, read_activation, unsupported};
use super::settings::Pooling;
use crate::folder::read_json;
use crate::{ModelFiles, NeuralError};

/// The checked choices of a ModernBERT.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ModernBert {
    /// The attention of a global layer, and that of a local layer.
    pub attentions: [RotaryAttention; 2],
    is_local: [bool; LAYERS_MAX],
    pub biases: Biases,
    pub head_pooling: Pooling,
    pub head_activation: Activation,
}

/// The kinds of layers that have a bias in the published weights.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Biases {
    attention_bias: bool,
    mlp_bias: bool,
    norm_bias: bool,
    classifier_bias: bool,
}

#[derive(Deserialize)]
struct Keys {
    layer_types: Option<Vec<LayerType>>,
    global_attn_every_n_layers: Option<usize>,
    local_attention: Option<u16>,
    rope_parameters: Option<RopeParameters>,
    global_rope_theta: Option<f32>,
    local_rope_theta: Option<f32>,
    classifier_pooling: Option<Pooling>,
    classifier_activation: Option<String>,
}

#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum LayerType {
    FullAttention,
    SlidingAttention,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RopeParameters {
    full_attention: Option<Rope>,
    sliding_attention: Option<Rope>,
}

#[derive(Default, Deserialize)]
struct Rope {
    rope_type: Option<String>,
    rope_theta: Option<f32>,
}

impl ModernBert {
    pub fn read(files: &ModelFiles) -> Result<Self, NeuralError> {
        let keys: Keys = read_json(files, CONFIG)?;
        let is_local = keys.find_local_layers()?;

        let ropes = keys.rope_parameters.unwrap_or_default();
        let global = RotaryAttention {
            base: read_base(ropes.full_attention, keys.global_rope_theta.unwrap_or(160_000.0))?,
            reach: None,
        };
        let local = RotaryAttention {
            base: read_base(ropes.sliding_attention, keys.local_rope_theta.unwrap_or(10_000.0))?,
            reach: Some(usize::from(keys.local_attention.unwrap_or(128)) / 2),
        };

        let activation = keys.classifier_activation.as_deref();
        Ok(Self {
            attentions: [global, local],
            is_local,
            biases: read_json(files, CONFIG)?,
            head_pooling: keys.classifier_pooling.unwrap_or(Pooling::Cls),
            head_activation: read_activation("classifier_activation", activation)?,
        })
    }

    /// Returns the index in [`Self::attentions`] that a layer uses.
    pub fn attention_index(&self, layer: usize) -> usize {
        usize::from(self.is_local.get(layer) == Some(&true))
    }
}

impl Biases {
    /// Returns whether the published weights have a bias for the layer of this name.
    pub fn include(self, layer: &str) -> bool {
        if layer.ends_with("norm") {
            self.norm_bias
        } else if layer.contains(".attn.") {
            self.attention_bias
        } else if layer.contains(".mlp.") {
            self.mlp_bias
        } else {
            self.classifier_bias || layer == "classifier"
        }
    }
}

impl Keys {
    fn find_local_layers(&self) -> Result<[bool; LAYERS_MAX], NeuralError> {
        if let Some(types) = &self.layer_types {
            let is_local = |layer: usize| types.get(layer) == Some(&LayerType::SlidingAttention);
            return Ok(std::array::from_fn(is_local));
        }

        let period = self.global_attn_every_n_layers.unwrap_or(3);
        if period == 0 {
            let detail = "`global_attn_every_n_layers` is 0; it must be at least 1";
            return Err(NeuralError::folder(CONFIG, detail));
        }
        Ok(std::array::from_fn(|layer| !layer.is_multiple_of(period)))
    }
}

/// Returns the base of rotary positions. `older` is the value in the form of transformers 4.
fn read_base(rope: Option<Rope>, older: f32) -> Result<f32, NeuralError> {
    let rope = rope.unwrap_or_default();
    if let Some(kind) = rope.rope_type.filter(|kind| kind != "default") {
        return Err(unsupported("rope_type", &kind, "rotary positions without scaling"));
    }

    let base = rope.rope_theta.unwrap_or(older);
    if !(base.is_finite() && base >= 1.0) {
        let detail = format!("`rope_theta` is {base}; it must be at least 1");
        return Err(NeuralError::folder(CONFIG, detail));
    }
    Ok(base)
}
