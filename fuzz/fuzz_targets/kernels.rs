//! Linear layers of any size and content: each instruction set must equal the scalar one.
#![no_main]

use verdict_kernels::{InputProfile, InstructionSet, Linear, QuantizedWeights};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let [rows, inputs, outputs, rest @ ..] = bytes else { return };
    let [rows, inputs, outputs] = [rows, inputs, outputs].map(|size| usize::from(*size) % 70);
    let number = |byte: &u8| f32::from(byte.cast_signed()).powi(3) / 1e4;
    let mut numbers = rest.iter().cycle().map(number);
    let [weights, bias, input]: [Vec<f32>; 3] =
        [outputs * inputs, outputs, rows * inputs].map(|n| numbers.by_ref().take(n).collect());
    let Ok(float) = Linear::new(&weights, &bias, inputs) else { return };
    let mut profile = InputProfile::new(inputs);
    profile.add(&input);
    let quantized = QuantizedWeights::new(&weights, &bias, &profile).unwrap();
    for layer in [float, Linear::quantized(&quantized).unwrap()] {
        let (mut expected, mut found) = (Vec::new(), Vec::new());
        layer.apply_with(InstructionSet::SCALAR, &input, &mut expected).unwrap();
        for set in InstructionSet::available() {
            layer.apply_with(set, &input, &mut found).unwrap();
            assert_eq!(found, expected, "{}", set.name());
        }
    }
});
