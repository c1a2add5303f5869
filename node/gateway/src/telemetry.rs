//! The node's export of traces and metrics. Nothing here exists without an endpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use metrics::{Counter, counter, describe_counter, gauge};
use tokio::time::sleep;
use verdict_actors::Handle;
use verdict_cluster::Cluster;
use verdict_config::Fault;
use verdict_config::settings::TelemetrySettings;
use verdict_outbound::RetryPauses;
use verdict_supervision::clock;
use verdict_supervision::spawn;
use verdict_supervision::supervisor::ChildSpec;
use verdict_telemetry::{Export, ExportError, Exporter, KeyValue, Trace, Tracer, with_environment};

use crate::metrics::Registry;

/// The most traces in one export.
const BATCH_TRACES: usize = 256;
/// The pause after an export of traces that emptied the queue or failed.
const TRACES_INTERVAL: Duration = Duration::from_millis(500);
/// The longest time for which the last exports delay a stop.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// Further attempts for one export. The first follows after a quarter of the timeout.
const RETRIES: u32 = 4;

/// The work that builds an export.
type Encode = Box<dyn FnOnce() -> Result<Export, String> + Send>;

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

    /// Counts an attempt. The log gets only the start and the end of an outage.
    fn record(&self, result: &Result<(), ExportError>) {
        let counter = if result.is_ok() { &self.sent } else { &self.failed };
        counter.increment(1);
        match (result, self.is_failing.swap(result.is_err(), Ordering::Relaxed)) {
            (Err(ExportError { detail: error, .. }), false) => {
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
    prometheus: Registry,
    revision: tokio::sync::watch::Receiver<u64>,
    started: SystemTime,
    metrics_interval: Duration,
    pauses: RetryPauses,
    traces: Signal,
    metrics: Signal,
    overflowed: Counter,
    lost: Counter,
}

impl Telemetry {
    /// Returns the fault that [`Self::new`] would find in the settings and their files.
    #[must_use]
    pub fn check(settings: &TelemetrySettings) -> Option<Fault> {
        let settings = &with_environment(settings).ok()?;
        let is_on = !settings.endpoint.is_empty();
        is_on.then(|| Exporter::new(settings, Vec::new()).err()).flatten()
    }

    /// Creates the export, if the settings or the environment name a collector.
    pub fn new(
        settings: &TelemetrySettings,
        cluster: &Cluster,
        runtime: &Handle,
        prometheus: &Registry,
    ) -> Result<Option<Arc<Self>>, Fault> {
        const DROPPED: &str = "verdict_telemetry_traces_dropped_total";
        let settings = &with_environment(settings).unwrap_or_else(|reason| {
            tracing::warn!(reason, "OTEL_EXPORTER_OTLP_ENDPOINT is ignored");
            settings.clone()
        });
        if settings.endpoint.is_empty() {
            return Ok(None);
        }
        describe_counter!("verdict_telemetry_exports_total", "OTLP exports, by signal and result.");
        describe_counter!(DROPPED, "Sampled traces that did not reach the collector, by reason.");
        let instance = format!("{}-{}", cluster.cluster_id(), cluster.node_id());
        let resource = vec![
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
            pauses: RetryPauses::new(Duration::from_millis(settings.timeout_ms) / 4),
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
                let traces = async {
                    loop {
                        sleep(TRACES_INTERVAL).await;
                        telemetry.export_traces(RETRIES).await;
                    }
                };
                let metrics = async {
                    while !telemetry.metrics_interval.is_zero() {
                        sleep(telemetry.metrics_interval).await;
                        telemetry.export_metrics(RETRIES).await;
                    }
                };
                tokio::join!(traces, metrics);
            }
        })
    }

    /// Exports what is left when the node stops.
    pub async fn flush(self: &Arc<Self>) {
        let both = async { tokio::join!(self.export_traces(0), self.export_metrics(0)) };
        if tokio::time::timeout(FLUSH_TIMEOUT, both).await.is_err() {
            tracing::warn!("the last export did not end in time: check the collector");
        }
    }

    /// Exports batches until the queue is empty or one is lost.
    async fn export_traces(self: &Arc<Self>, retries: u32) {
        let mut count = BATCH_TRACES;
        while count == BATCH_TRACES {
            let traces = self.tracer.take(BATCH_TRACES);
            count = traces.len();
            if count == 0 {
                return;
            }
            let telemetry = Arc::clone(self);
            let encode = move || Ok(telemetry.exporter.encode_traces(traces));
            if !self.deliver(&self.traces, Box::new(encode), retries).await {
                return self.lost.increment(count as u64);
            }
        }
    }

    async fn export_metrics(self: &Arc<Self>, retries: u32) {
        if self.metrics_interval.is_zero() {
            return;
        }
        // Otherwise only a request for /metrics sets this gauge.
        gauge!("verdict_catalogue_revision").set(*self.revision.borrow() as f64);
        let telemetry = Arc::clone(self);
        let encode = move || {
            let (text, now) = (telemetry.prometheus.render(), clock::system_time());
            telemetry.exporter.encode_metrics(&text, telemetry.started, now)
        };
        self.deliver(&self.metrics, Box::new(encode), retries).await;
    }

    /// Encodes and sends an export on blocking threads. Returns whether the collector accepted it.
    async fn deliver(self: &Arc<Self>, signal: &Signal, encode: Encode, mut retries: u32) -> bool {
        let export = match spawn::blocking("telemetry", encode).await {
            Ok(Ok(export)) => Arc::new(export),
            Ok(Err(detail)) => {
                signal.record(&Err(ExportError::permanent(detail)));
                return false;
            }
            Err(_) => return false,
        };
        let mut pauses = self.pauses;
        loop {
            let (telemetry, export) = (Arc::clone(self), Arc::clone(&export));
            let send = move || telemetry.exporter.send(&export, clock::system_time());
            let Ok(result) = spawn::blocking("telemetry", send).await else { return false };
            signal.record(&result);
            match result {
                Err(error) if error.is_retryable && retries > 0 => {
                    retries -= 1;
                    sleep(pauses.next_pause(error.retry_after)).await;
                }
                result => return result.is_ok(),
            }
        }
    }
}
