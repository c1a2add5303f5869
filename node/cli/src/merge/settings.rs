//! The file in which a folder has its name, its version, and the findings that it accepts.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use verdict_compiler::acceptance::HARMS;
use verdict_config::accepted::add_to_reason;
use verdict_config::catalogue::{FOLDER_FILE, decode_utf8, read_yaml};
use verdict_config::name::is_plain_name;
use verdict_config::{Code, Fault, Faults};

/// The first cluster version with today's defaults.
pub(crate) const DEFAULTS_VERSION: u64 = 14;

/// The content of [`FOLDER_FILE`].
#[derive(Debug, Default)]
pub struct FolderSettings {
    /// The name under which a cluster stores the folder's base.
    pub name: Option<String>,
    /// Whether the file says `merge: false`. Exports have written that line, so it is no error.
    pub asks_to_overwrite: bool,
    /// Whether the folder was written or reviewed for today's defaults.
    pub is_current: bool,
    /// The findings that every change from the folder accepts, each with its reason.
    accepted: BTreeMap<String, String>,
}

impl FolderSettings {
    /// Reads the settings from the files of a folder, which need not have any.
    ///
    /// # Errors
    /// The file is no YAML, or has a wrong field.
    pub fn read(files: &BTreeMap<String, Vec<u8>>) -> Result<Self, Faults> {
        let mut settings = Self::default();
        let Some(bytes) = files.get(FOLDER_FILE) else { return Ok(settings) };
        let text = decode_utf8(bytes).map_err(|fault| vec![fault.at(FOLDER_FILE, 1, 1)])?;
        let json = read_yaml(FOLDER_FILE, text)?.json;

        let invalid = |field: &str| {
            let message = "the fields are `name`, with up to 64 of a-z, 0-9, `.`, `_` and `-`, \
                           `version`, a number, and `accept`, with a reason for each finding: \
                           `accept: { unused: TEXT }`";
            let line = text.lines().position(|line| line.starts_with(field)).unwrap_or(0);
            vec![Fault::new(Code::InvalidValue, field, message).at(FOLDER_FILE, line as u32 + 1, 1)]
        };
        for (field, value) in json.as_object().ok_or_else(|| invalid(""))? {
            match (field.as_str(), value) {
                ("name", Json::String(name)) if is_plain_name(name) => {
                    settings.name = Some(name.clone());
                }
                ("version", Json::Number(version)) => {
                    settings.is_current = version.as_u64() >= Some(DEFAULTS_VERSION);
                }
                ("merge", Json::Bool(merge)) => settings.asks_to_overwrite = !merge,
                ("accept", Json::Object(reasons)) => {
                    for (finding, why) in reasons {
                        let why = why.as_str().map(str::trim).unwrap_or_default();
                        if why.is_empty() || !HARMS.contains(&finding.as_str()) {
                            return Err(invalid(field));
                        }
                        settings.accepted.insert(finding.clone(), why.to_owned());
                    }
                }
                _ => return Err(invalid(field)),
            }
        }
        Ok(settings)
    }

    /// Returns the reason of a change from the folder, with the findings that the folder accepts.
    #[must_use]
    pub fn add_accepted(&self, why: &str) -> String {
        let mut reason = why.to_owned();
        for (finding, text) in &self.accepted {
            reason = add_to_reason(&format!("{reason}; {text}"), &[finding]);
        }
        reason
    }

    /// Returns the lines of a new file that name the folder.
    pub(crate) fn text(name: &str) -> String {
        format!(
            "# The cluster remembers under this name what the folder last applied.\n\
             name: {name:?}\n"
        )
    }

    /// Returns the lines of a new file that say for which defaults the folder is written.
    pub(crate) fn version_text() -> String {
        format!(
            "# `verdict check` lists what has changed since this cluster version.\n\
             version: {DEFAULTS_VERSION}\n"
        )
    }
}
