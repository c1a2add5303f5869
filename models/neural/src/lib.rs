//! Neural models in burn: features, networks, training, calibration, explanations.
//!
//! The crate is pure: bytes and rows in, bytes and scores out. It has no IO and no clock, and seeds
//! are arguments.
//!
//! [`Dataset::from_csv`] reads labelled rows and [`train`] creates a [`Model`]. [`Model::to_files`]
//! writes its folder and [`Model::from_files`] reads it elsewhere. [`Model::predict`] returns
//! calibrated probabilities and a distance from the training data. [`Model::explain`] returns the
//! words and values that caused them. [`retrain`] derives a new version from a model and new rows.
//!
//! Each kind of model has an [`Engine`], which computes its outputs. A node prepares single rows and
//! runs them in batches ([`Model::prepare`], [`Model::run`]).
//!
//! One network architecture (a [`network::BagNetwork`]) serves text, tables and both together. It
//! is small, fast on a CPU, and at least as good as the classical baselines on the data that it is
//! made for. The trade-off: it knows no language beyond its training data, which encoders do.
//!
//! ```
//! use verdict_neural::{Dataset, DatasetOptions, TrainOptions, train};
//!
//! let mut file = String::from("text,label\n");
//! for index in 0..40 {
//!     file.push_str(&format!("win cash now {index},spam\nsee you at home {index},ham\n"));
//! }
//! let options = DatasetOptions {
//!     label: Some("label".into()),
//!     text: vec!["text".into()],
//!     ..DatasetOptions::default()
//! };
//! let dataset = Dataset::from_csv(file.as_bytes(), &options).map_err(|faults| faults[0].to_string())?;
//! let trained = train(&dataset, &TrainOptions::default(), &mut |_| ()).map_err(|e| e.to_string())?;
//! let output = trained.model.predict(&dataset.rows[..1]).map_err(|e| e.to_string())?;
//! assert_eq!(trained.model.manifest().labels, ["ham", "spam"]);
//! assert!(output[0].scores[1] > 0.5);
//! # Ok::<(), String>(())
//! ```

mod backend;
mod card;
pub mod compression;
mod dataset;
mod dropout;
mod encoder;
mod engine;
mod error;
mod features;
mod folder;
pub mod import;
mod kernel;
mod layers;
mod levels;
mod model;
pub mod network;
mod occlusion;
mod onnx;
mod retraining;
mod split;
mod training;

pub use backend::Backend;
pub use card::ModelCard;
pub use dataset::{Dataset, DatasetOptions, FeatureSelection, is_missing_value, read_cell};
pub use encoder::{EncoderOptions, Pooling, TextEncoder, Tokens, read_tokenizer};
pub use engine::head::{NEIGHBOUR_COLUMN, Neighbour};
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
pub use retraining::{LabelledRows, Retrained, Retraining, resolve_method, retrain};
pub use split::{is_in_part, row_hash};
pub use training::TreeOptions;
pub use training::ensemble::{EnsembleMember, EnsembleMethod, EnsembleOptions};
pub use training::head::HeadOptions;
pub use training::{
    CurvePoint, HeldOut, Network, Progress, Recipe, ReportTable, Schedule, ScopedHost, Split,
    Store, TrainHost, TrainOptions, TrainReport, Trained, check_data, label_weights,
    planned_manifest, train, train_with,
};
pub use training::{DistillationReport, LayerOptions, Leak, Teacher, find_leaks};
pub use verdict_trees::Trend;
