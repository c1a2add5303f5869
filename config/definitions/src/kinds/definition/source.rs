//! Sources: the YAML of other objects as people wrote it, with comments and layout.

use serde::{Deserialize, Serialize};

use crate::kinds::{FileFormat, Kind, OwnershipPlace, Properties};
use crate::{Code, Fault, Faults, ObjectId, ObjectKind, ObjectName};

/// Maximum size of a stored text in bytes.
pub const SOURCE_BYTES_MAX: usize = 1 << 20;

/// The text of an object's file. Its name is `KIND/NAME` of that object. No decision reads it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SourceValue {
    /// The text.
    pub text: String,
}

impl SourceValue {
    /// Returns the id of an object's source, if the object has a YAML file.
    #[must_use]
    pub fn id_for(described: &ObjectId) -> Option<ObjectId> {
        described.object_type().properties().file.filter(|file| file.format == FileFormat::Yaml)?;
        let kind = ObjectKind::Source;
        Some(ObjectId { kind, name: ObjectName::new(kind, described.to_string()).ok()? })
    }

    /// Returns the object whose source has a name.
    #[must_use]
    pub fn described(name: &str) -> Option<ObjectId> {
        let (kind, name) = name.split_once('/')?;
        let kind = kind.parse().ok()?;
        let id = ObjectId { kind, name: ObjectName::new(kind, name).ok()? };
        Self::id_for(&id).map(|_| id)
    }
}

impl Kind for SourceValue {
    const PROPERTIES: Properties = Properties {
        title: "Comments and layout",
        has_free_names: true,
        ownership: OwnershipPlace::Nowhere,
        example: ("flow/payment", r#"{"text":"flow: payment # cards\nfields: {}\n"}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut faults = Faults::new();
        if Self::described(name).is_none() {
            let message = "name a source KIND/NAME, after an object that has a YAML file";
            faults.push(Fault::new(Code::InvalidName, "", message));
        }
        if self.text.len() > SOURCE_BYTES_MAX {
            let message = format!("a text has at most {SOURCE_BYTES_MAX} bytes: split the file");
            faults.push(Fault::new(Code::LimitExceeded, "text", message));
        }
        faults
    }
}
