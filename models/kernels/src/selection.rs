//! Selection of the instruction set, by a trial on the processor itself.
//!
//! No test machine has every processor. Because all sets must give the same bits, a process can
//! check its own before it uses one.

use std::sync::{Arc, LazyLock};

use crate::error::KernelError;
use crate::linear::Linear;
use crate::quantize::{InputProfile, QuantizedWeights};
use crate::simd::InstructionSet;
use crate::stack::{Design, Layer, Stack, StackOptions};
use crate::vector::{Activation, Norm};

impl InstructionSet {
    /// Returns the fastest set that computes a small encoder exactly as [`Self::SCALAR`] does. The
    /// trial runs once in a process.
    #[must_use]
    pub fn best() -> Self {
        static BEST: LazyLock<InstructionSet> = LazyLock::new(|| {
            let expected = run_trial(InstructionSet::SCALAR);
            let mut sets = InstructionSet::available().into_iter();
            let passing = sets.find(|set| expected.is_ok() && run_trial(*set) == expected);
            passing.unwrap_or(InstructionSet::SCALAR)
        });
        *BEST
    }
}

fn run_trial(set: InstructionSet) -> Result<Vec<f32>, KernelError> {
    const WIDTH: usize = 36;
    const TOKENS: usize = 15;
    let numbers = |count: usize| -> Vec<f32> {
        (0..count).map(|at| (at * at % 101) as f32 / 101.0 - 0.5).collect()
    };
    let (weights, bias) = (numbers(WIDTH * WIDTH), numbers(WIDTH));
    let quantized = QuantizedWeights::new(&weights, &bias, &InputProfile::new(WIDTH))?;
    let kinds =
        [Linear::quantized(&quantized)?, Linear::new(&weights, &bias, WIDTH)?].map(Arc::new);
    let norm = Norm { scale: vec![1.0; WIDTH], shift: bias, epsilon: 1e-5 };
    let layer = Layer {
        projections: std::array::from_fn(|at| Arc::clone(&kinds[at % 2])),
        norms: [norm.clone(), norm.clone()],
    };
    let options = StackOptions {
        design: Design::Bert,
        first_norm: norm,
        heads: 2,
        activation: Activation::Gelu,
        distance_bias: Vec::new(),
    };
    let mut states = numbers(TOKENS * WIDTH);
    Stack::new(vec![layer], options)?.run(set, &mut states, &[TOKENS], &mut |_, _| ())?;
    Ok(states)
}
