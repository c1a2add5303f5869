//! The table of kinds: everything that the program knows about each kind of catalogue object.
//!
//! A kind is a type that implements [`Kind`], in a file of [`definition`], and one row of
//! the table in `kinds/table.rs`. From the row follow [`ObjectKind`], parsing, validation,
//! permissions, catalogue files, JSON Schemas, the enum in the API's description and the completion
//! of names. No other place matches on kinds to find out such a fact: it asks the table.
//!
//! The table and the definitions are one module, because the model is recursive: the table lists
//! each definition, and a definition names the kinds that it refers to. The code that interprets
//! values, such as [`crate::flags`], does not depend on the table.
//!
//! Some objects share a kind, but mean something else: `setting/snooze-1` is a snooze and
//! `member/node-4` a node's location. Their names say so, and each such group is a row of its own.
//! [`ObjectType`] is the row of an object. It is computed from the kind and the name, and never
//! stored.

pub mod definition;
mod expression_names;
#[macro_use]
mod generate;
mod object_id;
mod ownership;
mod properties;
mod reference;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use crate::Faults;
use crate::error_messages::{parse_typed, typed_fault};

pub use expression_names::{ExpressionNames, Influence, ListCall};
pub use object_id::{ObjectId, ObjectName};
pub(crate) use ownership::OwnershipFile;
pub use ownership::{Ownership, OwnershipPlace};
pub(crate) use properties::number_after;
pub use properties::{
    CompiledInto, FileFormat, FileSpelling, FlowScope, NamePattern, Properties, Restoration,
};
pub use reference::{PartsOf, Reference};
pub use table::{ObjectKind, ObjectType, ObjectValue};

/// A kind of catalogue objects, implemented by the type of its values.
///
/// All functions are pure and give the same result on every node. The functions that end in
/// `_in_text` read stored values, which an older program may have accepted: what they cannot read
/// has no references, no parts and no interface.
pub trait Kind: Clone + PartialEq + Serialize + DeserializeOwned {
    /// The facts about the kind.
    const PROPERTIES: Properties;

    /// Parses a value and checks it.
    ///
    /// # Errors
    /// Every fault with its path. By default the first one that concerns types hides all others.
    fn parse(name: &str, json: &Json) -> Result<Self, Faults> {
        let value: Self = deserialize_value(json, "")?;
        let faults = value.validate(name);
        if faults.is_empty() { Ok(value) } else { Err(faults) }
    }

    /// Returns the faults of a value that has the right types, for an object of the given name. It
    /// looks at no other object.
    fn validate(&self, name: &str) -> Faults {
        let _ = name;
        Faults::new()
    }

    /// Returns the objects that the value refers to.
    fn references(&self, parts_of: &PartsOf<'_>) -> Vec<Reference> {
        let _ = parts_of;
        Vec::new()
    }

    /// Returns the references of a stored value.
    fn references_in_text(text: &[u8], parts_of: &PartsOf<'_>) -> Vec<Reference> {
        if Self::PROPERTIES.refers_to.is_empty() {
            return Vec::new();
        }
        parse_stored::<Self>(text).map_or_else(Vec::new, |value| value.references(parts_of))
    }

    /// Returns the parts of a stored value that references can name: fields or columns.
    fn parts_in_text(text: &[u8]) -> BTreeSet<String> {
        let _ = text;
        BTreeSet::new()
    }

    /// Returns what other objects are compiled against, as a sequence of byte strings, or `None` if
    /// that is the whole value. Change sets in the log contain hashes of it.
    fn interface_in_text(text: &[u8]) -> Option<Vec<Vec<u8>>> {
        let _ = text;
        None
    }
}

/// The parser of a stored value.
///
/// It is not generic, so only this crate compiles it. With `serde_json::from_slice`, every crate that
/// reads a value would compile a parser of its own.
pub trait FromText: Sized {
    /// Parses a stored value without checking it.
    ///
    /// # Errors
    /// The value does not have this type.
    fn from_text(text: &[u8]) -> serde_json::Result<Self>;
}

/// Parses a stored value, or returns `None` if it does not have the type.
pub(crate) fn parse_stored<T: DeserializeOwned>(text: &[u8]) -> Option<T> {
    serde_json::from_slice(text).ok()
}

/// Parses JSON into a type. The single fault that serde reports gets its path and code.
pub(crate) fn deserialize_value<T: DeserializeOwned>(
    json: &Json,
    prefix: &str,
) -> Result<T, Faults> {
    serde_path_to_error::deserialize(json).map_err(|error| {
        let path = error.path().to_string();
        vec![typed_fault(&path, &error.inner().to_string()).under(prefix)]
    })
}

/// Returns the faults of a value in the form that the catalogue stores.
fn validate_text<K: Kind>(name: &str, text: &[u8]) -> Faults {
    let first = match parse_typed::<K>(text) {
        Ok(value) => return value.validate(name),
        Err(fault) => fault,
    };
    // The slower way reports every fault, but not a key that is written twice.
    let every = parse_stored::<Json>(text).and_then(|json| K::parse(name, &json).err());
    every.unwrap_or_else(|| vec![first])
}
