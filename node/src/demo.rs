//! Training data of the demo. This module and `verdict train` generate the demo's models from a seed,
//! except those of merchants, which `scripts/train-demo-models` trains.

pub mod generate;
pub mod live;
