//! Public keys of operators in the catalogue.

use std::sync::Arc;

use verdict_admin::OperatorKey;
use verdict_config::ObjectKind;
use verdict_config::definition::KeyDefinition;
use verdict_consensus::{Catalogue, Object};

use super::Caller;

impl Caller {
    /// Adds the scopes that the catalogue gives to an operator's key.
    #[must_use]
    pub fn with_stated_scopes(mut self, catalogue: &Catalogue) -> Self {
        let key =
            catalogue.find(ObjectKind::Key, &self.name).and_then(|object| object.parse().ok());
        if let Some(KeyDefinition {
            public_key: Some(_), backups, drafts, cases, sensitive, ..
        }) = key
        {
            let known = Arc::make_mut(&mut self.known);
            [known.makes_backups, known.drafts, known.reviews, known.sees_sensitive] =
                [backups, drafts, cases, sensitive].map(|it| it == Some(true));
        }
        self
    }
}

/// Returns the public key in an operator's key object, or `None` for an API key.
#[must_use]
pub fn public_key_of(object: &Object) -> Option<Vec<u8>> {
    let key: KeyDefinition = object.parse().ok()?;
    hex::decode(key.public_key?).ok()
}

/// Returns whether a catalogue has an operator with this public key, which has not expired.
#[must_use]
pub fn is_enrolled(catalogue: &Catalogue, public_key: &[u8]) -> bool {
    let (wanted, now) = (hex::encode(public_key), verdict_supervision::clock::now());
    let mut keys = catalogue.of_kind(ObjectKind::Key).filter_map(|object| object.parse().ok());
    keys.any(|key: KeyDefinition| {
        key.public_key.is_some_and(|known| known.eq_ignore_ascii_case(&wanted))
            && key.expires.is_none_or(|expires| now < expires)
    })
}

/// Returns the operator's key with the given name in a catalogue.
#[must_use]
pub fn operator_key(catalogue: &Catalogue, name: &str) -> Option<OperatorKey> {
    let object = catalogue.find(ObjectKind::Key, name)?;
    let public_key = public_key_of(object)?;
    let KeyDefinition { role, flows, regions, expires, .. } = object.parse().ok()?;
    Some(OperatorKey { name: name.to_owned(), public_key, role, flows, regions, expires })
}
