//! The file in which a folder has its name.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use verdict_config::catalogue::{FOLDER_FILE, decode_utf8, read_yaml};
use verdict_config::name::is_plain_name;
use verdict_config::{Code, Fault, Faults};

/// The content of [`FOLDER_FILE`].
#[derive(Debug, Default)]
pub struct FolderSettings {
    /// The name under which a cluster stores the folder's base.
    pub name: Option<String>,
    /// Whether the file says `merge: false`. Exports have written that line, so it is no error.
    pub asks_to_overwrite: bool,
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
            let message = "the only field is `name`, with up to 64 of a-z, 0-9, `.`, `_` and `-`";
            let line = text.lines().position(|line| line.starts_with(field)).unwrap_or(0);
            vec![Fault::new(Code::InvalidValue, field, message).at(FOLDER_FILE, line as u32 + 1, 1)]
        };
        for (field, value) in json.as_object().ok_or_else(|| invalid(""))? {
            match (field.as_str(), value) {
                ("name", Json::String(name)) if is_plain_name(name) => {
                    settings.name = Some(name.clone());
                }
                ("merge", Json::Bool(merge)) => settings.asks_to_overwrite = !merge,
                _ => return Err(invalid(field)),
            }
        }
        Ok(settings)
    }

    /// Returns the text of a new file.
    pub(crate) fn text(name: &str) -> String {
        format!(
            "# The cluster remembers under this name what the folder last applied.\n\
             name: {name:?}\n"
        )
    }
}
