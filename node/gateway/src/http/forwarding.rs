//! The headers `X-Forwarded-*`, by which a proxy describes the client's own request.
//!
//! Every client can send these headers, so they count only from `http.trusted_proxies`.

use std::net::{IpAddr, SocketAddr};

use axum::extract::Request;
use axum::http::HeaderMap;
use verdict_config::settings::HttpSettings;

const PREFIX_BYTES_MAX: usize = 256;

/// The address that the client used, stored as an extension of the request.
#[derive(Debug, Clone)]
pub struct Forwarded {
    /// The host that the client called.
    pub host: Option<String>,
    /// The part of the path that the proxy removed, without a slash at its end.
    pub prefix: String,
    /// Whether the client used HTTPS.
    pub is_https: bool,
}

/// Reads the headers of a trusted proxy. Returns the client's address, which otherwise is the peer's.
pub(super) fn apply(http: &HttpSettings, peer: IpAddr, request: &mut Request) -> IpAddr {
    if http.trusted_proxies.is_empty() || !http.is_trusted_proxy(peer) {
        return peer;
    }
    let mut client = peer;
    let headers = request.headers();
    // Each proxy appends its peer. The entries before the last untrusted one may be forged.
    for entry in entries(headers, "x-forwarded-for").rev() {
        let Some(address) = parse_address(entry) else { break };
        client = address.to_canonical();
        if !http.is_trusted_proxy(client) {
            break;
        }
    }
    let first = |name| entries(headers, name).next();
    let prefix = first("x-forwarded-prefix").filter(|prefix| is_plain_path(prefix));
    let forwarded = Forwarded {
        host: first("x-forwarded-host").map(str::to_owned),
        prefix: prefix.unwrap_or_default().trim_end_matches('/').to_owned(),
        is_https: first("x-forwarded-proto").is_some_and(|it| it.eq_ignore_ascii_case("https")),
    };
    request.extensions_mut().insert(forwarded);
    client
}

/// Returns the entries of a header that holds a list.
fn entries<'a>(
    headers: &'a HeaderMap,
    name: &'static str,
) -> impl DoubleEndedIterator<Item = &'a str> {
    let lines = headers.get_all(name).iter().map(|line| line.to_str().unwrap_or_default());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

/// Parses an address. Some proxies add the port.
fn parse_address(entry: &str) -> Option<IpAddr> {
    entry.parse().ok().or_else(|| entry.parse::<SocketAddr>().ok().map(|address| address.ip()))
}

/// Returns whether a text is a path that a client cannot read as the name of another host.
fn is_plain_path(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/-_.~%".contains(&byte);
    let is_path = text.starts_with('/') && !text.contains("//");
    is_path && text.len() <= PREFIX_BYTES_MAX && text.bytes().all(is_plain)
}
