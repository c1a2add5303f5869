//! Join tokens, each for one node and one use.
//!
//! The text holds all that a node needs to find and authenticate the cluster: addresses, the
//! certificate authority's certificate, and a secret. The catalogue keeps the secret's hash as an
//! object of the kind `member`, so that every node sees the token as used from the same revision
//! on.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;
use verdict_config::TimestampMs;
use verdict_config::definition::JOIN_TOKEN_PREFIX;
use verdict_config::model::sha256_hex;

const TOKEN_PREFIX: &str = "vj1_";
/// Maximum length of an encoded token.
const TOKEN_CHARS_MAX: usize = 16 << 10;

/// The contents of a token's text.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinToken {
    /// The cluster's id.
    pub cluster_id: String,
    /// Members to contact: id and address.
    pub members: Vec<(u64, String)>,
    /// Certificate of the signing certificate authority, DER in base64.
    pub authority: String,
    /// Other trusted certificate authorities, during a rotation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<String>,
    /// The token's id.
    pub id: String,
    /// The secret that authenticates the token.
    pub secret: String,
}

impl std::fmt::Debug for JoinToken {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "JoinToken({} of {})", self.id, self.cluster_id)
    }
}

impl JoinToken {
    /// Encodes the token as text.
    #[must_use]
    pub fn to_text(&self) -> String {
        let json = serde_json::to_vec(self).unwrap_or_default();
        format!("{TOKEN_PREFIX}{}", URL_SAFE_NO_PAD.encode(json))
    }

    /// Parses a token. Returns `None` if the text is not a valid token.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let encoded = text.trim().strip_prefix(TOKEN_PREFIX)?;
        if encoded.len() > TOKEN_CHARS_MAX {
            return None;
        }
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()
    }

    /// Returns the certificates of the certificate authorities in DER.
    #[must_use]
    pub fn authorities_der(&self) -> Option<Vec<Vec<u8>>> {
        let texts = std::iter::once(&self.authority).chain(&self.others);
        texts.map(|text| URL_SAFE_NO_PAD.decode(text).ok()).collect()
    }

    /// Encodes a certificate for a token.
    #[must_use]
    pub fn encode_authority(der: &[u8]) -> String {
        URL_SAFE_NO_PAD.encode(der)
    }
}

/// The catalogue's record of a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredToken {
    /// SHA-256 of the secret, hex.
    pub secret_sha256: String,
    /// Expiry time.
    pub expires: TimestampMs,
    /// Whether the node becomes a voter once it has caught up.
    pub voter: bool,
    /// The node that used it: its id, and the SHA-256 of its public key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub used_by: Option<(u64, String)>,
    /// The member that the node replaces once it has caught up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
}

/// Returns the name of a token's object in the catalogue.
#[must_use]
pub fn token_object_name(token_id: &str) -> String {
    format!("{JOIN_TOKEN_PREFIX}{token_id}")
}

impl StoredToken {
    /// Checks whether a node may join with this token. Returns the node's id if it has already used
    /// the token.
    ///
    /// # Errors
    /// The reason for the rejection, as a message for the joining node.
    pub fn check_use(
        &self,
        secret: &str,
        public_key: &[u8],
        now: TimestampMs,
    ) -> Result<Option<u64>, &'static str> {
        // The comparison does not stop at the first difference, so that its duration reveals
        // nothing.
        let digest = sha256_hex(secret.as_bytes());
        if !bool::from(digest.as_bytes().ct_eq(self.secret_sha256.as_bytes())) {
            return Err("the token is not valid here");
        }
        match &self.used_by {
            Some((node_id, key)) if *key == sha256_hex(public_key) => Ok(Some(*node_id)),
            Some(_) => Err("the token was used by another node: make a new one"),
            None if now >= self.expires => Err("the token has expired: make a new one"),
            None => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_encoded_and_parsed() {
        let token = JoinToken {
            cluster_id: "c".to_owned(),
            members: vec![(1, "127.0.0.1:7701".to_owned())],
            authority: JoinToken::encode_authority(&[1, 2, 3]),
            others: vec![JoinToken::encode_authority(&[4])],
            id: "t".to_owned(),
            secret: "s".to_owned(),
        };
        let text = token.to_text();
        assert_eq!(JoinToken::parse(&format!(" {text}\n")), Some(token.clone()));
        assert_eq!(token.authorities_der(), Some(vec![vec![1, 2, 3], vec![4]]));
        for wrong in ["", "vj1_", "vj1_e30", &text[..text.len() - 2], "vj2_AAAA"] {
            assert_eq!(JoinToken::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_token_admits_one_node_before_it_expires() {
        let stored = StoredToken {
            secret_sha256: sha256_hex(b"secret"),
            expires: TimestampMs(1_000),
            voter: false,
            used_by: None,
            replaces: None,
        };
        let check = |stored: &StoredToken, secret, key: &[u8], now, expected| {
            assert_eq!(stored.check_use(secret, key, TimestampMs(now)).ok(), expected, "{now}");
        };
        check(&stored, "secret", b"key", 999, Some(None));
        check(&stored, "secret", b"key", 1_000, None);
        check(&stored, "another", b"key", 999, None);
        check(&stored, "", b"key", 999, None);
        let used = StoredToken { used_by: Some((4, sha256_hex(b"key"))), ..stored };
        check(&used, "secret", b"key", 999, Some(Some(4)));
        // The node that used the token may ask again later, because the response may have been
        // lost.
        check(&used, "secret", b"key", 5_000, Some(Some(4)));
        check(&used, "secret", b"other", 999, None);
        check(&used, "another", b"key", 999, None);
    }
}
