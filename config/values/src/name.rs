//! The syntax of names, which objects, rules and settings share.

use crate::{Code, Fault};

/// Maximum length of a flag key in bytes. Flag keys come from flagd files, where any text is
/// allowed.
pub const FLAG_KEY_BYTES_MAX: usize = 256;

/// Returns whether a text matches `[a-z0-9][a-z0-9._-]{0,63}`.
#[must_use]
pub fn is_plain_name(text: &str) -> bool {
    let bytes = text.as_bytes();
    (1..=64).contains(&bytes.len())
        && (bytes[0].is_ascii_lowercase() || bytes[0].is_ascii_digit())
        && bytes.iter().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b"._-".contains(b))
}

/// Returns whether a text can name a flag or a segment: 1 to 256 bytes without control characters.
pub fn is_flag_key(text: &str) -> bool {
    (1..=FLAG_KEY_BYTES_MAX).contains(&text.len()) && !text.chars().any(char::is_control)
}

/// Creates the fault for a text that cannot name an object of a kind.
pub fn invalid_name(kind: &str, text: &str) -> Fault {
    let message = format!("{text:?} is no name for a {kind}. {}", Code::InvalidName.advice());
    Fault::new(Code::InvalidName, "name", message)
}
