//! Detection of the encodings in which spreadsheet programs save text.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// Longest run of letters outside ASCII in a western language. Longer ones show another script.
const WESTERN_RUN_MAX: usize = 3;

/// What the bytes of a file show about its encoding.
#[derive(Debug, Default)]
pub struct EncodingEvidence {
    head: Vec<u8>,
    /// The latest bytes outside ASCII.
    run: Vec<u8>,
    /// The byte before `run`.
    before: u8,
    is_western: bool,
    is_other: bool,
}

impl EncodingEvidence {
    /// Takes the next bytes into account.
    pub fn add(&mut self, bytes: &[u8]) {
        self.head.extend(bytes.iter().take(4 - self.head.len()));
        if self.is_other || (self.run.is_empty() && bytes.is_ascii()) {
            self.before = bytes.last().copied().unwrap_or(self.before);
            return;
        }
        for byte in bytes {
            if byte.is_ascii() {
                self.end_run(*byte);
                self.before = *byte;
            } else if self.run.len() <= WESTERN_RUN_MAX {
                self.run.push(*byte);
            }
        }
    }

    fn end_run(&mut self, after: u8) {
        // Windows-1252 has no character for these bytes.
        let is_unused = |byte: &u8| matches!(byte, 0x81 | 0x8d | 0x8f | 0x90 | 0x9d);
        if !self.run.is_empty() {
            let is_other = self.run.len() > WESTERN_RUN_MAX
                || self.run.iter().any(is_unused)
                || matches!(self.run[..], [byte] if is_misplaced(self.before, byte, after))
                || str::from_utf8(&self.run).is_ok();
            *if is_other { &mut self.is_other } else { &mut self.is_western } = true;
            self.run.clear();
        }
    }

    /// Returns the encoding, or `None` if the text must be read as UTF-8.
    #[must_use]
    pub fn finish(mut self) -> Option<&'static Encoding> {
        self.end_run(b'\n');
        match self.head[..] {
            [0xff, 0xfe, 0, 0] => None,
            [0xff, 0xfe, ..] | [1..=255, 0, 1..=255, 0] => Some(UTF_16LE),
            [0xfe, 0xff, ..] | [0, 1..=255, 0, 1..=255] => Some(UTF_16BE),
            // Other formats begin with such bytes, and their messages name them.
            [0x1f, 0x8b, ..] | [b'P', b'K', 3, 4] | [0x28, 0xb5, ..] | [b'P', b'A', b'R', b'1'] => {
                None
            }
            _ => (self.is_western && !self.is_other).then_some(WINDOWS_1252),
        }
    }
}

/// Returns whether Windows-1252 would put a capital or a sign inside a word. Mac Roman and the code
/// pages of DOS have small letters at these bytes, so `Müller` would become `MŸller`.
fn is_misplaced(before: u8, byte: u8, after: u8) -> bool {
    match byte {
        // Š Œ Ž Ÿ
        0x8a | 0x8c | 0x8e | 0x9f => {
            before.is_ascii_lowercase()
                || (before.is_ascii_uppercase() && after.is_ascii_lowercase())
        }
        // ‚ ƒ „ † ‡ ˆ ‰ ‹ ” ˜ ›
        0x82..=0x84 | 0x86..=0x89 | 0x8b | 0x94 | 0x98 | 0x9b => {
            before.is_ascii_alphabetic() && after.is_ascii_lowercase()
        }
        _ => false,
    }
}

/// Converts UTF-16 and Windows-1252 to UTF-8. Other bytes stay as they are.
#[must_use]
pub fn decode_table(bytes: &[u8]) -> Cow<'_, [u8]> {
    let mut evidence = EncodingEvidence::default();
    evidence.add(bytes);
    let decode =
        |it: &'static Encoding| it.decode_without_bom_handling_and_without_replacement(bytes);
    evidence
        .finish()
        .and_then(decode)
        .map_or(bytes.into(), |text| text.into_owned().into_bytes().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_mac_os_and_dos_is_not_taken_for_windows_1252() {
        let check = |bytes: &[u8], expected: Option<&'static Encoding>| {
            for size in [1, bytes.len()] {
                let mut evidence = EncodingEvidence::default();
                bytes.chunks(size).for_each(|chunk| evidence.add(chunk));
                assert_eq!(evidence.finish(), expected, "{bytes:?}");
            }
        };
        for other in [&b"M\x9fller"[..], b"Caf\x8e", b"B\x84cker", b"K\x94ln"] {
            check(other, None);
        }
        for western in [&b"M\xfcller"[..], b"\x8akoda", b"KO\x8aICE", b"\x93a\x94 b", b"it\x92s"] {
            check(western, Some(WINDOWS_1252));
        }
    }
}
