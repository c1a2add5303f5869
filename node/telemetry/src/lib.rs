//! Traces and metrics by the OpenTelemetry protocol.
