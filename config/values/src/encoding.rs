//! Encodings of texts: UTF-8 in catalogue files, and percent signs in addresses.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{Code, Fault};

/// Percent-encodes everything but the unreserved characters of RFC 3986.
#[must_use]
pub fn percent_encode(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Returns the text of a file, without its byte-order mark.
///
/// # Errors
/// The text has another encoding. The fault has the position of the first byte that is not UTF-8.
pub fn decode_utf8(bytes: &[u8]) -> Result<&str, Fault> {
    let refused = |message: String, position: (u32, u32)| {
        let mut fault = Fault::new(Code::InvalidSyntax, "", message);
        (fault.line, fault.column) = (Some(position.0), Some(position.1));
        fault
    };
    let has_mark = bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff");
    if has_mark || bytes.iter().take(4).filter(|byte| **byte == 0).count() > 1 {
        let message = "the file is text in UTF-16 or UTF-32: save it in UTF-8".to_owned();
        return Err(refused(message, (1, 1)));
    }
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    std::str::from_utf8(bytes).map_err(|error| {
        let before = &bytes[..error.valid_up_to()];
        let byte = bytes.get(before.len()).copied().unwrap_or_default();
        let message = format!("the byte {byte:#04x} is not UTF-8: save the file in UTF-8");
        refused(message, position_after(before))
    })
}

/// Returns the line and column after the given UTF-8 bytes.
fn position_after(before: &[u8]) -> (u32, u32) {
    let lines = before.iter().filter(|byte| **byte == b'\n').count();
    let last = before.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    let characters = last.iter().filter(|byte| **byte & 0xc0 != 0x80).count();
    let narrow = |count: usize| u32::try_from(count + 1).unwrap_or(u32::MAX);
    (narrow(lines), narrow(characters))
}
