//! The client of all outgoing calls: its certificate authorities, its allow-list and its bounds.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};
use verdict_alerts::Webhook;
use verdict_config::TimestampMs;
use verdict_outbound::{AllowList, Authorities, Cause, Client, ClientOptions};

use super::Remote;
use crate::commands::run;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a certificate for 127.0.0.1 that signs itself.
fn certify(name: &str) -> (rcgen::Certificate, rcgen::KeyPair) {
    let mut parameters = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    parameters.distinguished_name.push(rcgen::DnType::CommonName, name);
    let key = rcgen::KeyPair::generate().unwrap();
    (parameters.self_signed(&key).unwrap(), key)
}

/// A server with TLS that responds to every request with `hello`.
struct TlsServer {
    url: String,
    certificate: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl TlsServer {
    fn start() -> Self {
        let (certificate, key) = certify("server");
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        let config = ServerConfig::builder().with_no_client_auth();
        let config =
            Arc::new(config.with_single_cert(vec![certificate.der().clone()], key).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let server = Self { url, certificate: certificate.pem(), requests: Arc::default() };
        let requests = Arc::clone(&server.requests);
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let connection = ServerConnection::new(Arc::clone(&config)).unwrap();
                let mut stream = BufReader::new(StreamOwned::new(connection, socket));
                let mut line = String::new();
                if stream.read_line(&mut line).is_ok() {
                    requests.lock().push(line);
                    let response =
                        "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 5\r\n\r\nhello";
                    let _ = stream.get_mut().write_all(response.as_bytes());
                    let _ = stream.get_mut().flush();
                    // Closing with unread bytes would reset the connection before the client reads.
                    let _ = stream.read_to_end(&mut Vec::new());
                }
            }
        });
        server
    }
}

#[test]
fn commands_and_webhooks_trust_every_certificate_of_a_ca_file() {
    let server = TlsServer::start();
    let own = &server.certificate;
    let (other, other_key) = certify("other");
    let other = other.pem();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ca.pem");
    let files = [
        (format!("{own}{other}"), true),
        (format!("{other}{own}"), true),
        (format!("# Company\n{other}{}# Server\n{own}", other_key.serialize_pem()), true),
        (other, false),
    ];
    for (pem, is_trusted) in files {
        std::fs::write(&file, &pem).unwrap();
        server.requests.lock().clear();
        let arguments = ["backup", "backup.tar", "--url", &server.url, "--ca", "ca.pem"];
        let output = run(folder.path(), "key", &arguments);
        assert_eq!(!server.requests.lock().is_empty(), is_trusted, "{pem}{output:?}");
        let is_refused = String::from_utf8_lossy(&output.stderr).contains("with --ca");
        assert_eq!(is_refused, !is_trusted, "{pem}{output:?}");
        let _ = std::fs::remove_file(folder.path().join("backup.tar"));

        let target = json!({ "name": "t", "url": server.url, "format": "slack", "ca_file": file });
        let settings = json!({
            "allow_hosts": ["127.0.0.1"], "allow_networks": ["127.0.0.1/32"],
            "timeout_ms": 30_000, "targets": [target],
        });
        let webhooks = Webhook::open_all(&serde_json::from_value(settings).unwrap()).unwrap();
        match webhooks[0].send_event("id", json!({}), TimestampMs(0)) {
            Ok(()) => assert!(is_trusted, "{pem}"),
            Err(error) => assert!(!is_trusted && error.detail.contains("TLS"), "{pem}{error}"),
        }
    }
}

#[test]
fn a_body_beyond_its_bound_is_an_error() {
    let server = TlsServer::start();
    let authorities = Some(Authorities::from_pem(server.certificate.as_bytes()));
    let client = Client::new(&ClientOptions { authorities, ..ClientOptions::within(TIMEOUT) });
    let read = |bytes_max| client.get(&server.url).call().unwrap().read(bytes_max);
    assert_eq!(read(100).unwrap(), b"hello");
    assert!(matches!(read(4).unwrap_err().cause(), Cause::TooLarge(4)));
}

#[test]
fn a_client_with_an_allow_list_calls_only_its_target() {
    let target = Remote::start(&["303 See Other\r\nlocation: /elsewhere"]);
    let other = Remote::start(&[]);
    let url = format!("http://{}/", target.address);
    let client_for = |networks: &[String]| {
        let list = AllowList::new("scores", &["127.0.0.1".to_owned()], networks).unwrap();
        let fault = list.parse_url("url", "http://localhost/").unwrap_err();
        assert!(fault.message.contains("scores.allow_hosts"), "{fault}");
        let only_to = Some(list.parse_url("url", &url).unwrap());
        Client::new(&ClientOptions { only_to, redirects_max: 3, ..ClientOptions::within(TIMEOUT) })
    };
    let refused = client_for(&[]).post(&url).send(b"{}").unwrap_err();
    assert!(matches!(refused.cause(), Cause::AddressRefused(address) if address.is_loopback()));

    let client = client_for(&["127.0.0.1/32".to_owned()]);
    let refused = client.post(&format!("http://{}/", other.address)).send(b"{}").unwrap_err();
    assert!(matches!(refused.cause(), Cause::InvalidRequest));
    let response = client.post(&url).send_form(&[("a b", "c&d")]).unwrap();
    assert_eq!(response.status(), 303);
    assert_eq!(target.wait_for(1)[0].body, b"a+b=c%26d");
    assert!(other.calls.lock().is_empty());
}

#[test]
fn a_command_names_a_proxy_that_fails_or_that_it_ignores() {
    let server = TlsServer::start();
    let [dead, ..] = crate::process::reserve_addresses();
    let errors = |variables: &[(&str, &str)]| {
        let mut command = std::process::Command::new(crate::process::VERDICT);
        command.env_clear().envs(variables.iter().copied());
        let output =
            command.args(["cases", "queues", "--api-key", "k", "--url", &server.url]).output();
        String::from_utf8(output.unwrap().stderr).unwrap()
    };
    let proxy = ("HTTPS_PROXY", &*format!("http://{dead}"));
    assert!(errors(&[proxy]).contains(&format!("through the proxy {dead}")));
    assert!(errors(&[proxy, ("NO_PROXY", "a.example, 127.0.0.1")]).contains("with --ca"));
    assert!(errors(&[("ALL_PROXY", &format!("socks5://{dead}"))]).contains("ALL_PROXY is ignored"));
}

#[test]
fn a_certificate_that_is_cut_off_is_counted() {
    let pem = certify("whole").0.pem();
    let cut = Authorities::from_pem(format!("{pem}{}", &pem[..pem.len() / 2]).as_bytes());
    assert_eq!((cut.is_empty(), cut.corrupted), (false, 1));
    assert_eq!(Authorities::from_pem(pem.as_bytes()).corrupted, 0);
}

#[test]
fn a_node_that_dies_during_a_request_is_not_called_corrupted() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            stream.shutdown(std::net::Shutdown::Write).unwrap();
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        }
    });

    let mut command = std::process::Command::new(crate::process::VERDICT);
    let output =
        command.args(["cases", "queues", "--url", &url, "--api-key", "key"]).output().unwrap();

    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("the other end closed the connection"), "{error}");
}
