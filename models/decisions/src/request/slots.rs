//! A reader that takes a body straight into the slots of one flow, without a tree of JSON.
//!
//! Most values already have their canonical text, so the record copies it. The reader gives up at a
//! fault, an unknown field or a rare spelling. The general parser then reads the body and reports faults.

use std::borrow::Cow;

use rust_decimal::Decimal;
use serde_json::{Map, Value as Json};
use verdict_config::schema::{Decimals, is_supplied, read_value_as};
use verdict_config::{Facts, Field, FieldType, Presence, Value};

use super::body::Body;
use super::cursor::Cursor;
use super::{DecideRequest, scan};
use crate::canonical;

/// An input that one flow has read and checked. Only that flow may decide it.
#[derive(Debug, Clone, PartialEq)]
pub struct TypedInput {
    pub(crate) facts: Facts,
    /// The fields that are not sensitive, as canonical JSON.
    pub(crate) open: Vec<u8>,
    /// The same of the sensitive fields; empty if the request has none.
    pub(crate) sensitive: Vec<u8>,
    /// The same of all fields, for the hash of the body; `None` means `open`.
    pub(crate) whole: Option<Vec<u8>>,
}

#[derive(Debug)]
struct Slot {
    name: String,
    /// The name as JSON, with its colon.
    key: Vec<u8>,
    number: usize,
    field: Field,
    /// The type of a field without bounds, whose numbers need no check.
    unbounded: Option<FieldType>,
}

/// What a body has for a field.
enum Given<'b> {
    Nothing,
    Null,
    Canonical(Cow<'b, [u8]>),
}

/// The prepared fields of a flow.
#[derive(Debug)]
pub struct SlotReader {
    /// Sorted by name, as canonical JSON has them.
    slots: Vec<Slot>,
    /// The prefix of each slot's name.
    prefixes: Vec<u64>,
    decimals: Decimals,
    /// Whether flags or experiments read the fields by name.
    has_targeting: bool,
    /// Whether the flow converts the texts of raw rows.
    has_raw_fields: bool,
}

/// Returns the first bytes of a name as a number, which sorts as they do and compares faster.
fn prefix_of(name: &str) -> u64 {
    let bytes = name.as_bytes();
    match bytes.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => bytes.iter().rev().fold(0, |prefix, byte| prefix >> 8 | u64::from(*byte) << 56),
    }
}

/// Reads a decimal in the usual spelling of an amount, such as `"12.50"`.
fn read_amount(json: &Json) -> Option<Value> {
    /// A decimal holds any number of this length.
    const BYTES_MAX: usize = 20;

    let text = json.as_str().filter(|text| text.len() <= BYTES_MAX)?;
    let is_digits = |part: &[u8]| !part.is_empty() && part.iter().all(u8::is_ascii_digit);
    let is_usual = text.as_bytes().splitn(2, |byte| *byte == b'.').all(is_digits);
    is_usual.then(|| Decimal::from_str_exact(text))?.ok().map(Value::Decimal)
}

/// Returns whether a value can be valid as it is, and still mean something else in a raw row.
fn may_be_raw(field: &Field, json: &Json) -> bool {
    let Json::String(text) = json else { return false };
    field.spelling.is_some()
        || field.means_absent(json)
        || text.is_empty()
        || text.trim().len() < text.len()
}

impl SlotReader {
    /// Returns `None` if the flow stores another input than the client sends.
    pub(crate) fn new(
        schema: &verdict_config::Schema,
        has_targeting: bool,
        has_raw_fields: bool,
    ) -> Option<Self> {
        let mut slots = Vec::new();
        for (number, (name, field)) in schema.fields().enumerate() {
            if is_supplied(name) || field.normalise.is_some() {
                return None;
            }
            let mut key = Vec::new();
            canonical::write_text(&mut key, name);
            key.push(b':');
            let unbounded = field.min.or(field.max).is_none().then_some(field.field_type);
            slots.push(Slot {
                name: name.to_owned(),
                key,
                number,
                field: field.clone(),
                unbounded,
            });
        }
        slots.sort_unstable_by(|left, right| left.name.cmp(&right.name));
        let prefixes = slots.iter().map(|slot| prefix_of(&slot.name)).collect();
        Some(Self { slots, prefixes, decimals: schema.decimals(), has_targeting, has_raw_fields })
    }

