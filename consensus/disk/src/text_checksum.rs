//! The checksum of a state file that is text or JSON, which stays readable and valid.
//!
//! ```text
//! crc32 0a1b2c3d                          a first line before the text
//! {"crc32":"0a1b2c3d","node_id":1}        the first field of an object
//! {"crc32":"0a1b2c3d","content":[1,2]}    an object around any other JSON
//! ```
//!
//! It comes first, so that a truncated file does not pass for one of an earlier release, which has none.

use std::borrow::Cow;

const DIGITS: usize = 8;
const CONTENT: &[u8] = br#""content":"#;

/// The form of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    Text,
    Json,
}

impl Syntax {
    /// Returns the bytes before the digits, and those after them.
    const fn frame(self) -> (&'static [u8], &'static [u8]) {
        match self {
            Self::Text => (b"crc32 ", b"\n"),
            Self::Json => (br#"{"crc32":""#, br#"","#),
        }
    }

    /// Returns a body with its checksum.
    pub fn encode(self, body: &[u8]) -> Vec<u8> {
        let (before, after) = self.frame();
        let digits = format!("{:08x}", crc32fast::hash(body));
        let head = [before, digits.as_bytes(), after].concat();

        let has_fields = |fields: &&[u8]| {
            fields.trim_ascii_start().starts_with(b"\"") && !fields.starts_with(CONTENT)
        };
        match (self, body.strip_prefix(b"{").filter(has_fields)) {
            (Self::Text, _) => [&head, body].concat(),
            (Self::Json, Some(fields)) => [&head, fields].concat(),
            (Self::Json, None) => [&head, CONTENT, body, b"}"].concat(),
        }
    }

    /// Returns the body of a file; `None` if its checksum does not match.
    pub fn decode(self, bytes: &[u8]) -> Option<Cow<'_, [u8]>> {
        let (before, _) = self.frame();

        // A file whose checksum matches has had its first bytes too, unless they are corrupted.
        let matches = |body: &Cow<'_, [u8]>| {
            self.encode(body).get(before.len()..) == bytes.get(before.len()..)
        };
        match (bytes.starts_with(before), self.unchecked_body(bytes).filter(matches)) {
            (true, body) => body,
            (false, Some(_)) => None,
            (false, None) => Some(Cow::Borrowed(bytes)),
        }
    }

    fn unchecked_body(self, bytes: &[u8]) -> Option<Cow<'_, [u8]>> {
        let (before, after) = self.frame();
        let rest = bytes.get(before.len() + DIGITS + after.len()..)?;

        match (self, rest.strip_prefix(CONTENT)) {
            (Self::Text, _) => Some(Cow::Borrowed(rest)),
            (Self::Json, Some(content)) => content.strip_suffix(b"}").map(Cow::Borrowed),
            (Self::Json, None) => Some(Cow::Owned([b"{", rest].concat())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_json_stays_valid_and_keeps_its_bytes() {
        for body in
            ["null", "{}", "{ }", "[1]", r#"{"a":1}"#, "{\n  \"a\": 1\n}", r#"{"content":1}"#]
        {
            let bytes = Syntax::Json.encode(body.as_bytes());

            let value: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
            assert!(value["crc32"].is_string(), "{body}");
            assert_eq!(Syntax::Json.decode(&bytes).as_deref(), Some(body.as_bytes()));
        }
    }

    #[test]
    fn a_file_of_an_earlier_release_is_its_own_body() {
        for (syntax, body) in
            [(Syntax::Text, ""), (Syntax::Text, "1790000000000 17"), (Syntax::Json, "{}")]
        {
            assert_eq!(syntax.decode(body.as_bytes()).as_deref(), Some(body.as_bytes()));
        }
    }
}
