//! Key file of an operator: private key, certificates, trusted certificate authorities (CAs),
//! addresses.
//!
//! The program writes the file with mode 0600, and rejects one that every user may read. It accepts
//! access by the file's group, which Kubernetes grants to all files of a volume with `fsGroup`.
//! With a passphrase, the private key is encrypted by ChaCha20-Poly1305 under a
//! key that Argon2id derives from the passphrase.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use argon2::Argon2;
use chacha20poly1305::aead::{Aead, KeyInit};
use chacha20poly1305::{ChaCha20Poly1305, Key, Nonce};
use pem::{EncodeConfig, LineEnding, Pem};
use ring::rand::{SecureRandom, SystemRandom};
use ring::signature::Ed25519KeyPair;
use serde::{Deserialize, Serialize};
pub use verdict_api::AdminAddress;
use verdict_config::Code;
use verdict_disk::{Access, Durability, write_atomically};

use crate::envelope::{EnvelopeFault, OperatorSigner};

const FORMAT_VERSION: u32 = 1;
/// Maximum length of a key file in bytes.
const KEY_FILE_BYTES_MAX: u64 = 256 << 10;
/// Permission bits of everyone but the owner and the group.
const OTHERS_MODE_BITS: u32 = 0o007;

/// Reason for which a key file cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct KeyFileError {
    /// The stable error code.
    pub code: Code,
    /// Description for people.
    pub detail: String,
}

impl KeyFileError {
    fn new(path: &Path, detail: impl std::fmt::Display) -> Self {
        let detail = format!("{}: {detail}", path.display());
        Self { code: Code::OperatorUnknown, detail }
    }
}

/// Content of a key file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyFile {
    /// Version of the file format.
    pub format: u32,
    /// Id of the cluster; empty until the key is enrolled.
    pub cluster_id: String,
    /// Name of the key's object in the catalogue.
    pub name: String,
    /// Ed25519 key in 64 hexadecimal digits.
    pub public_key: String,
    private_key: PrivateKey,
    /// The operator's certificate and intermediates, DER in hexadecimal digits.
    pub chain: Vec<String>,
    /// Trusted CA certificates, DER in hexadecimal digits.
    pub authorities: Vec<String>,
    /// Addresses of the nodes.
    pub addresses: Vec<AdminAddress>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum PrivateKey {
    /// PKCS#8 in hexadecimal digits.
    Plain(String),
    /// Encrypted PKCS#8.
    Sealed { salt: String, nonce: String, sealed: String },
}

impl std::fmt::Debug for KeyFile {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "KeyFile({} of {:?})", self.name, self.cluster_id)
    }
}

/// A key file with its decrypted private key.
pub struct DecryptedKey {
    /// The key file.
    pub file: KeyFile,
    pkcs8: Vec<u8>,
}

impl std::fmt::Debug for DecryptedKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "DecryptedKey({} of {:?})", self.file.name, self.file.cluster_id)
    }
}

fn random_bytes<const N: usize>() -> Result<[u8; N], EnvelopeFault> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| EnvelopeFault::new(Code::Internal, "the system has no randomness"))?;
    Ok(bytes)
}

/// Derives an encryption key from a passphrase.
fn derive_key(passphrase: &str, salt: &[u8]) -> Result<Key, EnvelopeFault> {
    let mut key = Key::default();
    Argon2::default()
        .hash_password_into(passphrase.as_bytes(), salt, &mut key)
        .map_err(|error| EnvelopeFault::new(Code::Internal, error.to_string()))?;
    Ok(key)
}

