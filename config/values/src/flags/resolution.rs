//! Result of a flag evaluation: value, variant, reason, metadata and error.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use super::context::EvaluationContext;

/// Reason for the result of a flag, in OpenFeature's terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Reason {
    /// The result does not depend on the request.
    Static,
    /// The request was evaluated and no step selected a variant: the default variant, or none.
    Default,
    /// Targeting or a schedule selected the variant.
    TargetingMatch,
    /// An experiment's or a rollout's allocation selected the variant.
    Split,
    /// The flag is disabled; it has no value.
    Disabled,
    /// The evaluation failed; see the error.
    Error,
}

impl Reason {
    /// Returns the reason as clients see it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Static => "STATIC",
            Self::Default => "DEFAULT",
            Self::TargetingMatch => "TARGETING_MATCH",
            Self::Split => "SPLIT",
            Self::Disabled => "DISABLED",
            Self::Error => "ERROR",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// OpenFeature's error codes that an evaluation here can return.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ErrorCode {
    /// There is no flag with this key.
    FlagNotFound,
    /// The request or the flag's targeting is invalid.
    ParseError,
    /// The flag needs a targeting key, but the context has none.
    TargetingKeyMissing,
    /// The context is not valid.
    InvalidContext,
    /// Anything else.
    General,
}

impl ErrorCode {
    /// Returns the code as clients see it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::FlagNotFound => "FLAG_NOT_FOUND",
            Self::ParseError => "PARSE_ERROR",
            Self::TargetingKeyMissing => "TARGETING_KEY_MISSING",
            Self::InvalidContext => "INVALID_CONTEXT",
            Self::General => "GENERAL",
        }
    }
}

/// Error of an evaluation without a value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {detail}", code.as_str())]
pub struct ResolutionError {
    /// The kind of error.
    pub code: ErrorCode,
    /// Description of the error, in a sentence.
    pub detail: Cow<'static, str>,
}

impl ResolutionError {
    /// Creates an error.
    pub fn new(code: ErrorCode, detail: impl Into<Cow<'static, str>>) -> Self {
        Self { code, detail: detail.into() }
    }
}

/// An experiment's arm that a unit is assigned to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Assignment<'s> {
    /// The experiment's key.
    pub experiment: &'s Arc<str>,
    /// The arm's name.
    pub arm: &'s Arc<str>,
    /// The attribute whose value is the unit; `None` for the context's own unit.
    pub by: Option<&'s Arc<str>>,
    /// The numbers for the analysis; `None` for an inline experiment.
    pub enrolment: Option<Enrolment>,
}

impl Assignment<'_> {
    /// Returns the assigned unit from the context of the evaluation.
    #[must_use]
    pub fn unit<'c>(&self, context: &'c EvaluationContext<'_>) -> Option<Cow<'c, str>> {
        context.unit(self.by.map(|by| &**by))
    }
}

/// The place of a unit in a run of an experiment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Enrolment {
    /// The id of the run.
    pub run: u64,
    /// Position of the arm among the experiment's arms.
    pub arm: u8,
    /// The unit's position in the allocation, below 100,000. It selects the slice.
    pub position: u32,
    /// The hash that selects the arm in the slice.
    pub draw: u32,
    /// Whether the unit is a tester with a prescribed arm.
    pub forced: bool,
    /// Bit `n` is set if the context meets the experiment's segment `n`.
    pub segments: u64,
}

/// The result of one evaluation; it borrows from the flag set.
#[derive(Debug, Clone)]
pub struct Resolution<'s> {
    /// The variant's value; `None` for a disabled flag, without a default variant, and on an error.
    pub value: Option<&'s Json>,
    /// The variant's name.
    pub variant: Option<&'s str>,
    /// Reason for the result.
    pub reason: Reason,
    /// The flag set's metadata with the flag's own over it.
    pub metadata: Option<&'s Map<String, Json>>,
    /// The error, if the reason is [`Reason::Error`].
    pub error: Option<ResolutionError>,
    /// The experiment's arm, if an experiment selected the variant. This is an exposure.
    pub assignment: Option<Assignment<'s>>,
}

impl<'s> Resolution<'s> {
    /// Returns the value if it is a bool.
    #[must_use]
    pub fn as_bool(&self) -> Option<bool> {
        self.value.and_then(Json::as_bool)
    }

    /// Returns the value if it is text.
    #[must_use]
    pub fn as_text(&self) -> Option<&'s str> {
        self.value.and_then(Json::as_str)
    }

    pub(super) fn failed(code: ErrorCode, detail: impl Into<Cow<'static, str>>) -> Self {
        Self {
            value: None,
            variant: None,
            reason: Reason::Error,
            metadata: None,
            error: Some(ResolutionError::new(code, detail)),
            assignment: None,
        }
    }
}
