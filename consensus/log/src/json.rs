//! Validation of JSON values, and their compact form for storage and hashing.

use std::borrow::Cow;

use verdict_config::{Code, Fault};

/// The deepest nesting of a value.
pub const DEPTH_MAX: usize = 64;

/// Makes a value compact in its place.
pub(crate) fn make_compact(text: &mut Vec<u8>) -> Result<(), Fault> {
    if let Cow::Owned(compact) = compacted(text)? {
        *text = compact;
    }
    Ok(())
}

/// Checks that a text is JSON with at most `DEPTH_MAX` levels, and removes the space between
/// tokens. Keys keep their order and numbers their digits. Different versions of a JSON library
/// therefore cannot change the bytes or their hash. A compact text is not copied.
///
/// # Errors
/// The fault, without a path.
pub(crate) fn compacted(text: &[u8]) -> Result<Cow<'_, [u8]>, Fault> {
    let mut compact = Vec::new();
    let mut copied = 0;
    let (mut depth, mut in_text, mut escaped) = (0usize, false, false);
    for (offset, &byte) in text.iter().enumerate() {
        if in_text {
            (escaped, in_text) = (byte == b'\\' && !escaped, byte != b'"' || escaped);
            continue;
        }
        match byte {
            b' ' | b'\n' | b'\r' | b'\t' => {
                compact.reserve(text.len() - copied);
                compact.extend_from_slice(&text[copied..offset]);
                copied = offset + 1;
            }
            b'"' => in_text = true,
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > DEPTH_MAX {
            let message = format!("the JSON is nested deeper than {DEPTH_MAX} levels");
            return Err(Fault::new(Code::LimitExceeded, "", message));
        }
    }
    // Parses the original text, because the compact form of the invalid `1 2` is the valid `12`.
    serde_json::from_slice::<serde::de::IgnoredAny>(text).map_err(|error| {
        let message =
            format!("not JSON: {}", verdict_config::error_messages::plain_json_error_at(&error));
        Fault::new(Code::InvalidSyntax, "", message)
    })?;
    std::str::from_utf8(text).map_err(|_| {
        Fault::new(Code::InvalidSyntax, "", "the text is not UTF-8: send it as UTF-8")
    })?;
    if copied == 0 {
        return Ok(text.into());
    }
    compact.extend_from_slice(&text[copied..]);
    Ok(compact.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strips_space_and_keeps_order_and_digits() {
        let check = |text: &str, expected: &str| {
            assert_eq!(
                compacted(text.as_bytes()).map(Cow::into_owned).map(String::from_utf8),
                Ok(Ok(expected.into()))
            );
        };
        check(" { \"b\" : 1.10 ,\n\"a\":[ 1 , 2 ]}", r#"{"b":1.10,"a":[1,2]}"#);
        check(r#"{"t":"a \" b  \\"}"#, r#"{"t":"a \" b  \\"}"#);
        check("12345678901234567890.123456789", "12345678901234567890.123456789");
    }

    #[test]
    fn invalid_json_is_rejected() {
        let check = |text: &[u8], expected: Code| {
            assert_eq!(compacted(text).map_err(|fault| fault.code), Err(expected));
        };
        check(b"1 2", Code::InvalidSyntax);
        check(b"{", Code::InvalidSyntax);
        check(b"\"\xff\"", Code::InvalidSyntax);
        check("[".repeat(10_000).as_bytes(), Code::LimitExceeded);
    }
}
