//! Vectors as arrays, in plain Rust.

use std::array::from_fn;

use super::{ByteBlock, LANES, STEP, Simd};

type Floats = [f32; LANES];

#[derive(Clone, Copy)]
pub struct Scalar<const IS_WIDE: bool>;

macro_rules! by_lane {
    ($($name:ident($($argument:ident),+) = $value:expr;)+) => {$(
        #[inline]
        fn $name(self, $($argument: Floats),+) -> Floats {
            from_fn(|lane| {
                $(let $argument = $argument[lane];)+
                $value
            })
        }
    )+};
}

impl<const IS_WIDE: bool> Simd for Scalar<IS_WIDE> {
    const IS_WIDE: bool = IS_WIDE;
    type Floats = Floats;
    type Integers = [i32; LANES];

    by_lane! {
        add(a, b) = a + b;
        sub(a, b) = a - b;
        mul(a, b) = a * b;
        div(a, b) = a / b;
        max(a, b) = if a > b { a } else { b };
        min(a, b) = if a < b { a } else { b };
        mul_add(a, b, c) = a.mul_add(b, c);
        to_exponent(a) = f32::from_bits(a.to_bits() << 23);
    }

    fn splat(self, value: f32) -> Floats {
        [value; LANES]
    }

    fn load(self, values: &Floats) -> Floats {
        *values
    }

    fn lanes(self, vector: Floats) -> Floats {
        vector
    }

    fn low_bytes(self, vector: Floats) -> [u8; LANES] {
        vector.map(|value| value.to_bits() as u8)
    }

    fn zeros(self) -> Self::Integers {
        [0; LANES]
    }

    fn dot(self, sums: Self::Integers, inputs: &[u8; STEP], weights: &ByteBlock) -> Self::Integers {
        from_fn(|lane| {
            let product =
                |at: usize| i32::from(inputs[at]) * i32::from(weights.0[at / 4][lane][at % 4]);
            sums[lane] + (0..STEP).map(product).sum::<i32>()
        })
    }

    fn to_floats(self, vector: Self::Integers) -> Floats {
        vector.map(|value| value as f32)
    }

    fn prefetch(self, _: *const u8) {}
}
