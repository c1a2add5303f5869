//! Tests of what a node sends to other systems.

#[path = "outbound/alerts.rs"]
mod alerts;
#[path = "outbound/client.rs"]
mod client;
#[path = "outbound/pauses.rs"]
mod pauses;
#[path = "outbound/platform.rs"]
mod platform;
#[path = "outbound/runbook.rs"]
mod runbook;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value as Json, json};

use crate::fixture::FILES;
use crate::process::{Node, eventually};

/// A request that a [`Remote`] got. The head includes that of a tunnel.
#[derive(Debug, Clone)]
pub struct Call {
    pub head: String,
    body: Vec<u8>,
    at: Instant,
}

impl Call {
    pub fn json(&self) -> Json {
        serde_json::from_slice(&self.body).unwrap()
    }

    fn contains(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.body).contains(text)
    }
}

/// A receiver, a collector or a proxy. As a proxy it responds itself, and connects to nothing.
pub struct Remote {
    pub address: String,
    pub calls: Arc<Mutex<Vec<Call>>>,
}

impl Remote {
    /// Starts a server that responds with the planned statuses and headers, and then with 200. A body
    /// may follow an empty line.
    pub fn start(planned: &'static [&'static str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let remote =
            Self { address: listener.local_addr().unwrap().to_string(), calls: Arc::default() };
        let (calls, mut planned) = (Arc::clone(&remote.calls), planned.iter());
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let Some(call) = read_call(&stream) else { continue };
                calls.lock().push(call);
                let status = planned.next().unwrap_or(&"200 OK");
                let (status, body) = status.split_once("\n\n").unwrap_or((status, ""));
                let end =
                    format!("connection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                let _ = stream.write_all(format!("HTTP/1.1 {status}\r\n{end}").as_bytes());
            }
        });
        remote
    }

    fn wait_for(&self, count: usize) -> Vec<Call> {
        eventually(|| self.calls.lock().clone(), |calls| calls.len() >= count)
    }
}

fn read_call(mut stream: &TcpStream) -> Option<Call> {
    let mut reader = BufReader::new(stream);
    let mut read_head = || {
        let lines = reader.by_ref().lines().map_while(Result::ok);
        lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>()
    };
    let mut head = read_head();
    if head.first()?.starts_with("CONNECT ") {
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").ok()?;
        head.extend(read_head());
    }
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "))?;
    let mut body = vec![0; length.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    Some(Call { head: head.join("\n"), body, at: Instant::now() })
}

/// Stops a node, and starts it again with variables.
fn restart(node: &mut Node, variables: &[(&str, &str)]) -> Node {
    node.terminate();
    let variables: Vec<_> = variables.iter().map(|(name, text)| (*name, Path::new(text))).collect();
    Node::spawn_with(&node.folder, node.address.clone(), &variables)
}

#[test]
fn an_export_follows_the_variables_takes_the_proxy_and_is_retried_as_otlp_says() {
    let collector = Remote::start(&[]);
    let proxy = Remote::start(&["503 Busy\r\nretry-after: 1", "200 OK", "500 Broken"]);
    let mut first = Node::start(FILES);
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*format!("http://{}/base/", collector.address)),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"),
        ("OTEL_SERVICE_NAME", "checkout-risk"),
        ("OTEL_RESOURCE_ATTRIBUTES", "service.name=overruled"),
        ("VERDICT_TELEMETRY_PROXY", &*format!("http://user:hidden@{}", proxy.address)),
        ("VERDICT_TELEMETRY_SAMPLE_RATIO", "1"),
        ("VERDICT_TELEMETRY_METRICS_INTERVAL_MS", "0"),
    ];
    let node = restart(&mut first, &variables);
    let decide = |calls| {
        let payment = json!({ "input": { "card": "c", "amount": 1 } });
        let id = node.post("/v1/decisions/payment", &payment).json()["decision_id"].take();
        assert!(proxy.wait_for(calls)[calls - 1].contains(id.as_str().unwrap()), "call {calls}");
    };
    // The first trace is sent twice, and the second is not repeated after status 500.
    for calls in [2, 3, 4] {
        decide(calls);
    }
    let calls = proxy.wait_for(4);
    assert!(calls[0].body == calls[1].body && calls[1].at - calls[0].at >= Duration::from_secs(1));
    let tunnel = format!("CONNECT {} ", collector.address);
    for part in [&tunnel, "Proxy-Authorization: Basic dXNlcjpoaWRkZW4=", "POST /base/v1/traces "] {
        assert!(calls[0].head.contains(part), "{}", calls[0].head);
    }
    for part in ["checkout-risk", "http.request.method", "http.response.status_code", "{key}"] {
        assert!(calls[0].contains(part), "{part}");
    }
    assert!(!calls[0].contains("overruled") && collector.calls.lock().is_empty());
    assert!(node.get("/metrics").text.contains("{reason=\"export_failed\"} 1\n"));
    assert!(!node.log().contains("hidden"));
}

#[test]
fn an_unusable_variable_for_the_endpoint_does_not_stop_a_node() {
    let mut first = Node::start(FILES);
    let node = restart(&mut first, &[("OTEL_EXPORTER_OTLP_ENDPOINT", "no URL")]);
    assert!(node.log().contains("OTEL_EXPORTER_OTLP_ENDPOINT is ignored"), "{}", node.log());
}
