//! The certificate authorities that the cluster trusts, and the one that signs: the object
//! `authority` of the kind `member`. It contains only certificates. Private keys stay on the
//! voters.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, Properties, Restoration};
use crate::model::sha256_hex;
use crate::{Code, Fault, Faults};

/// Name of the object with the [`ClusterAuthority`].
pub const AUTHORITY_NAME: &str = "authority";
/// Maximum number of trusted authorities: the one that signs, and one that is being added or
/// removed.
pub const AUTHORITIES_MAX: usize = 2;

/// The cluster's certificate authorities.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterAuthority {
    /// ID of the cluster. A catalogue restored in another cluster still has the old ID and then has
    /// no effect.
    pub cluster_id: String,
    /// SHA-256 of the certificate of the signing authority, in hexadecimal digits.
    pub issues: String,
    /// Trusted authorities, in the order of their installation; 1 to 2.
    pub trusted: Vec<TrustedAuthority>,
}

/// A trusted certificate authority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TrustedAuthority {
    /// SHA-256 of its certificate, in hexadecimal digits.
    pub sha256: String,
    /// Its certificate, DER in hexadecimal digits.
    pub certificate: String,
    /// Signature of the previous authority; absent for the first authority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endorsed: Option<Endorsement>,
}

/// An authority's signature over the certificate of its successor. Clients that trust one authority
/// can thus trust the next, without trust in the node that sends the certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Endorsement {
    /// SHA-256 of the certificate of the authority that made the signature, in hexadecimal digits.
    pub by: String,
    /// The signature, in hexadecimal digits.
    pub signature: String,
}

impl TrustedAuthority {
    /// Creates an authority from its certificate in DER.
    #[must_use]
    pub fn new(certificate: &[u8], endorsed: Option<Endorsement>) -> Self {
        let sha256 = sha256_hex(certificate);
        Self { sha256, certificate: hex::encode(certificate), endorsed }
    }

    /// Returns the certificate in DER, or an empty list if the object was not checked and is
    /// invalid.
    #[must_use]
    pub fn der(&self) -> Vec<u8> {
        hex::decode(&self.certificate).unwrap_or_default()
    }
}

impl ClusterAuthority {
    /// Returns the certificates in DER. That of the signing authority is the first.
    #[must_use]
    pub fn certificates(&self) -> Vec<Vec<u8>> {
        let signs = |authority: &&TrustedAuthority| authority.sha256 == self.issues;
        let others = self.trusted.iter().filter(|authority| !signs(authority));
        self.trusted.iter().filter(signs).chain(others).map(TrustedAuthority::der).collect()
    }

    /// Checks the value and returns its faults.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let mut faults = Faults::new();
        let mut fault = |path: String, message: String| {
            faults.push(Fault::new(Code::InvalidValue, path, message));
        };
        if self.trusted.is_empty() || self.trusted.len() > AUTHORITIES_MAX {
            fault("trusted".to_owned(), format!("1 to {AUTHORITIES_MAX} authorities"));
        }
        let mut seen = BTreeSet::new();
        for (position, authority) in self.trusted.iter().enumerate() {
            let der = hex::decode(&authority.certificate).unwrap_or_default();
            if der.is_empty() || sha256_hex(&der) != authority.sha256 {
                let message = "it is not the SHA-256 of the certificate".to_owned();
                fault(format!("trusted[{position}].sha256"), message);
            }
            if !seen.insert(&authority.sha256) {
                fault(format!("trusted[{position}]"), "it occurs twice".to_owned());
            }
        }
        if !seen.contains(&self.issues) {
            fault("issues".to_owned(), "an authority that signs is trusted".to_owned());
        }
        faults
    }
}

impl Kind for ClusterAuthority {
    const PROPERTIES: Properties = Properties {
        changed_only_by: Some("POST /v1/admin/authority/{step} changes this object"),
        restoration: Restoration::Never("is changed by a rotation of the authority alone"),
        example: (
            AUTHORITY_NAME,
            r#"{"cluster_id":"c","issues":"6b86b273ff34fce19d6b804eff5a3f5747ada4eaa22f1d49c01e52ddb7875b4b","trusted":[{"sha256":"6b86b273ff34fce19d6b804eff5a3f5747ada4eaa22f1d49c01e52ddb7875b4b","certificate":"31"}]}"#,
        ),
        ..Properties::MEMBER
    };

    fn validate(&self, _: &str) -> Faults {
        self.faults()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signing_authority_comes_first_and_faults_are_reported() {
        let (one, two) = (TrustedAuthority::new(b"one", None), TrustedAuthority::new(b"two", None));
        let both = ClusterAuthority {
            cluster_id: "c".to_owned(),
            issues: two.sha256.clone(),
            trusted: vec![one.clone(), two.clone()],
        };
        assert_eq!(both.faults(), []);
        assert_eq!(both.certificates(), [b"two".to_vec(), b"one".to_vec()]);
        let check = |trusted: Vec<TrustedAuthority>, paths: &[&str]| {
            let found = ClusterAuthority { trusted, ..both.clone() }.faults();
            let found: Vec<String> = found.into_iter().map(|fault| fault.path).collect();
            assert_eq!(found, paths);
        };
        check(vec![one.clone()], &["issues"]);
        check(vec![], &["trusted", "issues"]);
        check(vec![two.clone(), two.clone()], &["trusted[1]"]);
        let forged = TrustedAuthority { certificate: "00".to_owned(), ..two.clone() };
        check(vec![one, forged], &["trusted[1].sha256"]);
    }
}
