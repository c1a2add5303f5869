//! Parts that all calls to other systems share: secrets in files, proxies, and pauses before a retry.

use std::io::Read;
use std::time::{Duration, SystemTime};

use ring::rand::{SystemRandom, generate};
use ureq::http::HeaderMap;
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::{Proxy, ProxyProtocol};
use verdict_config::settings::SecretText;
use verdict_config::{Code, Fault};

const FILE_BYTES_MAX: u64 = 1 << 20;
/// The longest pause as a multiple of the first one.
const BACK_OFF_MAX: u32 = 64;
/// The longest pause that a receiver can ask for. A wrong header must not end all deliveries.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);

/// Pauses between attempts. They double, and vary so that senders do not retry in step.
#[derive(Debug, Clone, Copy)]
pub struct BackOff {
    first: Duration,
    factor: u32,
}

impl BackOff {
    /// Creates pauses that begin with `first`.
    #[must_use]
    pub const fn new(first: Duration) -> Self {
        Self { first, factor: 1 }
    }

    /// Returns the next pause: at least what the receiver asked for, and up to a quarter more.
    pub fn next_pause(&mut self, asked: Option<Duration>) -> Duration {
        let own = self.first * self.factor;
        self.factor = (self.factor * 2).min(BACK_OFF_MAX);
        let [random] = generate(&SystemRandom::new()).map_or([0_u8], |bytes| bytes.expose());
        let pause = own.max(asked.unwrap_or_default().min(RETRY_AFTER_MAX));
        pause + pause * u32::from(random) / 1_024
    }
}

/// Returns the pause that the header `Retry-After` asks for, in seconds or as a date.
#[must_use]
pub fn read_retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get("retry-after")?.to_str().ok()?;
    let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(now).ok();
    text.parse().ok().map(Duration::from_secs).or_else(until_date)
}

/// Reads the URL of an HTTP proxy. It can hold a password, so no error repeats it.
///
/// # Errors
/// The file cannot be read, or the text is no such URL. The fault has the given path.
pub fn read_proxy(path: &str, setting: Option<&SecretText>) -> Result<Option<Proxy>, Fault> {
    let Some(setting) = setting else { return Ok(None) };
    let proxy = Proxy::new(&read_secret(path, setting)?).ok();
    match proxy.as_ref().map(Proxy::protocol) {
        Some(ProxyProtocol::Http | ProxyProtocol::Https) => Ok(proxy),
        _ => Err(invalid(path, "write http://HOST:PORT or http://USER:PASSWORD@HOST:PORT")),
    }
}

pub(crate) fn invalid(path: &str, message: impl Into<String>) -> Fault {
    Fault::new(Code::SettingsInvalid, path, message.into())
}

/// Returns a secret, from its file if it begins with `file:`. It blocks.
///
/// # Errors
/// The file cannot be read. The fault has the given path.
pub fn read_secret(path: &str, secret: &SecretText) -> Result<String, Fault> {
    match secret.expose().strip_prefix("file:") {
        Some(file) => Ok(read_file(path, file)?.trim().to_owned()),
        None => Ok(secret.expose().to_owned()),
    }
}

pub(crate) fn read_file(path: &str, file: &str) -> Result<String, Fault> {
    let opened = std::fs::File::open(file);
    let text = opened.and_then(|opened| std::io::read_to_string(opened.take(FILE_BYTES_MAX)));
    text.map_err(|error| invalid(path, format!("{file} cannot be read: {}", error.kind())))
}

/// Reads a PEM file with certificate authorities, which replace the public ones. It blocks.
///
/// # Errors
/// The file cannot be read, or has no certificate.
pub fn read_authority(path: &str, file: &str) -> Result<TlsConfig, Fault> {
    let pem = read_file(path, file)?;
    let certificates = parse_pem(pem.as_bytes()).filter_map(|item| match item {
        Ok(PemItem::Certificate(certificate)) => Some(certificate),
        _ => None,
    });
    let certificates: Vec<_> = certificates.collect();
    if certificates.is_empty() {
        return Err(invalid(path, format!("{file} is not a certificate in PEM")));
    }
    Ok(TlsConfig::builder().root_certs(RootCerts::from(certificates)).build())
}
