//! The connection to a collector, by the HTTP client that the program has anyway.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use parking_lot::Mutex;
use prost::Message;
use verdict_config::settings::TelemetrySettings;
use verdict_config::{Code, Fault};
use verdict_outbound::{Authorities, Cause, Client, ClientOptions, Proxy, read_file};

/// The largest response of a collector.
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// An encoded request for the collector.
#[derive(Debug)]
pub struct Export {
    pub(crate) signal: &'static str,
    pub(crate) body: Vec<u8>,
}

/// The failure of one attempt.
#[derive(Debug)]
pub struct ExportError {
    /// The cause.
    pub detail: String,
    /// Whether OTLP asks for a retry: after no response, or the status 429, 502, 503 or 504.
    pub is_retryable: bool,
    /// The pause that the collector asked for.
    pub retry_after: Option<Duration>,
}

impl ExportError {
    /// Returns an error after which no retry may follow.
    pub fn permanent(cause: impl ToString) -> Self {
        Self { detail: cause.to_string(), is_retryable: false, retry_after: None }
    }
}

/// A blocking client. It follows no redirect, because its headers hold secrets.
#[derive(Debug)]
pub struct Collector {
    settings: TelemetrySettings,
    connection: Mutex<Connection>,
}

/// A client for one content of the files in the settings.
#[derive(Debug, Clone)]
struct Connection {
    options: ClientOptions,
    client: Client,
    headers: HeaderMap,
}

fn invalid(key: &str, message: impl Into<String>) -> Fault {
    Fault::new(Code::SettingsInvalid, format!("telemetry.{key}"), message)
}

fn read(key: &str, path: &str) -> Result<Option<String>, Fault> {
    (!path.is_empty()).then(|| read_file(&format!("telemetry.{key}"), path)).transpose()
}

fn parse_header(name: &str, value: &[u8]) -> Option<(HeaderName, HeaderValue)> {
    let mut value = HeaderValue::from_bytes(value.trim_ascii()).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

/// Returns the valid headers among the pairs `name=value` of OpenTelemetry's variable for a signal.
fn headers_of_environment(signal: &str) -> HeaderMap {
    let own = std::env::var(format!("OTEL_EXPORTER_OTLP_{}_HEADERS", signal.to_uppercase()));
    let text = own.or_else(|_| std::env::var("OTEL_EXPORTER_OTLP_HEADERS")).unwrap_or_default();
    let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
    let decode = |value: &str| percent_encoding::percent_decode_str(value).collect::<Vec<u8>>();
    pairs.filter_map(|(name, value)| parse_header(name, &decode(value))).collect()
}

impl Connection {
    fn new(settings: &TelemetrySettings) -> Result<Self, Fault> {
        let pem = read("ca_file", &settings.ca_file)?;
        let options = ClientOptions {
            proxy: Proxy::read("telemetry.proxy", settings.proxy.as_ref())?,
            authorities: pem.map(|pem| Authorities::from_pem(pem.as_bytes())),
            user_agent: None,
            ..ClientOptions::within(Duration::from_millis(settings.timeout_ms))
        };
        if options.authorities.as_ref().is_some_and(Authorities::is_empty) {
            return Err(invalid("ca_file", "the file has no certificate: give one in PEM"));
        }
        let mut headers = HeaderMap::new();
        let lines = read("headers_file", &settings.headers_file)?.unwrap_or_default();
        for (number, line) in (1..).zip(lines.lines()).filter(|(_, line)| !line.trim().is_empty()) {
            line.split_once(':')
                .and_then(|(name, value)| parse_header(name, value.as_bytes()))
                .and_then(|(name, value)| headers.try_append(name, value).ok())
                .ok_or_else(|| {
                    invalid("headers_file", format!("line {number}: write `Name: value`"))
                })?;
        }
        Ok(Self { client: Client::new(&options), options, headers })
    }
}

impl Collector {
    pub fn new(settings: &TelemetrySettings) -> Result<Self, Fault> {
        settings.endpoint.parse::<Uri>().map_err(|error| invalid("endpoint", error.to_string()))?;
        Ok(Self { settings: settings.clone(), connection: Mutex::new(Connection::new(settings)?) })
    }

    /// Returns the client for the present files, or the last valid one. A platform may renew them.
    fn current_connection(&self) -> Connection {
        let mut connection = self.connection.lock();
        match Connection::new(&self.settings) {
            // The client keeps its open socket.
            Ok(next) if next.options == connection.options => connection.headers = next.headers,
            Ok(next) => *connection = next,
            Err(_) => {}
        }
        connection.clone()
    }

    /// Makes one attempt. A partial success is an error, so that the node counts it.
    pub fn send(&self, export: &Export, now: SystemTime) -> Result<(), ExportError> {
        let Export { signal, body } = export;
        let Connection { client, headers, .. } = self.current_connection();
        let url = format!("{}/v1/{signal}", self.settings.endpoint.trim_end_matches('/'));
        let request = client.post(&url).header("content-type", "application/x-protobuf");
        let request = request.headers(headers_of_environment(signal)).headers(headers);
        let mut response = request.send(body).map_err(|error| ExportError {
            is_retryable: !matches!(error.cause(), Cause::InvalidRequest),
            ..ExportError::permanent(&error)
        })?;
        let body = response.read(RESPONSE_BYTES_MAX);
        let status = response.status();
        if !status.is_success() {
            return Err(ExportError {
                detail: format!("the collector responded with {status}"),
                is_retryable: matches!(status.as_u16(), 429 | 502..=504),
                retry_after: response.retry_after(now),
            });
        }
        let body = body.map_err(ExportError::permanent)?;
        // The responses for traces and for metrics have the same encoding.
        let partial =
            ExportTraceServiceResponse::decode(&body[..]).ok().and_then(|it| it.partial_success);
        match partial.map_or(0, |partial| partial.rejected_spans) {
            0 => Ok(()),
            count => Err(ExportError::permanent(format!("the collector rejected {count} items"))),
        }
    }
}
