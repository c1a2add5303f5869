//! Settings of the connections to other nodes, and of the log that they share.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::{SecretText, Settings};

/// The most entries of `cluster.peers`, and the most nodes that found a cluster together.
pub const PEERS_MAX: usize = 64;

/// Profile of the log's timeouts, by the distance between the nodes.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum NetworkProfile {
    /// One site: a lost leader is replaced within a second.
    #[default]
    Lan,
    /// Several regions: responses between voters take up to 150 ms.
    Wan,
}

/// Connections to other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSettings {
    /// Id of the running cluster, as `verdict admin members` shows it. If it is set, a node without
    /// state founds no cluster: it waits until it can join. Set it after the first start.
    pub id: String,
    /// Listen address for other nodes, always with mutual TLS. If empty, the HTTP address with the
    /// next port.
    pub peer_address: String,
    /// Address at which other nodes reach this one, as host and port. If empty, the entry of
    /// `peers` that leads to this node, or `peer_address`.
    pub peer_advertise: String,
    /// Address at which clients reach this node, as host and port; if empty, the HTTP address.
    pub http_advertise: String,
    /// Peer addresses of the nodes that form the cluster by themselves, as host and port, this node
    /// included. One DNS name may stand for several nodes.
    pub peers: Vec<String>,
    /// Number of empty nodes that found the cluster together; 0 is the length of `peers`.
    pub expect: usize,
    /// The secret that all of `peers` share, of at least 32 characters, or `file:PATH`. Any node that
    /// has it can join.
    pub secret: Option<SecretText>,
    /// One-time token to join a cluster at the first start, or `file:PATH`. Without it and without
    /// `peers`, a node without state creates its own cluster.
    pub join: String,
    /// Provided certificate chain, PEM, for connections between nodes, with the name
    /// `node-N.CLUSTER.verdict.internal`. If empty, the cluster's own certificate authority issues
    /// the certificate. Either all nodes have a provided certificate, or none.
    pub tls_certificate: String,
    /// Private key of the provided certificate, PEM.
    pub tls_key: String,
    /// Certificates, PEM, of the certificate authorities to trust with provided certificates.
    pub tls_authorities: String,
    /// Validity of the certificates that this node signs for nodes, in days. A node renews its
    /// certificate after a third of that time.
    pub certificate_days: u16,
    /// Timeout profile.
    pub network: NetworkProfile,
    /// Measured round-trip time between voters in milliseconds. It replaces the profile as the
    /// basis of the timeouts; 0 uses the profile. The value must be the same on every node.
    pub round_trip_ms: u64,
    /// Time without contact to a leader after which the node marks its responses as stale.
    pub stale_after_ms: u64,
    /// Addresses of members that differ from the advertised ones, as host and port by node ID, for
    /// example behind address translation or over a private link. The certificate of the member is
    /// checked as usual.
    pub peer_routes: BTreeMap<String, String>,
    /// Number of log entries after which a snapshot is created.
    pub snapshot_entries: u64,
    /// Number of entries that the log keeps from before a snapshot. A member that lags further
    /// behind gets the snapshot.
    pub entries_kept: u64,
    /// Number of nodes that must store a large list, table or rule set before a change may refer to
    /// it. It is limited to the number of members, and always includes a majority of the voters.
    pub blob_replicas: usize,
    /// Maximum difference between the node's clock and the newest time that the node knows, in
    /// seconds. Beyond it, the node neither leads nor lets anything expire until most voters or an
    /// operator have confirmed the clock. For a node that is the only voter the limit is at least
    /// 60 days.
    pub clock_bound_s: u64,
    /// Maximum difference between the node's clock and those of most other voters, in seconds.
    /// Beyond it, the node leaves the service.
    pub clock_skew_s: u64,
    /// Maximum duration of one sync, in seconds. Beyond it, the node leaves the service.
    pub disk_stall_s: u64,
    /// Maximum time that a change waits until every live node has loaded the models that it
    /// activates.
    pub activation_wait_ms: u64,
}

impl Default for ClusterSettings {
    fn default() -> Self {
        Self {
            id: String::new(),
            peer_address: String::new(),
            peer_advertise: String::new(),
            http_advertise: String::new(),
            peers: Vec::new(),
            expect: 0,
            secret: None,
            join: String::new(),
            tls_certificate: String::new(),
            tls_key: String::new(),
            tls_authorities: String::new(),
            certificate_days: 30,
            network: NetworkProfile::Lan,
            round_trip_ms: 0,
            stale_after_ms: 10_000,
            peer_routes: BTreeMap::new(),
            snapshot_entries: 10_000,
            entries_kept: 1_000,
            blob_replicas: 3,
            clock_bound_s: 3_600,
            clock_skew_s: 30,
            disk_stall_s: 20,
            activation_wait_ms: 30_000,
        }
    }
}

