//! The export by OTLP, from a real node to a receiver made of `opentelemetry-proto`.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

use axum::body::Bytes;
use axum::http::{HeaderMap, Uri};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::{Metric, metric, number_data_point};
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use prost::Message;
use serde_json::{Value as Json, json};

use crate::fixture::FILES;
use crate::process::{KEY, Node, eventually, write_files};

const PARENT_SPAN: &str = "00f067aa0ba902b7";
const INPUT: &str = "private-input";

#[derive(Default)]
struct Received {
    spans: Vec<Span>,
    /// The last export of metrics.
    metrics: Vec<Metric>,
}

impl Received {
    fn add(&mut self, path: &str, headers: &HeaderMap, body: Bytes) {
        assert_eq!(headers["content-type"], "application/x-protobuf");
        assert_eq!(headers["authorization"], "Bearer collector-secret");
        assert_eq!(headers["x-tenant"], "risk eu");
        if path == "/v1/traces" {
            let mut request = ExportTraceServiceRequest::decode(body).unwrap();
            self.spans.append(&mut request.resource_spans[0].scope_spans[0].spans);
        } else if path == "/v1/metrics" {
            let mut request = ExportMetricsServiceRequest::decode(body).unwrap();
            self.metrics = request.resource_metrics[0].scope_metrics.remove(0).metrics;
        }
    }
}

/// Restarts a node with an export to a listener.
fn export_to(node: &mut Node, listener: &TcpListener, settings: &[(&str, &str)]) -> Node {
    assert!(!node.get("/metrics").text.contains("telemetry"), "the export is off by default");
    node.terminate();
    write_files(&node.folder, &[("headers", "Authorization: Bearer collector-secret\n")]);
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let headers = node.folder.join("headers");
    let mut variables = vec![
        ("VERDICT_TELEMETRY_ENDPOINT", Path::new(&endpoint)),
        ("VERDICT_TELEMETRY_HEADERS_FILE", &headers),
        ("VERDICT_TELEMETRY_METRICS_INTERVAL_MS", Path::new("300")),
        // A platform sets such variables for all its programs.
        ("OTEL_EXPORTER_OTLP_HEADERS", Path::new("x-tenant=risk%20eu,authorization=other")),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", Path::new("gzip")),
    ];
    variables.extend(settings.iter().map(|(name, value)| (*name, Path::new(value))));
    Node::spawn_with(&node.folder, node.address.clone(), &variables)
}

fn decide(node: &Node, trace: u128, flags: &str, amount: &Json) -> Json {
    let parent = format!("00-{trace:032x}-{PARENT_SPAN}-{flags}");
    let headers =
        [("X-API-Key", KEY), ("Content-Type", "application/json"), ("traceparent", &parent)];
    let body = json!({ "input": { "card": INPUT, "amount": amount, "holder": INPUT } });
    node.request("POST", "/v1/decisions/payment", &headers, body.to_string().as_bytes()).json()
}

/// Returns the values of the series whose lines begin with a prefix.
fn values(text: &str, prefix: &str) -> Vec<f64> {
    let lines = text.lines().filter(|line| line.starts_with(prefix));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
}

#[test]
fn a_collector_gets_the_stages_of_decisions_and_all_metrics() {
    let (mut first, listener) = (Node::start(FILES), TcpListener::bind("127.0.0.1:0").unwrap());
    let node = export_to(&mut first, &listener, &[("VERDICT_TELEMETRY_SAMPLE_RATIO", "1")]);
    let received = Arc::new(Mutex::new(Received::default()));
    let shared = Arc::clone(&received);
    let receive = move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
        shared.lock().add(uri.path(), &headers, body);
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.spawn(async move {
        listener.set_nonblocking(true).unwrap();
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        axum::serve(listener, axum::Router::new().fallback(receive)).await
    });

    let decision = decide(&node, 1, "01", &json!(5));
    decide(&node, 2, "00", &json!(5));
    decide(&node, 3, "01", &json!(INPUT));
    // The trace id 0 is not valid, so this request begins a trace.
    decide(&node, 0, "00", &json!(5));
    let has_root = |spans: &Vec<Span>| spans.iter().any(|span| span.parent_span_id.is_empty());
    let spans = eventually(|| received.lock().spans.clone(), has_root);
    let trace =
        |id: u128| Vec::from_iter(spans.iter().filter(|it| it.trace_id == id.to_be_bytes()));
    let names: Vec<&str> = trace(1).into_iter().map(|span| span.name.as_str()).collect();
    assert_eq!(names, ["decide", "windows", "rules", "journal"]);
    let request = trace(1)[0];
    assert_eq!(hex::encode(&request.parent_span_id), PARENT_SPAN);
    assert!(format!("{request:?}").contains(decision["decision_id"].as_str().unwrap()));
    assert!(trace(1).is_sorted_by_key(|span| span.start_time_unix_nano));
    for stage in &trace(1)[1..] {
        assert_eq!(stage.parent_span_id, request.span_id);
        assert!(stage.end_time_unix_nano <= request.end_time_unix_nano);
    }
    assert!(trace(2).is_empty() && format!("{:?}", trace(3)).contains("VD0402"));

    let text = node.get("/metrics").text;
    // The first export after this request may have been made before it.
    let take = || std::mem::take(&mut received.lock().metrics);
    let [.., metrics] = [(); 3].map(|()| eventually(take, |metrics| !metrics.is_empty()));
    check_metrics(&metrics, &text);
    let everything = format!("{spans:?}{metrics:?}");
    assert!(!everything.contains(INPUT) && !everything.contains(KEY));
}

