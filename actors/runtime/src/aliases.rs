//! Aliases: stable names for sensitive values, by which people search without seeing them. Pure.
//!
//! Each journal hashes values under a key of its own, so only the value itself finds records. An alias
//! is therefore the encrypted value, with a nonce that follows from it. Nothing is stored.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{ChaCha20Poly1305, Nonce};
use serde_json::{Map, Value as Json};
use sha2::{Digest, Sha256};
use verdict_decisions::DecisionRecord;

/// The field under which the aliases of units are made. No flow has a field of this name.
pub const UNIT: &str = "";
const PREFIX: &str = "alias~";
const NONCE_BYTES: usize = 12;
/// Values are padded to a multiple of this, which hides the length of a card's number.
const PADDED_BYTES: usize = 20;
/// No text has this byte.
const PADDING: u8 = 0xff;

/// The maker and reader of a cluster's aliases.
#[derive(Clone, Copy)]
pub struct Aliases {
    /// `None` in a cluster that has no such key yet.
    pub(crate) unit_key: Option<[u8; 16]>,
}

impl Aliases {
    fn hash(self, purpose: &str) -> Option<[u8; 32]> {
        Some(Sha256::new().chain_update(self.unit_key?).chain_update(purpose).finalize().into())
    }

    fn cipher(self) -> Option<ChaCha20Poly1305> {
        Some(ChaCha20Poly1305::new(&self.hash("alias key")?.into()))
    }

    /// Returns the alias of a field's value.
    #[must_use]
    pub fn of(self, field: &str, text: &str) -> Option<String> {
        let nonce =
            *self.hash(&format!("alias nonce {field}\n{text}"))?.first_chunk::<NONCE_BYTES>()?;
        let mut padded = text.as_bytes().to_vec();
        padded.resize(text.len().max(1).next_multiple_of(PADDED_BYTES), PADDING);
        let payload = Payload { msg: &padded, aad: field.as_bytes() };
        let sealed = self.cipher()?.encrypt(&Nonce::from(nonce), payload).ok()?;
        Some(PREFIX.to_owned() + &URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat()))
    }

    fn open(self, field: &str, alias: &str) -> Option<String> {
        let bytes = URL_SAFE_NO_PAD.decode(alias).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_BYTES>()?;
        let payload = Payload { msg: sealed, aad: field.as_bytes() };
        let mut padded = self.cipher()?.decrypt(&Nonce::from(*nonce), payload).ok()?;
        padded.retain(|byte| *byte != PADDING);
        String::from_utf8(padded).ok()
    }

    /// Returns whether a text has the form of an alias. A shorter text may be a client's own value.
    pub(crate) fn is_alias(text: &str) -> bool {
        text.strip_prefix(PREFIX).is_some_and(|alias| alias.len() > NONCE_BYTES)
    }

    /// Returns whether a longer text may contain an alias.
    pub(crate) fn is_in(text: &str) -> bool {
        text.contains(PREFIX)
    }

    /// Returns the value for which a text stands. A text that is no alias stands for itself.
    ///
    /// # Errors
    /// The alias is cut, or is that of another field or cluster. A search would find nothing in silence.
    pub fn resolve(self, field: &str, text: &str) -> Result<String, &'static str> {
        match text.strip_prefix(PREFIX).filter(|_| Self::is_alias(text)) {
            Some(alias) => self
                .open(field, alias)
                .ok_or("the alias is cut, or is that of another field or cluster"),
            None => Ok(text.to_owned()),
        }
    }

    /// Returns the alias of a record's unit, if that is sensitive.
    #[must_use]
    pub fn of_unit(self, record: &DecisionRecord) -> Option<String> {
        self.of(UNIT, record.sensitive.as_ref()?.unit.as_ref()?)
    }

    /// Returns the aliases of a record's sensitive fields that searches can find.
    pub(crate) fn of_fields(
        self,
        record: &DecisionRecord,
        is_indexed: impl Fn(&str) -> bool,
    ) -> BTreeMap<String, String> {
        let hidden = record.sensitive.as_ref().map_or(&[][..], |part| &part.input);
        let fields: Map<String, Json> = serde_json::from_slice(hidden).unwrap_or_default();
        let alias = |(name, value): (String, Json)| {
            let alias = match value {
                Json::String(text) => self.of(&name, &text),
                Json::Number(number) => self.of(&name, &number.to_string()),
                _ => None,
            };
            Some((name, alias?))
        };
        fields.into_iter().filter(|(name, _)| is_indexed(name)).filter_map(alias).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alias_is_stable_and_opens_only_whole_for_its_field_and_cluster() {
        let [own, other] = [1, 2].map(|byte| Aliases { unit_key: Some([byte; 16]) });
        for text in ["", "4111111111111111", "ÿ", &"x".repeat(256)] {
            let alias = own.of("card", text).unwrap();
            assert_eq!(own.of("card", text).unwrap(), alias);
            assert_eq!(own.resolve("card", &alias).unwrap(), text);
            assert_eq!(own.resolve("card", text).unwrap(), text);
            assert!(own.resolve(UNIT, &alias).is_err());
            assert!(other.resolve("card", &alias).is_err());
            assert!(own.resolve("card", &alias[..40]).is_err());
        }
        let length = |text| own.of(UNIT, text).unwrap().len();
        assert_eq!(length("1"), length("4111111111111111"));
    }
}
