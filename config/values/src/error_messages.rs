//! Plain messages that replace those of libraries and of the operating system.
//!
//! serde describes a mismatch by Rust types (`expected i32`, `expected struct RuleDefinition`), and
//! JSON syntax errors by parser states. Libraries for TLS and for stored bytes print the names of
//! their variants (`KeyMismatch`, `UnexpectedEnd`). People who write a flow or run a node do not
//! know these terms.

use std::fmt::Display;
use std::io::ErrorKind;

use serde::de::DeserializeOwned;

use crate::{Code, Fault};

/// Maximum number of characters of a text in a message.
const TEXT_CHARS_MAX: usize = 80;

/// Words in errors of libraries for TLS, keys and stored bytes, with the message for each.
const LIBRARY_MESSAGES: &[(&str, &str)] = &[
    (
        "KeyMismatch",
        "the private key does not belong to the certificate: name two that belong together",
    ),
    (
        "InconsistentKeys",
        "the private key does not belong to the certificate: name two that belong together",
    ),
    ("UnknownIssuer", "the certificate's authority is not trusted here"),
    ("UnknownCA", "the other end does not trust the certificate's authority"),
    ("BadSignature", "the signature is not that of the authority"),
    ("InvalidSignature", "the signature is not that of the authority"),
    ("DecryptError", "the other end finds a signature wrong"),
    ("NotValidYet", "the certificate is not valid yet: check the clock"),
    ("not valid yet", "the certificate is not valid yet: check the clock"),
    ("xpired", "the certificate has ended: renew it"),
    ("NotValidForName", "the certificate is for another name"),
    ("not valid for name", "the certificate is for another name"),
    ("RequiredEku", "the certificate is not for this use"),
    ("InvalidPurpose", "the certificate is not for this use"),
    ("Revoked", "the certificate was revoked"),
    ("CertificateRequired", "the other end asks for a certificate"),
    ("BadCertificate", "the other end refuses the certificate"),
    ("fatal alert", "the other end refuses the connection"),
    ("root trust anchors", "there is no certificate of an authority"),
    ("UnexpectedEnd", "it ends too early"),
    ("LimitExceeded", "it is longer than allowed"),
    ("InvalidContentType", "the other end does not speak TLS: check the port"),
    (
        "handshake eof",
        "the other end closed the connection during the TLS handshake: check the port",
    ),
    ("failed to lookup address", "there is no such host: check the address"),
    ("invalid socket address", "it is no address: write a host and a port, like 127.0.0.1:7702"),
];

/// Prefix of the number that the operating system's errors contain.
const SYSTEM_NUMBER: &str = " (os error ";

/// Message for errors of unreadable bytes that have no text for users.
const UNREADABLE: &str = "it is corrupted, or of a form that this program does not know";

/// Returns a plain message for an error of a library for TLS, keys or stored bytes. Text that is
/// already a sentence is returned without the numbers of the operating system's errors.
#[must_use]
pub fn plain_library_error(error: &dyn Display) -> String {
    let text = error.to_string();
    if let Some((_, sentence)) = LIBRARY_MESSAGES.iter().find(|(word, _)| text.contains(word)) {
        return (*sentence).to_owned();
    }
    let is_sentence = text.contains(' ')
        && !text.starts_with(|first: char| first.is_uppercase())
        && !["::", " {", "(\""].iter().any(|sign| text.contains(sign));
    if is_sentence { without_numbers(text) } else { UNREADABLE.to_owned() }
}

/// Describes an error of the operating system and how to correct its cause.
#[must_use]
pub fn plain_io_error(error: &std::io::Error) -> String {
    if error.raw_os_error().is_none()
        && let Some(inner) = error.get_ref()
    {
        let is_of_system = inner.to_string().contains(SYSTEM_NUMBER);
        // A library that adds the path to an error keeps the kind of the system's error.
        if !is_of_system || error.kind() == ErrorKind::Other {
            return plain_library_error(&inner);
        }
    }
    let known = match error.kind() {
        ErrorKind::NotFound => "there is no such file or folder; check the path",
        ErrorKind::PermissionDenied => "this user may not; check the owner and the permissions",
        ErrorKind::IsADirectory => "it is a folder; name a file",
        ErrorKind::NotADirectory => "a part of the path is a file; name a folder there",
        ErrorKind::AlreadyExists => "it exists already; name another, or remove it",
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "the disk is full; free space and try again"
        }
        ErrorKind::ReadOnlyFilesystem => {
            "the file system is read-only; name a place on another one"
        }
        ErrorKind::DirectoryNotEmpty => "the folder is not empty; name another, or empty it",
        ErrorKind::InvalidFilename => "the name is too long, or the file system does not allow it",
        ErrorKind::InvalidData => "its text is not UTF-8; save it as UTF-8",
        ErrorKind::UnexpectedEof => "it ends too early",
        ErrorKind::AddrInUse => "another program listens on it already",
        ErrorKind::AddrNotAvailable => "this machine has no such address",
        ErrorKind::ConnectionRefused => "nothing listens there",
        ErrorKind::ConnectionReset | ErrorKind::ConnectionAborted | ErrorKind::BrokenPipe => {
            "the other end closed the connection"
        }
        ErrorKind::TimedOut => "no response came in time",
        _ => return without_numbers(error.to_string()),
    };
    known.to_owned()
}

