//! The rows that people have added to a list, with their periods.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use crate::{Area, Role, Route, Typed};

/// Filters of [`LIST_ROWS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListRowFilter {
    /// The name of the list.
    #[schemars(length(min = 1, max = 256))]
    pub name: String,
    /// Only rows with this value, as the list has it.
    pub value: Option<String>,
    /// Whether to include the rows that have expired or were removed; false if absent.
    pub ended: Option<bool>,
    /// Maximum number of rows of the page; 100 if absent.
    #[schemars(range(min = 1, max = 10_000))]
    pub limit: Option<u64>,
    /// `next` of the previous page.
    pub cursor: Option<String>,
}

/// A page of a list's rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListRowPage {
    /// The rows, newest first.
    pub rows: Vec<ListRow>,
    /// Cursor of the next page; `null` on the last one.
    pub next: Option<String>,
    /// Number of the list's rows that count against its limit.
    pub open: u64,
}

/// A person's entry of a list, or a person's removal of the list's own entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListRow {
    /// The number by which `remove_rows` of a patch names the row.
    pub id: u64,
    /// The value.
    pub value: String,
    /// Whether the row hides the list's own entries with this value.
    pub hides: bool,
    /// Time from which the row has no effect; `null` if it does not expire.
    pub expires: Option<TimestampMs>,
    /// The comment of the entry.
    pub comment: Option<String>,
    /// The further columns of the entry.
    pub qualifiers: BTreeMap<String, String>,
    /// The change that added the row.
    pub added: RowChange,
    /// The change that removed or renewed the row.
    pub removed: Option<RowChange>,
}

/// The change that added or removed a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RowChange {
    /// The revision created by the change.
    pub revision: u64,
    /// Time of the change.
    pub at: TimestampMs,
    /// Name of the key or person.
    pub author: String,
    /// Reason for the change, up to 200 characters.
    pub why: String,
}

/// Rows of a list.
pub const LIST_ROWS: Typed<ListRowFilter, (), ListRowPage> = Route::get(
    "/v1/lists/{name}/rows",
    "list_rows",
    "Lists what people have added to a list and removed from it, in pages, newest first.",
)
.area(Area::Changing)
.role(Role::Viewer)
.counted_as("/v1/objects")
.parameters()
.returns("A page.")
.refuses(&[404]);
