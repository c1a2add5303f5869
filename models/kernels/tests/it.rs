//! Properties of the kernels: each instruction set against the scalar one, and against f64.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use proptest::prelude::*;
use verdict_kernels::{
    Activation, Design, InputProfile, InstructionSet, Layer, Linear, MatrixView, Norm,
    QuantizedWeights, RotaryAttention, Stack, StackOptions, multiply,
};

/// Numbers from -1 to 1, by a linear congruential generator.
struct Numbers(u64);

impl Numbers {
    fn take(&mut self, count: usize) -> Vec<f32> {
        let mut next = || {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (self.0 >> 40) as f32 / (1 << 23) as f32 - 1.0
        };
        (0..count).map(|_| next()).collect()
    }
}

fn bits(values: &[f32]) -> Vec<u32> {
    values.iter().map(|value| value.to_bits()).collect()
}

fn quantize(weights: &[f32], bias: &[f32], rows: &[f32]) -> Linear {
    let mut profile = InputProfile::new(weights.len() / bias.len());
    profile.add(rows);
    Linear::quantized(&QuantizedWeights::new(weights, bias, &profile).unwrap()).unwrap()
}

/// Applies a layer with every instruction set, as a batch and row by row. All bits must be equal.
fn apply_in_every_way(layer: &Linear, input: &[f32]) -> Vec<f32> {
    let apply = |set, input: &[f32]| {
        let mut out = Vec::new();
        layer.apply_with(set, input, &mut out).unwrap();
        out
    };
    let expected = apply(InstructionSet::SCALAR, input);
    for set in InstructionSet::available() {
        assert_eq!(bits(&apply(set, input)), bits(&expected), "{}", set.name());
        let alone: Vec<f32> =
            input.chunks(layer.inputs()).flat_map(|row| apply(set, row)).collect();
        assert_eq!(bits(&alone), bits(&expected), "{}", set.name());
    }
    expected
}

/// Returns the largest difference from the product in f64.
fn largest_error(found: &[f32], input: &[f32], weights: &[f32], bias: &[f32]) -> f64 {
    let inputs = weights.len() / bias.len();
    assert_eq!(found.len(), input.len() / inputs * bias.len());
    let error = |(at, found): (usize, &f32)| {
        let (row, output) = (at / bias.len(), at % bias.len());
        let pairs = input[row * inputs..][..inputs].iter().zip(&weights[output * inputs..]);
        let sum: f64 = pairs.map(|(a, b)| f64::from(*a) * f64::from(*b)).sum();
        (sum + f64::from(bias[output]) - f64::from(*found)).abs()
    };
    found.iter().enumerate().map(error).max_by(f64::total_cmp).unwrap()
}

fn transpose(values: &[f32], columns: usize) -> Vec<f32> {
    (0..columns).flat_map(|first| values[first..].iter().step_by(columns).copied()).collect()
}

proptest! {
    #[test]
    fn products_equal_those_in_f64(
        seed: u64, rows in 1..160_usize, inputs in 1..70_usize, outputs in 1..90_usize,
    ) {
        let mut numbers = Numbers(seed);
        let [weights, bias, input] =
            [outputs * inputs, outputs, rows * inputs].map(|count| numbers.take(count));
        let layer = Linear::new(&weights, &bias, inputs).unwrap();
        prop_assert_eq!((&layer.weights(), &layer.bias()), (&weights, &bias));
        let found = apply_in_every_way(&layer, &input);
        prop_assert!(largest_error(&found, &input, &weights, &bias) < 1e-5);

        let found = apply_in_every_way(&quantize(&weights, &bias, &input), &input);
        let bound = 0.1 * (inputs as f64).sqrt();
        prop_assert!(largest_error(&found, &input, &weights, &bias) < bound);

        let (a, b) = (transpose(&input, inputs), transpose(&weights, inputs));
        let view = MatrixView::new;
        for (a, b) in [
            (view(&input, rows, inputs), view(&weights, outputs, inputs).transposed()),
            (view(&a, inputs, rows).transposed(), view(&b, inputs, outputs)),
        ] {
            let mut out = vec![9.0; rows * outputs];
            multiply(&mut out, a, b).unwrap();
            prop_assert!(largest_error(&out, &input, &weights, &vec![0.0; outputs]) < 1e-5);
        }
    }

    #[test]
    fn a_text_has_the_same_bits_on_every_processor_and_in_every_batch(
        seed: u64,
        heads in 1..4_usize,
        head_width in 2..36_usize,
        inner in 1..50_usize,
        lengths in prop::collection::vec(1..50_usize, 1..4),
        activation in prop::sample::select(
            vec![Activation::Gelu, Activation::GeluTanh, Activation::Relu, Activation::Silu],
        ),
        is_modern: bool,
        reach in prop::option::of(0..20_usize),
    ) {
        let (mut numbers, width) = (Numbers(seed), heads * head_width);
        let (design, shapes) = if is_modern && head_width.is_multiple_of(2) {
            let attention = RotaryAttention { base: 100.0, reach };
            (Design::ModernBert(vec![attention]), Stack::gated_shapes(width, inner))
        } else {
            (Design::Bert, Stack::shapes(width, inner))
        };
        let projections = shapes.map(|[outputs, inputs]| {
            let (weights, bias) = (numbers.take(outputs * inputs), numbers.take(outputs));
            let float = Linear::new(&weights, &bias, inputs).unwrap();
            Arc::new(if bias[0] > 0.0 { quantize(&weights, &bias, &[]) } else { float })
        });
        let norm = Norm { scale: numbers.take(width), shift: numbers.take(width), epsilon: 1e-5 };
        let layer = Layer { projections, norms: [norm.clone(), norm.clone()] };
        let options =
            StackOptions { design, first_norm: norm, heads, activation, distance_bias: Vec::new() };
        let stack = Stack::new(vec![layer], options).unwrap();
        let mut texts: Vec<_> = lengths.iter().map(|length| numbers.take(length * width)).collect();
        let batch = texts.concat();
        for (text, length) in texts.iter_mut().zip(&lengths) {
            stack.run(InstructionSet::SCALAR, text, &[*length], &mut |_, _| ()).unwrap();
            prop_assert!(text.iter().all(|value| value.is_finite()));
        }
        for set in InstructionSet::available() {
            let mut states = batch.clone();
            stack.run(set, &mut states, &lengths, &mut |_, _| ()).unwrap();
            prop_assert_eq!(bits(&states), bits(&texts.concat()), "{}", set.name());
        }
    }
}

