//! The matrix product in int8. Each row of the input gets its own 256 levels.

use crate::float::to_blocks;
use crate::quantize::QuantizedWeights;
use crate::simd::{ByteBlock, FloatBlock, LANES, ROUNDER, STEP, Simd, Task};
use crate::tiles::{Target, Tile, Tiled, unroll, walk};
use crate::vector::{largest, smallest};

/// Packed weights in int8.
#[derive(Clone)]
pub struct IntegerWeights {
    blocks: Vec<ByteBlock>,
    scales: Vec<FloatBlock>,
    /// Sum of the weights of each output. It multiplies the lowest level of a row.
    totals: Vec<FloatBlock>,
    centres: Vec<FloatBlock>,
    factors: Vec<FloatBlock>,
    inputs: usize,
}

impl IntegerWeights {
    /// Packs weights that have been checked.
    pub fn pack(weights: &QuantizedWeights) -> Self {
        let inputs = weights.centres.len();
        let steps = inputs.div_ceil(STEP);
        let mut blocks = vec![ByteBlock::default(); weights.bias.len().div_ceil(LANES) * steps];
        let mut totals = Vec::with_capacity(weights.bias.len());
        for (output, row) in weights.values.chunks_exact(inputs).enumerate() {
            for (input, value) in row.iter().enumerate() {
                let block = &mut blocks[output / LANES * steps + input / STEP];
                block.0[input % STEP / 4][output % LANES][input % 4] = *value;
            }
            totals.push(row.iter().copied().map(i32::from).sum::<i32>() as f32);
        }
        Self {
            blocks,
            scales: to_blocks(&weights.scales),
            totals: to_blocks(&totals),
            centres: to_blocks(&weights.centres),
            factors: to_blocks(&weights.factors),
            inputs,
        }
    }

    pub fn value(&self, output: usize, input: usize) -> i8 {
        let block = &self.blocks[output / LANES * self.steps() + input / STEP];
        block.0[input % STEP / 4][output % LANES][input % 4]
    }

    pub fn bytes(&self) -> usize {
        size_of_val(self.blocks.as_slice())
            + 2 * size_of_val(self.scales.as_slice())
            + 2 * size_of_val(self.centres.as_slice())
    }

    fn steps(&self) -> usize {
        self.centres.len()
    }
}

/// Rows in 256 levels: `value = low + level * width`. The memory is reused between layers.
#[derive(Default)]
pub struct Levels {
    levels: Vec<[u8; STEP]>,
    /// `[low, width]` of each row.
    ranges: Vec<[f32; 2]>,
    /// One row after centring and scaling, filled up with zeros.
    row: Vec<FloatBlock>,
}

/// `target = input * weights + bias`.
pub struct IntegerProduct<'a> {
    pub input: &'a [f32],
    pub weights: &'a IntegerWeights,
    pub bias: &'a [FloatBlock],
    pub levels: &'a mut Levels,
    pub target: Target<'a>,
}

impl IntegerProduct<'_> {
    #[inline(always)]
    fn quantize_rows<S: Simd>(&mut self, simd: S) {
        let IntegerWeights { centres, factors, .. } = self.weights;
        let Levels { levels, ranges, row } = self.levels;
        let steps = self.weights.steps();
        let inputs = self.input.chunks_exact(self.weights.inputs);
        levels.resize(levels.len().max(inputs.len() * steps), [0; STEP]);
        ranges.clear();
        row.resize(steps, FloatBlock::default());
        for (input, levels) in inputs.zip(levels.chunks_exact_mut(steps)) {
            let (blocks, rest) = input.as_chunks();
            let mut last = [0.0; LANES];
            if !rest.is_empty() {
                last[..rest.len()].copy_from_slice(rest);
            }

            let mut lows = simd.splat(f32::MAX);
            let mut highs = simd.splat(f32::MIN);
            let scalings = centres.iter().zip(factors).enumerate();
            for (block, (at, (centre, factor))) in row.iter_mut().zip(scalings) {
                let input = simd.load(blocks.get(at).unwrap_or(&last));
                let values = simd.mul(simd.sub(input, simd.load(&centre.0)), simd.load(&factor.0));
                lows = simd.min(lows, values);
                highs = simd.max(highs, values);
                block.0 = simd.lanes(values);
            }

            let low = smallest(simd.lanes(lows));
            let width = ((largest(simd.lanes(highs)) - low) / 255.0).max(f32::MIN_POSITIVE);
            let inverse = simd.splat(1.0 / width);
            for (levels, block) in levels.iter_mut().zip(row.iter()) {
                let distance = simd.sub(simd.load(&block.0), simd.splat(low));
                *levels = simd.low_bytes(simd.mul_add(distance, inverse, simd.splat(ROUNDER)));
            }
            ranges.push([low, width]);
        }
    }
}

impl Task for IntegerProduct<'_> {
    #[inline(always)]
    fn run<S: Simd>(mut self, simd: S) {
        // With 16 registers, some sums live on the stack. This block aligns the frame, so that none of
        // them lies across two pages, which is slow.
        if !S::IS_WIDE {
            std::hint::black_box(&mut FloatBlock::default());
        }

        self.quantize_rows(simd);
        let (rows, weights) = (self.levels.ranges.len(), self.weights);
        walk(simd, &mut self, rows, &weights.blocks, weights.scales.len());
    }
}

impl Tiled for IntegerProduct<'_> {
    #[inline(always)]
    #[expect(clippy::needless_range_loop, reason = "constant ranges keep the sums in registers")]
    fn tile<S: Simd, const ROWS: usize, const PANELS: usize>(&mut self, simd: S, tile: Tile) {
        let steps = self.weights.steps();
        let mut inputs: [&[[u8; STEP]]; ROWS] = [&[]; ROWS];
        for row in 0..ROWS {
            inputs[row] = &self.levels.levels[(tile.row + row) * steps..][..steps];
        }
        let mut panels: [&[ByteBlock]; PANELS] = [&[]; PANELS];
        for panel in 0..PANELS {
            panels[panel] = &self.weights.blocks[(tile.panel + panel) * steps..][..steps];
        }
        let mut sums = [[simd.zeros(); PANELS]; ROWS];
        let mut ahead = tile.ahead;
        for at in 0..steps {
            for _ in 0..2 * PANELS {
                simd.prefetch(ahead);
                ahead = ahead.wrapping_add(2 / PANELS * tile.ahead_step);
            }
            unroll!(for row in 0..ROWS {
                for panel in 0..PANELS {
                    let sum = sums[row][panel];
                    sums[row][panel] = simd.dot(sum, &inputs[row][at], &panels[panel][at]);
                }
            });
        }

        let ranges = &self.levels.ranges[tile.row..][..ROWS];
        let mut outputs = [[simd.splat(0.0); PANELS]; ROWS];
        unroll!(for panel in 0..PANELS {
            let at = tile.panel + panel;
            let scales = simd.load(&self.weights.scales[at].0);
            let totals = simd.load(&self.weights.totals[at].0);
            let bias = simd.load(&self.bias[at].0);
            for row in 0..ROWS {
                let [low, width] = ranges[row];
                let base = simd.mul(simd.splat(low), totals);
                let sum = simd.mul_add(simd.to_floats(sums[row][panel]), simd.splat(width), base);
                outputs[row][panel] = simd.mul_add(sum, scales, bias);
            }
        });
        self.target.store(simd, tile, outputs);
    }
}
