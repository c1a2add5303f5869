//! Guards: the objects that no person may change alone.

use serde::{Deserialize, Serialize};

use super::requirements::Requirements;
use crate::kinds::{FileFormat, FileSpelling, Kind, Properties, Restoration};
use crate::settings::Role;
use crate::{Date, Faults, ObjectKind, ObjectName};

const PATTERNS_MAX: usize = 256;

/// A demand for a second person; the file is `guards/NAME.yaml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GuardDefinition {
    /// Name of the guard.
    pub guard: String,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// The guarded objects: a kind such as `rule_set`, one object such as `flow/payment`, or the
    /// beginning of names such as `list/sanctions*`.
    pub objects: Vec<String>,
    /// The weakest role that may approve.
    #[serde(default = "GuardDefinition::role_default")]
    pub role: Role,
    /// The weakest role that may publish without an approval in an emergency.
    #[serde(default = "GuardDefinition::override_role_default")]
    pub override_role: Role,
}

impl GuardDefinition {
    const fn role_default() -> Role {
        Role::Releaser
    }

    const fn override_role_default() -> Role {
        Role::Operator
    }

    /// Returns whether the guard covers an object. Every guard covers all guards.
    #[must_use]
    pub fn covers(&self, kind: ObjectKind, name: &str) -> bool {
        let matches = |pattern: &String| {
            let (wanted, names) = pattern.split_once('/').unwrap_or((pattern, "*"));
            wanted == kind.as_str()
                && names.strip_suffix('*').map_or(names == name, |start| name.starts_with(start))
        };
        kind == ObjectKind::Guard || self.objects.iter().any(matches)
    }
}

/// Returns why a pattern can match no object that people change.
fn check_pattern(pattern: &str) -> Result<(), String> {
    let (kind, names) = pattern.split_once('/').unwrap_or((pattern, "*"));
    let kind: ObjectKind = kind.parse().map_err(|fault: crate::Fault| fault.message)?;
    let is_written_by_cluster = kind.object_type().properties().changed_only_by.is_some();
    if is_written_by_cluster || matches!(kind, ObjectKind::Member | ObjectKind::Source) {
        return Err(format!("the cluster writes objects of the kind {kind}: name another kind"));
    }
    match names.strip_suffix('*').unwrap_or(names) {
        "" if names == "*" => Ok(()),
        start => ObjectName::new(kind, start).map(drop).map_err(|fault| fault.message),
    }
}

impl Kind for GuardDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Guards",
        tab: Some(8),
        first_text: Some("guard: $NAME\nobjects: [rule_set]\nrole: releaser\n"),
        role: Role::Operator,
        // It comes last, so that a catalogue in several change sets can be created.
        creation_order: u8::MAX,
        file: Some(FileSpelling { folder: "guards", format: FileFormat::Yaml }),
        restoration: Restoration::ByName,
        example: ("rules", r#"{"guard":"rules","objects":["table/limits"]}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut check = Requirements::of_object(name, &self.guard, "guard");
        check.limit("objects", self.objects.len(), PATTERNS_MAX);
        check.require(!self.objects.is_empty(), "objects", "name at least one kind or object");
        for (position, pattern) in self.objects.iter().enumerate().take(PATTERNS_MAX) {
            if let Err(message) = check_pattern(pattern) {
                check.require(false, &format!("objects[{position}]"), &message);
            }
        }
        for (path, role) in [("role", self.role), ("override_role", self.override_role)] {
            check.require(role >= Role::Editor, path, "write editor, releaser or operator");
        }
        check.finish_plain()
    }
}
