//! Connections of commands to a node.
//!
//! A command sends its requests through a [`Client`] and does not know which one it is:
//! [`HttpClient`] uses a node's HTTP port with an API key, and [`AdminClient`] its admin port with
//! an operator's key. So `verdict X` and `verdict admin X` are one function.
//!
//! A command reads responses into the types of `verdict-api`. It ignores members that it does not
//! know, because a newer node may send them.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::marker::PhantomData;
use std::ops::Deref;
use std::path::PathBuf;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value as Json;
use sha2::{Digest, Sha256};
use verdict_api::{self as api, Call, RouteCall};
use verdict_config::{Code, Fault, ObjectKind};

use super::{CommandResult, EXIT_OK, Failure};
use crate::output::Output;

mod admin;
mod http;
mod pieces;

pub use admin::{AdminClient, ask_passphrase, read_passphrase};
pub use http::{ApiResponse, HttpClient, require_success};

/// A connection to a node.
pub trait Client {
    /// Calls a route.
    ///
    /// # Errors
    /// No node responds, or one rejects the request.
    fn call(&mut self, request: &RouteCall) -> Result<Response, Failure>;

    /// Uploads the files of a model. The response describes the model as the value of a catalogue
    /// object.
    ///
    /// # Errors
    /// A file cannot be read, or those of [`Client::call`].
    fn upload_model(
        &mut self,
        files: Vec<(String, PathBuf)>,
        output: &Output,
    ) -> Result<Response, Failure>;

    /// Writes a backup of the cluster to a file.
    ///
    /// # Errors
    /// The file cannot be written, or those of [`Client::call`].
    fn download_backup(&mut self, file: File, output: &Output) -> Result<WrittenFile, Failure>;

    /// Returns whether the client saves changes as a draft, because of `--as-draft`.
    fn is_drafting(&self) -> bool {
        false
    }

    /// Waits until the key of this client is renewed for a new certificate authority. API keys need
    /// no renewal.
    fn follow_rotation(&mut self, _output: &Output) {}

    /// Reads the node's status.
    fn status(&mut self) -> Result<Response, Failure> {
        self.call(&api::STATUS.call(&Default::default()))
    }

    /// Reads an object at a revision, or at the present one.
    fn object(
        &mut self,
        kind: ObjectKind,
        name: &str,
        revision: Option<u64>,
    ) -> Result<Response, Failure> {
        let parameters = api::ObjectParameters { kind, name: name.to_owned(), revision, own: None };
        self.call(&api::GET_OBJECT.call(&parameters))
    }

    /// Lists the objects of a kind with their values.
    fn objects(&mut self, kind: ObjectKind) -> Result<Response, Failure> {
        self.call(&list_objects(kind, None))
    }

    /// Lists the objects of a kind without their values.
    fn object_names(&mut self, kind: ObjectKind) -> Result<Response, Failure> {
        self.call(&list_objects(kind, Some(false)))
    }
}

fn list_objects(kind: ObjectKind, bodies: Option<bool>) -> RouteCall {
    let parameters = api::ObjectListParameters { kind, revision: None, bodies, export: None };
    api::LIST_OBJECTS.call(&parameters).into()
}

/// Calls a route, and keeps the type of its response.
pub fn call_route<R>(client: &mut dyn Client, call: Call<(), R>) -> Result<Reply<R>, Failure> {
    client.call(&RouteCall::from(call)).map(Reply::new)
}

/// Calls a route over HTTP, and again while the node is busy.
pub fn call_with_retries<R>(client: &HttpClient, call: &Call<(), R>) -> Result<Reply<R>, Failure> {
    send_with_retries(client, call).map(Reply::new)
}

/// Like [`call_with_retries`], for a call without types.
pub fn send_with_retries(client: &HttpClient, call: &RouteCall) -> Result<Response, Failure> {
    let json = require_success(retry_while_busy(|| client.send(call), RETRY_PAUSE)?)?;
    Ok(Response { node_id: None, json })
}

/// A successful response of a route that returns an `R`.
#[derive(Debug)]
pub struct Reply<R> {
    response: Response,
    body_type: PhantomData<fn() -> R>,
}

