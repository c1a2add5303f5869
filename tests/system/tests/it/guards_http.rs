//! Tests of the guards of the HTTP port.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use verdict_config::model::sha256_hex;
use verdict_test_support::TIMEOUT;

use crate::fixture::FILES;
use crate::process::{KEY, Node, VIEWER_KEY, reserve_addresses, write_files};

#[path = "guards_http/connections.rs"]
mod connections;
#[path = "guards_http/keys.rs"]
mod keys;
#[path = "guards_http/platforms.rs"]
mod platforms;

/// Starts a node with further settings, each a line such as `http.plain = true`.
fn start(settings: &str) -> (Node, TempDir) {
    let temporary = tempfile::tempdir().unwrap();
    let (folder, [address, ..]) = (temporary.path(), reserve_addresses());
    let settings = format!(
        "node.data_dir = {:?}\nnode.catalogue_dir = {:?}\nnode.catalogue_key_file = {:?}\n\
         http.address = {address:?}\n{settings}\n\
         [[keys]]\nname = 'tests'\nsha256 = '{}'\nrole = 'operator'\n\
         [[keys]]\nname = 'viewer'\nsha256 = '{}'\nrole = 'viewer'\n",
        folder.join("data"),
        folder.join("catalogue"),
        folder.join("folder-key"),
        sha256_hex(KEY.as_bytes()),
        sha256_hex(VIEWER_KEY.as_bytes()),
    );
    write_files(&folder.join("catalogue"), FILES);
    write_files(folder, &[("node.toml", &settings), ("folder-key", KEY)]);
    (Node::spawn(folder, address), temporary)
}

/// Returns a change set that stores an API key, whose text is its name.
fn key_change(name: &str, mut fields: Json) -> Json {
    fields["hash"] = json!(sha256_hex(name.as_bytes()));
    json!({ "request_id": name, "why": "a test", "changes": [
        { "kind": "key", "name": name, "op": "put", "body": fields } ] })
}

fn read_metric(node: &Node, series: &str) -> f64 {
    let text = node.get("/metrics").text;
    let value = text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("no {series} in {text}"))
}

/// One connection to a node, without a library in between.
struct Socket(BufReader<TcpStream>);

#[derive(Debug)]
struct Reply {
    status: u16,
    head: String,
    body: Json,
}

impl Socket {
    fn open(address: &str) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Self(BufReader::new(stream))
    }

    fn send(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.get_mut().write_all(bytes).unwrap();
        self
    }

    /// Sends a request. `target` is its method and path, and each line of `headers` ends with CRLF.
    fn request(&mut self, target: &str, key: &str, headers: &str, body: &str) -> &mut Self {
        let key = if key.is_empty() { String::new() } else { format!("x-api-key: {key}\r\n") };
        let request = format!(
            "{target} HTTP/1.1\r\nhost: localhost\r\n{key}{headers}\
             content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        self.send(request.as_bytes())
    }

    /// Reads a response. Of a stream it reads only the head.
    fn reply(&mut self) -> Reply {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(self.0.read_line(&mut head).unwrap(), 0, "the node closed after {head:?}");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        self.0.read_exact(&mut body).unwrap();
        let body = serde_json::from_slice(&body).unwrap_or_default();
        Reply { status: head[9..12].parse().unwrap(), head, body }
    }

    fn get(&mut self, path: &str, key: &str) -> Reply {
        self.request(&format!("GET {path}"), key, "", "").reply()
    }

    /// Reads until the node closes the connection.
    fn read_rest(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        if let Err(error) = self.0.read_to_end(&mut rest) {
            assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
        }
        rest
    }
}

impl Reply {
    #[track_caller]
    fn assert_problem(&self, status: u16, code: &str) {
        assert_eq!((self.status, &self.body["code"]), (status, &json!(code)), "{self:?}");
    }
}
