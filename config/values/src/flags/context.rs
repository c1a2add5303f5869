//! Evaluation context: the unit and its attributes.

use std::borrow::Cow;

use serde_json::{Map, Value as Json};

use crate::TimestampMs;

/// The name of the targeting key in flagd's and OFREP's contexts.
pub const TARGETING_KEY: &str = "targetingKey";

/// Maximum nesting of objects and arrays in a context.
pub const CONTEXT_DEPTH_MAX: usize = 64;

/// Evaluation context of a flag: the targeting key (the unit that splits are sticky to), the
/// attributes that targeting reads, and the region of the evaluating node. It borrows its data
/// where possible.
#[derive(Debug, Clone, Default)]
pub struct EvaluationContext<'c> {
    targeting_key: Option<Cow<'c, str>>,
    attributes: Cow<'c, Map<String, Json>>,
    region: Option<Cow<'c, str>>,
    received_at: Option<TimestampMs>,
    skips_experiments: bool,
}

/// Reason why a JSON value is not a valid context.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ContextError {
    /// The value is not an object.
    #[error("the context must be an object")]
    NotAnObject,
    /// The targeting key is not a string.
    #[error("targetingKey must be a string")]
    TargetingKey,
    /// The value is nested deeper than [`CONTEXT_DEPTH_MAX`].
    #[error("the context nests deeper than {CONTEXT_DEPTH_MAX} levels")]
    TooDeep,
}

impl<'c> EvaluationContext<'c> {
    /// Creates a context without key and attributes.
    #[must_use]
    pub fn empty() -> Self {
        Self::default()
    }

    /// Creates a context from a targeting key and attributes. The key hides an attribute named
    /// `targetingKey`.
    #[must_use]
    pub fn new(targeting_key: Option<&'c str>, attributes: &'c Map<String, Json>) -> Self {
        Self {
            targeting_key: targeting_key.map(Cow::Borrowed),
            attributes: Cow::Borrowed(attributes),
            ..Self::default()
        }
    }

    /// Creates a context from OFREP's form: one object with `targetingKey` among its attributes.
    /// `null` is the empty context. A null or empty key means no key.
    ///
    /// # Errors
    /// [`ContextError`].
    pub fn from_json(context: Json) -> Result<EvaluationContext<'static>, ContextError> {
        let mut attributes = match context {
            Json::Null => Map::new(),
            Json::Object(attributes) => attributes,
            Json::Bool(_) | Json::Number(_) | Json::String(_) | Json::Array(_) => {
                return Err(ContextError::NotAnObject);
            }
        };
        let targeting_key = match attributes.shift_remove(TARGETING_KEY) {
            None | Some(Json::Null) => None,
            Some(Json::String(key)) if key.is_empty() => None,
            Some(Json::String(key)) => Some(Cow::Owned(key)),
            Some(Json::Bool(_) | Json::Number(_) | Json::Array(_) | Json::Object(_)) => {
                return Err(ContextError::TargetingKey);
            }
        };
        if attributes.values().any(|value| is_deeper_than(value, CONTEXT_DEPTH_MAX - 1)) {
            return Err(ContextError::TooDeep);
        }
        Ok(EvaluationContext {
            targeting_key,
            attributes: Cow::Owned(attributes),
            ..EvaluationContext::default()
        })
    }

    /// Sets the region of the evaluating node.
    #[must_use]
    pub fn in_region(mut self, region: Option<impl Into<Cow<'c, str>>>) -> Self {
        self.region = region.map(Into::into);
        self
    }

    /// Sets the time at which the request arrived. Experiment objects read it in place of the
    /// evaluation's time, which a client may choose.
    #[must_use]
    pub const fn received_at(mut self, time: TimestampMs) -> Self {
        self.received_at = Some(time);
        self
    }

    /// Keeps the unit out of all experiment objects.
    #[must_use]
    pub const fn without_experiments(mut self) -> Self {
        self.skips_experiments = true;
        self
    }

    /// Returns the time that experiment objects read, or `None` if they do not apply.
    pub(super) fn experiment_time(&self, at: TimestampMs) -> Option<TimestampMs> {
        (!self.skips_experiments).then(|| self.received_at.unwrap_or(at))
    }

    /// Returns whether the node is in one of the regions. The empty list means all.
    pub(super) fn is_in_regions<R: AsRef<str>>(&self, regions: &[R]) -> bool {
        regions.is_empty() || regions.iter().any(|region| Some(region.as_ref()) == self.region())
    }

    /// Returns the unit that splits are sticky to. It is never empty.
    #[must_use]
    pub fn targeting_key(&self) -> Option<&str> {
        self.targeting_key.as_deref().filter(|key| !key.is_empty())
    }

    /// Returns the attributes that targeting reads.
    #[must_use]
    pub fn attributes(&self) -> &Map<String, Json> {
        &self.attributes
    }

    /// Returns the region of the evaluating node.
    #[must_use]
    pub fn region(&self) -> Option<&str> {
        self.region.as_deref()
    }

    /// Returns the unit of a split: the attribute at a path, or the targeting key if no path is
    /// given.
    pub(super) fn unit(&self, by: Option<&str>) -> Option<Cow<'_, str>> {
        let path = match by {
            None | Some(TARGETING_KEY) => return self.targeting_key().map(Cow::Borrowed),
            Some(path) => path,
        };
        let mut parts = path.split('.');
        let mut value = self.attributes.get(parts.next()?)?;
        for part in parts {
            value = value.get(part)?;
        }
        match value {
            Json::String(text) if !text.is_empty() => Some(Cow::Borrowed(text)),
            Json::Number(number) => Some(Cow::Owned(number.to_string())),
            Json::Bool(truth) => Some(Cow::Borrowed(if *truth { "true" } else { "false" })),
            Json::Null | Json::String(_) | Json::Array(_) | Json::Object(_) => None,
        }
    }
}

/// Returns whether a value is nested deeper than a number of levels. A scalar has no levels.
pub(super) fn is_deeper_than(value: &Json, levels: usize) -> bool {
    match value {
        Json::Array(items) => {
            levels == 0 || items.iter().any(|item| is_deeper_than(item, levels - 1))
        }
        Json::Object(fields) => {
            levels == 0 || fields.values().any(|field| is_deeper_than(field, levels - 1))
        }
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => false,
    }
}
