//! The audit: changes and accesses in a chain of hashes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::{Area, Role, Route, Typed};

/// Filters of [`AUDIT`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditFilter {
    /// Whether to leave out the changes. A page may then be empty and still have `next`.
    pub accesses: Option<bool>,
    /// Maximum number of entries of the page; 100 if absent.
    #[schemars(range(min = 1, max = 1000))]
    pub limit: Option<u64>,
    /// `next` of the previous page.
    pub cursor: Option<String>,
    /// Whether changes have the values that the history retains; true if absent.
    pub bodies: Option<bool>,
}

/// A page of the audit, newest first.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuditPage {
    /// Entries as in the history, with `position`, `part`, `previous` and `hash`. An access has the
    /// `kind` `access`, its subject as `name`, and the `op` `sensitive_read`, `export`, `backup`,
    /// `erasure` or `loss_accepted`.
    pub entries: Vec<Json>,
    /// Cursor of the next page; `null` on the last page.
    pub next: Option<String>,
}

/// The page of [`CHECK_AUDIT`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditCheckParameters {
    /// `next` of the previous page.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub before: Option<u64>,
}

/// The result of checking a part of the audit on every member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditCheck {
    /// The position of the oldest entry that has not expired.
    pub first: u64,
    /// The position after the newest entry.
    pub end: u64,
    /// The hash of the newest entry on the responding node.
    pub head: String,
    /// The members.
    pub members: Vec<MemberAudit>,
    /// Value of `before` for the next page; `null` on the last page.
    pub next: Option<u64>,
}

/// The audit of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberAudit {
    /// Id of the node.
    pub node_id: u64,
    /// Its hash of the entry before `end`; `null` if it has not come so far.
    pub head: Option<String>,
    /// The first fault of each file.
    pub faults: Vec<AuditFault>,
    /// The reason why the member did not check its files; `null` if it did.
    pub not_checked: Option<String>,
}

/// A missing or corrupted entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditFault {
    /// The file, below the member's state folder.
    pub file: String,
    /// The position of the entry.
    pub position: u64,
    /// Description of the fault.
    pub problem: String,
}

/// The entries of the audit.
pub const AUDIT: Typed<AuditFilter, (), AuditPage> =
    Route::get("/v1/audit", "audit", "Lists changes and accesses with their chain, newest first.")
        .area(Area::Changing)
        .whole_scope(Role::Viewer)
        .counted_as("/v1/admin")
        .parameters()
        .returns("A page.")
        .refuses(&[404]);

/// The check of the audit.
pub const CHECK_AUDIT: Typed<AuditCheckParameters, (), AuditCheck> =
    Route::get("/v1/admin/audit", "check_audit", "Checks the audit's files on every member.")
        .whole_scope(Role::Viewer)
        .counted_as("/v1/admin")
        .parameters()
        .returns("The result for a page of files, newest first.")
        .refuses(&[404]);
