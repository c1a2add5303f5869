//! Values during an evaluation, borrowed from the rule or the context where possible.

use std::borrow::Cow;
use std::rc::Rc;

use serde_json::{Map, Value as Json};

/// A number in its original form, so that large integers stay exact.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Number {
    /// An integer within 64 signed bits.
    Int(i64),
    /// An integer above that range.
    Large(u64),
    /// A float. It may be the result of arithmetic, so NaN and infinities occur.
    Float(f64),
}

impl Number {
    /// Returns the number for arithmetic.
    #[expect(clippy::cast_precision_loss, reason = "JsonLogic's arithmetic is that of f64")]
    pub fn as_f64(self) -> f64 {
        match self {
            Self::Int(number) => number as f64,
            Self::Large(number) => number as f64,
            Self::Float(number) => number,
        }
    }

    /// Returns the number as an integer if it is whole and fits 64 signed bits.
    pub fn as_whole(self) -> Option<i64> {
        match self {
            Self::Int(number) => Some(number),
            Self::Large(_) => None,
            Self::Float(number) => whole(number),
        }
    }

    /// Returns the number as JSON: whole floats as integers, NaN and infinities as null.
    pub fn to_json(self) -> Json {
        match self {
            Self::Int(number) => number.into(),
            Self::Large(number) => number.into(),
            Self::Float(number) => match whole(number) {
                Some(number) => number.into(),
                None => number.into(),
            },
        }
    }
}

/// Returns a float as an integer if it is whole and fits 64 signed bits.
pub fn whole(number: f64) -> Option<i64> {
    // 2^63 is a valid float but exceeds i64.
    const LIMIT: f64 = 9_223_372_036_854_775_808.0;
    #[expect(clippy::cast_possible_truncation, reason = "whole and in range")]
    (number.fract() == 0.0 && (-LIMIT..LIMIT).contains(&number)).then_some(number as i64)
}

impl From<&serde_json::Number> for Number {
    fn from(number: &serde_json::Number) -> Self {
        if let Some(number) = number.as_i64() {
            Self::Int(number)
        } else if let Some(number) = number.as_u64() {
            Self::Large(number)
        } else {
            Self::Float(number.as_f64().unwrap_or(f64::NAN))
        }
    }
}

/// Maximum nesting of lists and objects that operations create.
pub const COMPUTED_DEPTH_MAX: usize = 64;

/// A list created by an operation.
#[derive(Debug)]
pub struct ComputedList<'a> {
    items: Vec<Datum<'a>>,
    /// Nesting of created lists, including this one.
    depth: usize,
}

/// A list, borrowed or created. Created lists are shared, so that an accumulator is cheap to read.
#[derive(Debug, Clone)]
pub enum List<'a> {
    /// Borrowed from the rule or the context.
    Borrowed(&'a [Json]),
    /// Created by an operation.
    Computed(Rc<ComputedList<'a>>),
}

impl<'a> List<'a> {
    /// Creates a list of items. Returns `None` if its nesting would exceed the limit.
    pub fn from_items(items: Vec<Datum<'a>>) -> Option<Self> {
        let inner = items.iter().map(Datum::computed_depth).max().unwrap_or(0);
        (inner < COMPUTED_DEPTH_MAX)
            .then(|| Self::Computed(Rc::new(ComputedList { items, depth: inner + 1 })))
    }

    /// Returns the number of items.
    pub fn len(&self) -> usize {
        match self {
            Self::Borrowed(items) => items.len(),
            Self::Computed(list) => list.items.len(),
        }
    }

    /// Returns one item.
    pub fn get(&self, index: usize) -> Option<Datum<'a>> {
        match self {
            Self::Borrowed(items) => items.get(index).map(Datum::from),
            Self::Computed(list) => list.items.get(index).cloned(),
        }
    }

    /// Returns the items in order.
    pub fn iter(&self) -> impl Iterator<Item = Datum<'a>> + '_ {
        (0..self.len()).filter_map(|index| self.get(index))
    }
}

/// An object, borrowed or created.
#[derive(Debug, Clone)]
pub enum Object<'a> {
    /// Borrowed from the context.
    Borrowed(&'a Map<String, Json>),
    /// Created for this evaluation.
    Computed(Rc<Map<String, Json>>),
}

impl Object<'_> {
    /// Returns the fields.
    pub fn fields(&self) -> &Map<String, Json> {
        match self {
            Self::Borrowed(fields) => fields,
            Self::Computed(fields) => fields,
        }
    }
}

