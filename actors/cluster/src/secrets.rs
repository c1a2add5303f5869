//! Secrets of the settings, which stand there or in a file.

use std::io::Read;

use verdict_config::error_messages::plain_io_error;
use verdict_config::{Code, Fault};

/// The shortest secret. Any caller of a port can try to guess it.
const CHARS_MIN: usize = 32;
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Returns the secret of a setting, from its file if it has the form `file:PATH`. It blocks.
///
/// # Errors
/// The file cannot be read, or the secret is too short.
pub fn read_secret(setting: &str, value: &str) -> Result<String, Fault> {
    let invalid = |message: String| {
        let message = format!("{message}: make one with `openssl rand -hex 32`");
        Fault::new(Code::SettingsInvalid, setting, message)
    };
    let secret = read_text(setting, value)?;
    if secret.len() < CHARS_MIN {
        return Err(invalid(format!("a secret has at least {CHARS_MIN} characters")));
    }
    Ok(secret)
}

/// Returns the text of a setting, from its file if it has the form `file:PATH`. It blocks.
pub(crate) fn read_text(setting: &str, value: &str) -> Result<String, Fault> {
    let Some(path) = value.strip_prefix("file:") else { return Ok(value.trim().to_owned()) };
    let file = std::fs::File::open(path);
    let text = file.and_then(|file| std::io::read_to_string(file.take(FILE_BYTES_MAX)));
    let text = text.map_err(|error| {
        let message = format!("{path} cannot be read as UTF-8 text: {}", plain_io_error(&error));
        Fault::new(Code::SettingsInvalid, setting, message)
    })?;
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}
