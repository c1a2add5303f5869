//! An encoder on a burn backend, which is usually a GPU.
//!
//! A GPU compiles programs for each new shape, which takes seconds. So each length bucket has only a
//! few batch sizes, and all of them run once when the model is loaded. ndarray needs neither.

use std::sync::Arc;

use super::config::Config;
use super::graph::{Batch, Graph};
use super::packed::Packed;
use super::tokens::TokenRows;
use crate::backend::{Backend, SMALL_CALL_TOKENS};

const LENGTH_MIN: usize = 16;
/// Factor between two batch sizes of a bucket. A lower one pads less, and warms up for longer.
const BATCH_SIZE_FACTOR: usize = 8;
/// Size of the largest buffer that every Vulkan driver can bind.
const TENSOR_BYTES_MAX: usize = 128 << 20;

/// Returns the padded length of a window.
pub fn bucket(tokens: usize) -> usize {
    tokens.next_power_of_two().max(LENGTH_MIN)
}

/// Receiver of the states `[tokens, width]` of the window with a number, layer after layer.
pub type StateSink<'a> = dyn FnMut(usize, &[f32]) + 'a;

pub struct OnDevice {
    pub backend: Backend,
    packed: Arc<Packed>,
    /// Absent if the device was lost before it had the weights.
    graph: Option<Graph>,
}

impl OnDevice {
    /// Copies the weights to the device and warms every shape up to `max_tokens`.
    pub fn new(backend: Backend, packed: &Arc<Packed>, max_tokens: usize) -> Self {
        let graph =
            backend.attempt(|device| Ok(Graph::new(&packed.config, &packed.weights(), device)));
        let loaded = Self { backend, packed: Arc::clone(packed), graph };

        if loaded.backend.has_fixed_shapes {
            loaded.warm_up(max_tokens);
        }
        loaded
    }

    fn warm_up(&self, max_tokens: usize) {
        let lengths =
            (LENGTH_MIN.ilog2()..=bucket(max_tokens).ilog2()).map(|power| 1_usize << power);
        for length in lengths.filter(|length| fits_device(*length, self.packed.config.heads)) {
            for count in self.batch_sizes(length) {
                self.call(&[], [count, length], 1);
            }
        }
    }

    /// Sends the states of the `last` layers to the sink, except for windows that are too long for a
    /// device. Returns `None` if the device is lost.
    pub fn run(
        &self,
        windows: &[&[TokenRows]],
        last: usize,
        sink: &mut StateSink<'_>,
    ) -> Option<()> {
        let Config { width, heads, .. } = self.packed.config;
        let length_of = |number: &usize| bucket(windows[*number].len());
        let mut order: Vec<usize> = (0..windows.len()).collect();
        order.retain(|number| fits_device(length_of(number), heads));
        order.sort_by_key(length_of);

        for mut waiting in order.chunk_by(|left, right| length_of(left) == length_of(right)) {
            let length = length_of(&waiting[0]);
            let sizes = self.batch_sizes(length);

            while !waiting.is_empty() {
                let mut count = choose_batch_size(&sizes, waiting.len());
                if !self.backend.has_fixed_shapes {
                    count = count.min(waiting.len());
                }
                let (numbers, rest) = waiting.split_at(count.min(waiting.len()));
                waiting = rest;

                let chosen: Vec<_> = numbers.iter().map(|number| windows[*number]).collect();
                for layer in self.call(&chosen, [count, length], last)? {
                    for (number, states) in numbers.iter().zip(layer.chunks_exact(length * width)) {
                        sink(*number, &states[..windows[*number].len() * width]);
                    }
                }
            }
        }
        Some(())
    }

    /// Returns the padded states of the `last` layers for one batch.
    fn call(
        &self,
        windows: &[&[TokenRows]],
        shape: [usize; 2],
        last: usize,
    ) -> Option<Vec<Vec<f32>>> {
        let graph = self.graph.as_ref()?;
        let config = &self.packed.config;

        self.backend.attempt(|device| {
            let batch = Batch::new(&self.packed, windows, shape, device);
            let layers = graph.forward(config, &batch, &mut |states| states);

            layers
                .into_iter()
                .skip(config.layers - last)
                .map(|layer| layer.try_into_vec_as::<f32>().map_err(|error| error.to_string()))
                .collect()
        })
    }

    fn batch_sizes(&self, length: usize) -> Vec<usize> {
        // The largest tensor is that of the feed-forward block, or the attention scores.
        let Config { family, width, inner_width, heads, .. } = self.packed.config;
        let widened = if family.is_modern() { 2 * inner_width } else { inner_width };
        let token_bytes = width.max(widened).max(heads * length) * size_of::<f32>();

        plan_batch_sizes(length, token_bytes, self.backend.options.call_tokens_max)
    }
}

/// Returns whether the attention scores of one padded window fit a tensor.
const fn fits_device(length: usize, heads: usize) -> bool {
    heads * length * length * size_of::<f32>() <= TENSOR_BYTES_MAX
}

/// Returns the numbers of windows that a call may have, in ascending order. There is at least one.
fn plan_batch_sizes(length: usize, token_bytes: usize, call_tokens_max: usize) -> Vec<usize> {
    let tokens_max = call_tokens_max.min(TENSOR_BYTES_MAX / token_bytes);
    let largest = (tokens_max / length).max(1);

    let mut sizes = Vec::new();
    let mut size = SMALL_CALL_TOKENS.div_ceil(length);
    while size < largest {
        sizes.push(size);
        size *= BATCH_SIZE_FACTOR;
    }
    sizes.push(largest);
    sizes
}

/// Returns the largest size of which the waiting windows fill more than half, or else the smallest.
fn choose_batch_size(sizes: &[usize], waiting: usize) -> usize {
    sizes.iter().copied().rfind(|size| *size < 2 * waiting).unwrap_or(sizes[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_call_follows_the_setting() {
        assert_eq!(plan_batch_sizes(16, 1024, 32_768), [32, 256, 2048]);
        assert_eq!(plan_batch_sizes(16, 1024, 1000), [32, 62]);
        assert_eq!(plan_batch_sizes(16, 1024, 64), [4]);
        assert_eq!(plan_batch_sizes(256, 1024, 64), [1]);
    }

    #[test]
    fn no_tensor_exceeds_what_every_driver_binds() {
        // A window of 512 tokens has 12 MiB of attention scores in BERT.
        assert_eq!(plan_batch_sizes(512, 12 * 512 * 4, 1 << 24), [1, 8, 10]);
        assert!(fits_device(1024, 12) && !fits_device(2048, 12));
    }

    #[test]
    fn few_windows_do_not_pay_for_a_large_call() {
        let chosen =
            [1, 128, 129, 5000].map(|waiting| choose_batch_size(&[32, 256, 2048], waiting));
        assert_eq!(chosen, [32, 32, 256, 2048]);
    }
}
