//! The cookie of a session: an API key, encrypted under a secret of the cluster.
//!
//! No node stores a session. Each opens the cookie and treats the key as if a header had it, so the
//! session holds on every node, ends with its key, and the leader can check it.

use axum::http::{HeaderMap, header};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

/// What a cookie holds. It has no `Debug`, because the key is a secret.
#[derive(Serialize, Deserialize)]
pub struct Contents {
    /// The API key.
    pub key: String,
    /// The token that a request must repeat in a header to change something.
    pub csrf_token: String,
    /// The cookie's path, which its removal must repeat.
    pub path: String,
    /// The end of the session.
    pub until: TimestampMs,
}

/// The name and the cipher of a cluster's cookies.
pub struct Seal {
    /// Browsers share cookies between the ports of a host, so each cluster has its own name.
    pub name: String,
    cipher: LessSafeKey,
}

impl Seal {
    /// Derives the name and the cipher from the cluster's secret.
    pub fn new(secret: &[u8; 16]) -> Option<Self> {
        let derive = |purpose| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), purpose);
        let key = UnboundKey::new(&CHACHA20_POLY1305, derive(b"verdict session 1").as_ref());
        let name = hex::encode(derive(b"verdict cookie 1").as_ref().get(..4)?);
        Some(Self { name: format!("verdict_session_{name}"), cipher: LessSafeKey::new(key.ok()?) })
    }

    /// Returns the value of a cookie. The nonce must be random.
    pub fn close(&self, contents: &Contents, nonce: [u8; NONCE_LEN]) -> Option<String> {
        let (mut sealed, unique) =
            (serde_json::to_vec(contents).ok()?, Nonce::assume_unique_for_key(nonce));
        self.cipher.seal_in_place_append_tag(unique, Aad::empty(), &mut sealed).ok()?;
        Some(URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat()))
    }

    /// Returns the first cookie of a request that is of this cluster and has not ended.
    pub fn open(&self, headers: &HeaderMap, at: TimestampMs) -> Option<Contents> {
        let lines = headers.get_all(header::COOKIE).iter().map(|line| line.as_bytes());
        let cookies = lines.flat_map(|line| line.split(|byte| *byte == b';'));
        let mut values = cookies.filter_map(|cookie| {
            cookie.trim_ascii().strip_prefix(self.name.as_bytes())?.strip_prefix(b"=")
        });
        values.find_map(|value| {
            let mut bytes = URL_SAFE_NO_PAD.decode(value).ok()?;
            let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
            let text = self
                .cipher
                .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed)
                .ok()?;
            serde_json::from_slice::<Contents>(text).ok().filter(|contents| at < contents.until)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_opens_only_whole_in_its_cluster_and_in_time() {
        let (own, other) = (Seal::new(&[1; 16]).unwrap(), Seal::new(&[2; 16]).unwrap());
        let (key, path) = ("vk_secret".to_owned(), "/".to_owned());
        let contents = Contents { key, csrf_token: String::new(), path, until: TimestampMs(9) };
        let value = own.close(&contents, [7; NONCE_LEN]).unwrap();
        let open = |seal: &Seal, value: &str, at| {
            let line = format!("theme=dark; {}={value}", seal.name).parse().unwrap();
            let headers = HeaderMap::from_iter([(header::COOKIE, line)]);
            seal.open(&headers, TimestampMs(at)).map(|contents| contents.key)
        };
        assert_eq!(open(&own, &value, 8).as_deref(), Some("vk_secret"));
        assert_eq!(open(&own, &value, 9), None);
        assert_eq!(open(&other, &value, 8), None);
        assert_eq!(open(&own, &value[4..], 8), None);
        assert_eq!(open(&own, "", 8), None);
        assert_ne!(own.name, other.name);
    }
}
