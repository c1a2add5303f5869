//! Functions of single rows: activations, softmax and layer normalisation.

use std::array::from_fn;
use std::f32::consts::{FRAC_1_SQRT_2, LOG2_E};

use crate::simd::{InstructionSet, LANES, ROUNDER, Simd, Task};

/// Function between the two feed-forward layers of a transformer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activation {
    /// `x * Phi(x)`, with the normal distribution function (Hendrycks and Gimpel 2016).
    Gelu,
    /// The approximation of GELU by `tanh`, from the same paper.
    GeluTanh,
    /// `max(x, 0)`.
    Relu,
    /// `x / (1 + exp(-x))`.
    Silu,
}

impl Activation {
    /// Replaces each value by its activation.
    pub fn apply(self, values: &mut [f32]) {
        InstructionSet::best().run(Activate(self, values));
    }
}

/// Weights of a layer normalisation (Ba et al. 2016).
#[derive(Debug, Clone, PartialEq)]
pub struct Norm {
    /// `[width]`.
    pub scale: Vec<f32>,
    /// `[width]`.
    pub shift: Vec<f32>,
    /// Number that is added to the variance.
    pub epsilon: f32,
}

impl Norm {
    /// Normalises the rows `[rows, width]` in place.
    pub fn apply(&self, rows: &mut [f32]) {
        if !self.scale.is_empty() {
            InstructionSet::best().run(Normalise { norm: self, rows, added: &[] });
        }
    }
}

/// Combines the lanes of a vector in one fixed order.
#[inline(always)]
fn reduce(lanes: [f32; LANES], combine: impl Fn(f32, f32) -> f32) -> f32 {
    let eight: [f32; 8] = from_fn(|lane| combine(lanes[lane], lanes[lane + 8]));
    let four: [f32; 4] = from_fn(|lane| combine(eight[lane], eight[lane + 4]));
    combine(combine(four[0], four[2]), combine(four[1], four[3]))
}

#[inline(always)]
pub fn largest(lanes: [f32; LANES]) -> f32 {
    reduce(lanes, |a, b| if a > b { a } else { b })
}

#[inline(always)]
pub fn smallest(lanes: [f32; LANES]) -> f32 {
    reduce(lanes, |a, b| if a < b { a } else { b })
}

/// Evaluates a polynomial whose coefficients begin with the highest power.
#[inline(always)]
fn polynomial<S: Simd, const N: usize>(simd: S, x: S::Floats, factors: [f32; N]) -> S::Floats {
    let mut sum = simd.splat(factors[0]);
    for factor in &factors[1..] {
        sum = simd.mul_add(sum, x, simd.splat(*factor));
    }
    sum
}

/// Returns `2^x` for `x` up to 127, but at least `2^-60`. Smaller results would lead to subnormal
/// products, which are slow.
#[inline(always)]
fn power_of_two<S: Simd>(simd: S, x: S::Floats) -> S::Floats {
    /// Interpolation of `2^x` at the six Chebyshev nodes of -0.5 to 0.5.
    const FRACTION: [f32; 6] =
        [0.0013390863, 0.009676032, 0.05550357, 0.24022107, std::f32::consts::LN_2, 1.0000001];
    let x = simd.max(simd.splat(-60.0), x);
    let rounder = simd.splat(ROUNDER + 127.0);
    let rounded = simd.add(x, rounder);
    let fraction = simd.sub(x, simd.sub(rounded, rounder));
    simd.mul(polynomial(simd, fraction, FRACTION), simd.to_exponent(rounded))
}

#[inline(always)]
fn activate<S: Simd>(simd: S, activation: Activation, x: S::Floats) -> S::Floats {
    let (zero, one) = (simd.splat(0.0), simd.splat(1.0));
    match activation {
        Activation::Relu => simd.max(zero, x),
        Activation::Gelu => {
            // erfc by Abramowitz and Stegun 7.1.26, with the coefficients times -0.5.
            const TAIL: [f32; 5] =
                [-0.530_702_7, 0.726_576, -0.710_706_9, 0.142_248_36, -0.127_414_8];
            let size = simd.max(simd.sub(zero, x), x);
            let t = simd.div(one, simd.mul_add(size, simd.splat(0.327_591_1 * FRAC_1_SQRT_2), one));
            let bell = power_of_two(simd, simd.mul(simd.mul(x, x), simd.splat(-0.5 * LOG2_E)));
            let tail = simd.mul(polynomial(simd, t, TAIL), simd.mul(t, size));
            simd.mul_add(tail, bell, simd.max(zero, x))
        }
        Activation::GeluTanh => {
            // (1 + tanh(y)) / 2 is 1 / (1 + exp(-2y)).
            const SLOPE: f32 = -2.0 * 0.797_884_6 * LOG2_E;
            let cubic = simd.mul(x, polynomial(simd, simd.mul(x, x), [0.044_715 * SLOPE, SLOPE]));
            simd.div(x, simd.add(one, power_of_two(simd, simd.min(simd.splat(60.0), cubic))))
        }
        Activation::Silu => {
            let exponent = simd.min(simd.splat(60.0), simd.mul(x, simd.splat(-LOG2_E)));
            simd.div(x, simd.add(one, power_of_two(simd, exponent)))
        }
    }
}

