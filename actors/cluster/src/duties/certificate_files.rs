//! Duty of every member: to load certificates that the operator has renewed.

use std::time::Duration;

use verdict_config::Code;

use crate::Cluster;
use crate::duty::{Agent, Duty, DutyResult, Next};
use crate::membership::provided_certificates::{
    FileStamps, ProvidedCertificatePaths, ProvidedCertificates,
};

/// Loads the operator's certificate files after each change. Without such files it does nothing.
pub(super) struct ReloadCertificates {
    seen: Option<SeenFiles>,
}

impl Duty for ReloadCertificates {
    type Feature = Cluster;
    const NAME: &'static str = "certificate_files";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        Self { seen: agent.cluster.seen_certificate_files() }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let Some(seen) = &mut self.seen else { return Ok(Next::Change) };
        agent.cluster.reload_certificates(seen);
        Ok(Next::Period)
    }
}

/// The operator's files as they were read last.
struct SeenFiles {
    paths: ProvidedCertificatePaths,
    stamps: FileStamps,
}

impl Cluster {
    /// Returns the state of the operator's files, or `None` if the cluster's own certificate
    /// authority signs the certificates.
    fn seen_certificate_files(&self) -> Option<SeenFiles> {
        let paths = self.inner.provided_certificates.clone()?;
        let stamps = paths.stamps();
        Some(SeenFiles { paths, stamps })
    }

    /// Loads the operator's files if they have changed. Invalid files are logged once, and the
    /// previous certificate stays in use.
    fn reload_certificates(&self, seen: &mut SeenFiles) {
        let stamps = seen.paths.stamps();
        if stamps == seen.stamps {
            return;
        }
        seen.stamps = stamps;
        match seen.paths.load(verdict_supervision::clock::now()) {
            Ok(ProvidedCertificates { cluster_id, node_id, identity })
                if node_id == self.node_id() && cluster_id == self.cluster_id() =>
            {
                self.inner.tls.replace(identity);
                tracing::info!("the certificate between nodes was renewed");
            }
            Ok(ProvidedCertificates { cluster_id, node_id, .. }) => {
                let code = Code::CertificateInvalid;
                tracing::error!(
                    %code,
                    node_id,
                    cluster_id,
                    "the new certificate is of another node or cluster: the one before is used \
                     on"
                );
            }
            Err(error) => {
                tracing::error!(
                    code = %error.code,
                    %error,
                    "the new certificate cannot be used: the one before is used on"
                )
            }
        }
    }
}
