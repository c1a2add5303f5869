//! Canonical JSON: one text for each value, so that values can be compared and hashed.
//!
//! Keys are sorted by their bytes and there is no white space between tokens. Numbers keep the text
//! of the request if JSON can represent it (`1` and `1.0` differ). `null` members of objects are
//! omitted, because `null` means absent in a request.

use serde_json::{Map, Value as Json};
use sha2::{Digest, Sha256};

/// Writes a value in canonical form.
///
/// The depth of the value bounds the recursion. Bodies deeper than [`crate::JSON_DEPTH_MAX`] are
/// rejected earlier.
pub fn write_json(out: &mut Vec<u8>, value: &Json) {
    match value {
        Json::Null => out.extend_from_slice(b"null"),
        Json::Bool(true) => out.extend_from_slice(b"true"),
        Json::Bool(false) => out.extend_from_slice(b"false"),
        Json::Number(number) => write_number(out, number),
        Json::String(text) => write_text(out, text),
        Json::Array(items) => {
            out.push(b'[');
            for (position, item) in items.iter().enumerate() {
                if position > 0 {
                    out.push(b',');
                }
                write_json(out, item);
            }
            out.push(b']');
        }
        Json::Object(members) => write_object(out, members.iter()),
    }
}

/// Writes members as an object in canonical form. They may come in any order.
pub fn write_object<'a>(out: &mut Vec<u8>, members: impl Iterator<Item = (&'a String, &'a Json)>) {
    let mut sorted: smallvec::SmallVec<[(&String, &Json); 32]> =
        members.filter(|(_, value)| !value.is_null()).collect();
    sorted.sort_unstable_by(|a, b| a.0.cmp(b.0));
    out.push(b'{');
    for (position, (key, value)) in sorted.into_iter().enumerate() {
        if position > 0 {
            out.push(b',');
        }
        write_text(out, key);
        out.push(b':');
        write_json(out, value);
    }
    out.push(b'}');
}

/// Returns the canonical text of an object.
#[must_use]
pub fn object_bytes(members: &Map<String, Json>) -> Vec<u8> {
    let mut out = Vec::with_capacity(members.len() * 24);
    write_object(&mut out, members.iter());
    out
}

/// Returns the SHA-256 of some bytes.
#[must_use]
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}

/// Formats a SHA-256 as 64 hexadecimal digits.
#[must_use]
pub fn hex(digest: &[u8]) -> String {
    let mut text = String::with_capacity(digest.len() * 2);
    for byte in digest {
        for half in [byte >> 4, byte & 15] {
            text.push(char::from_digit(u32::from(half), 16).unwrap_or('0'));
        }
    }
    text
}

/// Returns whether JSON has a byte of a text only as an escape.
#[inline]
pub(crate) fn needs_escape(byte: u8) -> bool {
    // One load costs less than three comparisons.
    static TABLE: [bool; 256] = {
        let mut table = [false; _];
        let mut byte = 0;
        while byte < table.len() {
            table[byte] = matches!(byte as u8, ..b' ' | b'"' | b'\\');
            byte += 1;
        }
        table
    };
    TABLE[usize::from(byte)]
}

pub(crate) fn write_text(out: &mut Vec<u8>, text: &str) {
    if !text.bytes().fold(false, |found, byte| found | needs_escape(byte)) {
        out.push(b'"');
        out.extend_from_slice(text.as_bytes());
        return out.push(b'"');
    }
    // Writing to memory cannot fail, and a string always has a JSON form.
    if serde_json::to_writer(&mut *out, text).is_err() {
        out.extend_from_slice(b"\"\"");
    }
}

fn write_number(out: &mut Vec<u8>, number: &serde_json::Number) {
    if serde_json::to_writer(&mut *out, number).is_err() {
        out.push(b'0');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(given: &str, expected: &str) {
        let value: Json = serde_json::from_str(given).unwrap();
        let mut out = Vec::new();
        write_json(&mut out, &value);
        assert_eq!(String::from_utf8(out).unwrap(), expected, "{given}");
    }

    #[test]
    fn equal_values_have_equal_text() {
        check(r#"{ "b": 1, "a": [ true, null, "x\ty" ] }"#, r#"{"a":[true,null,"x\ty"],"b":1}"#);
        check(r#"{"a":null,"b":{"d":1.0,"c":1}}"#, r#"{"b":{"c":1,"d":1.0}}"#);
        check(r#"["é","\u00e9"]"#, r#"["é","é"]"#);
        check("{}", "{}");
    }

    #[test]
    fn digests_match_known_values() {
        assert_eq!(
            hex(&sha256(b"abc")),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
    }
}