/// Removes the numbers of the operating system's errors (`(os error 28)`). They add nothing to the
/// words before them.
#[must_use]
pub fn without_numbers(text: String) -> String {
    let mut text = text;
    while let Some(start) = text.find(SYSTEM_NUMBER) {
        let Some(length) = text[start..].find(')') else { break };
        text.replace_range(start..=start + length, "");
    }
    text
}

/// Describes a JSON error with its position.
#[must_use]
pub fn plain_json_error_at(error: &serde_json::Error) -> String {
    let reason = plain_json_error(error);
    match error.line() {
        // An error of a value that was already parsed has no position.
        0 => reason,
        line => format!("at line {line}, column {}: {reason}", error.column()),
    }
}

/// Describes a JSON syntax error without its position, which faults store separately.
#[must_use]
pub fn plain_json_error(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let message = text.rsplit_once(" at line ").map_or(text.as_str(), |(message, _)| message);
    user_message(message)
}

/// Parses JSON into a type. If this fails, a second pass determines the path and the message of the
/// fault.
///
/// # Errors
/// The single fault that serde detects, with its path.
pub fn parse_typed<T: DeserializeOwned>(text: &[u8]) -> Result<T, Fault> {
    let first = match serde_json::from_slice(text) {
        Ok(value) => return Ok(value),
        Err(error) => error,
    };
    // serde_json describes errors in values precisely. For text it often reports only the expected
    // type.
    let json: serde_json::Value = match serde_json::from_slice(text) {
        Ok(json) => json,
        Err(error) => return Err(typed_fault("", &error.to_string())),
    };
    match serde_path_to_error::deserialize::<_, T>(&json) {
        Err(error) => {
            let path = error.path().to_string();
            Err(typed_fault(&path, &error.inner().to_string()))
        }
        // The value is valid, but the text contains a duplicate key.
        Ok(_) => Err(typed_fault("", &first.to_string())),
    }
}

/// Creates the fault for a message of serde at a path of `serde_path_to_error`.
pub fn typed_fault(path: &str, message: &str) -> Fault {
    let code = if message.starts_with("unknown field") {
        Code::UnknownKey
    } else if message.starts_with("missing field") {
        Code::MissingKey
    } else {
        Code::InvalidValue
    };
    let message = message.rsplit_once(" at line ").map_or(message, |(message, _)| message);
    Fault::new(code, if path == "." { "" } else { path }, user_message(message))
}

/// Returns a plain message for one of serde, serde_json or serde-saphyr. Other messages are
/// returned unchanged.
#[must_use]
pub fn user_message(message: &str) -> String {
    if let Some(sentence) = syntax_message(message) {
        return sentence.to_owned();
    }
    for (lead, lead_plain) in
        [("unknown field ", "there is no key "), ("unknown variant ", "there is no value ")]
    {
        if let Some(rest) = message.strip_prefix(lead) {
            return unknown_name_message(lead_plain, rest);
        }
    }
    if let Some(name) = message.strip_prefix("missing field ") {
        return format!("the key {name} is missing");
    }
    if let Some(name) = message.strip_prefix("duplicate field ") {
        return format!("the key {name} is written twice: remove one of the two");
    }
    for lead in ["invalid type: ", "invalid value: ", "invalid length "] {
        if let Some((found, expected)) =
            message.strip_prefix(lead).and_then(|rest| rest.split_once(", expected "))
        {
            // serde accepts a list for a struct if the number of items matches.
            if lead == "invalid length " {
                return format!("expected {}, got a list", describe_expected(expected));
            }
            return format!(
                "expected {}, got {}",
                describe_expected(expected),
                describe_found(found)
            );
        }
    }
    message.to_owned()
}

