//! Exports of traces and metrics.

use std::time::{SystemTime, UNIX_EPOCH};

use futures::FutureExt;
use opentelemetry::KeyValue;
use opentelemetry_otlp::{Protocol, RetryPolicy, WithExportConfig, WithHttpConfig};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::{ResourceMetrics, ScopeMetrics};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SpanExporter;
use prost::Message;
use verdict_config::Fault;
use verdict_config::settings::TelemetrySettings;

use crate::collector::{Collector, invalid};
use crate::prometheus::{Period, convert};
use crate::tracer::Trace;

/// A sender to one collector. Each call blocks for at most `timeout_ms`, and none retries.
#[derive(Debug)]
pub struct Exporter {
    collector: Collector,
    spans: opentelemetry_otlp::SpanExporter,
    metrics_url: String,
    resource: Resource,
}

impl Exporter {
    /// Creates an exporter without contacting the collector. `resource` describes this process.
    ///
    /// # Errors
    /// The setting whose URL or file cannot be used.
    pub fn new(settings: &TelemetrySettings, resource: Vec<KeyValue>) -> Result<Self, Fault> {
        let (collector, base) =
            (Collector::new(settings)?, settings.endpoint.trim_end_matches('/'));
        let mut spans = opentelemetry_otlp::SpanExporter::builder()
            .with_http()
            .with_http_client(collector.clone())
            .with_protocol(Protocol::HttpBinary)
            .with_retry_policy(RetryPolicy::disabled())
            .with_endpoint(format!("{base}/v1/traces"))
            .build()
            .map_err(|error| invalid("endpoint", error.to_string()))?;
        let resource = Resource::builder().with_attributes(resource).build();
        spans.set_resource(&resource);
        Ok(Self { collector, spans, metrics_url: format!("{base}/v1/metrics"), resource })
    }

    /// Sends traces in one request.
    ///
    /// # Errors
    /// The collector did not accept all of them.
    pub fn send_traces(&self, traces: Vec<Trace>) -> Result<(), String> {
        let export = self.spans.export(traces.into_iter().flat_map(Trace::into_spans).collect());
        // The client blocks, so the first poll completes the export.
        export.now_or_never().ok_or("the export did not end")?.map_err(|error| error.to_string())
    }

    /// Sends every series of a text in Prometheus' format, as cumulative since `start`.
    ///
    /// # Errors
    /// The text has an unknown form, or the collector did not accept all series.
    pub fn send_metrics(
        &self,
        text: &str,
        start: SystemTime,
        now: SystemTime,
    ) -> Result<(), String> {
        let nanoseconds = |time: SystemTime| {
            time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64
        };
        let metrics = convert(text, Period { start: nanoseconds(start), end: nanoseconds(now) })?;
        let resource_metrics = vec![ResourceMetrics {
            resource: Some((&self.resource).into()),
            scope_metrics: vec![ScopeMetrics { metrics, ..Default::default() }],
            ..Default::default()
        }];
        let request = http::Request::post(&self.metrics_url)
            .header(http::header::CONTENT_TYPE, "application/x-protobuf")
            .body(ExportMetricsServiceRequest { resource_metrics }.encode_to_vec().into())
            .map_err(|error| error.to_string())?;
        match self.collector.send(request).map_err(|error| error.to_string())?.status() {
            status if status.is_success() => Ok(()),
            status => Err(format!("the collector responded with {status}")),
        }
    }
}