/// A replay needs the bits of the release that decided. The checksums are those of 38e8aa1b.
#[test]
fn an_encoder_keeps_the_bits_of_the_last_release() {
    // Each size has whole tiles and a rest.
    const WIDTH: usize = 70;
    const TOKENS: usize = 37;

    let checksums = [false, true].map(|is_quantized| {
        let mut numbers = Numbers(1);
        let projections = Stack::shapes(WIDTH, 96).map(|[outputs, inputs]| {
            let weights: Vec<f32> =
                numbers.take(outputs * inputs).iter().map(|weight| weight / 4.0).collect();
            let bias = numbers.take(outputs);
            Arc::new(if is_quantized {
                quantize(&weights, &bias, &numbers.take(4 * inputs))
            } else {
                Linear::new(&weights, &bias, inputs).unwrap()
            })
        });
        let norm = Norm { scale: numbers.take(WIDTH), shift: numbers.take(WIDTH), epsilon: 1e-5 };
        let layer = Layer { projections, norms: [norm.clone(), norm.clone()] };
        let options = StackOptions {
            design: Design::Bert,
            first_norm: norm,
            heads: 2,
            activation: Activation::Gelu,
            distance_bias: Vec::new(),
        };
        let stack = Stack::new(vec![layer], options).unwrap();

        let mut states = numbers.take(TOKENS * WIDTH);
        stack.run(InstructionSet::best(), &mut states, &[TOKENS], &mut |_, _| ()).unwrap();
        bits(&states).into_iter().fold(0_u32, |sum, bits| sum.wrapping_mul(31).wrapping_add(bits))
    });
    assert_eq!(checksums, [1_856_160_479, 842_534_731]);
}

#[test]
fn the_fastest_instruction_set_passes_its_trial() {
    assert_eq!(InstructionSet::best(), InstructionSet::available()[0]);
}

#[test]
fn int8_sums_are_exact_at_their_bound_and_refused_beyond_it() {
    let mut weights = QuantizedWeights {
        values: [[16; 17], [-16; 17]].concat(),
        scales: vec![1.0; 2],
        bias: vec![0.0; 2],
        centres: vec![0.0; 17],
        factors: vec![1.0; 17],
    };
    let found = apply_in_every_way(&Linear::quantized(&weights).unwrap(), &[255.0; 17]);
    assert_eq!(found, [17.0 * 16.0 * 255.0, -17.0 * 16.0 * 255.0]);
    weights.values[5] = 17;
    assert!(Linear::quantized(&weights).unwrap_err().to_string().contains("more than 128"));
}

#[test]
fn calibration_rows_keep_one_large_input_from_taking_all_levels() {
    let mut numbers = Numbers(1);
    let [weights, bias, mut input] = [16 * 64, 16, 50 * 64].map(|count| numbers.take(count));
    input.iter_mut().step_by(64).for_each(|value| *value += 100.0);
    let [blind, calibrated] = [&[][..], &input].map(|rows| {
        let found = apply_in_every_way(&quantize(&weights, &bias, rows), &input);
        largest_error(&found, &input, &weights, &bias)
    });
    assert!(calibrated * 10.0 < blind, "{calibrated} {blind}");
}

#[test]
fn sizes_that_do_not_fit_are_errors() {
    assert!(Linear::new(&[], &[], 0).is_err());
    assert!(Linear::new(&[1.0; 5], &[0.0; 2], usize::MAX).is_err());
    assert!(Linear::new(&[1.0; 4], &[0.0; 2], 2).unwrap().apply(&[1.0], &mut Vec::new()).is_err());
    let short = MatrixView::new(&[1.0; 3], 2, 2);
    assert!(multiply(&mut [0.0; 4], short, short).is_err());
}
