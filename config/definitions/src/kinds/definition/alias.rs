//! Aliases: names that point to models.

use serde::{Deserialize, Serialize};

use crate::kinds::{CompiledInto, FileFormat, FileSpelling, Kind, PartsOf, Properties, Reference};
use crate::settings::Role;
use crate::{Date, ObjectKind};

/// A name that points to a model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AliasDefinition {
    /// The model's name.
    pub model: String,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
}

impl Kind for AliasDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Aliases",
        first_text: Some("model: my-model\n"),
        role: Role::Releaser,
        compiled_into: CompiledInto::Flows,
        refers_to: &[ObjectKind::Model],
        creation_order: 2,
        file: Some(FileSpelling { folder: "aliases", format: FileFormat::Yaml }),
        example: ("champion", r#"{"model":"risk"}"#),
        ..Properties::PLAIN
    };

    fn references(&self, _: &PartsOf<'_>) -> Vec<Reference> {
        vec![Reference::new(&[ObjectKind::Model], &self.model, "model")]
    }
}
