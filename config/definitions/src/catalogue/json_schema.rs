//! JSON Schemas for editors of catalogue files.

use std::collections::BTreeMap;

use schemars::schema_for;
use serde_json::Value as Json;

use crate::ObjectKind;
use crate::kinds::{FileFormat, OwnershipFile};
use crate::model::ModelManifest;

/// Returns the schemas by file name. `verdict dev` writes them to the catalogue's `schemas` folder.
/// Editors find them by the `yaml-language-server` line at the start of each file.
#[must_use]
pub fn editor_schemas() -> BTreeMap<String, Json> {
    let schema = |kind: ObjectKind| match kind.object_type().properties().file?.format {
        FileFormat::Yaml => Some(kind.object_type().schema()),
        // The file that people edit in a model's folder is its manifest.
        FileFormat::ModelFolder => Some(schema_for!(ModelManifest).to_value()),
        _ => None,
    };
    let kinds = ObjectKind::ALL.into_iter();
    let ownership = ("ownership.schema.json".to_owned(), schema_for!(OwnershipFile).to_value());
    let of_kinds = kinds.filter_map(|kind| Some((format!("{kind}.schema.json"), schema(kind)?)));
    of_kinds.chain([ownership]).collect()
}
