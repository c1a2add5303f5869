//! Vectors in the registers of AVX2 and AVX-512. This is the only `unsafe` code of the workspace.
//!
//! Two facts make all of it sound:
//!
//! 1. Values of [`Avx2`] and [`Avx512`] are created in [`Detected::run`] only, and values of
//!    [`Detected`] in [`detect`] only. So such a value proves that the processor has the instructions.
//! 2. `transmute` converts arrays of numbers to registers of the same size, by value. Every bit
//!    pattern is valid for both. No code here reads or writes through a pointer.

#![allow(unsafe_code)]

use std::arch::x86_64::*;
use std::mem::transmute;

use super::{ByteBlock, LANES, STEP, Simd, Task};

/// An instruction set that the processor has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Detected(Level);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Level {
    Vnni,
    Avx512,
    Avx2,
}

/// Returns the instruction sets of the processor, the fastest first.
pub fn detect() -> impl Iterator<Item = Detected> {
    let avx2 = is_x86_feature_detected!("avx2") && is_x86_feature_detected!("fma");
    let avx512 =
        avx2 && is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512bw");
    let vnni = avx512 && is_x86_feature_detected!("avx512vnni");
    let levels = [(vnni, Level::Vnni), (avx512, Level::Avx512), (avx2, Level::Avx2)];
    levels.into_iter().filter(|(is_there, _)| *is_there).map(|(_, level)| Detected(level))
}

impl Detected {
    pub const fn name(self) -> &'static str {
        match self.0 {
            Level::Vnni => "avx512-vnni",
            Level::Avx512 => "avx512",
            Level::Avx2 => "avx2",
        }
    }

    pub fn run(self, task: impl Task) {
        #[target_feature(enable = "avx2,fma")]
        fn with_avx2(task: impl Task) {
            task.run(Avx2);
        }
        #[target_feature(enable = "avx512f,avx512bw")]
        fn with_avx512(task: impl Task) {
            task.run(Avx512::<false>);
        }
        #[target_feature(enable = "avx512f,avx512bw,avx512vnni")]
        fn with_vnni(task: impl Task) {
            task.run(Avx512::<true>);
        }
        // SAFETY: `detect` found the features of this level.
        unsafe {
            match self.0 {
                Level::Vnni => with_vnni(task),
                Level::Avx512 => with_avx512(task),
                Level::Avx2 => with_avx2(task),
            }
        }
    }
}

/// Defines methods of [`Simd`] whose bodies are intrinsics.
macro_rules! methods {
    ($($name:ident($($argument:ident: $kind:ty),*) -> $result:ty = $body:expr;)+) => {$(
        #[inline(always)]
        fn $name(self, $($argument: $kind),*) -> $result {
            // SAFETY: the two facts at the head of this module.
            unsafe { $body }
        }
    )+};
}

/// Returns four inputs as one word.
#[inline(always)]
fn word(inputs: &[u8; STEP], at: usize) -> i32 {
    i32::from_le_bytes(inputs.as_chunks().0[at])
}

#[derive(Clone, Copy)]
struct Avx2;

type Pair = [__m256; 2];

impl Simd for Avx2 {
    const IS_WIDE: bool = false;
    type Floats = Pair;
    type Integers = [__m256i; 2];