/// A value during an evaluation.
#[derive(Debug, Clone)]
pub enum Datum<'a> {
    /// Null, and every missing value.
    Null,
    /// A bool.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A text.
    Text(Cow<'a, str>),
    /// A list.
    List(List<'a>),
    /// An object.
    Object(Object<'a>),
}

impl<'a> From<&'a Json> for Datum<'a> {
    fn from(value: &'a Json) -> Self {
        match value {
            Json::Null => Self::Null,
            Json::Bool(truth) => Self::Bool(*truth),
            Json::Number(number) => Self::Number(number.into()),
            Json::String(text) => Self::Text(Cow::Borrowed(text)),
            Json::Array(items) => Self::List(List::Borrowed(items)),
            Json::Object(fields) => Self::Object(Object::Borrowed(fields)),
        }
    }
}

impl<'a> Datum<'a> {
    /// Creates a float from the result of arithmetic.
    pub const fn float(number: f64) -> Self {
        Self::Number(Number::Float(number))
    }

    /// Converts an owned JSON value. Its nesting is limited by the parser or was checked.
    fn owned(value: Json) -> Self {
        match value {
            Json::Null => Self::Null,
            Json::Bool(truth) => Self::Bool(truth),
            Json::Number(number) => Self::Number((&number).into()),
            Json::String(text) => Self::Text(Cow::Owned(text)),
            Json::Array(items) => {
                let items: Vec<_> = items.into_iter().map(Self::owned).collect();
                let depth = 1 + items.iter().map(Self::computed_depth).max().unwrap_or(0);
                Self::List(List::Computed(Rc::new(ComputedList { items, depth })))
            }
            Json::Object(fields) => Self::Object(Object::Computed(Rc::new(fields))),
        }
    }

    fn computed_depth(&self) -> usize {
        match self {
            Self::List(List::Computed(list)) => list.depth,
            // Computed objects are at most COMPUTED_DEPTH_MAX deep by themselves and contain no created
            // lists.
            Self::Null
            | Self::Bool(_)
            | Self::Number(_)
            | Self::Text(_)
            | Self::List(_)
            | Self::Object(_) => 0,
        }
    }

    /// Returns the cost of reading the whole value, in steps.
    pub fn weight(&self) -> usize {
        match self {
            Self::Null | Self::Bool(_) | Self::Number(_) => 1,
            Self::Text(text) => 1 + text.len() / 16,
            Self::List(items) => 1 + items.len(),
            Self::Object(object) => 1 + object.fields().len(),
        }
    }

    /// Returns the cost of a clone, in steps. Only created text is copied.
    pub fn copy_cost(&self) -> usize {
        match self {
            Self::Text(Cow::Owned(text)) => text.len() / 16,
            Self::Null
            | Self::Bool(_)
            | Self::Number(_)
            | Self::Text(_)
            | Self::List(_)
            | Self::Object(_) => 0,
        }
    }

    /// Returns the value as JSON.
    pub fn to_json(&self) -> Json {
        match self {
            Self::Null => Json::Null,
            Self::Bool(truth) => (*truth).into(),
            Self::Number(number) => number.to_json(),
            Self::Text(text) => text.as_ref().into(),
            Self::List(List::Borrowed(items)) => Json::Array(items.to_vec()),
            Self::List(List::Computed(list)) => list.items.iter().map(Datum::to_json).collect(),
            Self::Object(object) => Json::Object(object.fields().clone()),
        }
    }

    /// Returns whether the value is null.
    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the member of an object or the item of a list for one path segment.
    pub fn member(&self, segment: &Segment) -> Option<Datum<'a>> {
        match self {
            Self::Object(Object::Borrowed(fields)) => field(fields, &segment.name).map(Datum::from),
            Self::Object(Object::Computed(fields)) => {
                fields.get(&*segment.name).cloned().map(Datum::owned)
            }
            Self::List(items) => items.get(segment.index?),
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::Text(_) => None,
        }
    }
}

/// One segment of a path: a key of an object, or an index into a list if it consists of digits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    /// The key.
    pub name: Box<str>,
    /// The index, if the key consists of digits.
    pub index: Option<usize>,
}

/// Splits `a.b.1` into its segments. The empty path has no segments and means the whole value.
pub fn segments(path: &str) -> Box<[Segment]> {
    if path.is_empty() {
        return Box::default();
    }
    path.split('.')
        .map(|name| Segment {
            name: name.into(),
            index: name
                .bytes()
                .all(|byte| byte.is_ascii_digit())
                .then(|| name.parse().ok())
                .flatten(),
        })
        .collect()
}

/// Returns the field of an object. For small objects, such as most contexts, a linear search is
/// faster than a hash.
pub fn field<'a>(fields: &'a Map<String, Json>, name: &str) -> Option<&'a Json> {
    const SCANNED_MAX: usize = 16;
    if fields.len() <= SCANNED_MAX {
        fields.iter().find(|(key, _)| *key == name).map(|(_, value)| value)
    } else {
        fields.get(name)
    }
}

/// Follows a path through borrowed JSON.
pub fn follow<'a>(mut value: &'a Json, path: &[Segment]) -> Option<&'a Json> {
    for segment in path {
        value = match value {
            Json::Object(fields) => field(fields, &segment.name)?,
            Json::Array(items) => items.get(segment.index?)?,
            Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => return None,
        };
    }
    Some(value)
}
