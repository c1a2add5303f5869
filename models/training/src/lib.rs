//! The making of models: training, retraining, import, compression and model cards.
//!
//! The crate is pure: rows and bytes in, a model out. It has no IO and no clock, and seeds are
//! arguments. [`train`] creates a model from labelled rows, and [`retrain`] derives a new version.
//! The crate `verdict-engines` runs the result.
//!
//! ```
//! use verdict_engines::{Dataset, DatasetOptions};
//! use verdict_training::{TrainOptions, train};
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

mod card;
pub mod compression;
pub mod import;
pub mod levels;
mod retraining;
mod split;
mod stored_options;
mod trainers;

pub use card::{CardCuts, ModelCard};
pub use retraining::{
    LabelledRows, Retrained, Retraining, Sampling, can_add_label, keeps_titles, resolve_method,
    retrain, retrain_on_sample, with_features, with_labels, with_traffic_profile,
    with_unlearnt_profile,
};
pub use split::{is_in_part, row_hash};
pub use stored_options::StoredOptions;
pub use trainers::TreeOptions;
pub use trainers::ensemble::{EnsembleMember, EnsembleMethod, EnsembleOptions};
pub use trainers::head::HeadOptions;
pub use trainers::head::titles::upgrade_titles;
pub use trainers::{
    CurvePoint, HeldOut, Network, Progress, Recipe, ReportTable, Schedule, ScopedHost, Split,
    Store, TrainHost, TrainOptions, TrainReport, Trained, check_data, check_decisions,
    label_weights, planned_manifest, train, train_with,
};
pub use trainers::{DistillationReport, LayerOptions, Leak, Teacher, find_leaks};
pub use verdict_trees::Trend;
