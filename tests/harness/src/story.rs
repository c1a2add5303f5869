//! The story of `scripts/demo-rollback`.

pub mod payments;
