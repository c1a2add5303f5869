//! Statistics of models and their inputs: anomaly scores, metrics, calibration, and small mergeable
//! summaries of distributions. [`testing`] has the statistics of experiments.
//!
//! The crate is pure and bounded: it has no IO and no clock. Random choices use a
//! [`random::SeededRandom`] whose seed is an argument, so equal arguments give equal results on
//! every machine.
//!
//! ```
//! use verdict_stats::metrics;
//!
//! let scores = [0.1, 0.4, 0.35, 0.8];
//! let positive = [false, false, true, true];
//! assert_eq!(metrics::auc(&scores, &positive), Some(0.75));
//! ```

pub mod abstention;
pub mod calibration;
pub mod ensemble;
pub mod forest;
pub mod metrics;
pub mod random;
pub mod ranking;
pub mod short_lists;
pub mod sketch;
pub mod testing;
