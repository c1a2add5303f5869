//! The connection to a collector, by the HTTP client that the program has anyway.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, HeaderName, HeaderValue, Request, Uri};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use parking_lot::Mutex;
use prost::Message;
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};
use verdict_alerts::outbound::{read_proxy, read_retry_after};
use verdict_config::settings::TelemetrySettings;
use verdict_config::{Code, Fault};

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
    client: Mutex<Client>,
}

/// A client for one content of the files in the settings.
#[derive(Debug, Clone)]
struct Client {
    ca_pem: Option<String>,
    agent: ureq::Agent,
    headers: HeaderMap,
}

fn invalid(key: &str, message: impl Into<String>) -> Fault {
    Fault::new(Code::SettingsInvalid, format!("telemetry.{key}"), message)
}

fn read(key: &str, path: &str) -> Result<Option<String>, Fault> {
    let text = (!path.is_empty()).then(|| std::fs::read_to_string(path)).transpose();
    text.map_err(|error| invalid(key, format!("{path} cannot be read: {}", error.kind())))
}

fn parse_header(name: &str, value: &[u8]) -> Option<(HeaderName, HeaderValue)> {
    let mut value = HeaderValue::from_bytes(value.trim_ascii()).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

fn decode_percents(text: &str) -> Vec<u8> {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let byte = part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(byte.unwrap_or(b'%'));
        bytes.extend(part.bytes().skip(if byte.is_some() { 2 } else { 0 }));
    }
    bytes
}

/// Returns the valid headers among the pairs `name=value` of OpenTelemetry's variable for a signal.
fn headers_of_environment(signal: &str) -> HeaderMap {
    let own = std::env::var(format!("OTEL_EXPORTER_OTLP_{}_HEADERS", signal.to_uppercase()));
    let text = own.or_else(|_| std::env::var("OTEL_EXPORTER_OTLP_HEADERS")).unwrap_or_default();
    let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
    pairs.filter_map(|(name, value)| parse_header(name, &decode_percents(value))).collect()
}

impl Client {
    fn new(settings: &TelemetrySettings) -> Result<Self, Fault> {
        let ca_pem = read("ca_file", &settings.ca_file)?;
        let mut config = ureq::Agent::config_builder()
            .timeout_global(Some(Duration::from_millis(settings.timeout_ms)))
            .max_redirects(0)
            .proxy(read_proxy("telemetry.proxy", settings.proxy.as_ref())?)
            .http_status_as_error(false);
        if let Some(pem) = &ca_pem {
            let roots = parse_pem(pem.as_bytes()).filter_map(|item| match item {
                Ok(PemItem::Certificate(certificate)) => Some(certificate),
                _ => None,
            });
            let roots: Vec<_> = roots.collect();
            if roots.is_empty() {
                return Err(invalid("ca_file", "the file has no certificate: give one in PEM"));
            }
            config =
                config.tls_config(TlsConfig::builder().root_certs(RootCerts::from(roots)).build());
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
        Ok(Self { ca_pem, agent: config.build().new_agent(), headers })
    }
}

impl Collector {
    pub fn new(settings: &TelemetrySettings) -> Result<Self, Fault> {
        settings.endpoint.parse::<Uri>().map_err(|error| invalid("endpoint", error.to_string()))?;
        Ok(Self { settings: settings.clone(), client: Mutex::new(Client::new(settings)?) })
    }

    /// Returns the client for the present files, or the last valid one. A platform may renew them.
    fn current_client(&self) -> Client {
        let mut client = self.client.lock();
        match Client::new(&self.settings) {
            // The agent keeps its open connection.
            Ok(next)
                if next.ca_pem == client.ca_pem
                    && next.agent.config().proxy() == client.agent.config().proxy() =>
            {
                client.headers = next.headers;
            }
            Ok(next) => *client = next,
            Err(_) => {}
        }
        client.clone()
    }

    /// Makes one attempt. A partial success is an error, so that the node counts it.
    pub fn send(&self, export: &Export, now: SystemTime) -> Result<(), ExportError> {
        let Export { signal, body } = export;
        let Client { agent, headers, .. } = self.current_client();
        let url = format!("{}/v1/{signal}", self.settings.endpoint.trim_end_matches('/'));
        let request =
            Request::post(url).header(http::header::CONTENT_TYPE, "application/x-protobuf");
        let mut request = request.body(&body[..]).map_err(ExportError::permanent)?;
        request.headers_mut().extend(headers_of_environment(signal));
        request.headers_mut().extend(headers);
        let unanswered =
            |error| ExportError { is_retryable: true, ..ExportError::permanent(error) };
        let (head, mut body) = agent.run(request).map_err(unanswered)?.into_parts();
        let body = body.with_config().limit(RESPONSE_BYTES_MAX).read_to_vec();
        if !head.status.is_success() {
            return Err(ExportError {
                detail: format!("the collector responded with {}", head.status),
                is_retryable: matches!(head.status.as_u16(), 429 | 502..=504),
                retry_after: read_retry_after(&head.headers, now),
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
