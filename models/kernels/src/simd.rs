//! Vectors of 16 lanes, and the instruction sets that compute with them.
//!
//! A kernel is written once, as a [`Task`] over the trait [`Simd`]. A new instruction set, such as
//! NEON, is one implementation of that trait. Code inside a task must be `#[inline(always)]` and
//! must not use vectors in closures, or it is compiled without the instructions.

mod scalar;
#[cfg(target_arch = "x86_64")]
mod x86;

/// Number of lanes of a vector.
pub const LANES: usize = 16;

/// Number of inputs that one step of an integer product reads.
pub const STEP: usize = 16;

/// 1.5 * 2^23. Adding it to a small number rounds that number into the low bits of the sum.
pub const ROUNDER: f32 = 12_582_912.0;

/// Weights of one input for 16 outputs: one cache line.
#[derive(Debug, Clone, Copy, Default)]
#[repr(align(64))]
pub struct FloatBlock(pub [f32; LANES]);

/// Weights of 16 inputs for 16 outputs, indexed by `[input / 4][output][input % 4]`.
#[derive(Debug, Clone, Copy, Default)]
#[repr(align(64))]
pub struct ByteBlock(pub [[[i8; 4]; LANES]; 4]);

/// Operations on vectors. All implementations give the same bits for finite numbers.
pub trait Simd: Copy {
    /// Whether the processor has 32 registers of 16 lanes, which hold larger tiles.
    const IS_WIDE: bool;
    type Floats: Copy;
    type Integers: Copy;

    fn splat(self, value: f32) -> Self::Floats;
    fn load(self, values: &[f32; LANES]) -> Self::Floats;
    fn lanes(self, vector: Self::Floats) -> [f32; LANES];
    fn add(self, a: Self::Floats, b: Self::Floats) -> Self::Floats;
    fn sub(self, a: Self::Floats, b: Self::Floats) -> Self::Floats;
    fn mul(self, a: Self::Floats, b: Self::Floats) -> Self::Floats;
    fn div(self, a: Self::Floats, b: Self::Floats) -> Self::Floats;
    /// Returns `a` where it is larger, else `b`. So a NaN in `b` is kept.
    fn max(self, a: Self::Floats, b: Self::Floats) -> Self::Floats;
    /// Returns `a` where it is smaller, else `b`.
    fn min(self, a: Self::Floats, b: Self::Floats) -> Self::Floats;
    /// Returns `a * b + c`, rounded once.
    fn mul_add(self, a: Self::Floats, b: Self::Floats, c: Self::Floats) -> Self::Floats;
    /// Shifts the low bits of each lane into its exponent.
    fn to_exponent(self, vector: Self::Floats) -> Self::Floats;
    /// Returns the lowest eight bits of each lane.
    fn low_bytes(self, vector: Self::Floats) -> [u8; LANES];
    fn zeros(self) -> Self::Integers;
    /// Adds the products of 16 inputs with their weights to each lane. The weights must keep the
    /// bound of [`crate::QuantizedWeights`].
    fn dot(self, sums: Self::Integers, inputs: &[u8; STEP], weights: &ByteBlock) -> Self::Integers;
    fn to_floats(self, vector: Self::Integers) -> Self::Floats;
    /// Asks the processor to fetch an address into its cache. Any address is allowed.
    fn prefetch(self, address: *const u8);
}

/// A kernel with its arguments.
pub trait Task {
    fn run<S: Simd>(self, simd: S);
}

/// Instructions that this processor has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InstructionSet(Choice);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Choice {
    Scalar,
    #[cfg(target_arch = "x86_64")]
    X86(x86::Detected),
}

impl InstructionSet {
    /// Plain Rust, which runs everywhere. It is the reference of the other sets.
    pub const SCALAR: Self = Self(Choice::Scalar);

    /// Returns the sets of this processor, the fastest first and [`Self::SCALAR`] last.
    #[must_use]
    pub fn available() -> Vec<Self> {
        let sets = [Self::SCALAR].into_iter();
        #[cfg(target_arch = "x86_64")]
        let sets = x86::detect().map(|found| Self(Choice::X86(found))).chain(sets);
        sets.collect()
    }

    /// Returns `avx512-vnni`, `avx512`, `avx2` or `scalar`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self.0 {
            Choice::Scalar => "scalar",
            #[cfg(target_arch = "x86_64")]
            Choice::X86(found) => found.name(),
        }
    }

    pub(crate) fn run(self, task: impl Task) {
        match self.0 {
            Choice::Scalar => task.run(scalar::Scalar::<false>),
            #[cfg(target_arch = "x86_64")]
            Choice::X86(found) => found.run(task),
        }
    }
}

/// Runs a task with the tiles of AVX-512, on any processor.
#[cfg(test)]
pub fn run_with_wide_tiles(task: impl Task) {
    task.run(scalar::Scalar::<true>);
}
