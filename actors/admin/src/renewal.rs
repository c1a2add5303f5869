//! Enrolment of an operator's key, and renewal of its file when the cluster's certificate authority
//! (CA) changes. Pure.
//!
//! A key file accepts a new CA only if one that it already trusts has signed the new one. Nodes
//! that do not vote have no such key, so they cannot make a client trust anyone.

use rustls_pki_types::CertificateDer;
pub use verdict_api::Enrolment;
use verdict_config::Code;
use verdict_config::model::sha256_hex;
use verdict_consensus::peers::is_endorsed;

use crate::envelope::EnvelopeFault;
use crate::key_file::KeyFile;

/// Returns a digest of the CA certificates (DER), the current one first.
#[must_use]
pub fn trust_digest(authorities: &[Vec<u8>]) -> String {
    let digests: Vec<String> = authorities.iter().map(|der| sha256_hex(der)).collect();
    sha256_hex(digests.join(" ").as_bytes())
}

/// Checks whether the first certificate of a chain, in hexadecimal digits, is for a public key.
fn is_certificate_of(chain: &[String], public_key: &str) -> bool {
    let (Some(Ok(leaf)), Ok(key)) = (chain.first().map(hex::decode), hex::decode(public_key))
    else {
        return false;
    };
    // The information about a key ends with the bits of the key.
    let leaf = CertificateDer::from(leaf);
    webpki::anchor_from_trusted_cert(&leaf)
        .is_ok_and(|anchor| anchor.subject_public_key_info.ends_with(&key))
}

impl KeyFile {
    /// Completes a newly enrolled key with the enrolment that another operator sent.
    ///
    /// # Errors
    /// The enrolment is for another key.
    pub fn complete(&mut self, enrolment: Enrolment) -> Result<(), EnvelopeFault> {
        if enrolment.name != self.name {
            let detail = format!(
                "the enrolment is of the key {:?}, and the key file of {:?}: ask for the \
                     right file",
                enrolment.name, self.name
            );
            return Err(EnvelopeFault::new(Code::OperatorUnknown, detail));
        }
        if !is_certificate_of(&enrolment.chain, &self.public_key) {
            let detail = format!(
                "the enrolment is for another public key than {}: have the key enrolled \
                     with this one",
                self.public_key
            );
            return Err(EnvelopeFault::new(Code::OperatorUnknown, detail));
        }
        self.cluster_id = enrolment.cluster_id;
        self.chain = enrolment.chain;
        self.authorities = enrolment.authorities;
        self.addresses = enrolment.addresses;
        Ok(())
    }

