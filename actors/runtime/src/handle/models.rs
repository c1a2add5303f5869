//! The handle for models and other blobs.

pub(crate) mod infer;
pub(crate) mod inventory;
pub(crate) mod repair;
pub(crate) mod staging;
pub(crate) mod suites;
