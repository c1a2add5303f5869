//! The identity of a node in its cluster: id, key, certificate and trusted certificate authorities.
//!
//! It is one file in the state folder, readable only by its owner and replaced atomically.
//! `complete` marks that the log's folder exists too. A node that lost its log must join again
//! under another id, because the entries that it had acknowledged are gone.

use std::path::Path;

use serde::{Deserialize, Serialize};
use verdict_disk::parse_json;
use verdict_disk::state_files::IDENTITY;

use verdict_config::TimestampMs;

use super::certificate_authority::{CertificateAuthority, NodeKey};
use super::tls::PeerIdentity;
use super::trust;
use crate::error::LogError;
use crate::state_folder::{corruption, io_error};

const FORMAT: u32 = IDENTITY.version;

/// The private key of a CA that does not sign, either not yet or no longer.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NonSigningCa {
    /// The CA's certificate, DER in hex digits.
    #[serde(with = "hex_bytes")]
    pub certificate: Vec<u8>,
    /// The CA's private key, PEM.
    pub key_pem: String,
    /// Whether the cluster has not yet committed its trust in this CA.
    pub pending: bool,
}

impl std::fmt::Debug for NonSigningCa {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("NonSigningCa(..)")
    }
}

/// The identity of a node in its cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredIdentity {
    /// The format of the file.
    pub format: u32,
    /// The cluster. Empty until the node has joined.
    pub cluster_id: String,
    /// The node id. 0 until the node has joined.
    pub node_id: u64,
    /// Whether the log's folder was created.
    pub complete: bool,
    /// The node's private key, PEM.
    pub key_pem: String,
    /// The node's certificate with the intermediate certificates, DER in hex digits.
    #[serde(with = "hex_list")]
    pub chain: Vec<Vec<u8>>,
    /// Certificates of the trusted CAs, DER in hex digits. The first one signs.
    #[serde(with = "hex_list")]
    pub authorities: Vec<Vec<u8>>,
    /// The private key of the signing CA, PEM. Only voters have it.
    pub authority_key_pem: Option<String>,
    /// The previous certificate with its intermediates, as long as its CA is trusted. DER in hex
    /// digits.
    #[serde(default, skip_serializing_if = "Vec::is_empty", with = "hex_list")]
    pub previous_chain: Vec<Vec<u8>>,
    /// Private keys of CAs that do not sign. Voters have them during a rotation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spare_authorities: Vec<NonSigningCa>,
}

impl std::fmt::Debug for StoredIdentity {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "StoredIdentity(node {} of {:?})", self.node_id, self.cluster_id)
    }
}

impl StoredIdentity {
    /// Creates the identity of a node that has only a key.
    #[must_use]
    pub fn joining(key: &NodeKey) -> Self {
        Self {
            format: FORMAT,
            cluster_id: String::new(),
            node_id: 0,
            complete: false,
            key_pem: key.to_pem(),
            chain: Vec::new(),
            authorities: Vec::new(),
            authority_key_pem: None,
            previous_chain: Vec::new(),
            spare_authorities: Vec::new(),
        }
    }

    /// Creates the identity of a cluster's first node, with its CA.
    #[must_use]
    pub fn first(
        node_id: u64,
        key: &NodeKey,
        certificate: Vec<u8>,
        authority: &CertificateAuthority,
    ) -> Self {
        Self {
            cluster_id: authority.cluster_id().to_owned(),
            node_id,
            chain: vec![certificate],
            authorities: vec![authority.certificate().to_vec()],
            authority_key_pem: Some(authority.key_pem()),
            ..Self::joining(key)
        }
    }

    /// Loads the identity from a state folder. Returns `None` if there is none.
    ///
    /// # Errors
    /// The file cannot be read, is corrupted, or was written by a newer program.
    pub fn load(folder: &Path) -> Result<Option<Self>, LogError> {
        #[derive(Deserialize)]
        struct Format {
            format: u32,
        }

        let Some(Format { format }) = IDENTITY.try_read(folder, parse_json)?.intact() else {
            return Ok(None);
        };
        if format > FORMAT {
            let folder = folder.display().to_string();
            return Err(LogError::Newer { folder, found: format, known: FORMAT });
        }

        Ok(IDENTITY.try_read(folder, parse_json)?.intact())
    }

