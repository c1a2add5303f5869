//! Identifiers of catalogue objects: a kind, and a name that is valid for this kind.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use smol_str::SmolStr;

use super::{ObjectKind, ObjectType, ObjectValue};
use crate::name::{invalid_name, is_flag_key, is_plain_name};
use crate::{Fault, Faults};

/// A valid name for an object of some kind. It is cheap to clone, because every index of the
/// catalogue contains it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ObjectName(SmolStr);

impl ObjectName {
    /// Checks a name: `[a-z0-9][a-z0-9._-]{0,63}`. For flags and segments any text of 1 to 256
    /// bytes without control characters is valid, because flagd's keys are any text.
    ///
    /// # Errors
    /// [`Code::InvalidName`](crate::Code::InvalidName).
    pub fn new(kind: ObjectKind, text: impl AsRef<str>) -> Result<Self, Fault> {
        let text = text.as_ref();
        let has_free_names = kind.object_type().properties().has_free_names;
        let is_valid = if has_free_names { is_flag_key(text) } else { is_plain_name(text) };
        if is_valid { Ok(Self(text.into())) } else { Err(invalid_name(kind.as_str(), text)) }
    }

    /// Returns the name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// Identifier of a catalogue object.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: ObjectName,
}

impl ObjectId {
    /// Returns the row of the object in the table of kinds.
    #[must_use]
    pub fn object_type(&self) -> ObjectType {
        ObjectType::of(self.kind, self.name.as_str())
    }

    /// Parses a value of the object and checks it, without a look at other objects.
    ///
    /// # Errors
    /// Every fault with its path.
    pub fn parse(&self, json: &Json) -> Result<ObjectValue, Faults> {
        self.object_type().parse(self.name.as_str(), json)
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.kind, self.name)
    }
}
