//! The facts about this machine that `verdict doctor` checks, with or without a running node.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, UnixTime};
use verdict_api::{CertificateValidity, Disk, Machine};
use verdict_config::TimestampMs;
use verdict_config::settings::HttpSettings;
use webpki::KeyUsage;

/// The parts of a node that decide what its machine must provide.
#[derive(Debug, Clone, Copy)]
pub struct NodeFacts<'a> {
    /// The state folder.
    pub data_dir: &'a Path,
    /// The settings of the HTTP port.
    pub http: &'a HttpSettings,
    /// The bound of the journal.
    pub journal_bytes_max: u64,
    /// The node's certificate chain, DER.
    pub chain: &'a [Vec<u8>],
    /// The trusted certificate authorities, DER. The first one signs.
    pub authorities: &'a [Vec<u8>],
    /// The files of the client certificates, by name.
    pub client_certificates: &'a BTreeMap<String, String>,
    /// Whether `cluster.id` is set.
    pub has_cluster_id: bool,
}

/// Reads the facts, except for the memory, which only a running node has. It blocks.
#[must_use]
pub fn read(node: NodeFacts<'_>) -> Machine {
    let of_http = read_certificates(&node.http.tls_certificate);
    let chains = [("http", &of_http[..]), ("node", node.chain), ("authority", node.authorities)];
    let describe = |(name, chain): (&str, &[Vec<u8>])| {
        let (from, until) = validity(chain.first()?)?;
        Some(CertificateValidity { name: name.to_owned(), from, until })
    };
    let clients = node.client_certificates.iter();
    let clients = clients
        .filter_map(|(name, file)| describe((name.as_str(), read_certificates(file).as_slice())));

    let journal = node.data_dir.join("journal");
    let growth = node.journal_bytes_max.saturating_sub(verdict_journal::stored_bytes(&journal));
    let disk = verdict_journal::disk_space(&journal).map(|(free_bytes, total_bytes)| Disk {
        total_bytes,
        free_bytes,
        journal_growth_bytes: growth,
    });
    Machine {
        limits: Vec::new(),
        replaced_keys: Vec::new(),
        first_key_waits: false,
        now: verdict_supervision::clock::shown(),
        // A node raises its soft limit by itself.
        open_files_max: rlimit::Resource::NOFILE
            .get_hard()
            .ok()
            .filter(|it| *it != rlimit::INFINITY),
        connections_max: node.http.connections_max as u64,
        memory: None,
        disk,
        certificates: chains.into_iter().filter_map(describe).chain(clients).collect(),
        has_cluster_id: node.has_cluster_id,
    }
}

/// Returns the certificates of a PEM file as DER, or none if it cannot be read.
#[must_use]
pub fn read_certificates(path: &str) -> Vec<Vec<u8>> {
    let found = CertificateDer::pem_file_iter(path).into_iter().flatten();
    found.map_while(Result::ok).map(|der| der.to_vec()).collect()
}

/// Returns the beginning and the end of a certificate, DER.
fn validity(der: &[u8]) -> Option<(TimestampMs, TimestampMs)> {
    let certificate = CertificateDer::from(der);
    let parsed = webpki::EndEntityCert::try_from(&certificate).ok()?;
    // The library gives each bound only in the error for a time beyond it.
    let [from, until] = [Duration::ZERO, Duration::MAX].map(|beyond| {
        let (time, usage) = (UnixTime::since_unix_epoch(beyond), KeyUsage::server_auth());
        match parsed.verify_for_usage(&[], &[], &[], time, usage, None, None) {
            Err(
                webpki::Error::CertNotValidYet { not_before: bound, .. }
                | webpki::Error::CertExpired { not_after: bound, .. },
            ) => {
                Some(TimestampMs(bound.as_secs().cast_signed() * 1_000).min(TimestampMs::FOR_EVER))
            }
            _ => None,
        }
    });
    Some((from.unwrap_or(TimestampMs(0)), until?))
}