    /// Updates the certificates from a node's response to a renewal.
    ///
    /// # Errors
    /// The response is for another key or cluster, or contains a CA that no trusted one has signed.
    pub fn renew(&mut self, enrolment: Enrolment) -> Result<(), EnvelopeFault> {
        if enrolment.cluster_id != self.cluster_id || enrolment.chain.is_empty() {
            let detail = "the renewal is of another cluster";
            return Err(EnvelopeFault::new(Code::EnvelopeForeign, detail));
        }
        let mut known = self.authorities.clone();
        let received = enrolment.authority.iter().flat_map(|authority| &authority.trusted);
        for authority in received {
            let accepted = authority.endorsed.as_ref().is_some_and(|endorsed| {
                let signature = hex::decode(&endorsed.signature).unwrap_or_default();
                let by = known.iter().filter_map(|text| hex::decode(text).ok());
                by.filter(|der| sha256_hex(der) == endorsed.by)
                    .any(|by| is_endorsed(&by, &signature, &self.cluster_id, &authority.der()))
            });
            if accepted && !known.contains(&authority.certificate) {
                known.push(authority.certificate.clone());
            }
        }
        let unknown = enrolment.authorities.iter().find(|text| !known.contains(text));
        if unknown.is_some() || enrolment.authorities.is_empty() {
            let detail = "the node names an authority that no known one has signed";
            return Err(EnvelopeFault::new(Code::EnvelopeForeign, detail));
        }
        self.complete(enrolment)
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;
    use verdict_config::definition::{ClusterAuthority, Endorsement, TrustedAuthority};
    use verdict_consensus::peers::CertificateAuthority;

    use super::*;

    const NOW: TimestampMs = TimestampMs(1_790_000_000_000);

    fn enrolment(
        issues: &CertificateAuthority,
        trusted: &[TrustedAuthority],
        public_key: &str,
    ) -> Enrolment {
        let public_key = hex::decode(public_key).unwrap();
        let certificate = issues.issue_operator("alice", &public_key, NOW).unwrap();
        let authority = ClusterAuthority {
            cluster_id: "c".to_owned(),
            issues: sha256_hex(issues.certificate()),
            trusted: trusted.to_vec(),
        };
        Enrolment {
            cluster_id: "c".to_owned(),
            name: "alice".to_owned(),
            chain: vec![hex::encode(certificate)],
            authorities: authority.certificates().iter().map(hex::encode).collect(),
            authority: Some(authority),
            addresses: Vec::new(),
        }
    }

    #[test]
    fn a_key_file_accepts_only_endorsed_authorities() {
        let make = || CertificateAuthority::generate("c", NOW).unwrap();
        let (old, new, wild) = (make(), make(), make());
        let endorsed_by = |signer: &CertificateAuthority, authority: &CertificateAuthority| {
            let signature = hex::encode(signer.endorse(authority.certificate()).unwrap());
            let endorsed = Endorsement { by: sha256_hex(signer.certificate()), signature };
            TrustedAuthority::new(authority.certificate(), Some(endorsed))
        };
        let first = TrustedAuthority::new(old.certificate(), None);
        let next = endorsed_by(&old, &new);
        let mut file = KeyFile::generate("alice", None).unwrap().file;
        let key = file.public_key.clone();
        let enrolment = |issues: &CertificateAuthority, trusted: &[TrustedAuthority]| {
            super::tests::enrolment(issues, trusted, &key)
        };
        "c".clone_into(&mut file.cluster_id);
        file.authorities = vec![hex::encode(old.certificate())];

        // The file rejects an authority endorsed by itself, by an unknown one or by none, and stays
        // unchanged.
        let before = file.clone();
        for forged in [endorsed_by(&wild, &wild), TrustedAuthority::new(wild.certificate(), None)] {
            let received = enrolment(&wild, &[first.clone(), forged]);
            assert_eq!(file.renew(received).unwrap_err().code, Code::EnvelopeForeign);
        }
        let mut elsewhere = enrolment(&new, &[first.clone(), next.clone()]);
        "d".clone_into(&mut elsewhere.cluster_id);
        assert!(file.renew(elsewhere).is_err());
        let mut other = enrolment(&new, &[first.clone(), next.clone()]);
        "bob".clone_into(&mut other.name);
        assert!(file.renew(other).is_err());
        // An enrolment for another key would make the file unusable.
        let wrong = KeyFile::generate("alice", None).unwrap().file.public_key;
        let wrong = super::tests::enrolment(&new, &[first.clone(), next.clone()], &wrong);
        assert!(file.renew(wrong.clone()).is_err());
        assert!(file.complete(wrong).unwrap_err().detail.contains("another public key"));
        assert_eq!(file, before);

        let digits = |authority: &CertificateAuthority| hex::encode(authority.certificate());
        file.renew(enrolment(&new, &[first, next.clone()])).unwrap();
        assert_eq!(file.authorities, [digits(&new), digits(&old)]);
        // The old CA is removed, then the new one is replaced by the next.
        file.renew(enrolment(&new, std::slice::from_ref(&next))).unwrap();
        assert_eq!(file.authorities, [digits(&new)]);
        file.renew(enrolment(&wild, &[next, endorsed_by(&new, &wild)])).unwrap();
        assert_eq!(file.authorities, [digits(&wild), digits(&new)]);
    }

    #[test]
    fn the_trust_digest_depends_on_the_order_of_authorities() {
        let digest = |names: &[&[u8]]| {
            trust_digest(&names.iter().map(|name| name.to_vec()).collect::<Vec<_>>())
        };
        assert_ne!(digest(&[b"one", b"two"]), digest(&[b"two", b"one"]));
        assert_ne!(digest(&[b"one"]), digest(&[b"one", b"two"]));
    }
}
