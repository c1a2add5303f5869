//! The reference profile of a model version.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::kinds::{FileFormat, FileSpelling, Kind, OwnershipPlace, Properties};
use crate::settings::Role;
use crate::{Code, Fault, Faults};

/// The reference profile of a model version. It replaces the profile in the version's manifest.
///
/// The name of the object is the content hash of the version. So the profile follows the version
/// through aliases, promotions and rollbacks, and never applies to other weights.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProfileValue {
    /// The model's name when the profile was made, for people.
    pub model: String,
    /// The origin of the rows.
    pub source: ProfileSource,
    /// The distributions, in the format of a manifest's `reference_profile`.
    pub profile: Json,
}

/// The origin of the rows of a profile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProfileSource {
    /// A data file.
    File,
    /// A window of live traffic.
    Live,
}

impl Kind for ProfileValue {
    const PROPERTIES: Properties = Properties {
        title: "Profiles",
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        file: Some(FileSpelling { folder: "profiles", format: FileFormat::Json }),
        example: (
            "e000000000000000000000000000000000000000000000000000000000000002",
            r#"{"model":"risk","source":"file","profile":{"rows":1,"columns":{}}}"#,
        ),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let mut faults = Faults::new();
        if name.len() != 64 || !name.bytes().all(is_digit) {
            let message = "name a profile by the content hash of its model: 64 hexadecimal digits";
            faults.push(Fault::new(Code::InvalidValue, "", message));
        }
        if !self.profile["rows"].is_u64() || !self.profile["columns"].is_object() {
            let message = "a profile has `rows` and `columns`: `verdict drift profile` writes one";
            faults.push(Fault::new(Code::InvalidValue, "profile", message));
        }
        faults
    }
}
