//! An encoder on a burn backend, which is usually a GPU.
//!
//! A GPU compiles programs for each new shape, which takes seconds. So each length bucket has exactly
//! one shape, and all of them run once when the model is loaded. A window thus also meets the same
//! programs whatever else is in its batch.

use super::config::Config;
use super::graph::{Batch, Graph};
use super::packed::Packed;
use super::tokens::TokenRows;
use crate::backend::Backend;
use crate::network::tensor_values;

const LENGTH_MIN: usize = 16;
/// Number of padded tokens in one call, unless a single window has more.
const CALL_TOKENS: usize = 512;

/// Returns the padded length of a window.
pub fn bucket(tokens: usize) -> usize {
    tokens.next_power_of_two().max(LENGTH_MIN)
}

/// Receiver of the states `[tokens, width]` of the window with a number, layer after layer.
pub type StateSink<'a> = dyn FnMut(usize, &[f32]) + 'a;

pub struct OnDevice {
    pub backend: Backend,
    config: Config,
    /// Absent if the device was lost before it had the weights.
    graph: Option<Graph>,
}

impl OnDevice {
    /// Copies the weights to the device and warms every bucket up to `max_tokens`.
    pub fn new(backend: Backend, packed: &Packed, max_tokens: usize) -> Self {
        let config = packed.config;
        let graph = backend.attempt(|device| Some(Graph::new(&config, &packed.weights(), device)));
        let loaded = Self { backend, config, graph };
        for power in LENGTH_MIN.ilog2()..=bucket(max_tokens).ilog2() {
            loaded.run(&[&vec![[0; 3]; 1 << power]], 1, &mut |_, _| ());
        }
        loaded
    }

    /// Sends the states of the `last` layers to the sink. Returns `None` if the device is lost.
    pub fn run(
        &self,
        windows: &[&[TokenRows]],
        last: usize,
        sink: &mut StateSink<'_>,
    ) -> Option<()> {
        let (graph, width) = (self.graph.as_ref()?, self.config.width);
        let length_of = |number: &usize| bucket(windows[*number].len());
        let mut order: Vec<usize> = (0..windows.len()).collect();
        order.sort_by_key(length_of);
        for same in order.chunk_by(|a, b| length_of(a) == length_of(b)) {
            let length = length_of(&same[0]);
            let count = CALL_TOKENS.div_ceil(length);
            for call in same.chunks(count) {
                let chosen: Vec<_> = call.iter().map(|number| windows[*number]).collect();
                let layers = self.backend.attempt(|device| {
                    let batch = Batch::new(&chosen, [count, length], device);
                    let layers = graph.forward(&self.config, &batch, &mut |states| states);
                    let layers = layers.into_iter().skip(self.config.layers - last);
                    let layers: Vec<Vec<f32>> = layers.map(tensor_values).collect();
                    layers
                        .iter()
                        .all(|layer| layer.len() == count * length * width)
                        .then_some(layers)
                })?;
                for layer in &layers {
                    for (number, states) in call.iter().zip(layer.chunks_exact(length * width)) {
                        sink(*number, &states[..windows[*number].len() * width]);
                    }
                }
            }
        }
        Some(())
    }
}
