//! JSON of models: its parser, the search for unknown keys, and the conversion of XGBoost's two
//! dialects to standard JSON, so that one typed parser reads both.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use serde_json::value::RawValue;

use super::{UNKNOWN_KEYS_MAX, VALUES_MAX};
use crate::error::{TreeError, ensure};

/// Maximum nesting of a UBJSON file. XGBoost needs 9 levels.
const NESTING_MAX: usize = 32;
/// The largest 32-bit number, which replaces infinity.
const LARGEST: &str = "3.4028235e38";

/// Parses JSON into the types of a reader.
pub fn parse<'a, T: serde::Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, TreeError> {
    let values = bytes.iter().filter(|byte| matches!(byte, b',' | b'[' | b'{')).count();
    ensure!(values <= VALUES_MAX, "it has more than {VALUES_MAX} values: train a smaller model");
    serde_json::from_slice(bytes)
        .map_err(|error| TreeError::invalid(format!("corrupted: {:.200}", error.to_string())))
}

/// The parts of a format that compute: the keys that lead to an object or a list of objects, and the
/// keys in such an object. The file itself is `file`, and `*` stands for any key.
pub type KnownKeys = [(&'static str, &'static str)];

/// Returns the keys that a format does not have, each as `part.key`. Call it after [`parse`], which
/// bounds the nesting.
pub fn find_unknown_keys(bytes: &[u8], known: &KnownKeys) -> BTreeSet<String> {
    let mut unknown = BTreeSet::new();
    let file = serde_json::from_slice::<&RawValue>(bytes);
    let mut waiting = Vec::from_iter(file.map(|file| ("file".to_owned(), file)));
    let has = |words: &str, word: &str| words.split_ascii_whitespace().any(|it| it == word);
    let keys_of = |part: &str| known.iter().find(|(parts, _)| has(parts, part)).map(|it| it.1);
    while let Some((part, value)) = waiting.pop() {
        let keys = keys_of(&part).unwrap_or_default();
        let objects = serde_json::from_str(value.get()).unwrap_or_else(|_| vec![value]);
        for object in objects {
            let fields: BTreeMap<String, &RawValue> =
                serde_json::from_str(object.get()).unwrap_or_default();
            for (key, value) in fields {
                let key = if keys == "*" { keys.to_owned() } else { key };
                if !has(keys, &key) && unknown.len() < UNKNOWN_KEYS_MAX {
                    unknown.insert(format!("{part}.{key:.60}"));
                } else if has(keys, &key) && keys_of(&key).is_some() {
                    waiting.push((key, value));
                }
            }
        }
    }
    unknown
}

/// Replaces the words `NaN` and `Infinity`, which XGBoost writes and JSON does not have.
pub fn replace_non_finite(mut bytes: &[u8]) -> Vec<u8> {
    let mut json = Vec::with_capacity(bytes.len());
    let mut is_in_text = false;
    while let Some(first) = bytes.first() {
        let (length, replacement) = match first {
            b'N' if !is_in_text && bytes.starts_with(b"NaN") => (3, "null".as_bytes()),
            b'I' if !is_in_text && bytes.starts_with(b"Infinity") => (8, LARGEST.as_bytes()),
            b'\\' if bytes.len() > 1 => (2, &bytes[..2]),
            _ => (1, &bytes[..1]),
        };
        is_in_text ^= *first == b'"';
        json.extend_from_slice(replacement);
        bytes = &bytes[length..];
    }
    json
}

/// Converts Universal Binary JSON (draft 12).
pub fn from_ubjson(bytes: &[u8]) -> Result<Vec<u8>, TreeError> {
    let mut converter = Converter { rest: bytes, json: String::new() };
    let result = converter.marker().and_then(|marker| converter.convert(marker, 0));
    let position = bytes.len() - converter.rest.len();
    result.map_err(|error| error.at(format!("corrupted at byte {position}")))?;
    ensure!(converter.rest.is_empty(), "corrupted at byte {position}: bytes follow the model");
    Ok(converter.json.into_bytes())
}