impl ClusterSettings {
    /// Returns the number of empty nodes that found the cluster together.
    #[must_use]
    pub fn expected(&self) -> usize {
        if self.expect == 0 { self.peers.len() } else { self.expect }
    }

    fn validate_peers(&self, fault: &mut impl FnMut(&str, String)) {
        for (position, peer) in self.peers.iter().enumerate() {
            if !is_host_and_port(peer) {
                let message = format!("{peer:?} is no host and port like node-1.example:7701");
                fault(&format!("cluster.peers[{position}]"), message);
            }
        }
        let mut refuse = |path, message: &str| fault(path, message.to_owned());
        if self.peers.is_empty() {
            if self.expect > 0 || self.secret.is_some() {
                refuse("cluster.peers", "name the nodes that share cluster.secret");
            }
            return;
        }
        if self.peers.len().max(self.expect) > PEERS_MAX {
            refuse("cluster.peers", &format!("at most {PEERS_MAX} nodes found a cluster"));
        }
        if self.secret.is_none() {
            refuse("cluster.secret", "give all peers one secret, from `openssl rand -hex 32`");
        }
        if self.peers.len() == 1 && self.expect == 0 {
            refuse("cluster.expect", "say how many nodes the one name stands for");
        }
        if self.expected() * 2 <= self.peers.len() {
            refuse(
                "cluster.expect",
                "it must exceed half of the peers, or two clusters could form",
            );
        }
        if !self.join.is_empty() {
            refuse(
                "cluster.join",
                "a node with cluster.peers needs no token: remove one of the two",
            );
        }
        if !self.tls_certificate.is_empty() {
            refuse("cluster.peers", "a node with a certificate of your own joins by a token");
        }
    }

    /// Returns the routes by node ID, without invalid ones.
    #[must_use]
    pub fn routes(&self) -> BTreeMap<u64, String> {
        let routes = self.peer_routes.iter();
        routes.filter_map(|(id, to)| Some((id.parse().ok()?, to.clone()))).collect()
    }

    /// Returns the listen address for other nodes, given the HTTP address. If HTTP listens on all
    /// interfaces and there are no `peers`, the result is loopback, because no address is known at
    /// which others reach this node.
    #[must_use]
    pub fn peer_address(&self, http: SocketAddr) -> Option<SocketAddr> {
        if !self.peer_address.is_empty() {
            return self.peer_address.parse().ok();
        }
        let port = if http.port() == 0 { 0 } else { http.port().checked_add(1)? };
        let loopback = if http.is_ipv4() {
            IpAddr::V4(Ipv4Addr::LOCALHOST)
        } else {
            IpAddr::V6(Ipv6Addr::LOCALHOST)
        };
        let is_unknown = http.ip().is_unspecified() && self.peers.is_empty();
        Some(SocketAddr::new(if is_unknown { loopback } else { http.ip() }, port))
    }
}

fn is_host_and_port(text: &str) -> bool {
    text.rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

impl Settings {
    pub(super) fn validate_cluster(&self, fault: &mut impl FnMut(&str, String)) {
        let cluster = &self.cluster;
        self.admin.validate(cluster, self.http.address, fault);
        let Some(peer) = cluster.peer_address(self.http.address) else {
            let message = format!("{:?} is no address like 127.0.0.1:7701", cluster.peer_address);
            return fault("cluster.peer_address", message);
        };
        cluster.validate_peers(fault);
        if !(1..=3_650).contains(&cluster.certificate_days) {
            let message = format!("{} is not between 1 and 3650", cluster.certificate_days);
            fault("cluster.certificate_days", message);
        }
        let is_found = !cluster.peer_advertise.is_empty() || !cluster.peers.is_empty();
        if peer.ip().is_unspecified() && !is_found {
            let message = "name the host and port that others find this node at";
            fault("cluster.peer_advertise", message.to_owned());
        }
        for (path, text) in [
            ("cluster.peer_advertise", &cluster.peer_advertise),
            ("cluster.http_advertise", &cluster.http_advertise),
        ] {
            if !text.is_empty() && !is_host_and_port(text) {
                fault(path, format!("{text:?} is no host and port like node-1.example:7701"));
            }
        }
        let given = [&cluster.tls_certificate, &cluster.tls_key, &cluster.tls_authorities];
        if given.iter().any(|path| path.is_empty()) && given.iter().any(|path| !path.is_empty()) {
            let message = "give tls_certificate, tls_key and tls_authorities, or none of them";
            fault("cluster.tls_certificate", message.to_owned());
        }
        for (id, route) in &cluster.peer_routes {
            let path = format!("cluster.peer_routes.{id}");
            if !id.parse::<u16>().is_ok_and(|number| number != 0 && number.to_string() == *id) {
                fault(&path, format!("{id:?} is no node's id, 1 to 65535"));
            }
            if !is_host_and_port(route) {
                fault(&path, format!("{route:?} is no host and port like node-1.example:7701"));
            }
        }
    }
}
