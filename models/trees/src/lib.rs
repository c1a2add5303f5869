//! Boosted trees and scorecards: training, scoring, SHAP values, files of other libraries.

mod error;
mod forest;

pub use error::TreeError;
pub use forest::{Forest, ForestParts, Link, Node, Precision, Test, Tree};
