//! Triggers of retraining.
