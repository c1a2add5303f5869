//! Mergeable statistics of decisions in windows of time, and the triggers of retraining.
