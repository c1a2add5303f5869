//! The plan of a training set, from the catalogue.
//!
//! The check of a change set needs it, so it is here. `verdict-sets` builds the set.

pub(crate) mod checks;
mod query;
mod revealed;

pub use query::{
    PlanError, check_field, find_column, hash_computed, is_window, plan_query, retrains_classifier,
};
pub use revealed::{revealed_by, sensitive_inputs};