    /// Reads a body, unless it needs [`super::parse_body`].
    #[must_use]
    pub fn read(&self, bytes: &[u8]) -> Option<DecideRequest> {
        let mut cursor = Cursor::new(str::from_utf8(bytes).ok()?);
        let mut body = Body::default();
        let mut by_name = self.has_targeting.then(|| Map::with_capacity(self.slots.len()));
        let mut typed = None;
        cursor.read_object(|cursor, name| {
            let place = match name {
                "input" if typed.is_none() => {
                    typed = Some(Box::new(self.read_input(cursor, &mut by_name)?));
                    return Some(());
                }
                "request_id" => &mut body.request_id,
                "unit" => &mut body.unit,
                "as_of" => &mut body.as_of,
                "test" => &mut body.test,
                _ => return None,
            };
            let (json, _) = cursor.read_value()?;
            place.replace(json).is_none().then_some(())
        })?;
        let is_too_deep = cursor.has_nested_values && scan(bytes).is_err();
        if typed.is_none() || is_too_deep || !cursor.is_at_end() {
            return None;
        }
        body.input = Some(by_name.unwrap_or_default());
        Some(DecideRequest { typed, ..body.into_request().ok()? })
    }

    fn read_input(
        &self,
        cursor: &mut Cursor<'_>,
        by_name: &mut Option<Map<String, Json>>,
    ) -> Option<TypedInput> {
        let mut facts = Facts::new(self.slots.iter().map(|_| None).collect());
        let mut given: Vec<Given<'_>> = self.slots.iter().map(|_| Given::Nothing).collect();
        let mut has_sensitive = false;
        cursor.read_object(|cursor, name| {
            let position = self.position_of(name)?;
            let slot = &self.slots[position];
            if !matches!(given[position], Given::Nothing) {
                return None;
            }

            if slot.unbounded == Some(FieldType::Float)
                && by_name.is_none()
                && let Some((number, text)) = cursor.read_number()
            {
                facts.slots[slot.number] = Some(Value::Float(number.as_f64()?));
                given[position] = Given::Canonical(text.into());
                has_sensitive |= slot.field.is_sensitive();
                return Some(());
            }

            let (json, text) = cursor.read_value()?;
            if json.is_null() {
                given[position] = Given::Null;
            } else {
                facts.slots[slot.number] = Some(self.convert(slot, &json)?);
                given[position] = Given::Canonical(text);
                has_sensitive |= slot.field.is_sensitive();
            }
            if let Some(by_name) = by_name {
                by_name.insert(name.to_owned(), json);
            }
            Some(())
        })?;
        let mut required = self.slots.iter().filter(|slot| slot.field.need == Presence::Required);
        if required.any(|slot| facts.slots[slot.number].is_none()) {
            return None;
        }
        let open = self.write_object(&given, |field| !field.is_sensitive());
        let sensitive =
            has_sensitive.then(|| self.write_object(&given, |field| field.is_sensitive()));
        let whole = has_sensitive.then(|| self.write_object(&given, |_| true));
        Some(TypedInput { facts, open, sensitive: sensitive.unwrap_or_default(), whole })
    }

    /// Returns the value of a field, unless it needs the general parser.
    fn convert(&self, slot: &Slot, json: &Json) -> Option<Value> {
        let field = &slot.field;
        let converted = field.unit.and_then(|unit| unit.read(json.as_str()?, field.field_type));
        let is_blank_key = field.empty.is_some() && field.means_absent(json);
        if converted.is_some() || is_blank_key || (self.has_raw_fields && may_be_raw(field, json)) {
            return None;
        }

        if slot.unbounded == Some(FieldType::Decimal)
            && let Some(amount) = read_amount(json)
        {
            return Some(amount);
        }
        read_value_as(field, json, self.decimals).ok()
    }

    fn position_of(&self, name: &str) -> Option<usize> {
        let prefix = prefix_of(name);
        let position = self.prefixes.binary_search(&prefix).ok()?;

        // A prefix is all of a short name.
        let found = &self.slots[position].name;
        if found.len() == name.len() && (name.len() <= size_of::<u64>() || found == name) {
            return Some(position);
        }
        self.slots.binary_search_by(|slot| slot.name.as_str().cmp(name)).ok()
    }

    fn write_object(&self, given: &[Given<'_>], is_wanted: impl Fn(&Field) -> bool) -> Vec<u8> {
        let mut object = Vec::with_capacity(self.slots.len() * 32);
        object.push(b'{');
        for (slot, given) in self.slots.iter().zip(given) {
            if let Given::Canonical(text) = given
                && is_wanted(&slot.field)
            {
                object.extend_from_slice(&slot.key);
                object.extend_from_slice(text);
                object.push(b',');
            }
        }
        object.pop_if(|last| *last == b',');
        object.push(b'}');
        object
    }
}
