//! Client of a node's HTTP port, with an API key.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value as Json;
use verdict_api::{self as api, Problem, RouteCall};
use verdict_config::Code;
use verdict_outbound::{
    self as outbound, Authorities, Call, CallError, Cause, ClientOptions, Method, Proxy, Uri,
};

use super::{Client, HashingWriter, Response, WrittenFile, faults_of};
use crate::output::{Colour, Output};
use crate::{Failure, data, error_text};

/// Maximum size of a response in bytes.
const RESPONSE_BYTES_MAX: u64 = 1 << 30;

/// Maximum size of an error response in place of a stream.
const PROBLEM_BYTES_MAX: u64 = 10 << 20;

const REDIRECTS_MAX: u32 = 10;

/// The most pauses of a second for a request beyond its key's rate.
const RATE_PAUSES_MAX: u32 = 60;

/// Bodies above this size are sent only after the node has accepted the request's head.
const EXPECT_CONTINUE_BYTES_MIN: usize = 64 << 10;

/// Client of a node's HTTP port.
pub struct HttpClient {
    client: outbound::Client,
    url: String,
    key: Option<String>,
    /// The host and port of the proxy on the way to the node.
    proxy: Option<String>,
}

/// A response with its status.
pub struct ApiResponse {
    /// The HTTP status.
    pub status: u16,
    /// The body; `null` if it is not JSON.
    pub json: Json,
}

impl Client for HttpClient {
    fn call(&mut self, request: &RouteCall) -> Result<Response, Failure> {
        let json = require_success(self.send(request)?)?;
        Ok(Response { node_id: None, json })
    }

    fn upload_model(
        &mut self,
        files: Vec<(String, PathBuf)>,
        output: &Output,
    ) -> Result<Response, Failure> {
        let bar = output.progress(0, "sending the model");
        let (mut reader, writer) = std::io::pipe().map_err(anyhow::Error::from)?;
        // If the client stops early, it closes the pipe, which ends the packing.
        let packing =
            std::thread::spawn(move || verdict_cluster::archive::pack_folder(writer, &files));
        let request = self.with_key(self.client.post(&self.address(&api::STAGE_MODEL.call(&()))));
        let request =
            request.header("Content-Type", "application/x-tar").header("Expect", "100-continue");
        let sent = request.send_stream(&mut reader);
        drop(reader);
        let response = self.read(sent).and_then(require_success);
        bar.finish_and_clear();
        let json = match packing.join() {
            // The node's response takes precedence, because it may explain why the packing failed.
            Ok(Ok(())) | Err(_) => response?,
            Ok(Err(error)) => {
                return Err(response.err().unwrap_or_else(|| anyhow::Error::from(error).into()));
            }
        };
        Ok(Response { node_id: None, json })
    }

    fn download_backup(&mut self, file: File, output: &Output) -> Result<WrittenFile, Failure> {
        let bar = output.progress(0, "fetching the backup");
        let mut writer = HashingWriter::new(file);
        let copied = self.read_stream(&api::BACKUP.call(&())).and_then(|mut body| {
            std::io::copy(&mut body, &mut writer).and_then(|_| writer.finish()).map_err(|error| {
                let reason = error_text::io(&error);
                Failure::new(format!("the bytes from {} cannot be kept: {reason}", self.url))
            })
        });
        bar.finish_and_clear();
        copied
    }
}

impl HttpClient {
    /// Creates a client for the node at a URL.
    ///
    /// # Errors
    /// The file of the certificate authority cannot be read.
    pub fn new(url: String, key: Option<String>, ca: Option<&Path>) -> Result<Self, Failure> {
        if let Some(name) = Proxy::unusable_variable() {
            warn(&format!("{name} is ignored: write http://HOST:PORT"));
        }
        let proxy = Proxy::from_environment();
        let client = outbound::Client::new(&ClientOptions {
            connect_timeout: Some(Duration::from_secs(10)),
            proxy: proxy.clone(),
            authorities: ca.map(read_authorities).transpose()?,
            user_agent: None,
            ..ClientOptions::within(Duration::from_secs(600))
        });
        let url = url.trim_end_matches('/').to_owned();
        let proxy = proxy.and_then(|proxy| proxy.address_for(&url));
        Ok(Self { client, url, key, proxy })
    }

    /// Returns the URL of the node.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the client with another key.
    #[must_use]
    pub fn using_key(self, key: String) -> Self {
        Self { key: Some(key), ..self }
    }

    /// Returns the URL of a call.
    fn address(&self, call: &RouteCall) -> String {
        format!("{}{}", self.url, call.path)
    }

