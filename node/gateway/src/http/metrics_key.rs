//! The protection of `/metrics`, whose labels name flows, rules and models.

use axum::http::HeaderMap;
use verdict_cluster::secrets::read_secret;
use verdict_config::settings::{HttpSettings, Role};

use super::keys::{KeyDigest, KeyRing, authenticate, digest, presented_keys};
use super::problem::HandlerResult;

/// The headers by which a proxy names its client.
const PROXY_HEADERS: [&str; 3] = ["x-forwarded-for", "forwarded", "x-real-ip"];

/// Who may read the metrics.
pub(super) enum MetricsReaders {
    /// Callers on this machine. Behind a proxy, only viewers.
    Local,
    /// Viewers, and the owner of the metrics key if it can be used.
    Keys(Option<KeyDigest>),
}

impl MetricsReaders {
    pub(super) fn new(http: &HttpSettings) -> Self {
        let key =
            http.metrics_key.as_ref().map(|key| read_secret("http.metrics_key", key.expose()));
        match key.transpose() {
            Ok(None) if http.address.ip().is_loopback() => Self::Local,
            Ok(None) => Self::Keys(None),
            Ok(Some(key)) => Self::Keys(Some(digest(&key))),
            Err(fault) => {
                tracing::error!(%fault, "only viewers can read /metrics: correct the setting");
                Self::Keys(None)
            }
        }
    }

    /// Checks that a request may read the metrics.
    pub(super) fn check(&self, keys: &KeyRing, headers: &HeaderMap) -> HandlerResult<()> {
        let is_forwarded = PROXY_HEADERS.iter().any(|name| headers.contains_key(*name));
        let own = match self {
            Self::Local if !is_forwarded => return Ok(()),
            Self::Local => None,
            Self::Keys(own) => *own,
        };

        // The time of a comparison of digests reveals nothing about the key.
        if presented_keys(headers).flatten().any(|key| Some(digest(key)) == own) {
            return Ok(());
        }
        let caller = authenticate(keys, headers)?;
        caller.require(Role::Viewer)?;
        Ok(caller.require_whole_scope()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_need_a_key_beyond_loopback() {
        let is_open = |address: &str| {
            let http = HttpSettings { address: address.parse().unwrap(), ..Default::default() };
            MetricsReaders::new(&http).check(&KeyRing::default(), &HeaderMap::new()).is_ok()
        };

        assert!(is_open("127.0.0.1:7700"));
        assert!(!is_open("0.0.0.0:7700"));

        let mut forwarded = HeaderMap::new();
        forwarded.insert("x-forwarded-for", "192.0.2.7".parse().unwrap());
        assert!(MetricsReaders::Local.check(&KeyRing::default(), &forwarded).is_err());
    }
}
