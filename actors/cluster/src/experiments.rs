//! Experiments between members: the homes of units, results and exports.

pub(crate) mod checkpoint;
pub mod exports;
pub mod home;
pub(crate) mod homes;
pub(crate) mod ledger;
pub mod results;
