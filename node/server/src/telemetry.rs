//! The node's export of traces and metrics. Nothing here exists unless `telemetry.endpoint` is set.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use metrics::{Counter, counter, describe_counter, gauge};
use metrics_exporter_prometheus::PrometheusHandle;
use verdict_actors::Handle;
use verdict_cluster::Cluster;
use verdict_config::Fault;
use verdict_config::settings::TelemetrySettings;
use verdict_supervision::clock;
use verdict_supervision::spawn;
use verdict_supervision::supervisor::ChildSpec;
use verdict_telemetry::{Exporter, KeyValue, Trace, Tracer};

/// The most traces in one export.
const BATCH_TRACES: usize = 256;
/// The pause after an export of traces that emptied the queue or failed.
const TRACES_INTERVAL: Duration = Duration::from_millis(500);
/// The longest time for which the last exports delay a stop.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The record of the exports of one signal.
struct Signal {
    name: &'static str,
    sent: Counter,
    failed: Counter,
    is_failing: AtomicBool,
}

impl Signal {
    fn new(name: &'static str) -> Self {
        let [sent, failed] = ["sent", "failed"].map(|result| {
            counter!("verdict_telemetry_exports_total", "signal" => name, "result" => result)
        });
        Self { name, sent, failed, is_failing: AtomicBool::new(false) }
    }

    /// Counts an export. The log gets only the start and the end of an outage.
    fn record(&self, result: &Result<(), String>) {
        let counter = if result.is_ok() { &self.sent } else { &self.failed };
        counter.increment(1);
        match (result, self.is_failing.swap(result.is_err(), Ordering::Relaxed)) {
            (Err(error), false) => {
                tracing::warn!(signal = self.name, error, "an export failed: check the collector");
            }
            (Ok(()), true) => tracing::info!(signal = self.name, "exports work again"),
            _ => {}
        }
    }
}

/// The export to one collector.
pub struct Telemetry {
    pub(crate) tracer: Tracer,
    exporter: Exporter,
    prometheus: PrometheusHandle,
    revision: tokio::sync::watch::Receiver<u64>,
    started: SystemTime,
    metrics_interval: Duration,
    traces: Signal,
    metrics: Signal,
    overflowed: Counter,
    lost: Counter,
}

impl Telemetry {
    /// Returns the fault that [`Self::new`] would find in the settings and their files.
    #[must_use]
    pub fn check(settings: &TelemetrySettings) -> Option<Fault> {
        let is_on = !settings.endpoint.is_empty();
        is_on.then(|| Exporter::new(settings, Vec::new()).err()).flatten()
    }

    /// Creates the export, if the settings name a collector.
    pub fn new(
        settings: &TelemetrySettings,
        cluster: &Cluster,
        runtime: &Handle,
        prometheus: &PrometheusHandle,
    ) -> Result<Option<Arc<Self>>, Fault> {
        const DROPPED: &str = "verdict_telemetry_traces_dropped_total";
        if settings.endpoint.is_empty() {
            return Ok(None);
        }
        describe_counter!("verdict_telemetry_exports_total", "OTLP exports, by signal and result.");
        describe_counter!(DROPPED, "Sampled traces that did not reach the collector, by reason.");
        let instance = format!("{}-{}", cluster.cluster_id(), cluster.node_id());
        let resource = vec![
            KeyValue::new("service.name", "verdict"),
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            KeyValue::new("service.instance.id", instance),
        ];
        Ok(Some(Arc::new(Self {
            tracer: Tracer::new(settings),
            exporter: Exporter::new(settings, resource)?,
            prometheus: prometheus.clone(),
            revision: runtime.watch_revision(),
            started: clock::system_time(),
            metrics_interval: Duration::from_millis(settings.metrics_interval_ms),
            traces: Signal::new("traces"),
            metrics: Signal::new("metrics"),
            overflowed: counter!(DROPPED, "reason" => "queue_full"),
            lost: counter!(DROPPED, "reason" => "export_failed"),
        })))
    }

    /// Queues a trace, or counts its loss.
    pub(crate) fn offer(&self, trace: Trace) {
        if !self.tracer.offer(trace) {
            self.overflowed.increment(1);
        }
    }

    /// Returns the child of the supervision tree that exports both signals.
    pub fn child(self: Arc<Self>) -> ChildSpec {
        ChildSpec::background("telemetry", move || {
            let telemetry = Arc::clone(&self);
            async move {
                tokio::join!(
                    telemetry.repeat(TRACES_INTERVAL, Self::export_traces),
                    telemetry.repeat(telemetry.metrics_interval, Self::export_metrics),
                );
            }
        })
    }

    /// Exports what is left when the node stops.
    pub async fn flush(self: &Arc<Self>) {
        let both = async {
            tokio::join!(self.drain(Self::export_traces), self.drain(Self::export_metrics))
        };
        if tokio::time::timeout(FLUSH_TIMEOUT, both).await.is_err() {
            tracing::warn!("the last export did not end in time: check the collector");
        }
    }

    async fn repeat(self: &Arc<Self>, interval: Duration, export: fn(&Self) -> bool) {
        while !interval.is_zero() {
            tokio::time::sleep(interval).await;
            self.drain(export).await;
        }
    }

    /// Runs an export on a blocking thread, and again while it reports that more is waiting.
    async fn drain(self: &Arc<Self>, export: fn(&Self) -> bool) {
        let start = || {
            let telemetry = Arc::clone(self);
            spawn::blocking("telemetry", move || export(&telemetry))
        };
        while matches!(start().await, Ok(true)) {}
    }

    fn export_traces(&self) -> bool {
        let traces = self.tracer.take(BATCH_TRACES);
        let count = traces.len();
        if count == 0 {
            return false;
        }
        let result = self.exporter.send_traces(traces);
        self.traces.record(&result);
        if result.is_err() {
            self.lost.increment(count as u64);
        }
        result.is_ok() && count == BATCH_TRACES
    }

    fn export_metrics(&self) -> bool {
        if !self.metrics_interval.is_zero() {
            // Otherwise only a request for /metrics sets this gauge.
            gauge!("verdict_catalogue_revision").set(*self.revision.borrow() as f64);
            let (text, now) = (self.prometheus.render(), clock::system_time());
            self.metrics.record(&self.exporter.send_metrics(&text, self.started, now));
        }
        false
    }
}
