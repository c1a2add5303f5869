//! Drift and data quality: profiles, distances, detectors and reports.
//!
//! A [`Profile`] describes reference rows, and a [`Reference`] binds it to a model. An
//! [`Accumulator`] counts live rows in bounded memory and merges across nodes. [`compare`] makes a
//! [`DriftReport`] of one window, and [`RecentRows`] give the [`Alarm`] of live traffic. [`files`] compares
//! two whole tables by the same measures, without sketches. [`stream`] finds changes in one series.
//!
//! A change is *drift* only if it is both significant and large. With enough rows every difference
//! is significant, and with few rows every distance is large.
//!
//! ```
//! use verdict_config::model::*;
//! use verdict_drift::{Accumulator, Profile, Reference, Thresholds, compare};
//!
//! let columns = vec![ModelColumn { name: "amount".into(), kind: ColumnKind::Number }];
//! let row = |amount: u32| vec![ModelValue::Number(amount.into())];
//! let profile = Profile::of_rows(&columns, &(0..500).map(row).collect::<Vec<_>>());
//! let mut manifest = ModelManifest::new(ModelTask::Anomaly, "isolation_forest", columns);
//! manifest.reference_profile = Some(profile.to_json());
//!
//! let reference = Reference::of_model(&manifest, None);
//! let mut window = Accumulator::new(&reference);
//! (200..700).for_each(|amount| window.observe(&reference, &row(amount), None));
//! assert!(compare(&reference, &window, &Thresholds::default())?.features[0].drifted);
//! # Ok::<(), verdict_drift::DriftError>(())
//! ```

mod accumulator;
mod cells;
mod distribution;
mod error;
mod features;
pub mod files;
mod html;
mod judgement;
pub mod measures;
mod profile;
mod quality;
mod recent;
mod reference;
mod report;
mod signals;
pub mod stream;
mod temporal;
mod window;

pub use accumulator::Accumulator;
pub use distribution::Distribution;
pub use error::DriftError;
pub use html::html;
pub use judgement::Thresholds;
pub use profile::{ColumnProfile, Profile};
pub use recent::{Alarm, InputProblems, LONG_ROWS, LiveRow, NewClasses, RecentRows, SHORT_ROWS};
pub use reference::{Reference, ReferenceSource};
pub use report::{
    Baseline, Bin, DriftReport, FeatureDrift, FeatureKind, Finding, FurtherMeasures, JointTest,
    Problem, Severity, Statistic,
};
pub use window::compare;
