//! Training data of the demo. This module and `verdict train` generate the demo's models from a seed,
//! except `industry`, which `scripts/train-demo-industry` trains on a public index.

pub mod generate;
pub mod live;
