//! Settings that can name a file: secrets, proxies and certificate authorities.
//!
//! Each reader takes the path of its setting, such as `sign_on.proxy`, for its faults.

use std::fs::File;
use std::io::{self, Read};

use ureq::ProxyProtocol;
use ureq::tls::{Certificate, PemItem, parse_pem};
use verdict_config::settings::SecretText;
use verdict_config::{Code, Fault};

/// The largest file. A bundle of all public certificate authorities is far smaller.
const FILE_BYTES_MAX: u64 = 16 << 20;

pub(crate) fn invalid(setting: &str, message: impl Into<String>) -> Fault {
    Fault::new(Code::SettingsInvalid, setting, message.into())
}

/// Returns a secret, from its file if it begins with `file:`.
///
/// # Errors
/// The file cannot be read.
pub fn read_secret(setting: &str, secret: &SecretText) -> Result<String, Fault> {
    match secret.expose().strip_prefix("file:") {
        Some(file) => Ok(read_file(setting, file)?.trim().to_owned()),
        None => Ok(secret.expose().to_owned()),
    }
}

/// Returns the whole text of a file that a setting names.
///
/// # Errors
/// The file cannot be read, or is too large.
pub fn read_file(setting: &str, file: &str) -> Result<String, Fault> {
    read_bounded(file)
        .map_err(|error| invalid(setting, format!("{file} cannot be read: {}", error.kind())))
}

fn read_bounded(file: &str) -> io::Result<String> {
    let text = io::read_to_string(File::open(file)?.take(FILE_BYTES_MAX + 1))?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(text)
}

fn speaks_http(proxy: &ureq::Proxy) -> bool {
    matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https)
}

/// An HTTP proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proxy(pub(crate) ureq::Proxy);

impl Proxy {
    /// Reads the URL of a proxy, if one is set. It can hold a password, so no error repeats it.
    ///
    /// # Errors
    /// The file cannot be read, or the text is no such URL.
    pub fn read(setting: &str, url: Option<&SecretText>) -> Result<Option<Self>, Fault> {
        let Some(url) = url else { return Ok(None) };
        let proxy = ureq::Proxy::new(&read_secret(setting, url)?).ok().filter(speaks_http);
        let advice = "write http://HOST:PORT or http://USER:PASSWORD@HOST:PORT";
        proxy.map(|proxy| Some(Self(proxy))).ok_or_else(|| invalid(setting, advice))
    }

    /// Returns the proxy of variables such as `HTTPS_PROXY`, with the exceptions of `NO_PROXY`.
    /// It is for commands: a node takes its proxies from its settings.
    #[must_use]
    pub fn from_environment() -> Option<Self> {
        let found = ureq::Proxy::try_from_env().filter(speaks_http)?;
        let mut proxy =
            ureq::Proxy::builder(found.protocol()).host(found.host()).port(found.port());
        if let Some(username) = found.username() {
            proxy = proxy.username(username).password(found.password().unwrap_or_default());
        }
        // People write spaces after the commas, which the library takes for a part of the name.
        let exceptions = std::env::var("NO_PROXY").or_else(|_| std::env::var("no_proxy"));
        for host in exceptions.unwrap_or_default().split(',') {
            proxy = proxy.no_proxy(host.trim());
        }
        proxy.build().ok().map(Self)
    }

    /// Returns a variable that names a proxy which [`Self::from_environment`] cannot use.
    #[must_use]
    pub fn unusable_variable() -> Option<&'static str> {
        let is_unusable = |url: String| {
            !url.is_empty() && !ureq::Proxy::new(&url).is_ok_and(|it| speaks_http(&it))
        };
        ["ALL_PROXY", "all_proxy", "HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"]
            .into_iter()
            .find(|name| std::env::var(name).is_ok_and(is_unusable))
    }

    /// Returns the host and port of the proxy, unless a URL is one of its exceptions.
    #[must_use]
    pub fn address_for(&self, url: &str) -> Option<String> {
        let is_used = url.parse().is_ok_and(|url| !self.0.is_no_proxy(&url));
        is_used.then(|| format!("{}:{}", self.0.host(), self.0.port()))
    }
}

/// The certificate authorities that a client trusts in place of the public ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authorities {
    /// The certificates as DER.
    certificates: Vec<Vec<u8>>,
    /// The number of certificates that are cut off or cannot be read.
    pub corrupted: usize,
}

impl Authorities {
    /// Takes every certificate of a PEM text, and skips all else.
    #[must_use]
    pub fn from_pem(pem: &[u8]) -> Self {
        let certificates = parse_pem(pem).filter_map(|item| match item {
            Ok(PemItem::Certificate(certificate)) => Some(certificate.der().to_vec()),
            _ => None,
        });
        let certificates: Vec<_> = certificates.collect();
        let begun = String::from_utf8_lossy(pem).matches("-----BEGIN CERTIFICATE").count();
        let corrupted = begun.saturating_sub(certificates.len());
        if corrupted > 0 {
            tracing::warn!(corrupted, "a CA file has certificates that are cut off: replace it");
        }
        Self { certificates, corrupted }
    }

    /// Reads every certificate of a PEM file, if one is set.
    ///
    /// # Errors
    /// The file cannot be read, or has no certificate.
    pub fn read(setting: &str, file: Option<&str>) -> Result<Option<Self>, Fault> {
        let Some(file) = file else { return Ok(None) };
        let authorities = Self::from_pem(read_file(setting, file)?.as_bytes());
        if authorities.is_empty() {
            return Err(invalid(setting, format!("{file} is not a certificate in PEM")));
        }
        Ok(Some(authorities))
    }

    /// Returns whether there is no certificate, so that a client would trust no server.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.certificates.is_empty()
    }

    pub(crate) fn to_certificates(&self) -> Vec<Certificate<'static>> {
        self.certificates.iter().map(|der| Certificate::from_der(der).to_owned()).collect()
    }
}
