//! Reports to systemd and to Prometheus, and the budgets that follow the memory.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use verdict_supervision::clock::system_now;

use super::restart;
use crate::fixture::FILES;
use crate::process::{Node, eventually, write_files};

#[test]
fn systemd_is_notified_of_the_start_the_readiness_and_the_stop() {
    let mut first = Node::start(FILES);
    let path = first.folder.join("notify").display().to_string();
    first.terminate();
    for (variable, address) in [
        (path.clone(), SocketAddr::from_pathname(&path)),
        (format!("@{path}"), SocketAddr::from_abstract_name(&path)),
    ] {
        let socket = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let receive = || {
            let mut bytes = [0; 256];
            let length = socket.recv(&mut bytes).unwrap();
            String::from_utf8_lossy(&bytes[..length]).into_owned()
        };
        let variables = [("NOTIFY_SOCKET", variable.as_ref())];
        let mut node = Node::spawn_with(&first.folder, first.address.clone(), &variables);
        assert!(receive().starts_with("STATUS=Starting"));
        assert_eq!(receive(), format!("READY=1\nSTATUS=Serving on {}", node.address));
        assert_eq!(node.terminate(), Some(0));
        assert!(receive().starts_with("STOPPING=1\n"));
    }
}

#[test]
fn default_budgets_follow_the_memory_and_others_stay() {
    let mut first = Node::start(FILES);
    let variables =
        [("VERDICT_NODE_MEMORY_BYTES", "268435456"), ("VERDICT_JOURNAL_WINDOW_KEYS_MAX", "500000")];
    let log = restart(&mut first, &variables).log();
    let line = log.lines().find(|line| line.contains("the budgets follow the memory")).unwrap();
    for budget in ["models_bytes_max=33871981", "window_keys_max=500000 ", " requests_max=64"] {
        assert!(line.contains(budget), "{line}");
    }
}

#[test]
fn metrics_describe_the_process_the_disk_and_the_certificates() {
    let node = Node::start(FILES);
    let value = |series: &str| {
        let find = || {
            let text = node.get("/metrics").text;
            text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse::<f64>().ok())
        };
        eventually(find, Option::is_some).unwrap()
    };
    let now = system_now().seconds() as f64;
    assert!((now - 600.0..now + 60.0).contains(&value("process_start_time_seconds")));
    assert!(
        (1e6..value("verdict_memory_limit_bytes"))
            .contains(&value("process_resident_memory_bytes"))
    );
    assert!((3.0..value("process_max_fds")).contains(&value("process_open_fds")));
    assert!((1.0..=value("verdict_disk_size_bytes")).contains(&value("verdict_disk_free_bytes")));
    assert!(value("process_threads") > 1.0 && value("process_cpu_seconds_total") < 600.0);
    assert!(value("verdict_certificate_end_seconds{certificate=\"node\"}") > now + 86_400.0);
    let text = node.get("/metrics").text;
    for name in ["connections_opened", "connections_refused", "sent_bytes", "received_bytes"] {
        assert!(text.contains(&format!("# TYPE verdict_peer_{name} counter")), "{name}");
    }
}

#[test]
fn a_metric_has_the_end_of_the_certificate_of_the_http_port() {
    let mut parameters = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    parameters.not_after = rcgen::date_time_ymd(2100, 1, 1);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = parameters.self_signed(&key).unwrap().pem();
    let mut node = Node::start(FILES);
    node.terminate();
    write_files(&node.folder, &[("tls.pem", &certificate), ("tls.key", &key.serialize_pem())]);
    let mut command = std::process::Command::new(crate::process::VERDICT);
    // The tests' client has no TLS, so the metrics come by OTLP.
    let collector = super::Remote::start(&[]);
    command.current_dir(&node.folder).args(["node", "--config", "node.toml"]).envs([
        ("VERDICT_HTTP_TLS_CERTIFICATE", "tls.pem"),
        ("VERDICT_HTTP_TLS_KEY", "tls.key"),
        ("VERDICT_TELEMETRY_ENDPOINT", &format!("http://{}", collector.address)),
        ("VERDICT_TELEMETRY_METRICS_INTERVAL_MS", "100"),
        ("VERDICT_LOG_LEVEL", "error"),
    ]);
    let mut owner = crate::cluster::harness::Cluster::bare();
    owner.add_child(command.spawn().unwrap());
    let end = 4_102_444_800_f64.to_le_bytes();
    let has_end = |call: &super::Call| call.body.windows(8).any(|bytes| bytes == end);
    eventually(|| collector.calls.lock().last().is_some_and(has_end), |found| *found);
}
