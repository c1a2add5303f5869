//! The seals of an exported audit, and the check of such a file.
//!
//! The chain covers no values and no spelling, so each line also ends with a seal: the SHA-256 of the
//! seal before it and of the line's own bytes. The last line has `"last":true`, which reveals a cut end.

use std::io::{self, BufRead, Read};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use verdict_consensus::ContentHash;
use verdict_consensus::audit::Entry;

/// The longest line. An entry with its values must pass the admin port.
const LINE_BYTES_MAX: u64 = 16 << 20;
const LAST: &str = ",\"last\":true";
const END_BYTES: usize = ",\"seal\":\"\"}\n".len() + 64;

/// The seal of the previous line, in hexadecimal digits.
#[derive(Default)]
pub(super) struct Seal(String);

impl Seal {
    /// Returns the line for a JSON object.
    pub(super) fn line(&mut self, mut object: String, is_last: bool) -> String {
        object.pop();
        object.push_str(if is_last { LAST } else { "" });
        let end = self.end_of(object.as_bytes());
        object + &end
    }

    fn end_of(&mut self, start: &[u8]) -> String {
        self.0 = hex::encode(Sha256::new().chain_update(&self.0).chain_update(start).finalize());
        format!(",\"seal\":\"{}\"}}\n", self.0)
    }
}

/// The result of checking a file.
#[derive(Debug, Default, Serialize)]
pub(super) struct FileReport {
    /// The entries before the first fault.
    pub(super) entries: u64,
    /// The hash of the newest entry; `None` if the cluster had no chain yet.
    pub(super) head: Option<ContentHash>,
    /// The fault in the line after these entries.
    pub(super) fault: Option<&'static str>,
}

/// Checks the seals and the chain of an export. `progress` gets the length of each line.
pub(super) fn check(mut file: impl BufRead, progress: impl Fn(u64)) -> io::Result<FileReport> {
    let mut checker = Checker::default();
    while checker.report.fault.is_none() {
        let mut line = Vec::new();
        progress(file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? as u64);
        checker.report.fault = match (line.is_empty(), checker.has_ended) {
            (true, true) => break,
            (true, false) => Some("the file ends before its last entry"),
            (false, true) => Some("there is text after the last entry"),
            (false, false) => checker.check_line(&line).err(),
        };
    }
    Ok(checker.report)
}

#[derive(Default)]
struct Checker {
    report: FileReport,
    seal: Seal,
    /// The hash that the next, older entry must have.
    expected: Option<ContentHash>,
    has_ended: bool,
}

impl Checker {
    fn check_line(&mut self, line: &[u8]) -> Result<(), &'static str> {
        #[derive(Deserialize)]
        struct Link {
            hash: Option<ContentHash>,
        }
        const BROKEN: &str = "the entry does not match the chain of hashes";
        let (start, end) = line.split_at(line.len().saturating_sub(END_BYTES));
        if end != self.seal.end_of(start).as_bytes() {
            return Err("the line does not match its seal, or is no line of this program's export");
        }
        let Link { hash } = serde_json::from_slice(line).map_err(|_| BROKEN)?;
        if self.report.entries == 0 {
            (self.report.head, self.expected) = (hash, hash);
        }
        if hash != self.expected {
            return Err(BROKEN);
        }
        if hash.is_some() {
            let entry: Entry = serde_json::from_slice(line).map_err(|_| BROKEN)?;
            self.expected = Some(entry.previous);
            if Some(entry.into_line().1) != hash {
                return Err(BROKEN);
            }
        }
        self.has_ended = start.ends_with(LAST.as_bytes());
        self.report.entries += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns three chained entries, newest first.
    fn entries() -> Vec<String> {
        let mut head = ContentHash::default();
        let mut append = |position| {
            let mut entry = Entry::default();
            (entry.previous, entry.position, entry.why) = (head, position, "a b".to_owned());
            let (line, hash) = entry.into_line();
            head = hash;
            line.trim_end().to_owned()
        };
        let oldest_first = [append(0), append(1), append(2)];
        oldest_first.into_iter().rev().collect()
    }

    fn export(entries: &[String]) -> Vec<u8> {
        let mut seal = Seal::default();
        let lines = (1..).zip(entries).map(|(at, it)| seal.line(it.clone(), at == entries.len()));
        lines.collect::<String>().into_bytes()
    }

    fn is_faulty(bytes: &[u8]) -> bool {
        check(bytes, |_| {}).unwrap().fault.is_some()
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_found() {
        let whole = export(&entries()[..2]);
        let report = check(&whole[..], |_| {}).unwrap();
        assert_eq!((report.entries, report.head.is_some(), report.fault), (2, true, None));
        for bit in 0..8 * whole.len() {
            let mut flipped = whole.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(is_faulty(&flipped), "bit {bit}");
        }
        assert!((0..whole.len()).all(|length| is_faulty(&whole[..length])));
        assert!(is_faulty(&[&whole[..], b"\n"].concat()));
    }

    #[test]
    fn new_seals_do_not_hide_an_edited_or_removed_entry() {
        let mut edited = entries();
        assert!(!is_faulty(&export(&edited)));
        edited[1] = edited[1].replace("a b", "a c");
        assert!(is_faulty(&export(&edited)));
        edited.remove(1);
        assert!(is_faulty(&export(&edited)));
    }
}