    /// Saves the identity durably.
    ///
    /// # Errors
    /// The error of the operating system.
    pub fn save(&self, folder: &Path) -> Result<(), LogError> {
        std::fs::create_dir_all(folder).map_err(|source| io_error(folder, source))?;
        let text = serde_json::to_vec_pretty(&Self { format: FORMAT, ..self.clone() })
            .map_err(|error| io_error(folder, std::io::Error::other(error.to_string())))?;
        Ok(IDENTITY.write(folder, &text)?)
    }

    /// Returns the identity in the form that connections use.
    ///
    /// # Errors
    /// The parts do not match.
    pub fn peer_identity(&self, folder: &Path) -> Result<PeerIdentity, LogError> {
        let unfit = |detail: String| corruption(&folder.join(IDENTITY.name), 0, detail);
        let key = NodeKey::from_pem(&self.key_pem).map_err(|error| unfit(error.to_string()))?;
        let (cluster, chain) = (&self.cluster_id, &self.chain);
        PeerIdentity::new(cluster, self.node_id, chain, &key.pkcs8(), &self.authorities)
            .map_err(|error| unfit(error.to_string()))
    }

    /// Returns the identity with other trusted CAs, the signing one first. It drops private keys of
    /// CAs that are no longer trusted, and the previous certificate if its CA is no longer trusted.
    #[must_use]
    pub fn trusting(&self, authorities: &[Vec<u8>], now: TimestampMs) -> Self {
        let own = self.authorities.first().zip(self.authority_key_pem.as_ref());
        let own = own.map(|(certificate, key_pem)| NonSigningCa {
            certificate: certificate.clone(),
            key_pem: key_pem.clone(),
            pending: false,
        });
        let (mut authority_key_pem, mut spare_authorities) = (None, Vec::new());
        for spare in own.into_iter().chain(self.spare_authorities.iter().cloned()) {
            if authorities.first() == Some(&spare.certificate) {
                authority_key_pem = Some(spare.key_pem);
            } else if authorities.contains(&spare.certificate) {
                spare_authorities.push(NonSigningCa { pending: false, ..spare });
            } else if spare.pending {
                spare_authorities.push(spare);
            }
        }
        let stays = trust::is_signed_by(&self.previous_chain, authorities, now);
        let previous_chain = if stays { self.previous_chain.clone() } else { Vec::new() };
        let authorities = authorities.to_vec();
        Self { authorities, authority_key_pem, previous_chain, spare_authorities, ..self.clone() }
    }

    /// Returns the identity with a certificate of another CA. The previous certificate is kept
    /// while its CA is trusted.
    #[must_use]
    pub fn certified(&self, chain: Vec<Vec<u8>>, now: TimestampMs) -> Self {
        let stays = trust::is_signed_by(&self.chain, &self.authorities, now);
        let previous_chain = if stays { self.chain.clone() } else { Vec::new() };
        Self { chain, previous_chain, ..self.clone() }
    }

    /// Returns the identity with the private key of another CA. A pending CA replaces the previous
    /// pending one.
    #[must_use]
    pub fn with_spare(&self, spare: NonSigningCa) -> Self {
        let mut identity = self.clone();
        if identity.authorities.first() == Some(&spare.certificate) {
            identity.authority_key_pem = Some(spare.key_pem);
            return identity;
        }
        identity.spare_authorities.retain(|other| {
            other.certificate != spare.certificate && !(other.pending && spare.pending)
        });
        identity.spare_authorities.push(spare);
        identity
    }

    /// Returns the private key of a trusted CA, if this node has it.
    #[must_use]
    pub fn authority_key(&self, certificate: &[u8]) -> Option<&str> {
        if self.authorities.first().is_some_and(|first| first == certificate) {
            return self.authority_key_pem.as_deref();
        }
        let spare = self.spare_authorities.iter().find(|spare| spare.certificate == certificate);
        spare.map(|spare| spare.key_pem.as_str())
    }

    /// Returns the signing CA, if this node has its private key.
    #[must_use]
    pub fn authority(&self) -> Option<CertificateAuthority> {
        let key = self.authority_key_pem.as_ref()?;
        let certificate = self.authorities.first()?.clone();
        CertificateAuthority::from_parts(&self.cluster_id, certificate, key).ok()
    }
}

/// Serializes byte strings as hex digits.
mod hex_list {
    use serde::de::{Deserialize, Deserializer, Error};
    use serde::ser::Serializer;

