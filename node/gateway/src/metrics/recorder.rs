//! The recorder of metrics, whose histograms count straight into fixed buckets.
//!
//! The exporter's own histograms queue their samples, and a task must fold them many times a second.
//! So the exporter keeps only the counters and gauges.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{
    Counter, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use metrics_exporter_prometheus::formatting::{
    write_help_line, write_metric_line, write_type_line,
};
use metrics_exporter_prometheus::{LabelSet, PrometheusBuilder, PrometheusRecorder};
use parking_lot::Mutex;

/// The upper bounds of the buckets, in seconds.
const BOUNDS: [f64; 14] = [
    0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 1.0,
    10.0,
];

#[derive(Default)]
struct Buckets {
    /// The last bucket has no bound.
    counts: [AtomicU64; BOUNDS.len() + 1],
    /// The bits of a float.
    sum: AtomicU64,
}

impl HistogramFn for Buckets {
    fn record(&self, value: f64) {
        let bucket = BOUNDS.iter().position(|bound| value <= *bound).unwrap_or(BOUNDS.len());
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        GaugeFn::increment(&self.sum, value);
    }
}

impl Buckets {
    fn write(&self, key: &Key, text: &mut String) {
        let labels = LabelSet::from_key_and_global(key, &Default::default());
        let mut write_line = |suffix, bound: Option<String>, value: f64| {
            let bound = bound.map(|bound| ("le", bound));
            write_metric_line(text, key.name(), Some(suffix), &labels, bound, value, None);
        };
        let bounds = BOUNDS.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
        let mut total = 0.0;
        for (bound, count) in bounds.zip(&self.counts) {
            total += count.load(Ordering::Relaxed) as f64;
            write_line("bucket", Some(bound), total);
        }
        write_line("sum", None, f64::from_bits(self.sum.load(Ordering::Relaxed)));
        write_line("count", None, total);
    }
}

/// The histograms of one name.
#[derive(Clone, Default)]
struct Family {
    help: Option<SharedString>,
    series: BTreeMap<Key, Arc<Buckets>>,
}

/// The metrics of the process. Clones share them.
#[derive(Clone)]
pub struct Registry {
    exporter: Arc<PrometheusRecorder>,
    histograms: Arc<Mutex<BTreeMap<String, Family>>>,
}

impl Registry {
    pub(super) fn new() -> Self {
        let exporter = Arc::new(PrometheusBuilder::new().build_recorder());
        Self { exporter, histograms: Arc::default() }
    }

    /// Returns all metrics in the text format of Prometheus.
    #[must_use]
    pub fn render(&self) -> String {
        let mut text = self.exporter.handle().render();
        // A batch of a model takes the lock too, and must not wait for the text.
        let families = self.histograms.lock().clone();
        for (name, family) in families.iter().filter(|(_, family)| !family.series.is_empty()) {
            if let Some(help) = &family.help {
                write_help_line(&mut text, name, None, None, help);
            }
            write_type_line(&mut text, name, None, None, "histogram");
            for (key, buckets) in &family.series {
                buckets.write(key, &mut text);
            }
            text.push('\n');
        }
        text
    }
}

impl Recorder for Registry {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, help: SharedString) {
        self.exporter.describe_counter(name, unit, help);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, help: SharedString) {
        self.exporter.describe_gauge(name, unit, help);
    }

    fn describe_histogram(&self, name: KeyName, _: Option<Unit>, help: SharedString) {
        self.histograms.lock().entry(name.as_str().to_owned()).or_default().help = Some(help);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.exporter.register_counter(key, metadata)
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.exporter.register_gauge(key, metadata)
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        let mut families = self.histograms.lock();
        let family = families.entry(key.name().to_owned()).or_default();
        Histogram::from_arc(Arc::clone(family.series.entry(key.clone()).or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_that_of_the_exporter() {
        let record = || {
            metrics::counter!("calls_total").increment(2);
            metrics::describe_histogram!("unused_seconds", "Never recorded.");
            metrics::describe_histogram!("took_seconds", Unit::Seconds, "A duration.");
            for value in [0.0, 0.031_25, 0.5, 0.75, 10.0, 64.0] {
                metrics::histogram!("took_seconds", "flow" => "a\"b").record(value);
            }
        };
        let own = Registry::new();
        let exporter = PrometheusBuilder::new().set_buckets(&BOUNDS).unwrap().build_recorder();
        metrics::with_local_recorder(&own, record);
        metrics::with_local_recorder(&exporter, record);
        assert_eq!(own.render(), exporter.handle().render());
    }
}
