//! Cluster-wide settings, and the settings of flag files.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use crate::flags::FLAG_FILE_PREFIX;
use crate::kinds::{CompiledInto, FileFormat, FileSpelling, Kind, OwnershipPlace, Properties};

const SETTING_FILE: Option<FileSpelling> =
    Some(FileSpelling { folder: "settings", format: FileFormat::Json });

/// A setting: any JSON value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct SettingValue(pub Json);

impl Kind for SettingValue {
    const PROPERTIES: Properties = Properties {
        title: "Settings",
        file: SETTING_FILE,
        ownership: OwnershipPlace::FreeKeys,
        example: ("limit", "7"),
        ..Properties::PLAIN
    };
}

/// The parts of a flagd file beside its flags: their order, shared evaluators and metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct FlagFileValue(pub Json);

impl Kind for FlagFileValue {
    const PROPERTIES: Properties = Properties {
        compiled_into: CompiledInto::Flags,
        file: Some(FileSpelling { folder: "flags", format: FileFormat::Flagd }),
        ownership: OwnershipPlace::FileMetadata,
        example: ("flag-file.pay", r#"{"form":"object","document":{"flags":[]}}"#),
        ..Properties::PLAIN
    };
}
