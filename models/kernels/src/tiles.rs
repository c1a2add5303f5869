//! The order in which a matrix product visits its output.
//!
//! A *panel* has the weights of 16 outputs. A *tile* is a few rows by one or two panels, and its sums
//! stay in registers. While the tiles of a panel run, they prefetch the next panel, each its share.
//! A short text is limited by the speed of memory, and this keeps the memory busy.

use crate::simd::{LANES, Simd};

/// Number of rows that pass a panel before the next panel begins. Their inputs stay in the cache.
const BLOCK_ROWS: usize = 144;

/// `for index in 0..count` without a loop, for a constant count up to 8. The compiler does not unroll a
/// large body by itself, and the sums of a tile then stay in memory. It unrolls a small body too late
/// to remove the bounds checks from the tile's loop.
macro_rules! unroll {
    (for $index:ident in 0..$count:ident $body:block) => {
        const { assert!($count <= 8) };
        unroll!($index, $count, $body, 0 1 2 3 4 5 6 7);
    };
    ($index:ident, $count:ident, $body:block, $($number:literal)+) => {$(
        if const { $number < $count } {
            let $index: usize = $number;
            $body
        }
    )+};
}
pub(crate) use unroll;

/// Position of a tile, and its share of the prefetching.
#[derive(Clone, Copy)]
pub struct Tile {
    pub row: usize,
    pub panel: usize,
    /// The first address to prefetch.
    pub ahead: *const u8,
    /// Distance to the next address, for each cache line of a panel that the tile reads.
    pub ahead_step: usize,
}

/// A matrix product that computes single tiles.
pub trait Tiled {
    fn tile<S: Simd, const ROWS: usize, const PANELS: usize>(&mut self, simd: S, tile: Tile);
}

/// Computes all tiles of a product. `weights` has `panels` panels of equal length.
#[inline(always)]
pub fn walk<S: Simd, T>(
    simd: S,
    product: &mut impl Tiled,
    rows: usize,
    weights: &[T],
    panels: usize,
) {
    let lines = size_of_val(weights) / panels.max(1) / 64;
    for first in (0..rows).step_by(BLOCK_ROWS) {
        let end = rows.min(first + BLOCK_ROWS);
        let share = 64_usize.div_ceil((end - first).div_ceil(if S::IS_WIDE { 8 } else { 6 }));
        let mut panel = 0;
        while panel < panels {
            let width = if S::IS_WIDE && panel + 2 <= panels { 2 } else { 1 };
            let ahead = weights.as_ptr().cast::<u8>().wrapping_add((panel + width) * lines * 64);
            let mut tile = Tile { row: first, panel, ahead, ahead_step: share * width };
            while tile.row < end {
                tile.row += if S::IS_WIDE && width == 2 {
                    run_tile::<S, 2>(simd, product, tile, end - tile.row)
                } else {
                    run_tile::<S, 1>(simd, product, tile, end - tile.row)
                };
                tile.ahead = tile.ahead.wrapping_add(tile.ahead_step * lines);
            }
            panel += width;
        }
    }
}

/// Computes one tile of at most `left` rows, and returns its number of rows.
#[inline(always)]
fn run_tile<S: Simd, const PANELS: usize>(
    simd: S,
    product: &mut impl Tiled,
    tile: Tile,
    left: usize,
) -> usize {
    macro_rules! rows {
        ($rows:literal) => {{
            product.tile::<S, $rows, PANELS>(simd, tile);
            $rows
        }};
    }
    // A tile below four rows waits for its own sums, so seven and eight rows begin with four.
    match left {
        8.. if S::IS_WIDE => rows!(8),
        6 | 9.. if !S::IS_WIDE => rows!(6),
        4.. => rows!(4),
        3 => rows!(3),
        2 => rows!(2),
        _ => rows!(1),
    }
}

/// Rows of a result, which may be some columns of a wider matrix.
pub struct Target<'a> {
    pub values: &'a mut [f32],
    /// Distance between the starts of two rows.
    pub stride: usize,
    pub columns: usize,
}

impl<'a> Target<'a> {
    /// Creates the target of a whole matrix.
    pub fn dense(values: &'a mut [f32], columns: usize) -> Self {
        Self { values, stride: columns, columns }
    }

    /// Writes the outputs of a tile.
    #[inline(always)]
    pub fn store<S: Simd, const ROWS: usize, const PANELS: usize>(
        &mut self,
        simd: S,
        tile: Tile,
        outputs: [[S::Floats; PANELS]; ROWS],
    ) {
        let first = tile.panel * LANES;
        if first + PANELS * LANES > self.columns {
            let mut lanes = [[[0.0; LANES]; PANELS]; ROWS];
            unroll!(for row in 0..ROWS {
                for panel in 0..PANELS {
                    lanes[row][panel] = simd.lanes(outputs[row][panel]);
                }
            });
            return self.store_part(tile.row, first, lanes.as_flattened(), PANELS);
        }

        let stride = self.stride;
        let values = &mut self.values[tile.row * stride + first..];
        unroll!(for row in 0..ROWS {
            let blocks = values[row * stride..][..PANELS * LANES].as_chunks_mut().0;
            for panel in 0..PANELS {
                blocks[panel] = simd.lanes(outputs[row][panel]);
            }
        });
    }

    /// Writes a tile whose last panel has fewer than 16 outputs.
    #[cold]
    #[inline(never)]
    fn store_part(&mut self, row: usize, column: usize, lanes: &[[f32; LANES]], panels: usize) {
        let count = self.columns - column;
        for (row, lanes) in (row..).zip(lanes.chunks_exact(panels)) {
            let values = &mut self.values[row * self.stride + column..][..count];
            values.copy_from_slice(&lanes.as_flattened()[..count]);
        }
    }
}
