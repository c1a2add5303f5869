//! Monitoring of live decisions.
