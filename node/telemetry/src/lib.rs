//! Traces and metrics by the OpenTelemetry protocol (OTLP), as protobuf over HTTP.
//!
//! ```text
//! request ──> Tracer (sample, bounded queue) ──┐
//!                                              ├──> Exporter ──> collector
//! the text of /metrics ────────────────────────┘
//! ```
//!
//! The crate starts no thread and reads no clock. The node calls the [`Exporter`] from its
//! supervision tree, so the SDK's own batch threads are not used.

mod collector;
mod exporter;
mod prometheus;
mod tracer;

pub use collector::{Export, ExportError};
pub use exporter::{Exporter, with_environment};
pub use opentelemetry::KeyValue;
pub use tracer::{Stage, Trace, TraceParent, Tracer};
