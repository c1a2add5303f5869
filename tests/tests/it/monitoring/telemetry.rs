//! OTLP and Prometheus.
