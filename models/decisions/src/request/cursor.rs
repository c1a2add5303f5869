//! A cursor over JSON that returns each value with its canonical text.
//!
//! It reads short numbers and texts without escapes by itself, and leaves other values to serde_json.
//! `None` always means that the general parser must read the body.

use std::borrow::Cow;

use serde_json::{Number, Value as Json};
use verdict_config::number::is_rounded_in_json;

use super::exact_numbers::FLOAT_DIGITS;
use crate::canonical;

/// A smaller float may have an exponent in its canonical text.
const PLAIN_FLOAT_MIN: f64 = 0.000_1;

pub(super) struct Cursor<'b> {
    text: &'b str,
    at: usize,
    /// Whether a value was an array or an object, whose depth the caller must check.
    pub has_nested_values: bool,
}

impl<'b> Cursor<'b> {
    pub const fn new(text: &'b str) -> Self {
        Self { text, at: 0, has_nested_values: false }
    }

    pub fn is_at_end(&mut self) -> bool {
        self.peek().is_none()
    }

    /// Reads an object that is not empty. `read_field` gets each name, and reads its value.
    pub fn read_object(
        &mut self,
        mut read_field: impl FnMut(&mut Self, &'b str) -> Option<()>,
    ) -> Option<()> {
        self.skip(b'{')?;
        loop {
            self.peek().filter(|first| *first == b'"')?;
            let name = self.read_plain_text()?;
            self.skip(b':')?;
            read_field(self, name)?;
            if self.skip(b',').is_none() {
                return self.skip(b'}');
            }
        }
    }

    #[inline]
    pub fn read_value(&mut self) -> Option<(Json, Cow<'b, [u8]>)> {
        let first = self.peek()?;
        let start = self.at;
        let plain = match first {
            b'"' => self.read_plain_text().map(Json::from),
            _ => self.read_plain_number().map(Json::Number),
        };
        match plain {
            Some(json) => Some((json, self.text.as_bytes()[start..self.at].into())),
            None => self.read_any_value(),
        }
    }

    /// Reads a number with its canonical text. Any other value stays unread.
    #[inline]
    pub fn read_number(&mut self) -> Option<(Number, &'b [u8])> {
        self.peek()?;
        let start = self.at;
        let number = self.read_plain_number()?;
        Some((number, &self.text.as_bytes()[start..self.at]))
    }

    fn read_any_value(&mut self) -> Option<(Json, Cow<'b, [u8]>)> {
        let rest = self.text.get(self.at..)?;
        let mut values = serde_json::Deserializer::from_str(rest).into_iter();
        let json: Json = values.next()?.ok()?;
        let written = rest.get(..values.byte_offset())?;
        if json.is_number() && is_rounded_in_json(written) {
            return None;
        }
        self.at += written.len();
        self.has_nested_values |= json.is_array() || json.is_object();
        let mut text = Vec::with_capacity(written.len());
        canonical::write_json(&mut text, &json);
        Some((json, text.into()))
    }

    /// Skips white space, and returns the next byte.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match self.text.as_bytes().get(self.at)? {
                b' ' | b'\n' | b'\r' | b'\t' => self.at += 1,
                byte => return Some(*byte),
            }
        }
    }

    #[inline]
    fn skip(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.at += 1)
    }

    /// Reads the text whose quote is next, unless it has an escape.
    #[inline]
    fn read_plain_text(&mut self) -> Option<&'b str> {
        let rest = self.text.get(self.at + 1..)?;
        let length = rest.bytes().position(canonical::needs_escape)?;
        if rest.as_bytes()[length] != b'"' {
            return None;
        }
        self.at += length + 2;
        rest.get(..length)
    }

    /// Reads a number whose text is canonical.
    #[inline]
    fn read_plain_number(&mut self) -> Option<Number> {
        let is_negative = self.text.as_bytes().get(self.at)? == &b'-';
        let start = self.at + usize::from(is_negative);
        let rest = &self.text.as_bytes()[start..];
        let mut digits = 0;
        let whole = read_digits(rest, &mut digits);
        let fraction =
            rest[whole.len()..].strip_prefix(b".").map(|it| read_digits(it, &mut digits));
        let length = whole.len() + fraction.map_or(0, |fraction| fraction.len() + 1);
        let is_rare = length > FLOAT_DIGITS
            || matches!(whole, [] | [b'0', _, ..])
            || matches!(fraction, Some([] | [.., _, b'0']))
            || matches!(rest.get(length), Some(b'e' | b'E'))
            || (is_negative && digits == 0);
        if is_rare {
            return None;
        }
        let digits = if is_negative { -digits } else { digits };
        let json = match fraction {
            None => Number::from(digits),
            Some(fraction) => {
                // Both floats are exact, so their quotient is the nearest float to the text.
                let number = digits as f64 / fraction.iter().fold(1.0, |power, _| power * 10.0);
                Number::from_f64(number)
                    .filter(|_| digits == 0 || number.abs() >= PLAIN_FLOAT_MIN)?
            }
        };
        self.at = start + length;
        Some(json)
    }
}

/// Returns the digits at the start, and appends them to a number, which too many of them spoil.
#[inline]
fn read_digits<'b>(bytes: &'b [u8], number: &mut i64) -> &'b [u8] {
    let mut count = 0;
    while let Some(digit @ b'0'..=b'9') = bytes.get(count) {
        *number = number.wrapping_mul(10).wrapping_add(i64::from(digit - b'0'));
        count += 1;
    }
    &bytes[..count]
}