fn syntax_message(message: &str) -> Option<&'static str> {
    Some(match message {
        "EOF while parsing a value" => "the text ends where a value should be",
        "EOF while parsing a list" => "the text ends inside a list: add the `]`",
        "EOF while parsing an object" => "the text ends inside an object: add the `}`",
        "EOF while parsing a string" => "the text ends inside a text: add the closing quote",
        "expected value" => {
            "there is no JSON value here: texts and keys stand in double quotes, and words are \
             true, false and null"
        }
        "expected ident" => "there is no such word: true, false and null are the words of JSON",
        "expected `:`" => "a colon is missing behind the key",
        "expected `,` or `}`" => "a comma or `}` is missing here",
        "expected `,` or `]`" => "a comma or `]` is missing here",
        "key must be a string" => "a key must be a text in double quotes (or a comma is too many)",
        "trailing comma" => "a comma is too many: remove the one before this",
        "trailing characters" => "text follows the end of the value: remove it",
        "invalid number" => "the number is not written as JSON writes it (like 12, -0.5 or 1e3)",
        "number out of range" => "the number is too large",
        "invalid escape" => "a backslash begins no known escape: double it",
        "lone leading surrogate in hex escape" | "unexpected end of hex escape" => {
            "an escape `\\u` is incomplete"
        }
        "control character (\\u0000-\\u001F) found while parsing a string" => {
            "a text goes over its line, or holds a control character: write it as \\n or \\t"
        }
        "recursion limit exceeded" => "there are too many levels",
        "invalid unicode code point" => "the text is not UTF-8",
        "invalid socket address syntax" => "expected an address and a port, like 127.0.0.1:7700",
        _ => return None,
    })
}

/// Handles messages of the form: `x`, expected one of `a`, `b`.
fn unknown_name_message(lead: &str, rest: &str) -> String {
    let (name, known) = rest.split_once(", expected ").unwrap_or((rest, ""));
    let known = known.trim_start_matches("one of ");
    if known.is_empty() || known == "there are no fields" {
        return format!("{lead}{name} here");
    }
    let names: Vec<&str> = known.split('`').skip(1).step_by(2).collect();
    let near = crate::name_suggestions::suggest_name(name.trim_matches('`'), names);
    let guess = near.map(|near| format!("; did you mean `{near}`?")).unwrap_or_default();
    format!("{lead}{name}{guess} (known: {known})")
}

fn describe_expected(expected: &str) -> String {
    let plain = match expected {
        "i8" | "i16" | "i32" | "i64" | "isize" => "a whole number",
        "u8" | "u16" | "u32" | "u64" | "usize" => "a whole number that is not negative",
        "f32" | "f64" => "a number",
        "a string" | "string" | "str" | "a borrowed string" => "a text",
        "a boolean" | "bool" => "true or false",
        "a sequence" | "an array" | "array" => "a list",
        "a map" | "map" => "keys with values",
        // An enum. The message for an unknown variant lists its words.
        "string or map" | "variant identifier" => "one of its words, as a text",
        "unit" | "null" | "option" => "null",
        "any valid JSON value" => "a value",
        "socket address" => "an address and a port, like 127.0.0.1:7700",
        _ => "",
    };
    if !plain.is_empty() {
        return plain.to_owned();
    }
    for lead in ["struct variant ", "struct ", "internally tagged enum ", "enum ", "a map with "] {
        if expected.starts_with(lead) {
            return match lead {
                "enum " => "one of the words that the documentation lists".to_owned(),
                _ => "keys with values".to_owned(),
            };
        }
    }
    if let Some((lead, _)) = expected.split_once(" with ")
        && (lead.starts_with("struct") || lead.starts_with("tuple"))
    {
        return "a list or keys with values".to_owned();
    }
    expected.replace("nonzero", "not zero")
}

