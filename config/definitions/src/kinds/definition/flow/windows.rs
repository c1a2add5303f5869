//! The named windows of a flow in their written form.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::FlowDefinition;
use crate::cell::NumberUnit;
use crate::kinds::{ExpressionNames, Reference};
use crate::{Code, Fault, Faults, FieldType, ObjectKind};

/// Maximum number of named windows in a flow.
pub const NAMED_WINDOWS_MAX: usize = 64;

/// A velocity window that rules read as `windows.NAME`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WindowDefinition {
    /// Purpose of the window, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The function over the window's events.
    pub of: WindowAggregate,
    /// Length of the window, from `1s` to `400d`, or `ever`.
    pub over: String,
    /// The time by which the window ends earlier, from `1s` to `90d`. A label then counts at the
    /// time of its decision, once it has arrived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<String>,
    /// The field of this flow whose value selects the events, or an expression such as `network(ip)`, or a
    /// list of two. An empty list selects all.
    pub key: WindowKey,
    /// The field of the counted flow that the function is computed over. A count needs none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The flow whose decisions the window counts; by default this flow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow: Option<String>,
    /// The key in the counted flow, if it is not written as `key` is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_key: Option<WindowKey>,
    /// Condition on the counted flow's fields, a decision's `outcome` and its `label`.
    #[serde(default, rename = "where", skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// Whether parallel requests at all nodes of a region count each other, for one round trip. By
    /// default they do if a rule reads the window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact: Option<bool>,
    /// Whether `train` gives the window to a model, as it does by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub learn: Option<bool>,
}

/// The fields or expressions whose values select the events of a window.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(untagged, expecting = "expected the name of a field, or a list of names")]
pub enum WindowKey {
    /// One field or expression.
    Field(String),
    /// At most two.
    Fields(Vec<String>),
}

impl WindowKey {
    /// Returns the parts: names of fields, or expressions.
    #[must_use]
    pub fn fields(&self) -> &[String] {
        match self {
            Self::Field(name) => std::slice::from_ref(name),
            Self::Fields(names) => names,
        }
    }
}

impl WindowDefinition {
    /// Returns the parts of the key in the counted flow.
    #[must_use]
    pub fn counted_key(&self) -> &[String] {
        self.source_key.as_ref().unwrap_or(&self.key).fields()
    }
}

/// The function of a named window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WindowAggregate {
    /// Number of events.
    Count,
    /// Sum of the values.
    Sum,
    /// Smallest value.
    Min,
    /// Largest value.
    Max,
    /// Arithmetic mean of the values.
    Mean,
    /// Number of different values.
    Distinct,
    /// Value of the newest event.
    Last,
    /// Standard deviation of the values, as that of a sample.
    #[serde(alias = "std", alias = "stdev")]
    Stddev,
    /// Seconds since the newest event.
    SinceLast,
    /// Seconds since the oldest event.
    FirstSeen,
}

/// Returns whether a part of a key is a name, and no expression. The field of a source has a dot.
fn is_name(part: &str) -> bool {
    part.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '_' | '.'))
}

impl FlowDefinition {
    /// Returns the other flows whose decisions this flow's windows count. A name may repeat.
    pub fn other_counted_flows(&self) -> impl Iterator<Item = &String> {
        let named = self.windows.values().filter_map(|window| window.flow.as_ref());
        named.filter(|flow| **flow != self.flow)
    }

    /// Returns the names of the unit and of the fields in the keys of named windows. A name may repeat.
    pub fn named_keys(&self) -> impl Iterator<Item = String> {
        let keys =
            self.windows.values().flat_map(|it| it.key.fields().iter().chain(it.counted_key()));
        let names = keys.flat_map(|part| {
            if is_name(part) {
                BTreeSet::from([part.clone()])
            } else {
                ExpressionNames::parse(part).names
            }
        });
        names.chain(self.unit.clone())
    }

    /// Returns the field with the money: the first of that unit, `amount`, or a decimal that a window reads.
    #[must_use]
    pub fn money(&self) -> Option<&str> {
        let named = self.fields.iter().find(|(_, field)| field.unit == Some(NumberUnit::Money));
        let values = self.windows.values().filter_map(|window| window.value.as_deref());
        let mut read = values.filter_map(|name| self.fields.get_key_value(name));
        let usual = self.fields.get_key_value("amount").filter(|(_, it)| it.field_type.is_number());
        let found =
            named.or(usual).or_else(|| read.find(|(_, it)| it.field_type == FieldType::Decimal));
        found.map(|(name, _)| name.as_str())
    }

    pub(super) fn window_faults(&self) -> Faults {
        let mut faults = Faults::new();
        if self.windows.len() > NAMED_WINDOWS_MAX {
            let message = format!(
                "a flow has at most {NAMED_WINDOWS_MAX} named windows: remove those that no rule \
                 reads"
            );
            faults.push(Fault::new(Code::LimitExceeded, "windows", message));
        }
        for name in self.windows.keys().take(NAMED_WINDOWS_MAX) {
            if !super::is_field_name(name) {
                let message = format!("{name:?} is no window name: [A-Za-z_][A-Za-z0-9_]{{0,63}}");
                faults.push(Fault::new(Code::InvalidName, format!("windows.{name}"), message));
            }
        }
        faults
    }

    /// Returns the flows that windows count, and the lists and tables of their keys and conditions.
    pub(super) fn window_references(&self) -> Vec<Reference> {
        let mut references = Vec::new();
        for (name, window) in &self.windows {
            if let Some(flow) = window.flow.as_ref().filter(|flow| **flow != self.flow) {
                let path = format!("windows.{name}.flow");
                let mut reference = Reference::new(&[ObjectKind::Flow], flow, path);
                let names = window.counted_key().iter().filter(|part| is_name(part));
                reference.parts.extend(names.cloned());
                reference.parts.extend(window.value.clone());
                references.push(reference);
            }
            let parts = window.key.fields().iter().chain(window.counted_key());
            for part in parts.filter(|part| !is_name(part)).collect::<BTreeSet<_>>() {
                let path = format!("windows.{name}.key");
                references.extend(ExpressionNames::parse(part).references(&path));
            }
            if let Some(condition) = &window.condition {
                let path = format!("windows.{name}.where");
                references.extend(ExpressionNames::parse(condition).references(&path));
            }
        }
        references
    }
}
