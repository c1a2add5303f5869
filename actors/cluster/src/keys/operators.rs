//! Public keys of operators in the catalogue.

use std::sync::Arc;

use verdict_admin::OperatorKey;
use verdict_config::definition::KeyDefinition;
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::{Catalogue, Object};

use super::Caller;

impl Caller {
    /// Adds the scope `backups` to an operator's caller, if the catalogue gives it to the key.
    #[must_use]
    pub fn with_backup_scope(mut self, catalogue: &Catalogue) -> Self {
        let key = find_key(catalogue, &self.name).and_then(|object| object.parse().ok());
        if let Some(KeyDefinition { public_key: Some(_), backups: Some(true), .. }) = key {
            Arc::make_mut(&mut self.known).makes_backups = true;
        }
        self
    }
}

fn find_key<'a>(catalogue: &'a Catalogue, name: &str) -> Option<&'a Object> {
    let kind = ObjectKind::Key;
    let id = ObjectId { kind, name: ObjectName::new(kind, name).ok()? };
    catalogue.get(&id).map(|object| &**object)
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
    let object = find_key(catalogue, name)?;
    let public_key = public_key_of(object)?;
    let KeyDefinition { role, flows, regions, expires, .. } = object.parse().ok()?;
    Some(OperatorKey { name: name.to_owned(), public_key, role, flows, regions, expires })
}
