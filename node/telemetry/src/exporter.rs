//! Exports of traces and metrics.

use std::time::{SystemTime, UNIX_EPOCH};

use opentelemetry::KeyValue;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::{ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use prost::Message;
use verdict_config::Fault;
use verdict_config::settings::TelemetrySettings;

use crate::collector::Collector;
use crate::prometheus::{Period, convert};
use crate::tracer::Trace;

/// A sender to one collector. Each call blocks for at most `timeout_ms`, and none retries.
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
        let resource = Resource::builder().with_attributes(resource).build();
        Ok(Self { collector: Collector::new(settings)?, resource })
    }

    /// Sends traces in one request.
    ///
    /// # Errors
    /// The collector did not accept all of them.
    pub fn send_traces(&self, traces: Vec<Trace>) -> Result<(), String> {
        let spans = traces.into_iter().flat_map(Trace::into_spans).collect();
        let resource_spans = group_spans_by_resource_and_scope(spans, &(&self.resource).into());
        self.collector.send("traces", &ExportTraceServiceRequest { resource_spans }.encode_to_vec())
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
        let request = ExportMetricsServiceRequest { resource_metrics };
        self.collector.send("metrics", &request.encode_to_vec())
    }
}
