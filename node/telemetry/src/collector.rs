//! The connection to a collector, by the HTTP client that the program has anyway.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use opentelemetry_http::{Bytes, HttpClient, HttpError};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message;
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};
use verdict_config::settings::TelemetrySettings;
use verdict_config::{Code, Fault};

/// The largest response of a collector.
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// A blocking client. It follows no redirect, because its headers hold secrets.
#[derive(Debug, Clone)]
pub struct Collector {
    agent: ureq::Agent,
    headers: HeaderMap,
}

pub fn invalid(key: &str, message: impl Into<String>) -> Fault {
    Fault::new(Code::SettingsInvalid, format!("telemetry.{key}"), message)
}

fn read(key: &str, path: &str) -> Result<Option<String>, Fault> {
    let text = (!path.is_empty()).then(|| std::fs::read_to_string(path)).transpose();
    text.map_err(|error| invalid(key, format!("{path} cannot be read: {}", error.kind())))
}

fn parse_header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    let mut value: HeaderValue = value.trim().parse().ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

impl Collector {
    pub fn new(settings: &TelemetrySettings) -> Result<Self, Fault> {
        let mut config = ureq::Agent::config_builder()
            .timeout_global(Some(Duration::from_millis(settings.timeout_ms)))
            .max_redirects(0)
            .proxy(None)
            .http_status_as_error(false);
        if let Some(pem) = read("ca_file", &settings.ca_file)? {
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
            parse_header(line)
                .and_then(|(name, value)| headers.try_append(name, value).ok())
                .ok_or_else(|| {
                    invalid("headers_file", format!("line {number}: write `Name: value`"))
                })?;
        }
        Ok(Self { agent: config.build().new_agent(), headers })
    }

    /// Sends one export. A partial success is an error, so that the node counts it.
    pub fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let (mut head, body) = request.into_parts();
        head.headers.extend(self.headers.clone());
        let (head, mut body) = self.agent.run(Request::from_parts(head, &body[..]))?.into_parts();
        let body = body.with_config().limit(RESPONSE_BYTES_MAX).read_to_vec()?;
        // The responses for traces and for metrics have the same encoding.
        let partial =
            ExportTraceServiceResponse::decode(&body[..]).ok().and_then(|it| it.partial_success);
        match partial.map_or(0, |partial| partial.rejected_spans) {
            0 => Ok(Response::from_parts(head, body.into())),
            count => Err(format!("the collector rejected {count} items").into()),
        }
    }
}

#[async_trait::async_trait]
impl HttpClient for Collector {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        self.send(request)
    }
}
