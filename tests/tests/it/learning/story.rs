//! The story of `scripts/demo-learning`.
