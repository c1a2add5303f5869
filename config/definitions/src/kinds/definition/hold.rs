//! Holds: orders to keep all records of a unit until a given time.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, OwnershipPlace, Properties, Restoration};
use crate::settings::Role;
use crate::{Code, Fault, Faults, TimestampMs};

const REASON_CHARS_MAX: usize = 512;

/// An order that stops the erasure and the expiry of a unit. Its name is the unit's keyed hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HoldDefinition {
    /// The reason, such as the number of a court case.
    pub reason: String,
    /// The name of the key that placed the hold.
    pub author: String,
    /// The end.
    pub until: TimestampMs,
}

impl Kind for HoldDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Holds",
        role: Role::Operator,
        ownership: OwnershipPlace::Nowhere,
        restoration: Restoration::Never(
            "is changed by `verdict decisions hold` and `release` alone",
        ),
        example: (
            "000102030405060708090a0b0c0d0e0f",
            r#"{"reason":"case 17","author":"ann","until":"2030-01-01T00:00:00Z"}"#,
        ),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut faults = Faults::new();
        if name.len() != 32 || !name.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f')) {
            let message = "name a hold by its unit's keyed hash: 32 lower-case hexadecimal digits";
            faults.push(Fault::new(Code::InvalidName, "", message));
        }
        if self.reason.trim().is_empty() || self.reason.chars().count() > REASON_CHARS_MAX {
            let message = format!("write 1 to {REASON_CHARS_MAX} characters");
            faults.push(Fault::new(Code::InvalidValue, "reason", message));
        }
        faults
    }
}
