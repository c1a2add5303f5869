//! Timer of the packed engine and of rten, for `scripts/bench-encoders`.
//!
//! Arguments: width, layers, and the ONNX files of that shape in f32 and int8. Each line of the input
//! is `ENGINE BATCH TOKENS`, and the response is the seconds of one run. So the script can take turns
//! with ONNX Runtime. The packed engine gets generated weights, because its time depends on the shape
//! only.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark panics and prints")]

use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

use verdict_kernels::{
    Activation, Design, InputProfile, InstructionSet, Layer, Linear, Norm, QuantizedWeights, Stack,
    StackOptions,
};

fn numbers(count: usize) -> Vec<f32> {
    (0..count).map(|at| (at * at % 1_009) as f32 / 10_090.0 - 0.05).collect()
}

fn build_stack(width: usize, layers: usize, is_quantized: bool) -> Stack {
    let projections = Stack::shapes(width, 4 * width).map(|[outputs, inputs]| {
        let (weights, bias) = (numbers(outputs * inputs), numbers(outputs));
        if !is_quantized {
            return Linear::new(&weights, &bias, inputs).unwrap();
        }
        let quantized = QuantizedWeights::new(&weights, &bias, &InputProfile::new(inputs));
        Linear::quantized(&quantized.unwrap()).unwrap()
    });
    let norm = Norm { scale: vec![1.0; width], shift: numbers(width), epsilon: 1e-12 };
    // Each layer has its own copy, or the weights would stay in the cache.
    let layer = |_| Layer {
        projections: projections.clone().map(Arc::new),
        norms: [norm.clone(), norm.clone()],
    };
    let layers = (0..layers).map(layer).collect();
    let options = StackOptions {
        design: Design::Bert,
        first_norm: norm,
        heads: 12,
        activation: Activation::Gelu,
        distance_bias: Vec::new(),
    };
    Stack::new(layers, options).unwrap()
}

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|a| a != "--bench").collect();
    let [width, layers, float, integer] = &arguments[..] else {
        return println!("scripts/bench-encoders runs this benchmark");
    };
    let [width, layers] = [width, layers].map(|number| number.parse().unwrap());
    let stacks = [false, true].map(|is_quantized| build_stack(width, layers, is_quantized));
    let graphs = [float, integer].map(|file| {
        rten::ModelOptions::with_all_ops().prepack_weights(true).load_file(file).unwrap()
    });
    let (set, embeddings) = (InstructionSet::best(), numbers(512 * width));
    println!("{}", set.name());
    for line in std::io::stdin().lines().map(Result::unwrap) {
        let words: Vec<&str> = line.split(' ').collect();
        let [batch, tokens]: [usize; 2] = [1, 2].map(|at| words[at].parse().unwrap());
        let kind = usize::from(words[0].ends_with("int8"));
        let start = Instant::now();
        if words[0].starts_with("rten") {
            let ids: Vec<i32> = (1_000..).take(batch * tokens).collect();
            let ids = rten::Value::from_shape([batch, tokens], ids).unwrap();
            black_box(graphs[kind].run_one(ids.into(), None).unwrap());
        } else {
            for _ in 0..batch {
                let mut states = embeddings[..tokens * width].to_vec();
                stacks[kind].run(set, &mut states, &[tokens], &mut |_, _| ()).unwrap();
                black_box(states);
            }
        }
        println!("{}", start.elapsed().as_secs_f64());
    }
}
