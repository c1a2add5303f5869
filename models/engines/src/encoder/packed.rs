//! An encoder on the packed CPU engine. All models with equal weights share one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use sha2::{Digest, Sha256};
use verdict_kernels::{
    Design, InstructionSet, KernelError, Layer, Linear, Norm, Probe, QuantizedWeights, Stack,
    StackOptions,
};

use super::config::{Config, DISTANCE_MAX, DISTANCES, Family, HEAD_NORM, distance_bucket};
use super::tokens::TokenRows;
use super::weights::{Array, Weights};
use crate::NeuralError;

/// Packed weights.
pub struct Packed {
    pub config: Config,
    /// SHA-256 of the sizes and the weights.
    pub hash: [u8; 32],
    pub stack: Stack,
    head: Vec<Linear>,
    /// The weights. The matrices of the projections have no bytes, because the stack has them.
    rest: Weights,
}

impl Packed {
    /// Packs checked weights, unless a model of this process has the same.
    pub fn shared(config: Config, weights: Weights) -> Result<Arc<Self>, NeuralError> {
        static LOADED: Mutex<BTreeMap<[u8; 32], Weak<Packed>>> = Mutex::new(BTreeMap::new());
        let mut hash = Sha256::new_with_prefix(format!("{config:?}"));
        for (name, array) in &weights.0 {
            hash.update(format!("{name} {:?} {:?}", array.dtype, array.shape));
            hash.update(&array.bytes);
        }
        let hash = hash.finalize().into();
        let mut loaded = LOADED.lock().unwrap_or_else(PoisonError::into_inner);
        loaded.retain(|_, packed| packed.strong_count() > 0);
        if let Some(packed) = loaded.get(&hash).and_then(Weak::upgrade) {
            return Ok(packed);
        }
        let packed = Arc::new(Self::new(config, hash, weights)?);
        loaded.insert(hash, Arc::downgrade(&packed));
        Ok(packed)
    }

    fn new(config: Config, hash: [u8; 32], mut rest: Weights) -> Result<Self, NeuralError> {
        let mut projections = Vec::new();
        for (name, [_, inputs]) in config.projections() {
            projections.push(Arc::new(pack_linear(&rest, &name, inputs)?));
            rest.0.entry(format!("{name}.weight")).and_modify(|array| array.bytes = Vec::new());
        }
        let norm = |name: &str| read_norm(&rest, name, config.epsilon);
        let layers = projections.as_chunks().0.iter().cloned().enumerate();
        let layers = layers.map(|(number, projections)| Layer {
            projections,
            norms: config.layer_norms(number).map(|name| norm(&name)),
        });
        let Config { heads, activation, .. } = config;
        let table = rest.0.get(DISTANCES).map(Array::floats);
        let of_head = |table: &[f32], head: usize| {
            let buckets = (-DISTANCE_MAX..=DISTANCE_MAX).map(distance_bucket);
            buckets.map(|bucket| table[bucket * heads + head]).collect()
        };
        let distance_bias = table.map(|table| (0..heads).map(|at| of_head(&table, at)).collect());
        let distance_bias = distance_bias.unwrap_or_default();
        let first_norm = norm(config.family.first_norm());
        let options =
            StackOptions { design: design(&config), first_norm, heads, activation, distance_bias };
        let stack = Stack::new(layers.collect(), options).map_err(unfit)?;
        let head =
            config.family.head().into_iter().filter(|name| rest.part(name, "bias").is_some());
        let head = head.map(|name| pack_linear(&rest, name, config.width));
        Ok(Self { config, hash, stack, head: head.collect::<Result<_, _>>()?, rest })
    }

    /// Returns the weights as they were read.
    pub fn weights(&self) -> Weights {
        let mut weights = self.rest.clone();
        for ((name, shape), linear) in self.config.projections().zip(self.stack.projections()) {
            let array = weights.0.entry(format!("{name}.weight"));
            array.and_modify(|array| *array = Array::new(array.dtype, &shape, &linear.weights()));
        }
        weights
    }

