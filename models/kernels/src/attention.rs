//! Multi-head self-attention within one text (Vaswani et al. 2017, section 3.2).

use crate::float::{FloatProduct, MatrixView, pack};
use crate::simd::{FloatBlock, InstructionSet, LANES};
use crate::tiles::Target;
use crate::vector::Softmax;

/// Number of queries whose scores exist at once. Memory thus grows with the length, not its square.
const QUERIES_AT_ONCE: usize = 24;

/// Number of queries of a local attention that share one range of packed keys.
const LOCAL_QUERIES: usize = 2 * QUERIES_AT_ONCE;

/// The keys that the queries of a local attention see.
#[derive(Clone, Copy)]
struct Band {
    /// Position of the first query among the keys.
    offset: usize,
    /// Largest distance between a query and a key.
    reach: usize,
}

impl Band {
    /// Sets the scores of the keys beyond a query's reach to minus infinity.
    fn hide_far_keys(self, scores: &mut [f32], query: usize) {
        let position = self.offset + query;
        let end = scores.len().min(position + self.reach + 1);
        scores[..position.saturating_sub(self.reach)].fill(f32::NEG_INFINITY);
        scores[end..].fill(f32::NEG_INFINITY);
    }
}

/// Attention with its working memory.
pub struct Attention<'a> {
    set: InstructionSet,
    width: usize,
    head_width: usize,
    distance_bias: &'a [Vec<f32>],
    keys: Vec<FloatBlock>,
    values: Vec<FloatBlock>,
    /// Minus infinity for the lanes behind the last key.
    mask: Vec<FloatBlock>,
    scores: Vec<f32>,
}

impl<'a> Attention<'a> {
    pub fn new(
        set: InstructionSet,
        width: usize,
        heads: usize,
        distance_bias: &'a [Vec<f32>],
    ) -> Self {
        let (keys, values, mask, scores) = Default::default();
        Self { set, width, head_width: width / heads, distance_bias, keys, values, mask, scores }
    }

    /// Replaces each query by its context. The slices are `[tokens, width]`. With a `reach`, a query
    /// sees only the keys up to that distance, and the time grows with the length, not its square.
    pub fn attend(
        &mut self,
        queries: &mut [f32],
        keys: &[f32],
        values: &[f32],
        reach: Option<usize>,
    ) {
        let width = self.width;
        let tokens = keys.len() / width;
        let Some(reach) = reach.filter(|reach| *reach < tokens) else {
            return self.attend_within(queries, keys, values, None);
        };

        for (part, queries) in queries.chunks_mut(LOCAL_QUERIES * width).enumerate() {
            let first_query = part * LOCAL_QUERIES;
            let first_key = first_query.saturating_sub(reach);
            let end = tokens.min(first_query + LOCAL_QUERIES + reach);
            let near = first_key * width..end * width;
            let band = Band { offset: first_query - first_key, reach };
            self.attend_within(queries, &keys[near.clone()], &values[near], Some(band));
        }
    }

    fn attend_within(
        &mut self,
        queries: &mut [f32],
        keys: &[f32],
        values: &[f32],
        band: Option<Band>,
    ) {
        let Self { set, width, head_width, .. } = *self;
        let tokens = keys.len() / width;
        let padded = tokens.next_multiple_of(LANES);
        self.mask.clear();
        self.mask.resize(padded / LANES, FloatBlock::default());
        if let Some(last) = self.mask.get_mut(tokens / LANES) {
            last.0[tokens % LANES..].fill(f32::NEG_INFINITY);
        }
        self.scores.resize(QUERIES_AT_ONCE * padded, 0.0);
        let scale = 1.0 / (head_width as f32).sqrt();
        for first in (0..width).step_by(head_width) {
            pack(view(&keys[first..], tokens, head_width, width).transposed(), &mut self.keys);
            pack(view(&values[first..], tokens, head_width, width), &mut self.values);
            for (group, queries) in queries.chunks_mut(QUERIES_AT_ONCE * width).enumerate() {
                let rows = queries.len() / width;
                let head = &mut queries[first..];
                let scores = &mut self.scores[..rows * padded];
                set.run(FloatProduct {
                    input: view(head, rows, head_width, width),
                    weights: &self.keys,
                    bias: &self.mask,
                    target: Target::dense(scores, padded),
                });
                if let Some(bias) = self.distance_bias.get(first / head_width) {
                    for (query, row) in (group * QUERIES_AT_ONCE..).zip(scores.chunks_mut(padded)) {
                        add_bias(&mut row[..tokens], query, bias, scale);
                    }
                }
                if let Some(band) = band {
                    for (query, row) in (group * QUERIES_AT_ONCE..).zip(scores.chunks_mut(padded)) {
                        band.hide_far_keys(row, query);
                    }
                }
                set.run(Softmax { rows: scores, width: padded, scale });
                set.run(FloatProduct {
                    input: view(scores, rows, tokens, padded),
                    weights: &self.values,
                    bias: &[],
                    target: Target { values: head, stride: width, columns: head_width },
                });
            }
        }
    }
}

/// Adds the bias of each distance to the scores of a query, which the softmax will multiply by `scale`.
fn add_bias(scores: &mut [f32], query: usize, bias: &[f32], scale: f32) {
    for (key, score) in scores.iter_mut().enumerate() {
        let at = (bias.len() / 2 + key).saturating_sub(query).min(bias.len() - 1);
        *score += bias[at] / scale;
    }
}

const fn view(values: &[f32], rows: usize, columns: usize, stride: usize) -> MatrixView<'_> {
    MatrixView { stride, ..MatrixView::new(values, rows, columns) }
}
