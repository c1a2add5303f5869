//! Drift reports and reference profiles.
