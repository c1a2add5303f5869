//! The failure of a call. Callers choose their own words by its cause.

use std::io;
use std::net::IpAddr;

use crate::address::AddressRefused;

/// A call that got no complete response. Its text can repeat the URL, which may be a secret.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct CallError(pub(crate) ureq::Error);

/// The cause of a [`CallError`].
#[derive(Debug, Clone, Copy)]
pub enum Cause<'a> {
    /// The URL or a header is invalid.
    InvalidRequest,
    /// The host has no address.
    HostNotFound,
    /// The host has an address that the allow-list refuses.
    AddressRefused(IpAddr),
    /// The proxy refused the tunnel.
    ProxyRefused,
    /// TLS could not be set up.
    Tls,
    /// The look-up or the connection failed. A failed TLS handshake has the kind `InvalidData`.
    Io(&'a io::Error),
    /// A timeout passed.
    Timeout,
    /// The response is not HTTP.
    NotHttp,
    /// The body is larger than this many bytes.
    TooLarge(u64),
    /// Anything else, such as too many redirects.
    Other,
}

impl CallError {
    /// Returns the cause.
    #[must_use]
    pub fn cause(&self) -> Cause<'_> {
        match &self.0 {
            ureq::Error::BadUri(_) | ureq::Error::Http(_) => Cause::InvalidRequest,
            ureq::Error::HostNotFound => Cause::HostNotFound,
            ureq::Error::ConnectProxyFailed(_) => Cause::ProxyRefused,
            ureq::Error::Tls(_) | ureq::Error::Rustls(_) => Cause::Tls,
            ureq::Error::Io(error) => {
                match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                    Some(AddressRefused(address)) => Cause::AddressRefused(*address),
                    None => Cause::Io(error),
                }
            }
            ureq::Error::Timeout(_) => Cause::Timeout,
            ureq::Error::Protocol(_) => Cause::NotHttp,
            ureq::Error::BodyExceedsLimit(bytes_max) => Cause::TooLarge(*bytes_max),
            _ => Cause::Other,
        }
    }
}
