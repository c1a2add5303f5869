//! The features of a flow in their written form.

use serde::{Deserialize, Serialize};

use super::FlowDefinition;
use crate::kinds::{ExpressionNames, Reference};
use crate::{Code, Fault, Faults};

/// Maximum number of features in a flow.
pub const FEATURES_MAX: usize = 256;

/// A value that a flow computes for rules and models.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
#[serde(expecting = "expected an expression as text, or the keys `value` and `description`")]
pub enum FeatureDefinition {
    /// An expression of the rule language.
    Expression(String),
    /// An expression with a description.
    Described {
        /// An expression of the rule language.
        value: String,
        /// The text of a principal reason that names the feature.
        description: String,
        /// With `false`, the feature is not sensitive although its field is. Only a feature that is
        /// exactly `email_domain(FIELD)` may say so.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sensitive: Option<bool>,
    },
}

impl FeatureDefinition {
    /// Returns the expression.
    #[must_use]
    pub fn expression(&self) -> &str {
        let (Self::Expression(value) | Self::Described { value, .. }) = self;
        value
    }

    /// Returns what the feature states about its sensitivity.
    #[must_use]
    pub const fn sensitive(&self) -> Option<bool> {
        match self {
            Self::Expression(_) => None,
            Self::Described { sensitive, .. } => *sensitive,
        }
    }

    /// Returns the description, if there is one.
    #[must_use]
    pub fn description(&self) -> Option<&str> {
        match self {
            Self::Expression(_) => None,
            Self::Described { description, .. } => Some(description),
        }
    }
}

impl FlowDefinition {
    pub(super) fn feature_faults(&self) -> Faults {
        let mut faults = Faults::new();
        if self.features.len() > FEATURES_MAX {
            let message = format!("a flow has at most {FEATURES_MAX} features");
            faults.push(Fault::new(Code::LimitExceeded, "features", message));
        }
        for name in self.features.keys().take(FEATURES_MAX) {
            let path = format!("features.{name}");
            let is_field = self.fields.contains_key(name);
            if !super::is_field_name(name) {
                let message = format!("{name:?} is no feature name: [A-Za-z_][A-Za-z0-9_]{{0,63}}");
                faults.push(Fault::new(Code::InvalidName, path, message));
            } else if is_field || self.windows.contains_key(name) {
                let other = if is_field { "field" } else { "window" };
                let message = format!(
                    "{name} is also a {other}, so a model's column would have two sources: rename \
                     the feature"
                );
                faults.push(Fault::new(Code::DuplicateName, path, message));
            }
        }
        faults
    }

    /// Returns the lists and tables that features read.
    pub(super) fn feature_references(&self) -> impl Iterator<Item = Reference> {
        self.features.iter().flat_map(|(name, feature)| {
            ExpressionNames::parse(feature.expression()).references(&format!("features.{name}"))
        })
    }
}
