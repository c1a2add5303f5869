//! The bases of `verdict apply --merge`: what each catalogue folder last applied.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::{Area, Role, Route, Typed};

/// The beginning of the names of folders that have none of their own.
pub const UNNAMED_FOLDER: &str = "unnamed-";

/// The content of a folder when it was applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FolderBase {
    /// The hashes of each object's parts, by `KIND/NAME`. Only the command line interprets them.
    pub objects: Map<String, Json>,
    /// The revision of the newest export that the folder contained; 0 if there was none.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub export_revision: u64,
    /// The draft that has the folder's changes. The base counts once that draft is published.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub draft: Option<String>,
}

/// A folder that was applied.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct AppliedFolder {
    /// Name of the folder.
    pub name: String,
    /// The revision at which the base was stored, or at which its draft was published.
    pub revision: u64,
    /// The content.
    pub base: FolderBase,
}

/// The folders that the cluster remembers.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FolderList {
    /// The folders, newest first.
    pub folders: Vec<AppliedFolder>,
}

/// The folder of [`SAVE_FOLDER`].
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FolderParameters {
    /// Name of the folder.
    pub key: String,
}

/// The confirmation of a stored base.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SavedFolder {
    /// The current revision. Storing a base makes no new one.
    pub revision: u64,
}

/// The bases of all folders.
pub const LIST_FOLDERS: Typed<(), (), FolderList> =
    Route::get("/v1/folders", "list_folders", "Lists what each catalogue folder last applied.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .returns("The folders.");

/// The new base of a folder.
pub const SAVE_FOLDER: Typed<FolderParameters, FolderBase, SavedFolder> =
    Route::post("/v1/folders/{key}", "save_folder", "Stores what a catalogue folder has applied.")
        .describe("`verdict apply` calls it. It changes no object.")
        .area(Area::Changing)
        .role(Role::Editor)
        .counted_as("/v1/folders")
        .parameters()
        .body()
        .returns("The base is stored.")
        .refuses(&[404, 409, 422]);
