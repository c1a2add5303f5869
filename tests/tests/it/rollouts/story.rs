//! The story of `scripts/demo-rollback`.