impl KeyFile {
    /// Generates a new key, which is not enrolled yet.
    ///
    /// # Errors
    /// The system has no randomness.
    pub fn generate(name: &str, passphrase: Option<&str>) -> Result<DecryptedKey, EnvelopeFault> {
        let pkcs8 = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new())
            .map_err(|_| EnvelopeFault::new(Code::Internal, "the system has no randomness"))?;
        Self::of_key(name, pkcs8.as_ref().to_vec(), passphrase)
    }

    /// Creates the file of an Ed25519 key, PKCS#8, which is not enrolled yet.
    ///
    /// # Errors
    /// The bytes are no such key, or the system has no randomness.
    pub fn of_key(
        name: &str,
        pkcs8: Vec<u8>,
        passphrase: Option<&str>,
    ) -> Result<DecryptedKey, EnvelopeFault> {
        let public_key = hex::encode(OperatorSigner::from_pkcs8(&pkcs8)?.public());
        let private_key = match passphrase {
            None => PrivateKey::Plain(hex::encode(&pkcs8)),
            Some(passphrase) => {
                let (salt, nonce) = (random_bytes::<16>()?, random_bytes::<12>()?);
                let cipher = ChaCha20Poly1305::new(&derive_key(passphrase, &salt)?);
                let sealed = cipher
                    .encrypt(&Nonce::from(nonce), pkcs8.as_slice())
                    .map_err(|_| EnvelopeFault::new(Code::Internal, "the key cannot be sealed"))?;
                PrivateKey::Sealed {
                    salt: hex::encode(salt),
                    nonce: hex::encode(nonce),
                    sealed: hex::encode(sealed),
                }
            }
        };
        let file = Self {
            format: FORMAT_VERSION,
            cluster_id: String::new(),
            name: name.to_owned(),
            public_key,
            private_key,
            chain: Vec::new(),
            authorities: Vec::new(),
            addresses: Vec::new(),
        };
        Ok(DecryptedKey { file, pkcs8 })
    }

    /// Reads a key file.
    ///
    /// # Errors
    /// The file does not exist, others may read it, or it is not a key file of this version.
    pub fn load(path: &Path) -> Result<Self, KeyFileError> {
        let unread = |error: std::io::Error| {
            KeyFileError::new(path, verdict_config::error_messages::plain_io_error(&error))
        };
        let about = std::fs::metadata(path).map_err(unread)?;
        if about.mode() & OTHERS_MODE_BITS != 0 {
            return Err(KeyFileError::new(path, "others may read it; run chmod 600 on it"));
        }
        if about.len() > KEY_FILE_BYTES_MAX {
            return Err(KeyFileError::new(path, "it is too long to be a key"));
        }
        let bytes = std::fs::read(path).map_err(unread)?;
        let file: Self = serde_json::from_slice(&bytes).map_err(|error| {
            KeyFileError::new(
                path,
                format!(
                    "it is no operator's key: {}",
                    verdict_config::error_messages::plain_json_error_at(&error)
                ),
            )
        })?;
        match file.format {
            FORMAT_VERSION => Ok(file),
            newer => Err(KeyFileError::new(
                path,
                format!("a newer program wrote it (format {newer}): use that program"),
            )),
        }
    }

    /// Checks whether the private key needs a passphrase.
    #[must_use]
    pub const fn is_sealed(&self) -> bool {
        matches!(self.private_key, PrivateKey::Sealed { .. })
    }

    /// Returns the trusted CA certificates as PEM.
    #[must_use]
    pub fn authorities_pem(&self) -> String {
        let certificates = self.authorities.iter().filter_map(|text| hex::decode(text).ok());
        let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
        certificates.map(|der| pem::encode_config(&Pem::new("CERTIFICATE", der), config)).collect()
    }

    /// Decrypts the private key.
    ///
    /// # Errors
    /// The passphrase is wrong or missing.
    pub fn open(self, passphrase: Option<&str>) -> Result<DecryptedKey, EnvelopeFault> {
        let wrong = |detail: &str| EnvelopeFault::new(Code::OperatorUnknown, detail);
        let decode_hex =
            |text: &str| hex::decode(text).map_err(|_| wrong("the key file is corrupted"));
        let pkcs8 = match (&self.private_key, passphrase) {
            (PrivateKey::Plain(text), _) => decode_hex(text)?,
            (PrivateKey::Sealed { .. }, None) => {
                return Err(wrong("the key asks for a passphrase"));
            }
            (PrivateKey::Sealed { salt, nonce, sealed }, Some(passphrase)) => {
                let nonce: [u8; 12] = decode_hex(nonce)?
                    .try_into()
                    .map_err(|_| wrong("the key file is corrupted"))?;
                let cipher = ChaCha20Poly1305::new(&derive_key(passphrase, &decode_hex(salt)?)?);
                let opened = cipher.decrypt(&Nonce::from(nonce), decode_hex(sealed)?.as_slice());
                opened.map_err(|_| wrong("the passphrase is wrong"))?
            }
        };
        OperatorSigner::from_pkcs8(&pkcs8)?;
        Ok(DecryptedKey { file: self, pkcs8 })
    }

    /// Writes the file atomically, with access for its owner alone.
    ///
    /// # Errors
    /// Errors of the file system.
    pub fn save(&self, path: &Path) -> Result<(), KeyFileError> {
        let failed = |error: std::io::Error| {
            KeyFileError::new(path, verdict_config::error_messages::plain_io_error(&error))
        };
        let text =
            serde_json::to_vec_pretty(self).map_err(|error| KeyFileError::new(path, error))?;
        // The node that made the first key may renew the same file at the same moment.
        let unfinished = path.with_extension(format!("{}.tmp", std::process::id()));
        write_atomically(path, &unfinished, &text, Access::Owner, Durability::Content)
            .map_err(failed)
    }
}

impl DecryptedKey {
    /// Creates a signer of requests.
    ///
    /// # Errors
    /// Never for a key that was decrypted.
    pub fn signer(&self) -> Result<OperatorSigner, EnvelopeFault> {
        OperatorSigner::from_pkcs8(&self.pkcs8)
    }

    /// Returns the private key in PKCS#8: a secret.
    #[must_use]
    pub fn pkcs8(&self) -> &[u8] {
        &self.pkcs8
    }

    /// Returns the operator's certificate chain, DER.
    #[must_use]
    pub fn chain(&self) -> Vec<Vec<u8>> {
        self.file.chain.iter().filter_map(|text| hex::decode(text).ok()).collect()
    }

    /// Returns the trusted CA certificates, DER.
    #[must_use]
    pub fn authorities(&self) -> Vec<Vec<u8>> {
        self.file.authorities.iter().filter_map(|text| hex::decode(text).ok()).collect()
    }
}
