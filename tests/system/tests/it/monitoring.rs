//! Monitoring on real processes.

#[path = "monitoring/alerts.rs"]
mod alerts;
#[path = "monitoring/drift.rs"]
mod drift;
#[path = "monitoring/inputs.rs"]
mod inputs;
#[path = "monitoring/live.rs"]
mod live;
#[path = "monitoring/suites.rs"]
mod suites;
#[path = "monitoring/telemetry.rs"]
mod telemetry;
#[path = "monitoring/triggers.rs"]
mod triggers;
