//! TLS acceptor, built from the certificate and key files in the settings, and again when they change.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use verdict_config::settings::HttpSettings;
use verdict_supervision::spawn;
use verdict_supervision::supervisor::ChildSpec;

use super::ServerError;

/// Interval between two looks at the files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The certificate of the HTTP port.
pub struct HttpCertificate {
    /// The files of the chain and of the key.
    paths: [PathBuf; 2],
    /// Their content at the last look.
    seen: Mutex<[Option<Vec<u8>>; 2]>,
    acceptor: Mutex<TlsAcceptor>,
}

fn read_files(paths: &[PathBuf; 2]) -> [Option<Vec<u8>>; 2] {
    paths.each_ref().map(|path| std::fs::read(path).ok())
}

impl HttpCertificate {
    /// Reads the files, if the settings name any.
    ///
    /// # Errors
    /// [`ServerError::Tls`] with the name of the file.
    pub fn open(settings: &HttpSettings) -> Result<Option<Arc<Self>>, ServerError> {
        if settings.tls_certificate.is_empty() {
            return Ok(None);
        }
        let paths = [&settings.tls_certificate, &settings.tls_key].map(PathBuf::from);
        let seen = Mutex::new(read_files(&paths));
        let acceptor = Mutex::new(build_acceptor(&paths[0], &paths[1])?);
        Ok(Some(Arc::new(Self { paths, seen, acceptor })))
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        self.acceptor.lock().clone()
    }

    /// Loads the files if they have changed. Invalid ones are logged once. It blocks.
    pub fn reload(&self) {
        let mut seen = self.seen.lock();
        let files = read_files(&self.paths);
        if files == *seen {
            return;
        }
        *seen = files;
        match build_acceptor(&self.paths[0], &self.paths[1]) {
            Ok(acceptor) => {
                *self.acceptor.lock() = acceptor;
                tracing::info!("the certificate of the HTTP port was renewed");
            }
            Err(error) => tracing::error!(
                %error,
                "the new certificate of the HTTP port cannot be used: the previous one stays"
            ),
        }
    }

    /// Returns the child of the supervision tree that follows the files.
    pub fn child(self: Arc<Self>) -> ChildSpec {
        ChildSpec::background("http_certificate", move || {
            let certificate = Arc::clone(&self);
            async move {
                loop {
                    tokio::time::sleep(RELOAD_INTERVAL).await;
                    let certificate = Arc::clone(&certificate);
                    // A panic is counted, and the next look follows.
                    let _ = spawn::blocking("certificate", move || certificate.reload()).await;
                }
            }
        })
    }
}

/// Builds a TLS acceptor from a PEM certificate chain and its key.
fn build_acceptor(certificate: &Path, key: &Path) -> Result<TlsAcceptor, ServerError> {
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
