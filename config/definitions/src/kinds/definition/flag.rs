//! Flags and segments, as rows of the table of kinds. The module [`crate::flags`] interprets them.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::flags::{validate_flag, validate_segment};
use crate::kinds::{
    CompiledInto, FileFormat, FileSpelling, Kind, OwnershipPlace, PartsOf, Properties, Reference,
    parse_stored,
};
use crate::{Faults, ObjectKind};

/// A flag in flagd's format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct FlagValue(pub Json);

impl Kind for FlagValue {
    const PROPERTIES: Properties = Properties {
        title: "Flags",
        has_regions: true,
        compiled_into: CompiledInto::Flags,
        refers_to: &[ObjectKind::Segment, ObjectKind::Flag, ObjectKind::Experiment],
        creation_order: 3,
        file: Some(FileSpelling { folder: "flags", format: FileFormat::Flagd }),
        has_free_names: true,
        has_compared_texts: true,
        ownership: OwnershipPlace::Metadata,
        example: (
            "checkout",
            r#"{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"off"}"#,
        ),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        validate_flag(name, &self.0)
    }

    fn references(&self, _: &PartsOf<'_>) -> Vec<Reference> {
        references_of_flag(&self.0["segments"], &self.0["prerequisites"], &self.0["experiment"])
    }

    fn references_in_text(text: &[u8], _: &PartsOf<'_>) -> Vec<Reference> {
        /// The keys with references. All others are skipped.
        #[derive(Deserialize)]
        struct References {
            #[serde(default)]
            segments: Json,
            #[serde(default)]
            prerequisites: Json,
            #[serde(default)]
            experiment: Json,
        }
        parse_stored::<References>(text).map_or_else(Vec::new, |flag| {
            references_of_flag(&flag.segments, &flag.prerequisites, &flag.experiment)
        })
    }
}

/// Returns the segments, prerequisites and experiment of a flag. `$ref` may also mean an evaluator
/// in the flag's own file, which the flag compiler resolves.
fn references_of_flag(segments: &Json, prerequisites: &Json, experiment: &Json) -> Vec<Reference> {
    let mut references = Vec::new();
    if let Some(key) = experiment.as_str() {
        references.push(Reference::new(&[ObjectKind::Experiment], key, "experiment"));
    }
    for group in ["any", "all", "none"] {
        let names = segments.get(group).and_then(Json::as_array);
        for (position, name) in names.into_iter().flatten().enumerate() {
            let path = format!("segments.{group}[{position}]");
            let segment =
                name.as_str().map(|name| Reference::new(&[ObjectKind::Segment], name, path));
            references.extend(segment);
        }
    }
    for (position, prerequisite) in prerequisites.as_array().into_iter().flatten().enumerate() {
        let flag = prerequisite.get("flag").and_then(Json::as_str);
        let path = format!("prerequisites[{position}].flag");
        references.extend(flag.map(|flag| Reference::new(&[ObjectKind::Flag], flag, path)));
    }
    references
}

/// A segment: a condition in flagd's form of JsonLogic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct SegmentValue(pub Json);

impl Kind for SegmentValue {
    const PROPERTIES: Properties = Properties {
        title: "Segments",
        first_text: Some(r#"{"==":[{"var":"group"},"beta"]}"#),
        compiled_into: CompiledInto::Flags,
        creation_order: 1,
        file: Some(FileSpelling { folder: "segments", format: FileFormat::Json }),
        has_free_names: true,
        has_compared_texts: true,
        // Each key of a condition is an operator.
        ownership: OwnershipPlace::Nowhere,
        example: ("beta", r#"{"==":[{"var":"group"},"beta"]}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        validate_segment(name, &self.0)
    }
}
