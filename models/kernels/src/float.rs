//! The matrix product in f32.

use std::array::from_fn;

use crate::simd::{FloatBlock, LANES, Simd, Task};
use crate::tiles::{Target, Tile, Tiled, unroll, walk};

/// Number of inputs in one pass of a tile's loop. They share the instructions that compute addresses.
const PASS: usize = 4;

/// A borrowed matrix.
#[derive(Debug, Clone, Copy)]
pub struct MatrixView<'a> {
    pub(crate) values: &'a [f32],
    pub(crate) rows: usize,
    pub(crate) columns: usize,
    /// Distance between the starts of two rows, or of two columns if the view is transposed.
    pub(crate) stride: usize,
    pub(crate) is_transposed: bool,
}

impl<'a> MatrixView<'a> {
    /// Creates the view of `[rows, columns]` values, row after row.
    #[must_use]
    pub const fn new(values: &'a [f32], rows: usize, columns: usize) -> Self {
        Self { values, rows, columns, stride: columns, is_transposed: false }
    }

    /// Returns the view with rows and columns swapped.
    #[must_use]
    pub const fn transposed(self) -> Self {
        Self { rows: self.columns, columns: self.rows, is_transposed: !self.is_transposed, ..self }
    }
}

/// Returns one value per output as blocks, filled up with zeros.
pub fn to_blocks(values: &[f32]) -> Vec<FloatBlock> {
    let block = |part: &[f32]| FloatBlock(from_fn(|lane| part.get(lane).copied().unwrap_or(0.0)));
    values.chunks(LANES).map(block).collect()
}

/// Packs a matrix `[inputs, outputs]` that is not empty into panels.
pub fn pack(matrix: MatrixView<'_>, packed: &mut Vec<FloatBlock>) {
    let MatrixView { values, rows, columns, stride, is_transposed } = matrix;
    packed.clear();
    packed.reserve_exact(columns.div_ceil(LANES) * rows);
    for first in (0..columns).step_by(LANES) {
        let used = LANES.min(columns - first);
        let start = packed.len();
        if used == LANES && is_transposed {
            let lines: [&[f32]; LANES] = from_fn(|lane| &values[(first + lane) * stride..][..rows]);
            packed.extend((0..rows).map(|row| FloatBlock(from_fn(|lane| lines[lane][row]))));
        } else if used == LANES {
            let line = |row: usize| values[row * stride + first..].as_chunks().0[0];
            packed.extend((0..rows).map(line).map(FloatBlock));
        } else {
            packed.resize(start + rows, FloatBlock::default());
            let (down, across) = if is_transposed { (1, stride) } else { (stride, 1) };
            for (row, block) in packed[start..].iter_mut().enumerate() {
                for lane in 0..used {
                    block.0[lane] = values[row * down + (first + lane) * across];
                }
            }
        }
    }
}

/// `target = input * weights + bias`. The input is not transposed.
pub struct FloatProduct<'a> {
    pub input: MatrixView<'a>,
    pub weights: &'a [FloatBlock],
    /// One block per panel. Missing blocks are zeros.
    pub bias: &'a [FloatBlock],
    pub target: Target<'a>,
}

impl Task for FloatProduct<'_> {
    #[inline(always)]
    fn run<S: Simd>(mut self, simd: S) {
        let (rows, weights) = (self.input.rows, self.weights);
        let panels = self.target.columns.div_ceil(LANES);
        walk(simd, &mut self, rows, weights, panels);
    }
}

impl Tiled for FloatProduct<'_> {
    #[inline(always)]
    fn tile<S: Simd, const ROWS: usize, const PANELS: usize>(&mut self, simd: S, tile: Tile) {
        let depth = self.input.columns;
        let mut inputs: [&[f32]; ROWS] = [&[]; ROWS];
        unroll!(for row in 0..ROWS {
            inputs[row] = &self.input.values[(tile.row + row) * self.input.stride..][..depth];
        });
        let mut panels: [&[FloatBlock]; PANELS] = [&[]; PANELS];
        let mut bias = [simd.splat(0.0); PANELS];
        unroll!(for panel in 0..PANELS {
            panels[panel] = &self.weights[(tile.panel + panel) * depth..][..depth];
            if let Some(block) = self.bias.get(tile.panel + panel) {
                bias[panel] = simd.load(&block.0);
            }
        });
        let mut sums = [bias; ROWS];
        let mut ahead = tile.ahead;
        for pass in 0..depth / PASS {
            // A prefetch between the products would make the compiler spill registers.
            for _ in 0..PASS {
                simd.prefetch(ahead);
                ahead = ahead.wrapping_add(tile.ahead_step);
            }
            let inputs = chunks::<_, ROWS, PASS>(inputs, pass);
            add_products(simd, &mut sums, inputs, chunks(panels, pass));
        }
        for at in depth / PASS * PASS..depth {
            add_products(simd, &mut sums, chunks::<_, ROWS, 1>(inputs, at), chunks(panels, at));
        }

        self.target.store(simd, tile, sums);
    }
}

/// Returns the chunk `number` of each line.
#[inline(always)]
fn chunks<T, const LINES: usize, const LENGTH: usize>(
    lines: [&[T]; LINES],
    number: usize,
) -> [&[T; LENGTH]; LINES] {
    let mut chunks = [&lines[0].as_chunks().0[number]; LINES];
    unroll!(for line in 0..LINES {
        chunks[line] = &lines[line].as_chunks().0[number];
    });
    chunks
}

/// Adds the products of `LENGTH` inputs to each sum, in their order.
#[inline(always)]
fn add_products<S: Simd, const ROWS: usize, const PANELS: usize, const LENGTH: usize>(
    simd: S,
    sums: &mut [[S::Floats; PANELS]; ROWS],
    inputs: [&[f32; LENGTH]; ROWS],
    panels: [&[FloatBlock; LENGTH]; PANELS],
) {
    unroll!(for at in 0..LENGTH {
        for row in 0..ROWS {
            let input = simd.splat(inputs[row][at]);
            for panel in 0..PANELS {
                let weights = simd.load(&panels[panel][at].0);
                sums[row][panel] = simd.mul_add(input, weights, sums[row][panel]);
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tiles_of_avx512_cover_every_output() {
        for (rows, columns) in (1..20).chain([150]).zip([1, 16, 17, 32, 47, 80].into_iter().cycle())
        {
            let numbers: Vec<f32> = (1..=150).map(|number| number as f32).collect();
            let mut values = vec![0.0; rows * columns];
            crate::simd::run_with_wide_tiles(FloatProduct {
                input: MatrixView::new(&numbers, rows, 1),
                weights: &to_blocks(&numbers[..columns]),
                bias: &[],
                target: Target::dense(&mut values, columns),
            });
            for (at, value) in values.iter().enumerate() {
                assert_eq!(*value, numbers[at / columns] * numbers[at % columns]);
            }
        }
    }
}
