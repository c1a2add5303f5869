//! The check of addresses before a connection.
//!
//! The check is the HTTP client's resolver. So it sees the very addresses that the client connects
//! to, whatever the spelling of the host and whatever DNS answered a moment before. A proxy
//! resolves the host again, so only TLS proves which host it has reached.

use std::net::{IpAddr, Ipv4Addr};

use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;

/// Networks that are not public, from IANA's registries of special-purpose addresses. The first
/// three of IPv6 are all but global unicast. Teredo and 6to4 are here because they embed IPv4.
const NOT_PUBLIC: [&str; 21] = [
    "0.0.0.0/8",
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.0.0.0/24",
    "192.0.2.0/24",
    "192.88.99.0/24",
    "192.168.0.0/16",
    "198.18.0.0/15",
    "198.51.100.0/24",
    "203.0.113.0/24",
    "224.0.0.0/3",
    "::/3",
    "4000::/2",
    "8000::/1",
    "2001::/23",
    "2001:db8::/32",
    "2002::/16",
    "3fff::/20",
];
/// The first 96 bits of an IPv4 address behind NAT64 (RFC 6052).
const NAT64_PREFIX: u128 = 0x0064_ff9b << 64;

/// A range of addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Network {
    base: IpAddr,
    prefix: u32,
}

impl Network {
    /// Parses `ADDRESS/PREFIX`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (base, prefix) = text.split_once('/')?;
        let (base, prefix): (IpAddr, u32) = (base.parse().ok()?, prefix.parse().ok()?);
        (prefix <= if base.is_ipv4() { 32 } else { 128 }).then_some(Self { base, prefix })
    }

    fn contains(self, address: IpAddr) -> bool {
        let equal_bits = match (self.base, address) {
            (IpAddr::V4(base), IpAddr::V4(other)) => {
                (base.to_bits() ^ other.to_bits()).leading_zeros()
            }
            (IpAddr::V6(base), IpAddr::V6(other)) => {
                (base.to_bits() ^ other.to_bits()).leading_zeros()
            }
            _ => return false,
        };
        equal_bits >= self.prefix
    }
}

/// The error for an address that the settings do not allow.
#[derive(Debug, thiserror::Error)]
#[error("the address {0} is refused")]
pub(crate) struct AddressRefused(pub(crate) IpAddr);

/// A resolver that fails if any address of the host is not allowed.
#[derive(Debug)]
pub(crate) struct CheckedResolver {
    pub(crate) allowed: Vec<Network>,
    /// The target, if the client connects to a proxy.
    pub(crate) behind_proxy: Option<Uri>,
}

impl CheckedResolver {
    fn check(&self, uri: &Uri, addresses: &ResolvedSocketAddrs) -> Result<(), ureq::Error> {
        let has_tls = uri.scheme_str() == Some("https");
        match addresses.iter().find(|address| !self.allows(address.ip(), has_tls)) {
            Some(refused) => {
                Err(ureq::Error::Io(std::io::Error::other(AddressRefused(refused.ip()))))
            }
            None => Ok(()),
        }
    }

    fn allows(&self, address: IpAddr, has_tls: bool) -> bool {
        let address = match address {
            IpAddr::V6(address) if address.to_bits() >> 32 == NAT64_PREFIX => {
                Ipv4Addr::from_bits(address.to_bits() as u32).into()
            }
            address => address.to_canonical(),
        };
        let mut not_public = NOT_PUBLIC.into_iter().filter_map(Network::parse);
        self.allowed.iter().any(|network| network.contains(address))
            || (has_tls && !not_public.any(|network| network.contains(address)))
    }
}

impl Resolver for CheckedResolver {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let resolver = DefaultResolver::default();
        let Some(target) = &self.behind_proxy else {
            let addresses = resolver.resolve(uri, config, timeout)?;
            return self.check(uri, &addresses).map(|()| addresses);
        };
        // A network with a proxy often resolves no outside name, and may not even respond.
        let brief = NextTimeout { after: timeout.after / 4, ..timeout };
        match resolver.resolve(target, config, brief) {
            Ok(addresses) => self.check(target, &addresses)?,
            Err(_) if target.scheme_str() == Some("https") => {}
            Err(error) => return Err(error),
        }
        resolver.resolve(uri, config, timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_addresses_need_tls_and_others_need_their_network() {
        assert!(NOT_PUBLIC.into_iter().all(|text| Network::parse(text).is_some()));
        let allowed = vec![Network::parse("10.2.0.0/16").unwrap()];
        let resolver = CheckedResolver { allowed, behind_proxy: None };
        let check = |addresses: &str, expected: [bool; 2]| {
            for text in addresses.split(' ') {
                let found = [true, false].map(|tls| resolver.allows(text.parse().unwrap(), tls));
                assert_eq!(found, expected, "{text}");
            }
        };
        check("8.8.8.8 172.32.0.1 100.128.0.1 2606:4700::1 64:ff9b::808:808", [true, false]);
        check("10.2.255.1 ::ffff:10.2.0.1", [true, true]);
        check("10.3.0.1 169.254.169.254 172.31.0.1 100.100.100.200 255.255.255.255", [false; 2]);
        check(
            ":: fe80::1 fd00:ec2::254 ff02::1 ::10.0.0.1 64:ff9b::a00:1 2002:a00:1::",
            [false; 2],
        );
    }
}
