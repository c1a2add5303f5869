//! Cluster-wide settings, and two groups of them that mean something else: drafts of rule sets and
//! the settings of flag files.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use crate::flags::FLAG_FILE_PREFIX;
use crate::kinds::{CompiledInto, FileFormat, FileSpelling, Kind, OwnershipPlace, Properties};

/// Prefix of the names of drafts.
pub const DRAFT_PREFIX: &str = "draft.";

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

/// An unpublished version of a rule set. It may have faults until it is published.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct DraftValue(pub Json);

impl Kind for DraftValue {
    const PROPERTIES: Properties = Properties {
        file: SETTING_FILE,
        ownership: OwnershipPlace::FreeKeys,
        example: ("draft.fraud", r#"{"rule_set":"fraud"}"#),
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