/// An activation of values in place.
pub struct Activate<'a>(pub Activation, pub &'a mut [f32]);

impl Task for Activate<'_> {
    #[inline(always)]
    fn run<S: Simd>(self, simd: S) {
        let (blocks, rest) = self.1.as_chunks_mut();
        for block in blocks {
            *block = simd.lanes(activate(simd, self.0, simd.load(block)));
        }
        for value in rest {
            *value = simd.lanes(activate(simd, self.0, simd.splat(*value)))[0];
        }
    }
}

/// `softmax(row * scale)` of each row in place. The width is a multiple of 16.
pub struct Softmax<'a> {
    pub rows: &'a mut [f32],
    pub width: usize,
    pub scale: f32,
}

impl Task for Softmax<'_> {
    #[inline(always)]
    fn run<S: Simd>(self, simd: S) {
        /// Each step waits for the one before it. The processor overlaps the same step of several rows.
        const ROWS_AT_ONCE: usize = 8;
        let scale = simd.splat(self.scale * LOG2_E);
        let blocks = self.width / LANES;
        for rows in self.rows.as_chunks_mut().0.chunks_mut(ROWS_AT_ONCE * blocks) {
            let mut highs = [0.0; ROWS_AT_ONCE];
            for (row, high) in rows.chunks(blocks).zip(&mut highs) {
                let mut lanes = simd.splat(f32::MIN);
                for block in row {
                    lanes = simd.max(lanes, simd.load(block));
                }
                *high = largest(simd.lanes(lanes));
            }

            let mut sums = [simd.splat(0.0); ROWS_AT_ONCE];
            for ((row, high), sum) in rows.chunks_mut(blocks).zip(highs).zip(&mut sums) {
                for block in row {
                    let distance = simd.sub(simd.load(block), simd.splat(high));
                    let power = power_of_two(simd, simd.mul(distance, scale));
                    *sum = simd.add(*sum, power);
                    *block = simd.lanes(power);
                }
            }

            for (row, sum) in rows.chunks_mut(blocks).zip(&sums) {
                let inverse = simd.splat(1.0 / reduce(simd.lanes(*sum), |a, b| a + b));
                for block in row {
                    *block = simd.lanes(simd.mul(simd.load(block), inverse));
                }
            }
        }
    }
}

/// `rows = norm(rows + added)`. An empty `added` adds nothing.
pub struct Normalise<'a> {
    pub norm: &'a Norm,
    pub rows: &'a mut [f32],
    pub added: &'a [f32],
}

impl Task for Normalise<'_> {
    #[inline(always)]
    fn run<S: Simd>(self, simd: S) {
        let Norm { scale, shift, epsilon } = self.norm;
        for (value, added) in self.rows.iter_mut().zip(self.added) {
            *value += added;
        }
        let count = scale.len() as f32;
        for row in self.rows.chunks_exact_mut(scale.len()) {
            let (blocks, rest) = row.as_chunks();
            let (mut sum, mut squares) = (simd.splat(0.0), simd.splat(0.0));
            for block in blocks {
                sum = simd.add(sum, simd.load(block));
            }
            let mean = (reduce(simd.lanes(sum), |a, b| a + b) + rest.iter().sum::<f32>()) / count;
            for block in blocks {
                let distance = simd.sub(simd.load(block), simd.splat(mean));
                squares = simd.mul_add(distance, distance, squares);
            }
            let rest: f32 = rest.iter().map(|value| (value - mean) * (value - mean)).sum();
            let variance = (reduce(simd.lanes(squares), |a, b| a + b) + rest) / count;
            let inverse = 1.0 / (variance + epsilon).sqrt();
            for ((value, scale), shift) in row.iter_mut().zip(scale).zip(shift) {
                *value = ((*value - mean) * inverse).mul_add(*scale, *shift);
            }
        }
    }
}