impl<R> Reply<R> {
    const fn new(response: Response) -> Self {
        Self { response, body_type: PhantomData }
    }

    /// Returns the response without its type, to keep its JSON or to read only a part.
    #[must_use]
    pub fn untyped(self) -> Response {
        self.response
    }
}

impl<R: DeserializeOwned> Reply<R> {
    /// Like [`Response::read`].
    pub fn read(&self) -> Result<R, Failure> {
        self.response.read()
    }

    /// Like [`Response::show`].
    pub fn show(&self, output: &Output, print: impl FnOnce(R)) -> CommandResult {
        self.response.show(output, print)
    }
}

/// A successful response of a node.
#[derive(Debug, Clone)]
pub struct Response {
    /// The node that responded, if the client knows it.
    pub node_id: Option<u64>,
    /// The response as the node sent it.
    pub json: Json,
}

impl Response {
    /// Reads the response into a type.
    ///
    /// # Errors
    /// A message with a code that names the member that cannot be read.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        read_part(&self.json).map_err(|reason| unreadable(&reason))
    }

    /// Prints the response: as the node sent it with `--json`, and otherwise by a function.
    ///
    /// # Errors
    /// Those of [`Response::read`] and of the function.
    pub fn show<T: DeserializeOwned>(
        &self,
        output: &Output,
        print: impl FnOnce(T),
    ) -> CommandResult {
        if output.is_json() {
            output.json(&self.json);
        } else {
            print(self.read()?);
        }
        Ok(EXIT_OK)
    }
}

/// Reads a JSON value into a type.
pub fn read_part<'json, T: Deserialize<'json>>(json: &'json Json) -> Result<T, String> {
    serde_path_to_error::deserialize(json).map_err(|error| {
        let path = error.path().to_string();
        let reason = verdict_config::error_messages::plain_json_error(error.inner());
        if path == "." { reason } else { format!("{path}: {reason}") }
    })
}

/// Describes a response, or a part of it, that this program cannot read.
pub fn unreadable(reason: &dyn Display) -> Failure {
    let code = Code::ResponseUnreadable;
    Failure::new(format!("{code} {}: {reason}. {}", code.title(), code.advice()))
}

/// A part of a response, which is printed as the node sent it.
#[derive(Debug, Clone, PartialEq)]
pub struct Sent<T> {
    value: T,
    json: Json,
}

impl<T: DeserializeOwned> Sent<T> {
    /// Reads a part of a response.
    ///
    /// # Errors
    /// A description that names the member that cannot be read.
    pub fn new(json: Json) -> Result<Self, String> {
        Ok(Self { value: read_part(&json)?, json })
    }
}

impl<T> Sent<T> {
    /// Returns the part as the node sent it.
    pub const fn json(&self) -> &Json {
        &self.json
    }

    /// Replaces what is printed.
    pub fn replace_json(&mut self, json: Json) {
        self.json = json;
    }
}

impl<T> Deref for Sent<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> Serialize for Sent<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Sent<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(Json::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// Length and hash of a written file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenFile {
    /// Length in bytes.
    pub bytes: u64,
    /// SHA-256 in hexadecimal digits.
    pub sha256: String,
}

/// Writes a file and hashes it at the same time.
struct HashingWriter {
    file: File,
    bytes: u64,
    hash: Sha256,
}

impl HashingWriter {
    fn new(file: File) -> Self {
        Self { file, bytes: 0, hash: Sha256::new() }
    }

    /// Syncs the file.
    fn finish(self) -> io::Result<WrittenFile> {
        self.file.sync_all()?;
        Ok(WrittenFile { bytes: self.bytes, sha256: hex::encode(self.hash.finalize()) })
    }
}

impl Write for HashingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.hash.update(&bytes[..written]);
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Converts the faults of a rejected request.
fn faults_of(faults: Vec<verdict_api::Fault>) -> Vec<Fault> {
    let convert = |fault: verdict_api::Fault| {
        let code = Code::from_text(&fault.code).unwrap_or(Code::Internal);
        Fault::new(code, fault.path, fault.message)
    };
    faults.into_iter().map(convert).collect()
}

