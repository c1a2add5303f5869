//! Shared code of tests and long runs against real processes.

pub mod chaos;

pub use verdict_harness::ports;
