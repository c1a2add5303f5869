//! Detection of files that are not CSV in UTF-8.
//!
//! Spreadsheet programs save "CSV" in many formats. A message that names the format and explains
//! how to save the file helps more than the first syntax error in it.

use super::CsvFault;

/// The byte-order mark of UTF-8.
pub(super) const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// First bytes of other formats. A longer signature precedes the shorter one that it begins with.
const FORMATS: &[(&[u8], &str)] = &[
    (b"\xff\xfe\0\0", "text in UTF-32"),
    (b"\0\0\xfe\xff", "text in UTF-32"),
    (b"\xff\xfe", "text in UTF-16"),
    (b"\xfe\xff", "text in UTF-16"),
    (b"PK\x03\x04", "a spreadsheet (.xlsx, .ods) or another ZIP archive"),
    (b"\xd0\xcf\x11\xe0", "a spreadsheet (.xls)"),
    (b"\x1f\x8b", "compressed by gzip"),
    (b"\x28\xb5\x2f\xfd", "compressed by zstd"),
    (b"PAR1", "a Parquet file"),
    (b"%PDF", "a PDF"),
    (b"SQLite format 3", "a SQLite database"),
];

const SAVE_ADVICE: &str = "save it as CSV in UTF-8";

/// Rejects a text whose first bytes indicate another format or encoding.
pub(super) fn reject_other_formats(head: &[u8]) -> Result<(), CsvFault> {
    let refused = |message: String| Err(CsvFault::new((1, 1), message).mark_final());
    if let Some((_, name)) = FORMATS.iter().find(|(mark, _)| head.starts_with(mark)) {
        return refused(format!("the file is {name}: {SAVE_ADVICE}"));
    }
    let start = &head[..head.len().min(64)];
    let zeros = start.iter().filter(|byte| **byte == 0).count();
    if zeros > 0 && zeros * 3 >= start.len() {
        return refused(format!("the file is text in UTF-16: {SAVE_ADVICE}"));
    }
    let text = head.strip_prefix(UTF8_MARK).unwrap_or(head);
    let line = first_line(text);
    let lower = line.to_ascii_lowercase();
    if lower.starts_with(b"<!doctype") || lower.starts_with(b"<html") || lower.starts_with(b"<?xml")
    {
        return refused(format!("the file is a page of HTML or XML: {SAVE_ADVICE}"));
    }
    if line.starts_with(b"{\"") || line == b"{" || line == b"[" || line.starts_with(b"[{") {
        return refused(format!("the file is JSON: {SAVE_ADVICE}"));
    }
    Ok(())
}

/// Returns the first non-empty line, up to a line ending outside quotes, without surrounding
/// spaces.
fn first_line(text: &[u8]) -> &[u8] {
    let text = text.trim_ascii_start();
    let mut is_quoted = false;
    let end = text.iter().position(|byte| {
        is_quoted ^= *byte == b'"';
        !is_quoted && matches!(byte, b'\n' | b'\r')
    });
    // Tabs at the end separate empty cells, so only a space is trimmed.
    let line = &text[..end.unwrap_or(text.len())];
    line.strip_suffix(b" ").unwrap_or(line)
}