struct Converter<'a> {
    rest: &'a [u8],
    json: String,
}

impl Converter<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], TreeError> {
        let parts = self.rest.split_first_chunk();
        let (bytes, rest) = parts.ok_or_else(|| TreeError::invalid("the file ends early"))?;
        self.rest = rest;
        Ok(*bytes)
    }

    fn marker(&mut self) -> Result<u8, TreeError> {
        self.take().map(u8::from_be_bytes)
    }

    fn skip(&mut self, marker: u8) -> bool {
        self.rest.strip_prefix(&[marker]).map(|rest| self.rest = rest).is_some()
    }

    fn integer(&mut self, marker: u8) -> Result<i64, TreeError> {
        Ok(match marker {
            b'i' => i8::from_be_bytes(self.take()?).into(),
            b'U' => u8::from_be_bytes(self.take()?).into(),
            b'I' => i16::from_be_bytes(self.take()?).into(),
            b'l' => i32::from_be_bytes(self.take()?).into(),
            b'L' => i64::from_be_bytes(self.take()?),
            _ => return Err(TreeError::invalid(format!("unknown type {marker:#04x}"))),
        })
    }

    fn length(&mut self) -> Result<usize, TreeError> {
        let length = self.marker().and_then(|marker| self.integer(marker))?;
        ensure!((0..=self.rest.len() as i64).contains(&length), "a length of {length} is too long");
        Ok(length as usize)
    }

    fn push(&mut self, value: impl std::fmt::Display) {
        // Writing to a string cannot fail.
        let _ = write!(self.json, "{value}");
    }

    /// Writes a float in 32 bits, as XGBoost computes.
    fn push_float(&mut self, number: f32) {
        match number.is_nan() {
            true => self.push("null"),
            false => self.push(format_args!("{:e}", number.clamp(f32::MIN, f32::MAX))),
        }
    }

    fn convert(&mut self, marker: u8, nesting: usize) -> Result<(), TreeError> {
        match marker {
            b'Z' => self.push("null"),
            b'T' | b'F' => self.push(marker == b'T'),
            b'd' => self.take().map(|bytes| self.push_float(f32::from_be_bytes(bytes)))?,
            b'D' => self.take().map(|bytes| self.push_float(f64::from_be_bytes(bytes) as f32))?,
            b'S' => {
                let length = self.length()?;
                let (text, rest) = self.rest.split_at(length);
                let text = str::from_utf8(text).map_err(|_| TreeError::invalid("not UTF-8"))?;
                self.rest = rest;
                self.push(serde_json::Value::from(text));
            }
            b'[' => self.convert_container(*b"[]", nesting)?,
            b'{' => self.convert_container(*b"{}", nesting)?,
            _ => self.integer(marker).map(|integer| self.push(integer))?,
        }
        Ok(())
    }

    fn convert_container(
        &mut self,
        [open, close]: [u8; 2],
        nesting: usize,
    ) -> Result<(), TreeError> {
        ensure!(nesting < NESTING_MAX, "more than {NESTING_MAX} levels");
        let item_type = self.skip(b'$').then(|| self.marker()).transpose()?;
        // Items of these types have no bytes, so a short file could hold any number of them.
        ensure!(!matches!(item_type, Some(b'Z' | b'T' | b'F')), "a list of items without content");
        let count = self.skip(b'#').then(|| self.length()).transpose()?;
        self.push(char::from(open));
        for index in 0..count.unwrap_or(usize::MAX) {
            if count.is_none() && self.skip(close) {
                break;
            }
            if index > 0 {
                self.push(',');
            }
            if open == b'{' {
                self.convert(b'S', nesting)?;
                self.push(':');
            }
            let marker = item_type.map_or_else(|| self.marker(), Ok)?;
            self.convert(marker, nesting + 1)?;
        }
        self.push(char::from(close));
        Ok(())
    }
}