    methods! {
        splat(value: f32) -> Pair = [_mm256_set1_ps(value); 2];
        load(values: &[f32; LANES]) -> Pair = transmute::<[f32; LANES], Pair>(*values);
        lanes(a: Pair) -> [f32; LANES] = transmute::<Pair, [f32; LANES]>(a);
        add(a: Pair, b: Pair) -> Pair = [_mm256_add_ps(a[0], b[0]), _mm256_add_ps(a[1], b[1])];
        sub(a: Pair, b: Pair) -> Pair = [_mm256_sub_ps(a[0], b[0]), _mm256_sub_ps(a[1], b[1])];
        mul(a: Pair, b: Pair) -> Pair = [_mm256_mul_ps(a[0], b[0]), _mm256_mul_ps(a[1], b[1])];
        div(a: Pair, b: Pair) -> Pair = [_mm256_div_ps(a[0], b[0]), _mm256_div_ps(a[1], b[1])];
        max(a: Pair, b: Pair) -> Pair = [_mm256_max_ps(a[0], b[0]), _mm256_max_ps(a[1], b[1])];
        min(a: Pair, b: Pair) -> Pair = [_mm256_min_ps(a[0], b[0]), _mm256_min_ps(a[1], b[1])];
        mul_add(a: Pair, b: Pair, c: Pair) -> Pair =
            [_mm256_fmadd_ps(a[0], b[0], c[0]), _mm256_fmadd_ps(a[1], b[1], c[1])];
        to_exponent(a: Pair) -> Pair = [
            _mm256_castsi256_ps(_mm256_slli_epi32::<23>(_mm256_castps_si256(a[0]))),
            _mm256_castsi256_ps(_mm256_slli_epi32::<23>(_mm256_castps_si256(a[1]))),
        ];
        low_bytes(a: Pair) -> [u8; LANES] = {
            let mask = _mm256_set1_epi32(0xff);
            let low = _mm256_and_si256(_mm256_castps_si256(a[0]), mask);
            let high = _mm256_and_si256(_mm256_castps_si256(a[1]), mask);
            let words = _mm256_packus_epi32(low, high);
            let upper = _mm256_extracti128_si256::<1>(words);
            let bytes = _mm_packus_epi16(_mm256_castsi256_si128(words), upper);
            // Packing works within each half of a register, and so swaps the middle quarters.
            transmute::<__m128i, [u8; LANES]>(_mm_shuffle_epi32::<0b11_01_10_00>(bytes))
        };
        zeros() -> [__m256i; 2] = [_mm256_setzero_si256(); 2];
        to_floats(a: [__m256i; 2]) -> Pair = [_mm256_cvtepi32_ps(a[0]), _mm256_cvtepi32_ps(a[1])];
        prefetch(address: *const u8) -> () = _mm_prefetch::<_MM_HINT_T1>(address.cast());
        // The bound of the weights lets eight products share one sum of 16 bits.
        dot(sums: [__m256i; 2], inputs: &[u8; STEP], weights: &ByteBlock) -> [__m256i; 2] = {
            let [mut low, mut high] = [_mm256_setzero_si256(); 2];
            for at in 0..4 {
                let four = _mm256_set1_epi32(word(inputs, at));
                let halves = transmute::<[[i8; 4]; LANES], [__m256i; 2]>(weights.0[at]);
                low = _mm256_add_epi16(low, _mm256_maddubs_epi16(four, halves[0]));
                high = _mm256_add_epi16(high, _mm256_maddubs_epi16(four, halves[1]));
            }
            let ones = _mm256_set1_epi16(1);
            [
                _mm256_add_epi32(sums[0], _mm256_madd_epi16(low, ones)),
                _mm256_add_epi32(sums[1], _mm256_madd_epi16(high, ones)),
            ]
        };
    }
}

#[derive(Clone, Copy)]
struct Avx512<const HAS_VNNI: bool>;

impl<const HAS_VNNI: bool> Simd for Avx512<HAS_VNNI> {
    const IS_WIDE: bool = true;
    type Floats = __m512;
    type Integers = __m512i;

    methods! {
        splat(value: f32) -> __m512 = _mm512_set1_ps(value);
        load(values: &[f32; LANES]) -> __m512 = transmute::<[f32; LANES], __m512>(*values);
        lanes(a: __m512) -> [f32; LANES] = transmute::<__m512, [f32; LANES]>(a);
        add(a: __m512, b: __m512) -> __m512 = _mm512_add_ps(a, b);
        sub(a: __m512, b: __m512) -> __m512 = _mm512_sub_ps(a, b);
        mul(a: __m512, b: __m512) -> __m512 = _mm512_mul_ps(a, b);
        div(a: __m512, b: __m512) -> __m512 = _mm512_div_ps(a, b);
        max(a: __m512, b: __m512) -> __m512 = _mm512_max_ps(a, b);
        min(a: __m512, b: __m512) -> __m512 = _mm512_min_ps(a, b);
        mul_add(a: __m512, b: __m512, c: __m512) -> __m512 = _mm512_fmadd_ps(a, b, c);
        to_exponent(a: __m512) -> __m512 =
            _mm512_castsi512_ps(_mm512_slli_epi32::<23>(_mm512_castps_si512(a)));
        low_bytes(a: __m512) -> [u8; LANES] =
            transmute::<__m128i, [u8; LANES]>(_mm512_cvtepi32_epi8(_mm512_castps_si512(a)));
        zeros() -> __m512i = _mm512_setzero_si512();
        to_floats(a: __m512i) -> __m512 = _mm512_cvtepi32_ps(a);
        prefetch(address: *const u8) -> () = _mm_prefetch::<_MM_HINT_T1>(address.cast());
        dot(sums: __m512i, inputs: &[u8; STEP], weights: &ByteBlock) -> __m512i = {
            let mut partial = if HAS_VNNI { sums } else { _mm512_setzero_si512() };
            for at in 0..4 {
                let four = _mm512_set1_epi32(word(inputs, at));
                let line = transmute::<[[i8; 4]; LANES], __m512i>(weights.0[at]);
                partial = if HAS_VNNI {
                    _mm512_dpbusd_epi32(partial, four, line)
                } else {
                    _mm512_add_epi16(partial, _mm512_maddubs_epi16(four, line))
                };
            }
            if HAS_VNNI {
                partial
            } else {
                _mm512_add_epi32(sums, _mm512_madd_epi16(partial, _mm512_set1_epi16(1)))
            }
        };
    }
}
