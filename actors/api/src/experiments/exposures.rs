//! Exposure records of flags, and the export of an experiment's exposures and outcomes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
pub use verdict_experiments::export::{ExportedEvent, ExportedKind, ExposureRecord};

use crate::{Area, Role, Route, Typed, UnreadableRecord};

/// The most lines that a client may request for a page of [`EXPORT_EXPERIMENT`].
pub const EXPORT_LINES_MAX: u64 = 5_000;

/// The record of [`GET_EXPOSURE`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExposureParameters {
    /// The record's id, from the header `X-Verdict-Exposure-Id`.
    #[schemars(length(min = 1, max = 64))]
    pub key: String,
}

/// Filters of [`SEARCH_EXPOSURES`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExposureFilter {
    /// Only this flag.
    pub flag: Option<String>,
    /// Only this experiment.
    pub experiment: Option<String>,
    /// Only requests that arrived then or later.
    pub since: Option<TimestampMs>,
    /// Only requests that arrived before then.
    pub until: Option<TimestampMs>,
    /// `next` of the previous page.
    pub cursor: Option<String>,
    /// Maximum number of records of the page; 50 if absent.
    #[schemars(range(min = 1, max = 1000))]
    pub limit: Option<u64>,
}

/// A page of exposure records, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExposurePage {
    /// The records. A page can have fewer than the limit although another page follows.
    pub exposures: Vec<ExposureRecord>,
    /// The records of this page that the node cannot read.
    pub unreadable: Vec<UnreadableRecord>,
    /// Cursor of the next page; `null` on the last page.
    pub next: Option<String>,
}

/// The parameters of [`EXPORT_EXPERIMENT`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExportParameters {
    /// Key of the experiment.
    #[schemars(length(min = 1, max = 256))]
    pub key: String,
    /// Only lines that were recorded then or later. Send `until` of the previous export.
    #[serde(default)]
    pub since: Option<TimestampMs>,
    /// Only lines that were recorded before then; now if absent or later.
    #[serde(default)]
    pub until: Option<TimestampMs>,
    /// `next` of the previous page. It includes `since` and `until`.
    #[serde(default)]
    pub cursor: Option<String>,
    /// The page ends with the record that completes this many lines; 1,000 if absent.
    #[serde(default)]
    #[schemars(range(min = 1, max = EXPORT_LINES_MAX))]
    pub limit: Option<u64>,
}

/// A page of exposures and outcomes. Pages go from node to node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExportPage {
    /// The lines. A page can be empty although another page follows.
    pub lines: Vec<ExportedEvent>,
    /// The parts of this page that are missing.
    pub gaps: Vec<ExportGap>,
    /// The end of the export, exclusive. The next export begins there.
    pub until: TimestampMs,
    /// Cursor of the next page; `null` on the last page.
    pub next: Option<String>,
}

/// Records of a node that an export lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExportGap {
    /// The node.
    pub node_id: u64,
    /// The cause.
    pub reason: GapReason,
    /// A description for people.
    pub detail: String,
}

/// The cause of a gap in an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GapReason {
    /// The node did not respond, or failed. A later export of the same period can have its records.
    Unavailable,
    /// The node left the cluster with its journal.
    Removed,
    /// Retention has dropped records.
    Retention,
    /// Records are corrupted.
    Corrupted,
}

/// Search of exposure records.
pub const SEARCH_EXPOSURES: Typed<ExposureFilter, (), ExposurePage> = Route::get(
    "/v1/exposures",
    "search_exposures",
    "Returns the flag evaluations that this node recorded as exposures, newest first.",
)
.area(Area::Deciding)
.whole_scope(Role::Viewer)
.parameters()
.returns("A page.");

/// One exposure record.
pub const GET_EXPOSURE: Typed<ExposureParameters, (), ExposureRecord> =
    Route::get("/v1/exposures/{key}", "get_exposure", "Returns an exposure record of any node.")
        .area(Area::Deciding)
        .whole_scope(Role::Viewer)
        .parameters()
        .returns("The record.")
        .refuses(&[404]);

/// Export of an experiment.
pub const EXPORT_EXPERIMENT: Typed<ExportParameters, (), ExportPage> = Route::get(
    "/v1/experiments/{key}/export",
    "export_experiment",
    "Returns the exposures and outcomes of an experiment from the journals of all nodes.",
)
.area(Area::Deciding)
.whole_scope(Role::Viewer)
.parameters()
.returns("A page.")
.refuses(&[404]);