    pub fn is_quantized(&self) -> bool {
        self.stack.projections().any(|linear| linear.is_quantized())
    }

    pub fn bytes(&self) -> usize {
        let linears = self.stack.projections().map(Arc::as_ref).chain(&self.head);
        let arrays = self.rest.0.values().map(|array| array.bytes.len());
        linears.map(Linear::bytes).chain(arrays).sum()
    }

    /// Runs windows through `stack`, which is the encoder's own or a variant of it. Returns the states
    /// `[tokens, width]` of the last layer.
    pub fn run(
        &self,
        stack: &Stack,
        windows: &[&[TokenRows]],
        observe: &mut dyn FnMut(Probe, &[f32]),
    ) -> Result<Vec<f32>, NeuralError> {
        let lengths: Vec<usize> = windows.iter().map(|window| window.len()).collect();
        let mut states = vec![0.0; lengths.iter().sum::<usize>() * self.config.width];
        self.add_embeddings(&windows.concat(), &mut states);

        stack.run(InstructionSet::best(), &mut states, &lengths, observe).map_err(unfit)?;
        Ok(states)
    }

    /// Adds the embeddings of each token's word, position and segment to its row of `states`.
    pub(super) fn add_embeddings(&self, tokens: &[TokenRows], states: &mut [f32]) {
        let tables = self.config.tables().filter_map(|(name, _)| self.rest.0.get(name));
        for (at, table) in tables.enumerate() {
            for (state, rows) in states.chunks_exact_mut(self.config.width).zip(tokens) {
                for (sum, value) in state.iter_mut().zip(table.row(rows[at] as usize)) {
                    *sum += value;
                }
            }
        }
    }

    /// Returns the logits of the classification head for the pooled vector of a window.
    pub fn classify(&self, pooled: &[f32]) -> Result<Vec<f32>, NeuralError> {
        let [dense, output] = &self.head[..] else {
            return Err(NeuralError::input("the encoder has no classification head"));
        };
        let (mut hidden, mut logits) = (Vec::new(), Vec::new());
        dense.apply(pooled, &mut hidden).map_err(unfit)?;
        match self.config.family {
            Family::DistilBert => hidden.iter_mut().for_each(|value| *value = value.max(0.0)),
            Family::Bert | Family::Roberta | Family::Mpnet => {
                hidden.iter_mut().for_each(|value| *value = f64::from(*value).tanh() as f32);
            }
            Family::ModernBert(modern) => {
                modern.head_activation.apply(&mut hidden);
                read_norm(&self.rest, HEAD_NORM, self.config.epsilon).apply(&mut hidden);
            }
        }
        output.apply(&hidden, &mut logits).map_err(unfit)?;
        Ok(logits)
    }
}

fn design(config: &Config) -> Design {
    let Family::ModernBert(modern) = config.family else { return Design::Bert };
    let attention = |layer: usize| modern.attentions[modern.attention_index(layer)];
    Design::ModernBert((0..config.layers).map(attention).collect())
}

fn read_norm(weights: &Weights, name: &str, epsilon: f32) -> Norm {
    Norm { scale: weights.floats(name, "weight"), shift: weights.floats(name, "bias"), epsilon }
}

fn pack_linear(weights: &Weights, name: &str, inputs: usize) -> Result<Linear, NeuralError> {
    let (values, bias) = (weights.floats(name, "weight"), weights.floats(name, "bias"));
    let linear = if weights.is_quantized(name) {
        Linear::quantized(&QuantizedWeights {
            values: values.into_iter().map(|value| value as i8).collect(),
            scales: weights.floats(name, "weight_scale"),
            bias,
            centres: weights.floats(name, "input_centre"),
            factors: weights.floats(name, "input_factor"),
        })
    } else {
        Linear::new(&values, &bias, inputs)
    };
    linear.map_err(|error| NeuralError::folder("", format!("`{name}`: {error}")))
}

pub fn unfit(error: KernelError) -> NeuralError {
    NeuralError::folder("", error.to_string())
}
