//! Findings that announce harm. Each one refuses the change that introduces it, unless the change
//! accepts it by name.

use verdict_config::accepted::is_accepted;
use verdict_config::{Code, Fault, Faults};

use crate::{ObjectFault, ObjectFinding};

/// The kinds of findings that announce harm, in alphabetical order.
pub const HARMS: &[&str] = &[
    "absent_input",
    "always",
    "arm_changed",
    "class_missing",
    "dead",
    "definition_changed",
    "ends_rollout",
    "exported_default",
    "field_renamed",
    FILE_UNREAD,
    "flag_missing",
    "foreign_hashes",
    "harm_proven",
    "hashes_unmatched",
    "legal_retention_shortened",
    "limit_currency",
    "list_unread",
    "minor_units_changed",
    "minor_units_unknown",
    "model_failed_tests",
    "model_untested",
    "never_equal",
    "no_effect",
    "outcomes_inverted",
    "overridden_arm",
    "refuses_requests",
    "requests_untried",
    "retention_below_label",
    "sensitive_removed",
    "source_unusable",
    "stale_rules",
    "table_overlap",
    "unit_unknown",
    "unused",
    "unwatched_rules",
    "windows_young",
    "withdrawn_challenger",
];

const FILE_UNREAD: &str = "file_unread";

/// The endings of the files that can hold an object.
const OBJECT_ENDINGS: [&str; 4] = [".yaml", ".yml", ".json", ".csv"];

impl ObjectFinding {
    /// Returns whether the finding announces harm.
    #[must_use]
    pub fn is_harm(&self) -> bool {
        HARMS.contains(&self.kind.as_str())
    }

    /// Returns whether two findings name the same harm. A path shifts when a rule moves.
    #[must_use]
    pub fn is_same_harm(&self, other: &Self) -> bool {
        self.object == other.object && self.kind == other.kind && self.message == other.message
    }
}

/// Returns a fault for each harm that the reason of a change does not accept.
#[must_use]
pub fn refuse_harms(findings: &[ObjectFinding], why: &str) -> Vec<ObjectFault> {
    let refused = findings.iter().filter(|found| found.is_harm() && !is_accepted(why, &found.kind));
    let to_fault = |found: &ObjectFinding| {
        // Clients read the name of the finding from the beginning of the message.
        let message = format!("{}: {}", found.kind, found.message);
        let fault = Fault::new(Code::HarmNotAccepted, found.path.as_str(), message);
        ObjectFault { object: found.object.clone(), fault }
    };
    refused.map(to_fault).collect()
}

/// Returns a fault for each file that could hold an object, but lies where nothing reads it.
#[must_use]
pub fn refuse_unread_files(remarks: &[Fault], why: &str) -> Faults {
    if is_accepted(why, FILE_UNREAD) {
        return Faults::new();
    }

    let is_lost_object = |remark: &&Fault| {
        let file = remark.file.as_deref().unwrap_or_default().to_lowercase();
        remark.code == Code::FileUnread && OBJECT_ENDINGS.iter().any(|end| file.ends_with(end))
    };
    let to_fault = |remark: &Fault| Fault {
        message: format!("{}. To keep it there: --accept {FILE_UNREAD} --why TEXT", remark.message),
        ..remark.clone()
    };
    remarks.iter().filter(is_lost_object).map(to_fault).collect()
}