    pub fn serialize<S: Serializer>(list: &[Vec<u8>], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(list.iter().map(hex::encode))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<Vec<u8>>, D::Error> {
        let texts = Vec::<String>::deserialize(deserializer)?;
        texts.iter().map(|text| hex::decode(text).map_err(D::Error::custom)).collect()
    }
}

/// Serializes a byte string as hex digits.
mod hex_bytes {
    use serde::de::{Deserialize, Deserializer, Error};
    use serde::ser::Serializer;

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        hex::decode(String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: TimestampMs = TimestampMs(1_790_000_000_000);

    /// Runs a CA rotation on one voter and checks its file after every step.
    #[test]
    fn a_ca_rotation_replaces_keys_and_certificates() {
        let folder = tempfile::tempdir().unwrap();
        let save_and_load = |kept: &StoredIdentity| {
            kept.save(folder.path()).unwrap();
            let again = StoredIdentity::load(folder.path()).unwrap().unwrap();
            assert_eq!(again, *kept);
        };
        let (old, new) = (
            CertificateAuthority::generate("c", NOW).unwrap(),
            CertificateAuthority::generate("c", NOW).unwrap(),
        );
        let (old_der, new_der) = (old.certificate().to_vec(), new.certificate().to_vec());
        let key = NodeKey::generate().unwrap();
        let first = old.issue(1, &key.public(), NOW).unwrap();
        let node = StoredIdentity::first(1, &key, first.clone(), &old);
        save_and_load(&node);

        // Before the cluster commits the CA, the node has the key but neither signs with it nor
        // trusts it.
        let pending = |authority: &CertificateAuthority| NonSigningCa {
            certificate: authority.certificate().to_vec(),
            key_pem: authority.key_pem(),
            pending: true,
        };
        let waiting = node.with_spare(pending(&CertificateAuthority::generate("c", NOW).unwrap()));
        let waiting = waiting.with_spare(pending(&new));
        assert_eq!(waiting.spare_authorities.len(), 1, "one that failed makes room");
        assert_eq!(waiting.trusting(std::slice::from_ref(&old_der), NOW), waiting);
        save_and_load(&waiting);

        // After install and use, the other CA signs, and the node has both certificates.
        let installed = waiting.trusting(&[old_der.clone(), new_der.clone()], NOW);
        assert_eq!(installed.authority().unwrap().certificate(), old_der);
        assert_eq!(installed.authority_key(&new_der), Some(new.key_pem().as_str()));
        let used = installed.trusting(&[new_der.clone(), old_der.clone()], NOW);
        let signing = used.authority().unwrap();
        assert_eq!(signing.certificate(), new_der);
        let second = signing.issue(1, &key.public(), NOW).unwrap();
        let used = used.certified(vec![second.clone()], NOW);
        assert_eq!(used.previous_chain, [first]);
        assert!(trust::is_signed_by(&used.chain, std::slice::from_ref(&new_der), NOW));
        assert!(!trust::is_signed_by(&used.chain, std::slice::from_ref(&old_der), NOW));
        save_and_load(&used);

        // After the removal, nothing of the old CA is left.
        let removed = used.trusting(std::slice::from_ref(&new_der), NOW);
        assert_eq!(removed.spare_authorities, []);
        assert_eq!(removed.previous_chain, Vec::<Vec<u8>>::new());
        assert_eq!(removed.authority_key_pem, Some(new.key_pem()));
        save_and_load(&removed);
        let text = std::fs::read_to_string(folder.path().join(IDENTITY.name)).unwrap();
        assert!(!text.contains(&hex::encode(&old_der)));
        assert!(!text.contains(old.key_pem().lines().nth(1).unwrap()));
    }

    #[test]
    fn only_the_signing_ca_can_endorse_the_next() {
        let (old, new) = (
            CertificateAuthority::generate("c", NOW).unwrap(),
            CertificateAuthority::generate("c", NOW).unwrap(),
        );
        let signature = old.endorse(new.certificate()).unwrap();
        let check = |by: &CertificateAuthority,
                     cluster: &str,
                     of: &CertificateAuthority,
                     expected: bool| {
            let (by, of) = (by.certificate(), of.certificate());
            assert_eq!(trust::is_endorsed(by, &signature, cluster, of), expected);
        };
        check(&old, "c", &new, true);
        check(&new, "c", &new, false);
        check(&old, "c", &old, false);
        check(&old, "d", &new, false);
        let list = [new.certificate().to_vec(), old.certificate().to_vec()];
        let found = CertificateAuthority::of_key("c", &list, &old.key_pem()).unwrap();
        assert_eq!(found.certificate(), old.certificate());
        assert!(CertificateAuthority::of_key("c", &list[..1], &old.key_pem()).is_none());
    }
}
