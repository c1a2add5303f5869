//! The CPU engine of encoders: matrix products on packed weights, in f32 and int8.
//!
//! A [`Linear`] layer packs its weights once, in the order in which the processor reads them. A
//! [`Stack`] runs the layers of a BERT-like encoder on the tokens of several texts, without padding.
//! Everything runs on the calling thread.
//!
//! **Every [`InstructionSet`] gives the same bits, and the bits of a row never depend on its batch.**
//! A vector has 16 lanes on every processor, each output is one chain of fused multiply-adds, and
//! integer sums are exact. So nodes with different processors make the same decision. The trade-off:
//! an x86 processor without fused multiply-add (before 2013) emulates it, which is slow.
//!
//! Only `simd/x86.rs` has `unsafe` code. It calls instructions that the processor was found to
//! have. All reads and writes go through slices, whose bounds are checked in every build.
//!
//! ```
//! use verdict_kernels::Linear;
//!
//! let layer = Linear::new(&[1.0, 2.0, 3.0, 4.0], &[0.5, 0.0], 2)?;
//! let mut outputs = Vec::new();
//! layer.apply(&[1.0, 1.0], &mut outputs)?;
//! assert_eq!(outputs, [3.5, 7.0]);
//! # Ok::<(), verdict_kernels::KernelError>(())
//! ```

mod attention;
mod error;
mod float;
mod integer;
mod linear;
mod quantize;
mod rotary;
mod selection;
mod simd;
mod stack;
mod tiles;
mod vector;

pub use error::KernelError;
pub use float::MatrixView;
pub use linear::{Linear, multiply};
pub use quantize::{InputProfile, QuantizedWeights};
pub use rotary::RotaryAttention;
pub use simd::InstructionSet;
pub use stack::{Design, Layer, PROJECTIONS, Probe, Stack, StackOptions};
pub use vector::{Activation, Norm};
