//! Protection against web pages that are open in a browser on this machine or nearby.
//!
//! A page can make its browser send requests to a node on loopback. It can read no response and has
//! no key. But if an attacker points a domain at 127.0.0.1 (DNS rebinding), the node becomes the
//! page's own origin. So a node on loopback accepts only its own Host names. No node accepts a
//! change from a page of another origin, unless the settings list that origin.

use axum::body::Body;
use axum::http::{HeaderValue, Method, Request, header};
use verdict_config::Code;
use verdict_config::settings::HttpSettings;

use super::cors::Cors;
use super::forwarding::Forwarded;
use super::problem::{HandlerResult, Problem};

/// The Host names and origins that a node accepts.
#[derive(Debug, Clone)]
pub(super) struct Origins {
    /// Whether only this node's own Host names are accepted.
    loopback: bool,
    /// The address of the listener, which most clients on loopback send. It needs no parsing.
    address: String,
    hosts: Vec<String>,
    cors: Cors,
}

/// Returns the host of `host:port`, without brackets.
fn host_of(authority: &str) -> &str {
    let without_port = match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => authority,
    };
    without_port.trim_matches(['[', ']'])
}

impl Origins {
    pub(super) fn new(http: &HttpSettings) -> Self {
        Self {
            loopback: http.address.ip().is_loopback(),
            address: http.address.to_string(),
            hosts: http.hosts.iter().map(|host| host_of(host).to_owned()).collect(),
            cors: Cors::new(&http.cors_origins),
        }
    }

    pub(super) const fn cors(&self) -> &Cors {
        &self.cors
    }

    /// Rejects requests for other Host names, and changes sent by pages of other origins. `is_public`
    /// marks paths that any page may use with a key.
    ///
    /// # Errors
    /// [`Code::HostRefused`], [`Code::OriginRefused`].
    pub(super) fn check(&self, is_public: bool, request: &Request<Body>) -> HandlerResult<()> {
        let headers = request.headers();
        let several = |name| headers.get_all(name).iter().nth(1).is_some();
        if several(header::HOST) || several(header::ORIGIN) {
            // Browsers never send two. A proxy in front of the node could check the other one.
            let detail = "the headers Host and Origin are sent once";
            return Err(Problem::new(Code::RequestInvalid, detail));
        }
        let authority = request.uri().authority().map(|authority| authority.as_str());
        let authority = authority.or_else(|| headers.get(header::HOST).map(as_text));
        if let Some(authority) = authority
            && self.loopback
            && authority != self.address
            && !self.is_own(host_of(authority))
        {
            let excerpt: String = authority.chars().take(128).collect();
            let detail =
                format!("{excerpt:?} is no name of this node. {}", Code::HostRefused.advice());
            return Err(Problem::new(Code::HostRefused, detail));
        }
        let Some(origin) = headers.get(header::ORIGIN) else { return Ok(()) };
        if is_public || reads(request.method()) || self.cors.names(origin) {
            return Ok(());
        }
        // A page of the node itself. The scheme is not compared, because a proxy may terminate TLS.
        let of_page = as_text(origin).split_once("://").map(|(_, rest)| rest);
        let forwarded = request.extensions().get::<Forwarded>().and_then(|it| it.host.as_deref());
        if let Some(of_page) = of_page
            && authority.into_iter().chain(forwarded).any(|own| own.eq_ignore_ascii_case(of_page))
        {
            return Ok(());
        }
        let excerpt: String = as_text(origin).chars().take(128).collect();
        let detail = format!(
            "A page of {excerpt:?} may not change anything. {}",
            Code::OriginRefused.advice()
        );
        Err(Problem::new(Code::OriginRefused, detail))
    }

    fn is_own(&self, host: &str) -> bool {
        let is_loopback = host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let is = |own: &str| own.eq_ignore_ascii_case(host);
        is_loopback || is("localhost") || self.hosts.iter().any(|own| is(own))
    }
}

/// Returns a header's text, or nothing if it is no text.
fn as_text(value: &HeaderValue) -> &str {
    value.to_str().unwrap_or_default()
}

/// Returns whether a request changes nothing.
const fn reads(method: &Method) -> bool {
    matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(http: &HttpSettings, method: &str, headers: &[(&str, &str)], expected: Option<Code>) {
        let mut request = Request::builder().method(method).uri("/v1/changes");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::empty()).unwrap();
        let found = Origins::new(http).check(false, &request);
        assert_eq!(found.err().map(|problem| problem.code()), expected, "{method} {headers:?}");
    }

    #[test]
    fn a_node_on_loopback_accepts_only_local_host_names() {
        let http =
            HttpSettings { hosts: vec!["dev.example".to_owned()], ..HttpSettings::default() };
        for own in ["localhost:7700", "LOCALHOST", "127.0.0.1:7700", "[::1]:7700", "dev.example:1"]
        {
            check(&http, "GET", &[("host", own)], None);
        }
        for other in ["evil.example:7700", "evil.example", "127.0.0.1.evil.example", "10.0.0.1", ""]
        {
            check(&http, "GET", &[("host", other)], Some(Code::HostRefused));
        }
        for other in [
            "localhost.:1",
            "0.0.0.0:7700",
            "127.1",
            "[::ffff:127.0.0.1]",
            "2130706433",
            "evil.example@localhost",
            "localhost,evil.example",
            "127.0.0.1.nip.io:7700",
        ] {
            check(&http, "GET", &[("host", other)], Some(Code::HostRefused));
        }
        let two = [("host", "localhost"), ("host", "evil.example")];
        check(&http, "GET", &two, Some(Code::RequestInvalid));
        check(&http, "GET", &[], None);
        let address = "0.0.0.0:7700".parse().unwrap();
        let anywhere = HttpSettings { address, ..HttpSettings::default() };
        check(&anywhere, "GET", &[("host", "verdict.example")], None);
    }

    #[test]
    fn pages_of_other_origins_cannot_make_changes() {
        let named = vec!["*".to_owned(), "https://console.example".to_owned()];
        let http = HttpSettings { cors_origins: named, ..HttpSettings::default() };
        let own = ("host", "127.0.0.1:7700");
        check(&http, "POST", &[own, ("origin", "http://127.0.0.1:7700")], None);
        check(&http, "POST", &[own, ("origin", "https://console.example")], None);
        check(&http, "POST", &[own], None);
        let own_origin = ("origin", "http://127.0.0.1:7700");
        let two = [own, own_origin, ("origin", "https://evil.example")];
        check(&http, "POST", &two, Some(Code::RequestInvalid));
        for other in [
            "https://evil.example",
            "null",
            "http://127.0.0.1:8080",
            "http://localhost:7700",
            "http://127.0.0.1:7700.evil.example",
            "http://127.0.0.1:7700@evil.example",
            "127.0.0.1:7700",
        ] {
            check(&http, "POST", &[own, ("origin", other)], Some(Code::OriginRefused));
            check(&http, "DELETE", &[own, ("origin", other)], Some(Code::OriginRefused));
            check(&http, "GET", &[own, ("origin", other)], None);
        }
    }
}
