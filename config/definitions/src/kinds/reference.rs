//! References from one object to another.

use std::collections::BTreeSet;

use super::{ObjectId, ObjectKind, ObjectName};

/// Returns the parts of another object (a flow's fields, a table's columns), or nothing if there is
/// no such object.
pub type PartsOf<'own> = dyn Fn(ObjectKind, &str) -> BTreeSet<String> + 'own;

/// A reference in a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// The possible kinds of the target. A model name may be a model or an alias.
    pub kinds: &'static [ObjectKind],
    /// The name of the target.
    pub name: String,
    /// The required fields or columns of the target.
    pub parts: Vec<String>,
    /// The path of the reference in the value.
    pub path: String,
}

impl Reference {
    /// Creates a reference that requires no parts.
    #[must_use]
    pub fn new(kinds: &'static [ObjectKind], name: &str, path: impl Into<String>) -> Self {
        Self { kinds, name: name.to_owned(), parts: Vec::new(), path: path.into() }
    }

    /// Creates a reference to a model, by its name or by that of an alias.
    #[must_use]
    pub fn to_model(name: &str, path: impl Into<String>) -> Self {
        Self::new(&[ObjectKind::Model, ObjectKind::Alias], name, path)
    }

    /// Returns every object that would satisfy the reference.
    pub fn targets(&self) -> impl Iterator<Item = ObjectId> {
        self.kinds.iter().filter_map(|&kind| {
            let name = ObjectName::new(kind, self.name.as_str()).ok()?;
            Some(ObjectId { kind, name })
        })
    }

    /// Returns whether an object satisfies the reference.
    #[must_use]
    pub fn refers_to(&self, id: &ObjectId) -> bool {
        self.kinds.contains(&id.kind) && self.name == id.name.as_str()
    }
}
