//! Prometheus metrics of the process.
//!
//! Every metric is described here or in the crate that counts it, with its unit in its name. Label
//! values come from fixed sets (the declared routes and the status classes), so that no
//! request can create a new time series.

pub mod process;
mod recorder;

use std::sync::OnceLock;
use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, Unit, counter, gauge, histogram};

pub use recorder::Registry;

/// Installs the process's metrics recorder once. Later calls return the same handle.
///
/// # Errors
/// Another library has already installed a recorder.
pub fn install() -> Result<Registry, String> {
    static HANDLE: OnceLock<Result<Registry, String>> = OnceLock::new();
    HANDLE.get_or_init(build).clone()
}

fn build() -> Result<Registry, String> {
    let registry = Registry::new();
    metrics::set_global_recorder(registry.clone()).map_err(|error| error.to_string())?;
    describe();
    Ok(registry)
}

fn describe() {
    process::describe();
    verdict_actors::describe_metrics();
    verdict_cluster::metrics::describe();
    metrics::describe_counter!(
        "verdict_http_requests_total",
        Unit::Count,
        "Requests answered, by route and class of status."
    );
    metrics::describe_histogram!(
        "verdict_http_request_duration_seconds",
        Unit::Seconds,
        "Time from a request's head to its answer's head."
    );
    metrics::describe_counter!(
        "verdict_http_requests_shed_total",
        Unit::Count,
        "Requests that were told 429 because every permit was taken."
    );
    metrics::describe_counter!(
        "verdict_http_handler_panics_total",
        Unit::Count,
        "Panics in handlers; each cost one request a 500."
    );
    metrics::describe_gauge!(
        "verdict_http_requests_in_flight",
        Unit::Count,
        "Requests that hold a permit."
    );
    metrics::describe_gauge!(
        "verdict_catalogue_revision",
        Unit::Count,
        "Revision of the catalogue that is served."
    );
    metrics::describe_gauge!(
        "verdict_build_info",
        Unit::Count,
        "Always 1; the label tells the program's version."
    );
    gauge!("verdict_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
}

/// Value of the label `route`, as a position in the list of all values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RouteLabel(usize);

impl RouteLabel {
    /// The label of paths that no route has.
    pub const OTHER: Self = Self(0);

    /// Returns the label with this text. A new text is added to the list.
    pub fn find_or_add(labels: &mut Vec<&'static str>, text: &'static str) -> Self {
        let position = labels.iter().position(|label| *label == text).unwrap_or_else(|| {
            labels.push(text);
            labels.len() - 1
        });
        Self(position + 1)
    }
}

const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

struct RouteMetrics {
    by_class: [Counter; 5],
    duration: Histogram,
}

/// Handles of every time series, looked up once so that counting a request allocates nothing.
pub struct HttpMetrics {
    routes: Vec<RouteMetrics>,
    /// Requests rejected with status 429.
    pub shed: Counter,
    /// Panics in handlers.
    pub panics: Counter,
    /// Requests that hold a permit.
    pub in_flight: Gauge,
    /// The served revision.
    pub revision: Gauge,
}

impl HttpMetrics {
    /// Registers every time series with the process's recorder. `labels` has the list to which
    /// [`RouteLabel::find_or_add`] added.
    #[must_use]
    pub fn register(labels: &[&'static str]) -> Self {
        let labels = std::iter::once("other").chain(labels.iter().copied());
        let routes = labels.map(|route| {
            RouteMetrics {
            by_class: CLASSES.map(|class| {
                counter!("verdict_http_requests_total", "route" => route, "status" => class)
            }),
            duration: histogram!("verdict_http_request_duration_seconds", "route" => route),
        }
        });
        let routes = routes.collect();
        Self {
            routes,
            shed: counter!("verdict_http_requests_shed_total"),
            panics: counter!("verdict_http_handler_panics_total"),
            in_flight: gauge!("verdict_http_requests_in_flight"),
            revision: gauge!("verdict_catalogue_revision"),
        }
    }

    /// Counts one response.
    pub fn count(&self, route: RouteLabel, status: u16, took: Duration) {
        let Some(metrics) = self.routes.get(route.0) else { return };
        let class = usize::from(status / 100).clamp(1, 5) - 1;
        metrics.by_class[class].increment(1);
        metrics.duration.record(took.as_secs_f64());
    }
}