    fn with_key<'a>(&self, request: Call<'a>) -> Call<'a> {
        match &self.key {
            Some(key) => request.header("X-API-Key", key),
            None => request,
        }
    }

    /// Sends a request without a body. The key follows a redirect only within the host.
    fn call_at(&self, method: &Method, call: &RouteCall) -> Result<outbound::Response, Failure> {
        let mut url = self.address(call);
        for _ in 0..=REDIRECTS_MAX {
            let request = self.with_key(self.client.request(method.clone(), &url));
            let response = request.call().map_err(|error| self.no_response(&error))?;
            let next = redirect_of(&response).and_then(|location| within_host(&url, location));
            match next {
                Some(next) => url = next,
                None => return Ok(response),
            }
        }
        Err(Failure::new(format!("{} redirects more than {REDIRECTS_MAX} times", self.url)))
    }

    /// Checks whether the node is ready for requests.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let response = self.call_at(&Method::GET, &api::READINESS.call(&()));
        response.is_ok_and(|response| response.status().as_u16() == 200)
    }

    /// Requests bytes and returns a reader for them.
    ///
    /// # Errors
    /// The node does not respond or rejects the request.
    pub fn read_stream(&self, call: &RouteCall) -> Result<impl std::io::Read + use<>, Failure> {
        let mut pauses = 0;
        loop {
            let mut response = self.call_at(&Method::GET, call)?;
            if response.status().is_success() {
                return Ok(response.into_reader());
            }
            let refusal = self.read_within(&mut response, PROBLEM_BYTES_MAX)?;
            if !has_waited_for_rate(&refusal, &mut pauses) {
                require_success(refusal)?;
            }
        }
    }

    /// Calls a route and returns error responses too.
    ///
    /// # Errors
    /// The node does not respond.
    pub fn send(&self, call: &RouteCall) -> Result<ApiResponse, Failure> {
        let mut pauses = 0;
        loop {
            let response = self.send_once(call)?;
            if !has_waited_for_rate(&response, &mut pauses) {
                return Ok(response);
            }
        }
    }

    fn send_once(&self, call: &RouteCall) -> Result<ApiResponse, Failure> {
        if call.body.is_none() && call.method != "POST" {
            let method = if call.method == "DELETE" { Method::DELETE } else { Method::GET };
            return self.read_within(&mut self.call_at(&method, call)?, RESPONSE_BYTES_MAX);
        }
        let body = call.body.as_deref().unwrap_or_default();
        let request = self.with_key(self.client.post(&self.address(call)));
        let mut request = request.header("Content-Type", "application/json");
        if body.len() > EXPECT_CONTINUE_BYTES_MIN {
            // The node can then reject the request before the body is sent. Otherwise it would
            // close the connection while the client still writes, and the client would not see the
            // reason.
            request = request.header("Expect", "100-continue");
        }
        self.read(request.send(body))
    }

    fn read(
        &self,
        response: Result<outbound::Response, CallError>,
    ) -> Result<ApiResponse, Failure> {
        let mut response = response.map_err(|error| self.no_response(&error))?;
        self.read_within(&mut response, RESPONSE_BYTES_MAX)
    }

    fn read_within(
        &self,
        response: &mut outbound::Response,
        bytes_max: u64,
    ) -> Result<ApiResponse, Failure> {
        if let Some(location) = redirect_of(response) {
            let advice = "the key was not sent there; name the node's own address with --url";
            return Err(Failure::new(format!("{} redirects to {location:?}: {advice}", self.url)));
        }
        let bytes = response.read(bytes_max).map_err(|error| self.no_response(&error))?;
        let json = serde_json::from_slice(&bytes).unwrap_or_default();
        Ok(ApiResponse { status: response.status().as_u16(), json })
    }

    fn no_response(&self, error: &CallError) -> Failure {
        if let (Some(proxy), Cause::Io(_) | Cause::HostNotFound) = (&self.proxy, error.cause())
            && !error.to_string().contains("certificate")
        {
            let (url, reason) = (&self.url, reason(error));
            return Failure::new(format!(
                "no answer from {url} through the proxy {proxy}: {reason}; check it, or set NO_PROXY"
            ));
        }
        let is_tls = self.url.starts_with("https:");
        let advice = advice(&error.to_string(), is_tls);
        let advice = advice.map(|advice| format!("; {advice}")).unwrap_or_default();
        Failure::new(format!("no answer from {}: {}{advice}", self.url, reason(error)))
    }
}

fn warn(text: &str) {
    Output::new(false, Colour::Never).warn(text);
}

fn redirect_of(response: &outbound::Response) -> Option<&str> {
    response.header("location").filter(|_| response.status().is_redirection())
}

/// Returns the target of a redirect, unless it is on another host or drops TLS.
fn within_host(from: &str, location: &str) -> Option<String> {
    let from: Uri = from.parse().ok()?;
    if location.starts_with('/') && !location.starts_with("//") {
        return Some(format!("{}://{}{location}", from.scheme_str()?, from.authority()?));
    }
    let to: Uri = location.parse().ok()?;
    let is_safe = to.scheme_str() == Some("https") || to.scheme() == from.scheme();
    (is_safe && to.host() == from.host()).then(|| location.to_owned())
}

/// Pauses if a request was beyond its key's rate. Such a request had no effect.
fn has_waited_for_rate(response: &ApiResponse, pauses: &mut u32) -> bool {
    let waits = response.json["code"] == Code::RateExceeded.as_str() && *pauses < RATE_PAUSES_MAX;
    if waits {
        *pauses += 1;
        std::thread::sleep(Duration::from_secs(1));
    }
    waits
}

