//! Objects of the catalogue and their versions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::kinds::Ownership;
use verdict_config::{ObjectId, ObjectKind};

use crate::{Area, Role, Route, Typed};

/// An object by kind and name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ObjectReference {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    #[schemars(length(min = 1, max = 256))]
    pub name: String,
}

impl From<&ObjectId> for ObjectReference {
    fn from(id: &ObjectId) -> Self {
        Self { kind: id.kind, name: id.name.as_str().to_owned() }
    }
}

/// Objects of one kind.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectList {
    /// The objects, sorted by name.
    pub objects: Vec<Object>,
}

/// An object of the catalogue.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Object {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: String,
    /// Revision of its last change.
    pub revision: u64,
    /// SHA-256 of the value in hexadecimal digits.
    pub hash: String,
    /// The value; `null` if it was not requested.
    pub body: Json,
    /// Who answers for the object, if that is known; only without the value, which holds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ownership: Option<Ownership>,
}

/// A version of an object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectVersion {
    /// The revision that created this version.
    pub revision: u64,
    /// SHA-256 of the value in hexadecimal digits.
    pub hash: String,
    /// Length of the value in bytes.
    pub bytes: u64,
    /// The value; `null` if it is no longer retained.
    pub body: Json,
}

/// The differences between two revisions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RevisionDifferences {
    /// The older revision.
    pub from: u64,
    /// The newer revision.
    pub to: u64,
    /// The objects that differ, by kind and name; at most 1,000.
    pub differences: Vec<RevisionDifference>,
    /// Number of further objects that differ.
    pub left_out: u64,
}

/// An object that differs between two revisions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RevisionDifference {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: String,
    /// The object in the older revision; `null` if it did not exist.
    pub before: Option<ObjectAtRevision>,
    /// The object in the newer revision; `null` if it does not exist.
    pub after: Option<ObjectAtRevision>,
}

/// The value that an object has in a revision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectAtRevision {
    /// Revision of the object's last change.
    pub revision: u64,
    /// The value.
    pub body: Json,
}

/// Options of [`LIST_OBJECTS`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectListParameters {
    /// The kind.
    pub kind: ObjectKind,
    /// The revision to read; the current one if absent.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub revision: Option<u64>,
    /// Whether to return the values; true if absent. Otherwise `body` is `null`.
    pub bodies: Option<bool>,
    /// Whether the request belongs to an export of the catalogue, which the audit then records.
    pub export: Option<bool>,
}

/// The object of [`GET_OBJECT`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectParameters {
    /// The kind.
    pub kind: ObjectKind,
    /// The name.
    #[schemars(length(min = 1, max = 256))]
    pub name: String,
    /// The revision to read; the current one if absent.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub revision: Option<u64>,
    /// Whether a list comes without the additions and removals of people; false if absent.
    pub own: Option<bool>,
}

/// The revisions of [`DIFFERENCES`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DifferenceParameters {
    /// The older revision.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub from: u64,
    /// The newer revision; the current one if absent.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub to: Option<u64>,
}

/// List of objects.
pub const LIST_OBJECTS: Typed<ObjectListParameters, (), ObjectList> =
    Route::get("/v1/objects/{kind}", "list_objects", "Lists the objects of a kind.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .counted_as("/v1/objects")
        .parameters()
        .returns("The objects, by name.");

/// An object.
pub const GET_OBJECT: Typed<ObjectParameters, (), Object> =
    Route::get("/v1/objects/{kind}/{name}", "get_object", "Returns one object.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .counted_as("/v1/objects")
        .parameters()
        .returns("The object.")
        .refuses(&[404]);

/// Differences between revisions.
pub const DIFFERENCES: Typed<DifferenceParameters, (), RevisionDifferences> =
    Route::get("/v1/admin/diff", "diff", "Lists the objects that differ between two revisions.")
        .role(Role::Viewer)
        .counted_as("/v1/admin")
        .parameters()
        .returns("The differences.")
        .refuses(&[404]);
