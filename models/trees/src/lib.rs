//! Boosted trees and scorecards: training, scoring, SHAP values, files of other libraries.
//!
//! The crate is pure, and computes with numbers only: a category is a code, and NaN is a missing
//! value. [`boosting`] trains a [`Forest`], and [`foreign`] reads one from XGBoost, LightGBM or
//! CatBoost. [`inputs`] leads from the columns of a table to the features of a forest, and back for
//! explanations. A [`scorecard`] gives up some accuracy for a table that people can check by hand.
//!
//! ```
//! use verdict_trees::boosting::{BoostOptions, Booster};
//! use verdict_trees::{Column, Table};
//!
//! let amounts = Column::numbers((0..200).map(f64::from).collect());
//! let labels = (0..200).map(|amount| u32::from(amount >= 150)).collect();
//! let table = Table { columns: vec![amounts], labels, label_weights: vec![1.0; 2] };
//! let rows: Vec<usize> = (0..200).collect();
//! let mut booster = Booster::new(&table, &rows, &[], BoostOptions::default())?;
//! (0..100).for_each(|_| booster.add_round());
//! assert!(booster.forest(100)?.probabilities(&[180.0])?[1] > 0.8);
//! # Ok::<(), verdict_trees::TreeError>(())
//! ```

pub mod boosting;
mod error;
pub mod foreign;
mod forest;
pub mod inputs;
pub mod scorecard;
mod table;

pub use error::TreeError;
pub use forest::{Forest, ForestParts, Link, Node, Precision, Test, Tree};
pub use table::{Column, Table, Trend};
