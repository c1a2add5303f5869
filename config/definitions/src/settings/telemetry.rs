//! Export of traces and metrics by the OpenTelemetry protocol (OTLP).

use serde::{Deserialize, Serialize};

use super::SecretText;

/// Export of traces and metrics by OTLP over HTTP.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TelemetrySettings {
    /// Base URL of the collector, such as `http://127.0.0.1:4318`. If empty, the variable
    /// `OTEL_EXPORTER_OTLP_ENDPOINT` applies. Without both, the export is off.
    pub endpoint: String,
    /// A file of headers for the collector, one `Name: value` a line. None, if empty.
    pub headers_file: String,
    /// A PEM file of the certificate authorities to trust. If empty, the public ones.
    pub ca_file: String,
    /// The URL of an HTTP proxy, such as `http://proxy.internal:3128`, or `file:PATH`.
    pub proxy: Option<SecretText>,
    /// The share of decisions without a `traceparent` that get a trace, from 0 to 1.
    pub sample_ratio: f64,
    /// Maximum traces that wait for the export. 0 turns traces off.
    pub traces_queued_max: u32,
    /// Interval between exports of metrics. 0 turns them off.
    pub metrics_interval_ms: u64,
    /// Timeout of one export.
    pub timeout_ms: u64,
}

impl Default for TelemetrySettings {
    fn default() -> Self {
        Self {
            endpoint: String::new(),
            headers_file: String::new(),
            ca_file: String::new(),
            proxy: None,
            sample_ratio: 0.01,
            traces_queued_max: 2_048,
            metrics_interval_ms: 15_000,
            timeout_ms: 3_000,
        }
    }
}

impl TelemetrySettings {
    /// Reports each invalid setting with its path.
    pub fn validate(&self, fault: &mut impl FnMut(&str, String)) {
        let mut require = |holds: bool, key: &str, message: &str| {
            if !holds {
                fault(&format!("telemetry.{key}"), message.to_owned());
            }
        };
        let is_url = matches!(
            self.endpoint.split_once("://"),
            Some(("http" | "https", rest)) if !rest.is_empty() && !rest.contains(['@', '?', '#', ' '])
        );
        let message = "write a URL such as http://127.0.0.1:4318, without a password or a query";
        require(is_url || self.endpoint.is_empty(), "endpoint", message);
        require((0.0..=1.0).contains(&self.sample_ratio), "sample_ratio", "write 0 to 1");
        require(self.traces_queued_max <= 100_000, "traces_queued_max", "write 0 to 100000");
        let is_interval = matches!(self.metrics_interval_ms, 0 | 100..=3_600_000);
        require(is_interval, "metrics_interval_ms", "write 0, or 100 to 3600000");
        require((10..=30_000).contains(&self.timeout_ms), "timeout_ms", "write 10 to 30000");
    }
}
