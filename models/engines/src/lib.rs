//! The engines of models: folders, features, inference, calibration and explanations.
//!
//! The crate is pure: bytes and rows in, scores out. It has no IO and no clock.
//!
//! [`Model::from_files`] reads a model's folder. [`Model::predict`] returns calibrated probabilities
//! and a distance from the training data. [`Model::explain`] returns the words and values that caused
//! them. The crate `verdict-training` makes such folders.
//!
//! Each kind of model has an [`Engine`], which computes its outputs. A node prepares single rows and
//! runs them in batches ([`Model::prepare`], [`Model::run`]).
//!
//! One network architecture (a [`network::BagNetwork`]) serves text, tables and both together. It
//! is small, fast on a CPU, and at least as good as the classical baselines on the data that it is
//! made for. The trade-off: it knows no language beyond its training data, which encoders do.

#![expect(
    missing_docs,
    clippy::len_without_is_empty,
    reason = "the inner modules are public only for `verdict-training`"
)]

pub mod backend;
pub mod dataset;
pub mod dropout;
pub mod encoder;
pub mod engine;
mod error;
pub mod features;
pub mod folder;
pub mod kernel;
pub mod layers;
pub mod levels;
pub mod model;
pub mod network;
mod occlusion;
pub mod onnx;

pub use backend::Backend;
pub use dataset::{Dataset, DatasetOptions, FeatureSelection, read_cell};
pub use encoder::{EncoderOptions, Pooling, TextEncoder, Tokens, read_tokenizer};
pub use engine::head::{Embedder, NEIGHBOUR_COLUMN, Neighbour};
pub use engine::layer_reference_logits;
pub use engine::{Engine, Lane, PreparedRow, RowCost};
pub use error::NeuralError;
pub use features::ngrams::normalise;
pub use folder::{ModelFiles, content_hash};
pub use layers::description::NetworkFile;
pub use layers::plan::DataSizes;
pub use layers::vocabulary::VocabularyKind;
pub use levels::{Grouping, Level, LevelGroups};
pub use model::scope::{LevelReport, ScopeReport};
pub use model::{CALIBRATION_FILE, EvaluationReport, Model, reference_profile};
pub use occlusion::log_odds;