fn check_metrics(metrics: &[Metric], text: &str) {
    let data = |name: &str| metrics.iter().find(|metric| metric.name == name)?.data.as_ref();
    for name in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()) {
        assert!(data(name).is_some(), "{name}");
    }
    let Some(metric::Data::Sum(sum)) = data("verdict_decisions_total") else { panic!("no sum") };
    let three = Some(number_data_point::Value::AsDouble(3.0));
    assert!(
        sum.is_monotonic && sum.data_points.iter().any(|point| point.value == three),
        "{sum:?}"
    );
    let Some(metric::Data::Histogram(times)) = data("verdict_decision_seconds") else {
        panic!("no histogram")
    };
    let (point, buckets) = (&times.data_points[0], &times.data_points[0].bucket_counts);
    let cumulative = (0..buckets.len()).map(|end| buckets[..=end].iter().sum::<u64>() as f64);
    assert_eq!(Vec::from_iter(cumulative), values(text, "verdict_decision_seconds_bucket"));
    assert_eq!(Vec::from_iter(point.sum), values(text, "verdict_decision_seconds_sum"));
    assert_eq!((point.count, point.explicit_bounds.len() + 1), (3, buckets.len()));
}

#[test]
fn a_collector_that_hangs_and_dies_costs_only_counted_traces() {
    let (mut first, listener) = (Node::start(FILES), TcpListener::bind("127.0.0.1:0").unwrap());
    let settings =
        [("VERDICT_TELEMETRY_TRACES_QUEUED_MAX", "2"), ("VERDICT_TELEMETRY_TIMEOUT_MS", "200")];
    let mut node = export_to(&mut first, &listener, &settings);
    for trace in 1..=20 {
        assert!(decide(&node, trace, "01", &json!(5))["decision_id"].is_string());
    }
    drop(listener);
    let dropped = || values(&node.get("/metrics").text, "verdict_telemetry_traces_dropped_total");
    let by_reason = eventually(dropped, |counts| counts.iter().sum::<f64>() == 20.0);
    assert!(by_reason.iter().all(|count| *count > 0.0), "{by_reason:?}");
    assert_eq!(node.terminate(), Some(0));
    let log = node.log();
    assert!(log.contains("an export failed") && !log.contains("collector-secret"), "{log}");
}

#[test]
fn a_renewed_file_of_headers_reaches_the_collector() {
    let (mut first, listener) = (Node::start(FILES), TcpListener::bind("127.0.0.1:0").unwrap());
    let node = export_to(&mut first, &listener, &[("VERDICT_TELEMETRY_SAMPLE_RATIO", "1")]);
    listener.set_nonblocking(true).unwrap();
    let next_head = || {
        let Ok((stream, _)) = listener.accept() else { return String::new() };
        stream.set_nonblocking(false).unwrap();
        let lines = BufReader::new(stream).lines().map_while(Result::ok);
        lines.take_while(|line| !line.is_empty()).collect::<String>()
    };
    eventually(next_head, |head| head.contains("Bearer collector-secret"));
    write_files(&node.folder, &[("headers", "Authorization: Bearer renewed\n")]);
    eventually(next_head, |head| head.contains("Bearer renewed"));
}
