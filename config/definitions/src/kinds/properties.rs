//! Facts about a kind that are plain data.

use super::{ObjectKind, OwnershipPlace};
use crate::settings::Role;

/// Facts about a kind. A row states the ones that differ from [`Properties::PLAIN`].
///
/// `title`, `tab` and `first_text` describe a whole kind. A group of names need not state
/// them: nobody reads them there.
#[derive(Debug, Clone, Copy)]
pub struct Properties {
    /// The heading above a list of the objects.
    pub title: &'static str,
    /// The position among the tabs of the console's page of rules, if the kind has a tab.
    pub tab: Option<u8>,
    /// The text with which a new object begins in the console, if the console's editor opens the
    /// kind. It is YAML if the files are, and JSON otherwise. `$NAME` stands for the object's name,
    /// and `$FLOW` for a flow.
    pub first_text: Option<&'static str>,
    /// The weakest role that may change the objects.
    pub role: Role,
    /// The flow that an object belongs to, for keys that are limited to flows.
    pub flow: FlowScope,
    /// Whether `regions` in a value limits the object to regions, for keys that are limited to
    /// them.
    pub has_regions: bool,
    /// What a change of an object makes the nodes compile.
    pub compiled_into: CompiledInto,
    /// The kinds that a value can refer to.
    pub refers_to: &'static [ObjectKind],
    /// What references call a part of the value.
    pub part_name: &'static str,
    /// The place in a sequence of change sets: an object comes after those that it refers to.
    pub creation_order: u8,
    /// The files in a catalogue folder, if there are any.
    pub file: Option<FileSpelling>,
    /// Whether any text is a name, as in flagd, or only a plain name.
    pub has_free_names: bool,
    /// Whether texts in a value are compared with other texts, so that an invisible character is a
    /// mistake.
    pub has_compared_texts: bool,
    /// Whether the numbers in a value must keep all their digits.
    pub has_exact_numbers: bool,
    /// The operation that changes the object, in a sentence, if people cannot change it directly.
    pub changed_only_by: Option<&'static str>,
    /// Whether a rollback restores the objects.
    pub restoration: Restoration,
    /// Where a value says who answers for the object.
    pub ownership: OwnershipPlace,
    /// The name and the value of an example. Tests take one through every layer.
    pub example: (&'static str, &'static str),
}

impl Properties {
    /// Facts about a kind that editors change, that no file holds and that nothing is compiled
    /// from.
    pub const PLAIN: Self = Self {
        title: "",
        tab: None,
        first_text: None,
        role: Role::Editor,
        flow: FlowScope::None,
        has_regions: false,
        compiled_into: CompiledInto::Nothing,
        refers_to: &[],
        part_name: "part",
        creation_order: 0,
        file: None,
        has_free_names: false,
        has_compared_texts: false,
        has_exact_numbers: false,
        changed_only_by: None,
        restoration: Restoration::Always,
        ownership: OwnershipPlace::Keys,
        example: ("example", "{}"),
    };

    /// Facts about an object of the kind `member`: operators change it, or the cluster does.
    pub const MEMBER: Self =
        Self { role: Role::Operator, ownership: OwnershipPlace::Nowhere, ..Self::PLAIN };

    /// Returns whether people write the objects as YAML.
    #[must_use]
    pub const fn is_yaml(&self) -> bool {
        matches!(self.file, Some(FileSpelling { format: FileFormat::Yaml, .. }))
    }
}

/// The flow that an object belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlowScope {
    /// The object belongs to no flow. It is outside every scope that names flows.
    None,
    /// The object is the flow of its name.
    Name,
    /// The key `flow` of the value names the flow.
    Key,
}

/// What nodes compile from an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompiledInto {
    /// Nothing.
    Nothing,
    /// The flag set. Flows depend only on the existence of flags.
    Flags,
    /// Flows, without any effect on the tests of rules and flows.
    UntestedFlows,
    /// Flows.
    Flows,
}

impl CompiledInto {
    /// Returns whether flows are compiled from the object.
    #[must_use]
    pub const fn is_flows(self) -> bool {
        matches!(self, Self::UntestedFlows | Self::Flows)
    }
}

/// Whether a rollback restores an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restoration {
    /// Every rollback does.
    Always,
    /// Only a rollback that names the object.
    ByName,
    /// No rollback does, for the given reason.
    Never(&'static str),
}

/// The files of a kind in a catalogue folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileSpelling {
    /// The sub-folder.
    pub folder: &'static str,
    /// The format.
    pub format: FileFormat,
}

/// The format of catalogue files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileFormat {
    /// One YAML file for each object. Editors get a JSON Schema.
    Yaml,
    /// One JSON file for each object.
    Json,
    /// One CSV file for each list.
    ListCsv,
    /// One CSV file for each table.
    TableCsv,
    /// flagd files, each with several flags.
    Flagd,
    /// One folder for each model.
    ModelFolder,
}

impl FileFormat {
    /// Returns the endings of file names. The first one is written.
    #[must_use]
    pub const fn endings(self) -> &'static [&'static str] {
        match self {
            Self::Yaml => &[".yaml", ".yml"],
            Self::Json => &[".json"],
            Self::ListCsv | Self::TableCsv => &[".csv"],
            Self::Flagd => &[".flagd.json"],
            Self::ModelFolder => &["/FILE"],
        }
    }

    /// Returns whether the ownership of an object needs a file of its own, `NAME.yaml` beside the
    /// object's file, because that has no room for it.
    #[must_use]
    pub const fn has_ownership_file(self) -> bool {
        matches!(self, Self::ListCsv | Self::TableCsv | Self::ModelFolder)
    }
}

/// The names of the objects that a row describes, within a kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NamePattern {
    /// One name.
    Exact(&'static str),
    /// This beginning and at least one more character.
    Prefix(&'static str),
    /// This beginning and a number without leading zeros.
    Numbered(&'static str),
}

impl NamePattern {
    /// Returns whether a name fits.
    #[must_use]
    pub fn matches(self, name: &str) -> bool {
        match self {
            Self::Exact(exact) => name == exact,
            Self::Prefix(prefix) => name.len() > prefix.len() && name.starts_with(prefix),
            Self::Numbered(prefix) => number_after(prefix, name).is_some(),
        }
    }
}

/// Returns the number after a prefix: 4 for `node-4`, nothing for `node-04`.
pub fn number_after(prefix: &str, name: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?;
    let plain = digits.bytes().all(|byte| byte.is_ascii_digit()) && !digits.starts_with('0');
    digits.parse().ok().filter(|_| plain)
}
