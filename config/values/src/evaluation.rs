//! Versions of the evaluation rules for names, case folding, patterns, numbers and time zones.
//!
//! Two programs that serve one revision must return equal results, so every change of these rules
//! gets a new version number. A program decides by its own version, and keeps the earlier ones to
//! explain and replay stored records.

use serde::{Deserialize, Serialize};

/// Version of the rules by which expressions are evaluated. It affects the meaning of objects,
/// never which objects are accepted.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum EvaluationVersion {
    /// The rules of the first release of the cluster (cluster versions 1 and 2).
    V1,
    /// Names that cannot be compared are unknown, patterns follow RE2 classes, text is case-folded
    /// on both sides, and times have zones (cluster version 3).
    V2,
    /// Code lists and tables read each run of white space as one space, tables ignore invisible
    /// characters, and the reason of a whole model has a text (cluster version 11).
    V3,
    /// Names are compared with types, births and weak aliases, and the evidence has every hit
    /// (cluster version 12).
    V4,
    /// The words of names count by their rarity, and numbers by their kind (cluster version 13).
    V5,
    /// What could not be checked is not approved, a disabled flag turns its rule off, and `allow`
    /// does not override `block` (cluster version 14).
    #[default]
    V6,
}

impl EvaluationVersion {
    /// The version that this program prefers.
    pub const CURRENT: Self = Self::V6;

    /// Returns the version number for records.
    #[must_use]
    pub const fn number(self) -> u16 {
        match self {
            Self::V1 => 1,
            Self::V2 => 2,
            Self::V3 => 3,
            Self::V4 => 4,
            Self::V5 => 5,
            Self::V6 => 6,
        }
    }

    /// Returns the version with a number, or `None` if this program does not support it.
    #[must_use]
    pub const fn from_number(number: u16) -> Option<Self> {
        match number {
            1 => Some(Self::V1),
            2 => Some(Self::V2),
            3 => Some(Self::V3),
            4 => Some(Self::V4),
            5 => Some(Self::V5),
            6 => Some(Self::V6),
            _ => None,
        }
    }
}
