//! The routes of editors: the files of objects, the check of a draft, and trials.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_decisions::Explanation;

use crate::{
    Area, Deadline, EvaluatedFlag, ObjectChange, ObjectParameters, ObjectReference, Role, Route,
    Typed,
};

/// An object as the text of its file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectFile {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: String,
    /// The path in a catalogue folder.
    pub path: String,
    /// The last revision that changed the object or its text.
    pub revision: u64,
    /// The text. YAML has its comments and layout, as far as they are stored.
    pub text: String,
    /// SHA-256 of each text that was stored for the object, newest first.
    pub stored: Vec<String>,
}

/// The objects with a stored text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectFiles {
    /// The files, by kind and name.
    pub files: Vec<ObjectFile>,
}

/// An object of a draft. Without `text` and `body`, the draft deletes it.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DraftObject {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    #[schemars(length(min = 1, max = 256))]
    pub name: String,
    /// The text of its file: YAML, or CSV for a list or a table.
    #[serde(default)]
    pub text: Option<String>,
    /// Its value, in place of a text.
    #[serde(default)]
    #[schemars(with = "Option<Map<String, Json>>")]
    pub body: Option<Box<RawValue>>,
    /// The revision of the file or object on which the edit began; 0 for a new one.
    #[serde(default)]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub revision: Option<u64>,
}

/// Objects that change together.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DraftRequest {
    /// The objects.
    #[schemars(length(min = 1, max = 100))]
    pub objects: Vec<DraftObject>,
}

/// A fault or a finding, with its place.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DraftRemark {
    /// The object, which need not be in the draft.
    pub object: Option<ObjectReference>,
    /// The code of a fault, or the kind of a finding.
    pub code: String,
    /// The path in the object.
    pub path: String,
    /// The description. For an expression it begins with `column N:`, the place in it.
    pub message: String,
    /// The line in the draft's text, from 1.
    pub line: Option<u32>,
    /// The column in that line, from 1.
    pub column: Option<u32>,
}

/// The result of a draft's check.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct DraftCheck {
    /// The changes for `/v1/changes` or a backtest, with the texts; empty if the draft has faults.
    pub changes: Vec<ObjectChange>,
    /// What blocks the draft, also failed tests.
    pub faults: Vec<DraftRemark>,
    /// Suspicious places, first those in the draft; at most 200.
    pub findings: Vec<DraftRemark>,
    /// The names of the findings that refuse the changes, unless their request has them in `accept`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub harms: Vec<String>,
    /// The objects that somebody has changed since the edit began. They block the draft too.
    pub conflicts: Vec<ObjectReference>,
    /// The number of tests that ran.
    pub tests_run: u64,
    /// The rules that no test hits, as `RULE_SET/RULE`.
    pub untested: Vec<String>,
}

/// A request to a flow, with the values that a node would read for it.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlowTrialRequest {
    /// The flow.
    pub flow: String,
    /// The input, by field.
    pub input: Map<String, Json>,
    /// The unit, if no field supplies it.
    #[serde(default)]
    pub unit: Option<String>,
    /// The time of the decision; now if absent.
    #[serde(default)]
    pub as_of: Option<TimestampMs>,
    /// The values of windows by name; `null` is unknown. Any other window has counted nothing.
    #[serde(default)]
    pub windows: Map<String, Json>,
    /// A draft.
    #[serde(default)]
    #[schemars(length(max = 1000))]
    pub changes: Vec<ObjectChange>,
}

/// What a flow would decide.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FlowTrial {
    /// The outcome with its explanation.
    pub explanation: Explanation,
    /// The given windows that the flow does not read for this input.
    pub ignored_windows: Vec<String>,
}

/// A context for a flag.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlagTrialRequest {
    /// The flag's key.
    pub flag: String,
    /// The context, as in OFREP.
    #[serde(default)]
    pub context: Map<String, Json>,
    /// A draft.
    #[serde(default)]
    #[schemars(length(max = 1000))]
    pub changes: Vec<ObjectChange>,
}

/// The stored texts.
pub const LIST_FILES: Typed<(), (), ObjectFiles> =
    Route::get("/v1/files", "list_files", "Returns the YAML of every object with a stored text.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .returns("The files.");

/// The file of an object.
pub const GET_FILE: Typed<ObjectParameters, (), ObjectFile> =
    Route::get("/v1/files/{kind}/{name}", "get_file", "Returns an object as the text of its file.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .counted_as("/v1/files")
        .parameters()
        .returns("The file.")
        .refuses(&[404]);

/// The check of a draft.
pub const CHECK_DRAFT: Typed<(), DraftRequest, DraftCheck> =
    Route::post("/v1/checks", "check_draft", "Checks a draft, and returns its change set.")
        .describe("It changes nothing. The faults of the draft are part of the response.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .deadline(Deadline::Activation)
        .body()
        .returns("The result.")
        .refuses(&[422]);

/// The trial of a flow.
pub const TRY_FLOW: Typed<(), FlowTrialRequest, FlowTrial> =
    Route::post("/v1/trials/flow", "try_flow", "Explains what a flow or its draft would decide.")
        .describe(
            "It stores and counts nothing. As in a flow's tests, kill switches, experiments and \
             rollouts have no effect.",
        )
        .area(Area::Deciding)
        .role(Role::Viewer)
        .counted_as("/v1/trials")
        .body()
        .returns("The explanation.")
        .refuses(&[404, 422]);

/// The trial of a flag.
pub const TRY_FLAG: Typed<(), FlagTrialRequest, EvaluatedFlag> = Route::post(
    "/v1/trials/flag",
    "try_flag",
    "Evaluates a flag or its draft, and counts nothing.",
)
.area(Area::Flags)
.role(Role::Viewer)
.counted_as("/v1/trials")
.body()
.returns("The result, or the error of the evaluation.")
.refuses(&[422]);

/// Changes of lists, with the flows and rule sets that come with them.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListsTrialRequest {
    /// The changes.
    pub changes: Vec<ObjectChange>,
}

/// Lists as the cluster would store them.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ListsTrial {
    /// The value or the patch of each list, by its name.
    pub lists: Map<String, Json>,
}

/// The stored form of lists.
pub const TRY_LISTS: Typed<(), ListsTrialRequest, ListsTrial> = Route::post(
    "/v1/trials/lists",
    "try_lists",
    "Returns lists with their sensitive values hashed.",
)
.describe("It changes nothing. `verdict apply` compares a folder's lists in this form.")
.area(Area::Changing)
.role(Role::Editor)
.deadline(Deadline::Activation)
.counted_as("/v1/trials")
.body()
.returns("The lists.")
.refuses(&[422]);

/// A value that a person wants to add to a list.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EntryRequest {
    /// The list.
    pub list: String,
    /// The flow.
    pub flow: String,
    /// Its field.
    pub field: String,
    /// The value, or its alias.
    pub value: String,
}

/// The entry by which a list matches a value.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FoundEntry {
    /// The `value` for a patch. It is a hash if the field is sensitive, because no erasure reaches a list.
    pub value: String,
    /// Always `null`: the patch needs no `expected_revision`.
    pub expected_revision: Option<u64>,
    /// The list's entries with exactly this value or its hash.
    pub present: Vec<verdict_config::definition::ListEntry>,
}

/// The entry for a value.
pub const FIND_ENTRY: Typed<(), EntryRequest, FoundEntry> = Route::post(
    "/v1/trials/entry",
    "find_entry",
    "Returns the entry by which a list would match a value.",
)
.area(Area::Changing)
.role(Role::Editor)
.body()
.counted_as("/v1/trials")
.returns("The entry.")
.refuses(&[404]);