/// Reads every certificate of the file that `--ca` names.
fn read_authorities(path: &Path) -> Result<Authorities, Failure> {
    let authorities = Authorities::from_pem(&data::read_bytes(path)?);
    if authorities.is_empty() {
        return Err(Failure::new(format!(
            "{} is not a certificate in PEM: name the file that `ca` in cluster.json names, \
             or the authority's certificate",
            path.display()
        )));
    }
    if authorities.corrupted > 0 {
        warn(&format!("a certificate of {} is cut off or corrupted", path.display()));
    }
    Ok(authorities)
}

/// Describes why a request failed.
fn reason(error: &CallError) -> String {
    match error.cause() {
        Cause::Io(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
            "the other end closed the connection".to_owned()
        }
        Cause::Io(error) => error_text::io(error),
        Cause::Timeout => "it did not answer in time; is the node overloaded?".to_owned(),
        Cause::HostNotFound => "there is no such host; check the address".to_owned(),
        Cause::InvalidRequest => {
            "that is not an address; write it like http://127.0.0.1:7700".to_owned()
        }
        Cause::NotHttp => {
            "what listens there does not speak HTTP; name the node's HTTP address (the ports for nodes \
             and operators are others)"
                .to_owned()
        }
        Cause::TooLarge(most) => {
            format!("its answer is larger than {most} bytes; ask for less")
        }
        _ => error_text::library(error),
    }
}

/// Returns advice for common connection errors.
fn advice(error: &str, is_tls: bool) -> Option<&'static str> {
    const PLAIN: &str = "if the node has no certificate, write http:// in place of https://";
    if is_tls && ["eof", "InvalidContentType"].iter().any(|part| error.contains(part)) {
        return Some(PLAIN);
    }
    let known = [
        ("Connection refused", "is a node running there? `verdict dev` starts one"),
        (
            "CaUsedAsEndEntity",
            "the node's certificate is marked as an authority's: make it with \
             basicConstraints=CA:FALSE, or sign one for the node with it",
        ),
        ("UnknownIssuer", "name the authority that signed the node's certificate with --ca"),
    ];
    known.into_iter().find(|(part, _)| error.contains(part)).map(|(_, advice)| advice)
}

/// Returns the body of a successful response.
///
/// # Errors
/// An error response, with its faults.
pub fn require_success(response: ApiResponse) -> Result<Json, Failure> {
    let ApiResponse { status, json } = response;
    if (200..300).contains(&status) {
        return Ok(json);
    }
    let Ok(problem) = serde_json::from_value::<Problem>(json) else {
        return Err(Failure::new(format!(
            "the node answered with the status {status} and no explanation: is it a node of Verdict?"
        )));
    };
    let Problem { code, title, detail, faults, .. } = problem;
    if !faults.is_empty() {
        return Err(Failure::Faults(faults_of(faults)));
    }
    Err(Failure::new(if code == Code::Unauthenticated.as_str() {
        // The node's advice is about headers.
        format!(
            "{code} the node does not take the API key, or got none: name the file of a key that it knows \
             with --key, for example --key verdict-dev/api-key. If you sign on, run `verdict login` \
             for this URL"
        )
    } else {
        let detail = match Code::from_text(&code) {
            Some(known) => crate::advice::without_empty_advice(&detail, known),
            None => detail.as_str(),
        };
        format!("{code} {title}: {detail}")
    }))
}

#[cfg(test)]
mod tests {
    use verdict_config::Fault;

    use super::*;

    #[test]
    fn common_connection_errors_include_advice() {
        let found = |error| advice(error, false);
        assert!(found("io: Connection refused (os error 111)").is_some());
        assert!(found("invalid peer certificate: Other(OtherError(CaUsedAsEndEntity))").is_some());
        assert!(found("timeout: global").is_none());
        assert!(
            advice("io: unexpected eof", true).is_some_and(|advice| advice.contains("http://"))
        );
    }

    #[test]
    fn a_key_follows_no_redirect_to_another_host_or_out_of_tls() {
        let next = |location| within_host("https://node:7700/v1/status", location);
        assert_eq!(next("/a?b").as_deref(), Some("https://node:7700/a?b"));
        assert_eq!(next("https://node/a").as_deref(), Some("https://node/a"));
        for location in ["http://node:7700/", "https://other:7700/", "//other/", "other"] {
            assert_eq!(next(location), None, "{location}");
        }
        assert!(within_host("http://node/", "https://node/").is_some());
    }

    #[test]
    fn faults_of_a_rejected_request_are_returned() {
        let problem = serde_json::json!({
            "type": "urn:verdict:error:VD0602", "status": 422,
            "code": "VD0602", "title": "t", "detail": "d",
            "faults": [{ "path": "changes[0]", "code": "VD0103", "message": "m" }],
        });
        let Err(Failure::Faults(faults)) =
            require_success(ApiResponse { status: 422, json: problem })
        else {
            panic!("it was accepted");
        };
        assert_eq!(faults, [Fault::new(Code::UnknownKey, "changes[0]", "m")]);
    }
}