/// Maximum number of attempts while a node is busy. Two minutes outlast the batches of other clients.
const ATTEMPTS_MAX: u32 = 240;
/// The pause between attempts.
const RETRY_PAUSE: std::time::Duration = std::time::Duration::from_millis(500);

/// Returns the first response with a status other than 429, or the last one.
fn retry_while_busy(
    mut send: impl FnMut() -> Result<ApiResponse, Failure>,
    pause: std::time::Duration,
) -> Result<ApiResponse, Failure> {
    for _ in 1..ATTEMPTS_MAX {
        let response = send()?;
        if response.status != 429 {
            return Ok(response);
        }
        std::thread::sleep(pause);
    }
    send()
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;
    use verdict_api::{HistoryEntry, ModelReadiness};

    use super::*;

    /// A node that responds to each request with a given text, and stores the requests.
    pub struct FakeNode<'a> {
        pub responses: Vec<Json>,
        pub requests: &'a mut Vec<RouteCall>,
    }

    impl Client for FakeNode<'_> {
        fn call(&mut self, request: &RouteCall) -> Result<Response, Failure> {
            self.requests.push(request.clone());
            Ok(Response { node_id: Some(1), json: self.responses.remove(0) })
        }

        fn upload_model(
            &mut self,
            _: Vec<(String, PathBuf)>,
            _: &Output,
        ) -> Result<Response, Failure> {
            Ok(Response { node_id: Some(1), json: self.responses.remove(0) })
        }

        fn download_backup(&mut self, file: File, _: &Output) -> Result<WrittenFile, Failure> {
            HashingWriter::new(file).finish().map_err(|error| anyhow::Error::from(error).into())
        }
    }

    fn response(json: Json) -> Response {
        Response { node_id: None, json }
    }

    #[test]
    fn unknown_members_of_a_response_are_ignored() {
        let node = json!({ "node_id": 1, "voter": true, "reachable": true, "ready": true,
            "reason": null, "colour": "red" });
        let sent = response(json!({ "content_hash": "ab", "nodes": [node], "more": {} }));
        let readiness: ModelReadiness = sent.read().ok().unwrap();
        assert!(readiness.nodes[0].ready);
    }

    #[test]
    fn an_unreadable_response_names_the_member() {
        let check = |node: Json, part: &str| {
            let sent = response(json!({ "content_hash": "ab", "nodes": [node] }));
            let Err(Failure::Failed(text)) = sent.read::<ModelReadiness>() else {
                panic!("it was read")
            };
            assert!(text.starts_with("VD0824") && text.contains(part), "{text}");
        };
        check(json!({ "node_id": "one" }), "nodes[0].node_id");
        check(json!({ "node_id": 1 }), "voter");
    }

    #[test]
    fn a_part_is_printed_as_it_was_sent() {
        let entry = json!({ "new": 1, "revision": 7, "log_index": 9, "request_id": "r",
            "at": "2026-01-02T03:04:05.000Z", "author": "alice", "why": "w", "kind": "flag",
            "name": "a", "op": "put", "evidence": [] });
        let text = entry.to_string();
        let sent = response(json!([entry]));
        let entries: Vec<Sent<HistoryEntry>> = sent.read().ok().unwrap();
        assert_eq!((entries[0].revision, entries[0].restores), (7, None));
        assert_eq!(serde_json::to_string(&entries[0]).unwrap(), text);
    }

    #[test]
    fn batches_are_repeated_only_while_the_node_is_busy() {
        for (busy, status, expected) in
            [(0, 200, 1), (2, 200, 3), (0, 422, 1), (999, 200, ATTEMPTS_MAX)]
        {
            let mut sent = 0;
            let send = || {
                sent += 1;
                let status = if sent > busy { status } else { 429 };
                Ok(ApiResponse { status, json: json!(null) })
            };
            assert!(retry_while_busy(send, std::time::Duration::ZERO).is_ok());
            assert_eq!(sent, expected, "busy {busy} times, then {status}");
        }
    }
}
