//! Facts by slot: the input fields of a flow, then the facts that its stages derive, then the
//! windows that a rule set reads. Rules refer to facts by slot only.

use std::sync::Arc;

use verdict_config::{Facts, FieldType, Schema, Value};

use crate::FlowMoney;
use crate::bounds::{Bound, Bounds};

/// Position of a fact: fields of the schema first, then derived facts, then the set's windows.
pub type Slot = u32;

/// The facts that a flow derives: its features, then `scores.KEY` of each model,
/// `classification.label` and `classification.confidence`. A rule that reads one that is no feature
/// runs in the late phase.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DerivedFacts {
    facts: Vec<(String, FieldType)>,
    features: usize,
    /// The features that compute with a window over money, by their name in rules.
    money: Vec<(String, Arc<FlowMoney>)>,
    /// Whether the facts are those of a window's condition.
    pub(crate) is_of_window: bool,
}

impl DerivedFacts {
    /// Creates the facts from names and types in slot order.
    #[must_use]
    pub fn new(facts: Vec<(String, FieldType)>) -> Self {
        Self { facts, features: 0, money: Vec::new(), is_of_window: false }
    }

    /// Creates the facts of a flow: a float `scores.KEY` for each key, and for a classification
    /// `classification.label` (symbol) and `classification.confidence` (float).
    #[must_use]
    pub fn of_flow<'a>(score_keys: impl IntoIterator<Item = &'a str>, classifies: bool) -> Self {
        let mut facts: Vec<(String, FieldType)> =
            score_keys.into_iter().map(|key| (format!("scores.{key}"), FieldType::Float)).collect();
        if classifies {
            facts.push(("classification.label".to_owned(), FieldType::Symbol));
            facts.push(("classification.confidence".to_owned(), FieldType::Float));
        }
        Self::new(facts)
    }

    /// Puts features before the other facts.
    #[must_use]
    pub fn after_features(mut self, features: impl Iterator<Item = (String, FieldType)>) -> Self {
        let others = self.facts.len();
        self.facts.splice(..0, features);
        self.features += self.facts.len() - others;
        self
    }

    /// Notes which features are in the currency of a window over money.
    #[must_use]
    pub fn with_money(mut self, money: impl Iterator<Item = (String, Arc<FlowMoney>)>) -> Self {
        self.money.extend(money);
        self
    }

    /// Returns the money of the window with which a feature computes.
    pub(crate) fn money_of(&self, name: &str) -> Option<&Arc<FlowMoney>> {
        self.money.iter().find(|(known, _)| known == name).map(|(_, money)| money)
    }

    /// Returns the number of features, which are the first facts.
    #[must_use]
    pub const fn features(&self) -> usize {
        self.features
    }

    /// Returns names and types in slot order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, FieldType)> {
        self.facts.iter().map(|(name, field_type)| (name.as_str(), *field_type))
    }

    /// Returns the number of facts.
    #[must_use]
    pub fn len(&self) -> usize {
        self.facts.len()
    }

    /// Checks whether there are no facts.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.facts.is_empty()
    }

    /// Returns a fact's position among the derived facts (not its slot), and its type.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<(usize, FieldType)> {
        let position = self.facts.iter().position(|(known, _)| known == name)?;
        Some((position, self.facts[position].1))
    }
}

/// Names that rules may use, with slots and types: fields and derived facts.
#[derive(Debug, Clone, Copy)]
pub struct FactNames<'a> {
    /// Fields of the flow.
    pub schema: &'a Schema,
    /// Facts that stages derive.
    pub derived: &'a DerivedFacts,
}

impl<'a> FactNames<'a> {
    /// Returns slot and type of a name. Fields take precedence over derived facts.
    #[must_use]
    pub fn resolve(&self, name: &str) -> Option<(Slot, FieldType)> {
        if let Some(slot) = self.schema.slot(name) {
            return self.schema.field(slot).map(|(_, field)| (slot, field.field_type));
        }
        let (position, field_type) = self.derived.find(name)?;
        let slot = u32::try_from(self.schema.fields().len() + position).ok()?;
        Some((slot, field_type))
    }

    /// Checks whether a slot belongs to a derived fact.
    #[must_use]
    pub fn is_derived(&self, slot: Slot) -> bool {
        let fields = self.schema.fields().len();
        (fields..fields + self.derived.len()).contains(&(slot as usize))
    }

    /// Returns every name, fields first.
    pub fn names(&self) -> impl Iterator<Item = &'a str> {
        let fields = self.schema.fields().map(|(name, _)| name);
        fields.chain(self.derived.iter().map(|(name, _)| name))
    }
}

/// Values of one evaluation by slot; `None` is unknown.
#[derive(Debug, Clone, Copy)]
pub struct FactValues<'a> {
    /// Input fields.
    pub fields: &'a Facts,
    /// Derived facts, in the order of [`DerivedFacts`].
    pub derived: &'a [Option<Value>],
    /// Window values, in the order of the set's windows.
    pub windows: &'a [Option<Value>],
    /// The bounds of unknown windows and features.
    pub bounds: Option<&'a Bounds>,
    /// First slot of the derived facts.
    pub derived_from: Slot,
    /// First slot of the windows.
    pub windows_from: Slot,
}

impl<'a> FactValues<'a> {
    /// Returns the value in a slot.
    #[must_use]
    #[inline]
    pub fn get(&self, slot: Slot) -> Option<&'a Value> {
        if slot < self.derived_from {
            self.fields.slots.get(slot as usize)?.as_ref()
        } else if slot < self.windows_from {
            self.derived.get((slot - self.derived_from) as usize)?.as_ref()
        } else {
            self.windows.get((slot - self.windows_from) as usize)?.as_ref()
        }
    }

    /// Returns the bound in a slot.
    #[must_use]
    pub fn bound(&self, slot: Slot) -> Option<&'a Bound> {
        let bounds = self.bounds?;
        match slot.checked_sub(self.windows_from) {
            Some(window) => bounds.windows.get(window as usize)?.as_ref(),
            None => bounds.features.get(slot.checked_sub(self.derived_from)? as usize)?.as_ref(),
        }
    }
}
