//! Signals, limits and variables of a node's process.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use verdict_test_support::until_blocking;

use super::run;
use crate::cluster::harness::Cluster;
use crate::fixture::FILES;
use crate::process::{Node, eventually, write_files};

#[test]
fn a_node_survives_sighup() {
    let mut node = Node::start(&[]);
    node.signal("-HUP").unwrap();
    eventually(|| node.log(), |log| log.contains("SIGHUP"));
    assert_eq!(node.get("/readyz").status, 200);
    assert_eq!(node.terminate(), Some(0));
}

#[test]
fn a_joining_node_responds_to_probes_and_ends_at_sigterm() {
    let mut cluster = Cluster::up(1, &["--empty"]);
    let token = cluster.post(0, "/v1/admin/tokens", &json!({}), 0).unwrap().body;
    cluster.signal(0, "-KILL");
    cluster.add_stopped(2, &format!("join = {}\n", token["token"]));
    cluster.spawn(1);
    let probe = |path| cluster.get(1, path, 0).map(|it| (it.status, it.body["status"].clone()));
    assert_eq!(eventually(|| probe("/healthz"), Option::is_some), Some((200, json!("ok"))));
    assert_eq!(probe("/readyz"), Some((503, json!("starting"))));
    cluster.signal(1, "-TERM");
    let log = std::fs::read_to_string(cluster.nodes[1].dir.join("node.log")).unwrap();
    assert!(log.contains("draining") && !log.contains("VD06"), "it waited for the join: {log}");
}

#[test]
fn idle_connections_beyond_the_limit_of_open_files_stop_no_decision() {
    let mut first = Node::start(FILES);
    first.terminate();
    let mut limited = Command::new("sh");
    limited.args(["-c", r#"ulimit -S -n 64; ulimit -H -n 200; exec "$@""#, "sh"]);
    limited.arg(crate::process::VERDICT).env("VERDICT_HTTP_HEADER_READ_TIMEOUT_MS", "60000");
    let node = Node::spawn_by(limited, &first.folder, first.address.clone());
    assert!(node.log().contains("files=200 connections=100"), "{}", node.log());

    let _idle: Vec<_> = (0..210).map(|_| TcpStream::connect(&node.address).unwrap()).collect();
    let open_files = || std::fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap().count();
    until_blocking("the node has accepted connections", || open_files() > 100);
    // The client still has its connection from the start.
    for _ in 0..3 {
        let decided =
            node.post("/v1/decisions/payment", &json!({"input": {"card": "c", "amount": 1}}));
        assert_eq!(decided.status, 200, "{decided:?}");
    }
    assert!(open_files() < 200);
}

#[test]
fn the_variables_of_kubernetes_services_do_not_stop_the_start() {
    let mut first = Node::start(&[]);
    first.terminate();
    let variables = [
        ("VERDICT_SERVICE_HOST", "127.0.0.1"),
        ("VERDICT_SERVICE_PORT_HTTP", "7700"),
        ("VERDICT_PORT", "tcp://127.0.0.1:7700"),
        ("VERDICT_ADMIN_PORT", "tcp://127.0.0.1:7702"),
        ("VERDICT_ADMIN_PORT_7702_TCP_ADDR", "127.0.0.1"),
    ];
    let variables = variables.map(|(name, value)| (name, Path::new(value)));
    let node = Node::spawn_with(&first.folder, first.address.clone(), &variables);
    assert_eq!(node.get("/readyz").status, 200);
}

#[test]
fn check_config_names_what_would_stop_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let settings = r#"
        node = { data_dir = "node.toml/data", catalogue_key_file = "absent" }
        http = { tls_certificate = "absent", tls_key = "absent" }
        cluster = { join = "no token" }
        alerts = { allow_networks = ["nonsense"] }
        telemetry = { endpoint = "http://127.0.0.1:1", headers_file = "absent" }
        log = { level = "a=b=c" }"#;
    let check = |settings: &str, paths: &[&str]| {
        write_files(folder.path(), &[("node.toml", settings)]);
        let output = run(folder.path(), &["check-config", "--json", "--config", "node.toml"]);
        assert_ne!(output.code, Some(0));
        for path in paths {
            assert!(output.stdout.contains(&format!("\"{path}\"")), "{path}: {}", output.stdout);
        }
    };
    let files = ["node.catalogue_key_file", "http.tls_certificate", "telemetry.headers_file"];
    check(
        settings,
        &[&files[..], &["node.data_dir", "alerts.allow_networks", "log.level"]].concat(),
    );
    check("cluster = { join = \"no token\" }", &["cluster.join"]);
}
