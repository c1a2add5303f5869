//! Settings of the admin endpoint for operators.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::{ClusterSettings, SecretText};

/// Admin endpoint for operators.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AdminSettings {
    /// Listen address for admin requests, always with mutual TLS. If empty, the peer address with
    /// the next port. `off` disables the endpoint.
    pub address: String,
    /// Address at which operators reach this node, as host and port; if empty, `address`.
    pub advertise: String,
    /// File for the cluster's first operator key. It is written once, at the first start of the
    /// first node, if no operator is enrolled yet. If empty, no file is written.
    pub first_key_file: String,
    /// A secret of at least 32 characters, or `file:PATH`, from which the first operator's key is
    /// derived. Every node that has it writes the same key to `first_key_file`.
    pub first_key: Option<SecretText>,
}

impl AdminSettings {
    /// Returns whether the endpoint is enabled.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.address != "off"
    }

    /// Returns the listen address for admin requests, given the HTTP address.
    #[must_use]
    pub fn address(&self, cluster: &ClusterSettings, http: SocketAddr) -> Option<SocketAddr> {
        if !self.address.is_empty() {
            return self.address.parse().ok();
        }
        let mut address = cluster.peer_address(http)?;
        let port = address.port();
        address.set_port(if port == 0 { 0 } else { port.checked_add(1)? });
        Some(address)
    }

    pub(super) fn validate(
        &self,
        cluster: &ClusterSettings,
        http: SocketAddr,
        fault: &mut impl FnMut(&str, String),
    ) {
        if self.first_key.is_some() && self.first_key_file.is_empty() {
            fault(
                "admin.first_key_file",
                "name the file for the key of admin.first_key".to_owned(),
            );
        }
        if !self.is_on() {
            return;
        }
        let Some(address) = self.address(cluster, http) else {
            let message = format!("{:?} is no address like 127.0.0.1:7702, nor off", self.address);
            return fault("admin.address", message);
        };
        if address.ip().is_unspecified() && self.advertise.is_empty() && cluster.peers.is_empty() {
            let message = "name the host and port that operators find this node at";
            fault("admin.advertise", message.to_owned());
        }
        let port = self.advertise.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        if !self.advertise.is_empty() && port.is_none() {
            let message =
                format!("{:?} is no host and port like node-1.example:7702", self.advertise);
            fault("admin.advertise", message);
        }
    }
}