fn describe_found(found: &str) -> String {
    let rest = |lead: &str| found.strip_prefix(lead).map(str::to_owned);
    if let Some(text) = rest("string ") {
        let text = text.trim();
        if text.chars().nth(TEXT_CHARS_MAX).is_none() {
            return format!("the text {text}");
        }
        let short: String = text.chars().take(TEXT_CHARS_MAX).collect();
        return format!("the text {short}…\"");
    }
    for lead in ["integer ", "floating point ", "boolean ", "number "] {
        if let Some(value) = rest(lead) {
            return value.trim_matches('`').to_owned();
        }
    }
    match found {
        "null" | "unit value" | "Option value" => "nothing (null)".to_owned(),
        "map" | "struct" => "keys with values".to_owned(),
        "sequence" | "tuple" => "a list".to_owned(),
        other => other.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Sample {
        #[allow(dead_code, reason = "only read by serde")]
        points: Option<i32>,
        #[allow(dead_code, reason = "only read by serde")]
        label: Option<String>,
        #[allow(dead_code, reason = "only read by serde")]
        below: Option<Box<Sample>>,
        #[allow(dead_code, reason = "only read by serde")]
        kind: Option<Kind>,
    }

    #[derive(Debug, Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum Kind {
        Any,
        First,
    }

    #[test]
    fn tls_and_storage_errors_become_sentences() {
        let plain = |text: &str| plain_library_error(&text);
        assert!(plain("keys may not be consistent: KeyMismatch").contains("does not belong"));
        assert!(plain("invalid peer certificate: UnknownIssuer").contains("is not trusted here"));
        assert_eq!(plain("UnexpectedEnd { additional: 3 }"), "it ends too early");
        assert_eq!(plain("InvalidEncoding"), UNREADABLE);
        assert_eq!(plain("ring::error::Unspecified"), UNREADABLE);
        assert_eq!(plain("entry 5: cut off"), "entry 5: cut off");
        let inner = std::io::Error::new(ErrorKind::InvalidData, "entry 5: cut off");
        assert_eq!(plain_io_error(&inner), "entry 5: cut off");
    }

    #[test]
    fn wrapped_system_errors_keep_their_sentence() {
        let error = |kind, text: &str| std::io::Error::new(kind, text.to_owned());
        let wrapped = error(
            ErrorKind::ReadOnlyFilesystem,
            "Read-only file system (os error 30) at path \"/mnt/.verdict-x\"",
        );
        assert!(plain_io_error(&wrapped).contains("is read-only"));
        let unknown = "failed to lookup address information: Name or service not known";
        assert!(plain_io_error(&error(ErrorKind::Other, unknown)).contains("no such host"));
    }

    #[test]
    fn typed_errors_have_a_path_and_no_library_terms() {
        let check = |json: &str, path: &str, code: Code, message: &str| {
            let fault = parse_typed::<Sample>(json.as_bytes()).unwrap_err();
            assert_eq!((fault.path.as_str(), fault.code), (path, code), "{json}");
            assert_eq!(fault.message, message, "{json}");
        };
        let points = "expected a whole number, got the text \"5\"";
        check(r#"{"below": {"points": "5"}}"#, "below.points", Code::InvalidValue, points);
        check(r#""x""#, "", Code::InvalidValue, "expected keys with values, got the text \"x\"");
        check("[1]", "", Code::InvalidValue, "expected keys with values, got a list");
        let kind = "expected one of its words, as a text, got a list";
        check(r#"{"kind": []}"#, "kind", Code::InvalidValue, kind);
        let end = "text follows the end of the value: remove it";
        check("{} {}", "", Code::InvalidValue, end);
        let long = format!("{:?}", "x".repeat(500));
        let fault = parse_typed::<Sample>(long.as_bytes()).unwrap_err();
        assert!(fault.message.len() < 200, "{fault}");
    }

    #[test]
    fn library_errors_become_sentences() {
        let check = |json: &str, expected: &str| {
            let error = serde_json::from_str::<Sample>(json).unwrap_err();
            assert_eq!(plain_json_error(&error), expected, "{json}");
        };
        check(r#"{"points": "x"}"#, "expected a whole number, got the text \"x\"");
        check(r#"{"points": 1.5}"#, "expected a whole number, got 1.5");
        check(r#"{"points": 99999999999}"#, "expected a whole number, got 99999999999");
        check(r#"{"label": 5}"#, "expected a text, got 5");
        check(r#"{"label": []}"#, "expected a text, got a list");
        check(r#"{"below": 5}"#, "expected keys with values, got 5");
        check(
            r#"{"point": 5}"#,
            "there is no key `point`; did you mean `points`? (known: `points`, `label`, \
             `below`, `kind`)",
        );
        check(
            r#"{"kind": "frist"}"#,
            "there is no value `frist`; did you mean `first`? (known: `any` or `first`)",
        );
        check(r#"{"label": "a"#, "the text ends inside a text: add the closing quote");
        check("", "the text ends where a value should be");
        check("{\"label\": \"a\",}", "a comma is too many: remove the one before this");
    }
}
