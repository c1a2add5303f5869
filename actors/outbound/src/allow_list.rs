//! The hosts and networks that the operator allows for one purpose, such as alerts.

use ureq::http::Uri;
use verdict_config::Fault;

use crate::address::Network;
use crate::files::invalid;

/// The settings `allow_hosts` and `allow_networks` of one section.
#[derive(Debug, Clone)]
pub struct AllowList {
    section: &'static str,
    hosts: Vec<String>,
    networks: Vec<Network>,
}

/// A URL whose host is allowed. A client checks the host's addresses at each connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowedUrl {
    pub(crate) url: Uri,
    pub(crate) networks: Vec<Network>,
}

impl AllowList {
    /// Parses the two settings of a section.
    ///
    /// # Errors
    /// A network is not of the form `ADDRESS/PREFIX`.
    pub fn new(
        section: &'static str,
        hosts: &[String],
        networks: &[String],
    ) -> Result<Self, Fault> {
        let networks = networks.iter().map(|text| {
            Network::parse(text).ok_or_else(|| {
                let message = format!("{text:?} is not a network such as 10.2.0.0/16");
                invalid(&format!("{section}.allow_networks"), message)
            })
        });
        Ok(Self { section, hosts: hosts.to_vec(), networks: networks.collect::<Result<_, _>>()? })
    }

    /// Parses the URL of a setting. Its path can be a secret, so no error repeats it.
    ///
    /// # Errors
    /// The text is no URL of HTTP, has a user name, or names a host that is not allowed.
    pub fn parse_url(&self, setting: &str, text: &str) -> Result<AllowedUrl, Fault> {
        let url = text.parse::<Uri>().ok().filter(|url| {
            matches!(url.scheme_str(), Some("http" | "https"))
                && url.authority().is_some_and(|authority| !authority.as_str().contains('@'))
        });
        let url =
            url.ok_or_else(|| invalid(setting, "write https://HOST/PATH, without a user name"))?;
        let host = url.host().unwrap_or_default();
        if !self.hosts.iter().any(|allowed| allowed.eq_ignore_ascii_case(host)) {
            let message =
                format!("the host is not allowed: add it to {}.allow_hosts", self.section);
            return Err(invalid(setting, message));
        }
        Ok(AllowedUrl { url, networks: self.networks.clone() })
    }
}

impl AllowedUrl {
    /// Returns the URL.
    #[must_use]
    pub const fn url(&self) -> &Uri {
        &self.url
    }

    /// Returns whether another URL has the same scheme, host and port.
    pub(crate) fn has_origin_of(&self, other: &Uri) -> bool {
        self.url.scheme() == other.scheme() && self.url.authority() == other.authority()
    }
}
