//! TLS acceptor, built from the certificate and key files in the settings.

use std::path::Path;
use std::sync::Arc;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;

use super::ServerError;

/// Builds a TLS acceptor from a PEM certificate chain and its key.
///
/// # Errors
/// [`ServerError::Tls`] with the name of the file.
pub fn acceptor(certificate: &Path, key: &Path) -> Result<TlsAcceptor, ServerError> {
    let tls_error =
        |path: &Path, what: String| ServerError::Tls(format!("{}: {what}", path.display()));
    let chain = CertificateDer::pem_file_iter(certificate)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
        .map_err(|error| tls_error(certificate, pem_reason(&error, "a certificate")))?;
    if chain.is_empty() {
        return Err(tls_error(
            certificate,
            "it holds no certificate: name a file in PEM".to_owned(),
        ));
    }
    let private = PrivateKeyDer::from_pem_file(key)
        .map_err(|error| tls_error(key, pem_reason(&error, "a private key")))?;
    let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| ServerError::Tls(verdict_config::error_messages::plain_library_error(&error)))?
        .with_no_client_auth()
        .with_single_cert(chain, private)
        .map_err(|error| {
            let what = format!(
                "the certificate and the key {} do not belong together, or are of a kind that is not \
                 supported ({}): name the key that the certificate was made for",
                key.display(),
                verdict_config::error_messages::plain_library_error(&error)
            );
            tls_error(certificate, what)
        })?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}

fn pem_reason(error: &rustls_pki_types::pem::Error, wanted: &str) -> String {
    use rustls_pki_types::pem::Error;
    match error {
        Error::Io(error) => verdict_config::error_messages::plain_io_error(error),
        _ => format!("it does not hold {wanted} in PEM (`-----BEGIN ...-----`): export it as PEM"),
    }
}
