//! The grouping key of a window: at most two parts, each a field or an expression over fields.
//!
//! Every reader and writer of a series gets its key from [`GroupingKey::value`]. An expression reads
//! only the request and tables, so a backfill computes the key that the decision had.

use std::fmt::Debug;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use sha2::{Digest, Sha256};
use verdict_config::{Code, Facts, Fault, FieldType, Value};

use crate::Slot;
use crate::window::key_of;

/// Maximum number of parts of a key.
pub(crate) const PARTS_MAX: usize = 2;

/// A compiled expression over fields. The checker, which needs this module, makes it.
pub(crate) trait KeyExpression: Debug + Send + Sync {
    /// Returns the value; `None` is unknown.
    fn evaluate(&self, fields: &Facts) -> Option<Value>;
}

/// What the values of a window can show of the fields in its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exposure {
    /// That two values are in one network or domain, which many units share.
    Group,
    /// That two values are equal.
    Equality,
    /// A part of the content, as counts by `pan.startsWith("4")` do.
    Content,
}

/// One part of a key.
#[derive(Debug, Clone)]
pub struct KeyPart {
    /// The name of the field, or the canonical text of the expression.
    pub text: String,
    /// The type of its values.
    pub field_type: FieldType,
    /// The fields that it reads, ascending.
    pub fields: Vec<Slot>,
    /// The expression, unless the part is a field.
    pub(crate) expression: Option<Arc<dyn KeyExpression>>,
    pub(crate) exposure: Exposure,
}

// A table's rows are data, and no part of the window.
impl PartialEq for KeyPart {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
            && self.fields == other.fields
            && (self.expression.is_none() || self.field_type == other.field_type)
    }
}

impl Eq for KeyPart {}

impl Hash for KeyPart {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

impl KeyPart {
    pub(crate) fn from_field(name: &str, slot: Slot, field_type: FieldType) -> Self {
        Self {
            text: name.to_owned(),
            field_type,
            fields: vec![slot],
            expression: None,
            exposure: Exposure::Equality,
        }
    }

    /// Returns the field, unless the part is an expression.
    #[must_use]
    pub fn field(&self) -> Option<Slot> {
        self.fields.first().copied().filter(|_| self.expression.is_none())
    }

    /// Returns the value of the part, given those of its fields; `None` if it is unknown or blank.
    pub fn value(&self, mut value_of: impl FnMut(Slot) -> Option<Value>) -> Option<Value> {
        let Some(expression) = &self.expression else { return value_of(self.field()?) };

        let mut facts = Facts::default();
        for &slot in &self.fields {
            facts.slots.resize(slot as usize, None);
            facts.slots.push(value_of(slot));
        }

        let value = expression.evaluate(&facts)?;
        let is_blank = value.as_text().is_some_and(|text| text.trim_start().is_empty());
        (!is_blank).then_some(value)
    }
}

const fn is_part_type(field_type: FieldType) -> bool {
    matches!(field_type, FieldType::Symbol | FieldType::String | FieldType::Int | FieldType::Bool)
}

/// The key whose value selects the events of a window. A key without parts selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct GroupingKey {
    parts: Vec<KeyPart>,
    fields: Vec<Slot>,
}

impl GroupingKey {
    pub(crate) fn new(parts: Vec<KeyPart>) -> Self {
        let fields = parts.iter().flat_map(|part| part.fields.iter().copied()).collect();
        Self { parts, fields }
    }

    /// Returns why a window cannot be read by these parts.
    pub(crate) fn find_fault(&self) -> Option<Fault> {
        let parts = &self.parts[..];
        if parts.len() > PARTS_MAX || matches!(parts, [first, second] if first == second) {
            let message = "a key has at most two fields, which differ";
            return Some(Fault::new(Code::InvalidValue, "key", message));
        }
        if parts.iter().any(|part| matches!(part.field_type, FieldType::Set | FieldType::Parties)) {
            return Some(Fault::new(Code::RuleType, "key", "a set cannot be the key of a window"));
        }

        let misfit = parts.iter().find(|part| parts.len() > 1 && !is_part_type(part.field_type))?;
        let message = format!(
            "{} is {}: a key of two fields has texts, ints and bools",
            misfit.text,
            misfit.field_type.as_str()
        );
        Some(Fault::new(Code::RuleType, "key", message))
    }

    /// Returns the position of the part that is the unit's field, or else of one that is computed from it.
    /// An erasure takes the series in which that part equals the unit.
    #[must_use]
    pub fn unit_position(&self, unit: Option<Slot>) -> Option<usize> {
        let unit = unit?;
        let plain = self.parts.iter().position(|part| part.field() == Some(unit));
        let reads_unit =
            |part: &KeyPart| part.fields.contains(&unit) && part.exposure != Exposure::Group;
        plain.or_else(|| self.parts.iter().position(reads_unit))
    }

    /// Returns the parts.
    #[must_use]
    pub fn parts(&self) -> &[KeyPart] {
        &self.parts
    }

    /// Returns the fields that the parts read. One may repeat.
    #[must_use]
    pub fn fields(&self) -> &[Slot] {
        &self.fields
    }

    /// Returns the fields that are parts by themselves.
    #[must_use]
    pub fn plain_fields(&self) -> Vec<Slot> {
        self.parts.iter().filter_map(KeyPart::field).collect()
    }

    /// Returns the fields that expressions read, so that no pseudonym can stand for them.
    pub fn computed_from(&self) -> impl Iterator<Item = Slot> {
        let computed = self.parts.iter().filter(|part| part.expression.is_some());
        computed.flat_map(|part| part.fields.iter().copied())
    }

    /// Returns the fields of whose content the window's values can reveal something.
    pub fn revealed_fields(&self) -> impl Iterator<Item = Slot> {
        let revealing = self.parts.iter().filter(|part| part.exposure == Exposure::Content);
        revealing.flat_map(|part| part.fields.iter().copied())
    }

    /// Returns the text that names the key: `card`, or `card+network(ip)`. Names of series contain it.
    #[must_use]
    pub fn text(&self) -> String {
        self.parts.iter().map(|part| part.text.as_str()).collect::<Vec<_>>().join("+")
    }

    /// Returns the key, given the values of its fields; `None` if a part is unknown.
    pub fn value(&self, mut value_of: impl FnMut(Slot) -> Option<Value>) -> Option<Value> {
        key_of(self.parts.iter().map(|part| part.value(&mut value_of)))
    }

    /// Returns the number of [`crate::WindowRead::key_field`].
    pub(crate) fn number(&self) -> Slot {
        /// Pairs of fields stay below this bit, and windows over money take the highest one.
        const COMPUTED: Slot = 1 << 30;

        if self.computed_from().next().is_some() {
            let digest = Sha256::digest(self.text());
            let hash = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
            return COMPUTED | (hash >> 3);
        }
        match self.fields[..] {
            [field] => field,
            [first, second] => (first + 1) << 16 | second,
            _ => Slot::MAX,
        }
    }
}
