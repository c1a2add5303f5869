//! Drift and data quality: profiles, distances, detectors and reports.
