//! The effect of a finding on later changes of an object.

use serde::Serialize;

use crate::{Code, ObjectId};

/// Rejection that a finding causes. An object that is already in the catalogue stays active, but
/// its next change is rejected. Rules can thus become stricter without stopping a cluster whose
/// catalogue was accepted before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChangeRejection {
    /// The error code of a rejected change.
    pub code: Code,
    /// The objects whose changes are rejected; if empty, the object of the finding.
    pub objects: Vec<ObjectId>,
}

impl ChangeRejection {
    /// Rejects changes to the object of the finding.
    #[must_use]
    pub const fn new(code: Code) -> Self {
        Self { code, objects: Vec::new() }
    }

    /// Rejects changes to any of the given objects.
    #[must_use]
    pub fn for_objects(code: Code, objects: impl IntoIterator<Item = ObjectId>) -> Self {
        Self { code, objects: objects.into_iter().collect() }
    }
}
