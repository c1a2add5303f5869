//! The certificate with which a node proves its identity to another system (mutual TLS).

use std::fmt;

use tokio_rustls::rustls::crypto::ring::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::CertifiedKey;
use ureq::tls::{ClientCert, PrivateKey};
use verdict_config::Fault;

use crate::files::{Authorities, invalid, read_file};

/// A chain of certificates with the key of its first one.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientCertificate {
    /// The chain in PEM.
    pub chain_pem: String,
    /// The private key in PEM.
    pub key_pem: String,
}

impl fmt::Debug for ClientCertificate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ClientCertificate").finish_non_exhaustive()
    }
}

impl ClientCertificate {
    /// Reads both files, if they are set. They may be the same file.
    ///
    /// # Errors
    /// Only one is set, a file cannot be read, or the key belongs to another certificate.
    pub fn read(
        setting: &str,
        cert_file: Option<&str>,
        key_file: Option<&str>,
    ) -> Result<Option<Self>, Fault> {
        let (cert_file, key_file) = match (cert_file, key_file) {
            (Some(cert_file), Some(key_file)) => (cert_file, key_file),
            (None, None) => return Ok(None),
            _ => return Err(invalid(setting, "give both a certificate and its key, or neither")),
        };

        let chain_pem = read_file(setting, cert_file)?;
        let chain: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(chain_pem.as_bytes()).collect();
        let Some(chain) = chain.ok().filter(|chain| !chain.is_empty()) else {
            return Err(invalid(setting, format!("{cert_file} is not a certificate in PEM")));
        };

        let key_pem = read_file(setting, key_file)?;
        let Ok(key) = PrivateKeyDer::from_pem_slice(key_pem.as_bytes()) else {
            return Err(invalid(setting, format!("{key_file} is not an unencrypted key in PEM")));
        };

        // The HTTP library panics on a pair that does not match, as in the middle of a rotation.
        CertifiedKey::from_der(chain, key, &default_provider()).map_err(|error| {
            let advice = "give a certificate of X.509 version 3 and its own key";
            invalid(setting, format!("{cert_file} and {key_file} are no pair ({error}): {advice}"))
        })?;
        Ok(Some(Self { chain_pem, key_pem }))
    }

    pub(crate) fn to_client_cert(&self) -> Option<ClientCert> {
        let chain = Authorities::from_pem(self.chain_pem.as_bytes()).to_certificates();
        let key = PrivateKey::from_pem(self.key_pem.as_bytes()).ok()?;
        Some(ClientCert::new_with_certs(&chain, key))
    }
}
