//! The projections of an encoder in int8, and the measured effect of each on the output.

use std::sync::Arc;

use safetensors::Dtype;
use verdict_engines::NeuralError;
use verdict_engines::encoder::packed::unfit;
use verdict_engines::encoder::pooling::pool;
use verdict_engines::encoder::tokens::TokenRows;
use verdict_engines::encoder::weights::{Array, Weights};
use verdict_engines::encoder::{TextEncoder, Tokens};
use verdict_kernels::{InputProfile, Linear, Probe, QuantizedWeights, Stack};

use super::StageProgress;
use super::comparison::cosine;

/// Number of tokens on which the effect of each projection is measured.
const EFFECT_TOKENS: usize = 512;

pub struct QuantizedLayers<'a> {
    encoder: &'a TextEncoder,
    windows: Vec<&'a [TokenRows]>,
    quantized: Vec<QuantizedWeights>,
    /// Numbers of the projections, the largest effect first. It is empty until it is needed.
    by_effect: Vec<usize>,
}

impl<'a> QuantizedLayers<'a> {
    /// Quantizes each projection for the inputs that it gets from these texts.
    pub fn fit(
        encoder: &'a TextEncoder,
        texts: &[&'a Tokens],
        progress: &mut StageProgress<'_>,
    ) -> Result<Self, NeuralError> {
        let stack = &encoder.packed.stack;
        let windows: Vec<_> =
            texts.iter().flat_map(|text| &text.windows).map(Vec::as_slice).collect();
        let mut profiles: Vec<_> =
            stack.projections().map(|linear| InputProfile::new(linear.inputs())).collect();
        for (done, window) in windows.iter().enumerate() {
            progress("calibrating", done, windows.len());
            encoder.packed.run(stack, &[window], &mut |probe, values| {
                if let Probe::Input(number) = probe {
                    profiles[number].add(values);
                }
            })?;
        }
        let quantized = stack.projections().zip(&profiles).map(|(linear, profile)| {
            QuantizedWeights::new(&linear.weights(), &linear.bias(), profile).map_err(unfit)
        });
        let quantized = quantized.collect::<Result<_, _>>()?;
        Ok(Self { encoder, windows, quantized, by_effect: Vec::new() })
    }

    /// Replaces the projections in `weights`, except the given share of those with the largest effect.
    /// Returns the names of these.
    pub fn apply(
        &mut self,
        kept_share: f64,
        weights: &mut Weights,
        progress: &mut StageProgress<'_>,
    ) -> Result<Vec<String>, NeuralError> {
        let count = (kept_share * self.quantized.len() as f64).ceil() as usize;
        if count > self.by_effect.len() {
            self.by_effect = self.rank(progress)?;
        }
        let (kept, config) = (&self.by_effect[..count], &self.encoder.packed.config);
        for (number, (name, shape)) in config.projections().enumerate() {
            if kept.contains(&number) {
                continue;
            }
            let QuantizedWeights { values, scales, bias, centres, factors } =
                &self.quantized[number];
            let bytes = values.iter().map(|value| value.cast_unsigned()).collect();
            let matrix = Array { dtype: Dtype::I8, shape: shape.to_vec(), bytes };
            weights.0.insert(format!("{name}.weight"), matrix);
            weights.put(&name, "weight_scale", &shape[..1], scales);
            weights.put(&name, "bias", &shape[..1], bias);
            weights.put(&name, "input_centre", &shape[1..], centres);
            weights.put(&name, "input_factor", &shape[1..], factors);
        }
        Ok(kept.iter().map(|number| config.family.projection(*number)).collect())
    }

    /// Quantizes one projection at a time, and orders them by how far the pooled vectors move.
    fn rank(&self, progress: &mut StageProgress<'_>) -> Result<Vec<usize>, NeuralError> {
        let stack = &self.encoder.packed.stack;
        let exact = self.pooled(stack)?;
        let mut cosines = Vec::new();
        for (number, weights) in self.quantized.iter().enumerate() {
            progress("measuring layers", number, self.quantized.len());
            let linear = Arc::new(Linear::quantized(weights).map_err(unfit)?);
            let variant = stack.with_projections(|at| (at == number).then(|| Arc::clone(&linear)));
            cosines.push(cosine(&exact, &self.pooled(&variant.map_err(unfit)?)?));
        }
        let mut order: Vec<usize> = (0..cosines.len()).collect();
        order.sort_by(|a, b| cosines[*a].total_cmp(&cosines[*b]));
        Ok(order)
    }

    fn pooled(&self, stack: &Stack) -> Result<Vec<f32>, NeuralError> {
        let (mut vectors, mut tokens) = (Vec::new(), 0);
        for window in &self.windows {
            let states = self.encoder.packed.run(stack, &[window], &mut |_, _| ())?;
            vectors.extend(pool(self.encoder.settings.pooling, &states, self.encoder.width()));
            tokens += window.len();
            if tokens >= EFFECT_TOKENS {
                break;
            }
        }
        Ok(vectors)
    }
}
