//! Exports of traces and metrics.

use std::time::{SystemTime, UNIX_EPOCH};

use opentelemetry::KeyValue;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::{ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, ResourceDetector};
use prost::Message;
use verdict_config::Fault;
use verdict_config::settings::TelemetrySettings;

use crate::collector::{Collector, Export, ExportError};
use crate::prometheus::{Period, convert};
use crate::tracer::Trace;

/// Returns the settings with the endpoint of `OTEL_EXPORTER_OTLP_ENDPOINT`, if they have none.
///
/// # Errors
/// The reason that the variable cannot be used. A platform may set it for all its programs, so that
/// should not stop a node.
pub fn with_environment(settings: &TelemetrySettings) -> Result<TelemetrySettings, String> {
    let read = |name| std::env::var(name).unwrap_or_default();
    let (mut settings, endpoint) = (settings.clone(), read("OTEL_EXPORTER_OTLP_ENDPOINT"));
    let is_disabled = read("OTEL_SDK_DISABLED").eq_ignore_ascii_case("true");
    if !settings.endpoint.is_empty() || endpoint.is_empty() || is_disabled {
        return Ok(settings);
    }
    let mut reason = endpoint.parse::<http::Uri>().err().map(|error| error.to_string());
    settings.endpoint = endpoint;
    settings.validate(&mut |_, message| reason = Some(message));
    if read("OTEL_EXPORTER_OTLP_PROTOCOL") == "grpc" {
        reason = Some("a node has no gRPC: set telemetry.endpoint to the port for HTTP".to_owned());
    }
    reason.map_or(Ok(settings), Err)
}

/// Returns the name of the service from OpenTelemetry's variables, or else `verdict`.
fn service_name() -> String {
    let attribute = || EnvResourceDetector::new().detect().get(&"service.name".into());
    let own = std::env::var("OTEL_SERVICE_NAME").ok().filter(|name| !name.is_empty());
    own.or_else(|| Some(attribute()?.to_string())).unwrap_or_else(|| "verdict".to_owned())
}

/// A sender to one collector.
#[derive(Debug)]
pub struct Exporter {
    collector: Collector,
    resource: Resource,
}

impl Exporter {
    /// Creates an exporter without contacting the collector. `resource` describes this process.
    ///
    /// # Errors
    /// The setting whose URL or file cannot be used.
    pub fn new(settings: &TelemetrySettings, resource: Vec<KeyValue>) -> Result<Self, Fault> {
        let resource =
            Resource::builder().with_attributes(resource).with_service_name(service_name()).build();
        Ok(Self { collector: Collector::new(settings)?, resource })
    }

    /// Makes one attempt, which blocks for at most `timeout_ms`.
    ///
    /// # Errors
    /// The collector did not accept everything.
    pub fn send(&self, export: &Export, now: SystemTime) -> Result<(), ExportError> {
        self.collector.send(export, now)
    }

    /// Encodes traces as one request.
    #[must_use]
    pub fn encode_traces(&self, traces: Vec<Trace>) -> Export {
        let spans = traces.into_iter().flat_map(Trace::into_spans).collect();
        let resource_spans = group_spans_by_resource_and_scope(spans, &(&self.resource).into());
        Export {
            signal: "traces",
            body: ExportTraceServiceRequest { resource_spans }.encode_to_vec(),
        }
    }

    /// Encodes every series of a text in Prometheus' format, as cumulative since `start`.
    ///
    /// # Errors
    /// The text has an unknown form.
    pub fn encode_metrics(
        &self,
        text: &str,
        start: SystemTime,
        now: SystemTime,
    ) -> Result<Export, String> {
        let nanoseconds = |time: SystemTime| {
            time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64
        };
        let metrics = convert(text, Period { start: nanoseconds(start), end: nanoseconds(now) })?;
        let resource_metrics = vec![ResourceMetrics {
            resource: Some((&self.resource).into()),
            scope_metrics: vec![ScopeMetrics { metrics, ..Default::default() }],
            ..Default::default()
        }];
        let request = ExportMetricsServiceRequest { resource_metrics };
        Ok(Export { signal: "metrics", body: request.encode_to_vec() })
    }
}
