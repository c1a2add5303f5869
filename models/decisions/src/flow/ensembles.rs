//! Checks of an ensemble, alone and against its flow. A key without an effect is a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::definition::{EnsembleDefinition, EnsembleMember, EnsembleMethod};
use verdict_config::{FieldType, Schema};

use super::{CompiledFlow, FlowModel, FlowSet};
use crate::ensemble::read_calibration;

/// Maximum absolute value of a coefficient or an intercept. It keeps their sums finite.
const COEFFICIENT_MAX: f64 = 1e6;

/// Returns a message for each fault that needs no other object.
pub(super) fn check(ensemble: &EnsembleDefinition) -> Vec<String> {
    let members = || ensemble.members.iter();
    let mut faults: Vec<String> =
        members().filter_map(|member| check_member(member, ensemble.method)).collect();
    let mut reject =
        |condition: bool, message: &str| faults.extend(condition.then(|| message.to_owned()));
    let numbers = || numbers_by_label(ensemble).flat_map(BTreeMap::values);
    reject(
        ensemble.method != EnsembleMethod::Stacking && numbers().next().is_some(),
        "only the method stacking has `coefficients` and `intercepts`",
    );
    reject(
        !numbers().all(|number| number.abs() <= COEFFICIENT_MAX),
        "coefficients and intercepts are numbers from -1000000 to 1000000",
    );
    reject(
        ensemble.segment.is_some() && ensemble.method != EnsembleMethod::BestSingle,
        "only the method best_single has a `segment`",
    );
    reject(
        ensemble.segment.is_some() != members().any(|member| !member.values.is_empty()),
        "`segment` names a field, and members list its `values`: write both or neither",
    );
    let is_default = |member: &EnsembleMember| member.model.is_some() && member.values.is_empty();
    reject(
        !ensemble.members.is_empty() && !members().any(is_default),
        "an ensemble needs a model for every request: add a member with `model` and without `values`",
    );
    reject(
        matches!(ensemble.method, EnsembleMethod::SoftVoting | EnsembleMethod::Pool)
            && members().all(|member| member.model.is_none() || member.weight == Some(0.0)),
        "at least one model needs a weight above 0",
    );
    reject(
        ensemble.calibration.as_ref().is_some_and(|written| !read_calibration(written).is_sound()),
        "a calibration has a temperature from 0.05 to 20, a slope above 0, or ascending points",
    );
    faults
}

fn check_member(member: &EnsembleMember, method: EnsembleMethod) -> Option<String> {
    let Some(name) = member.model.as_ref().xor(member.rules.as_ref()) else {
        return Some("a member has either `model` or `rules`".to_owned());
    };
    if member.rules.is_some() && !member.values.is_empty() {
        return Some(format!("rule set {name} cannot have `values`: test the field in its rules"));
    }
    let weight = member.weight.unwrap_or(1.0);
    // A stacking coefficient may be negative, because it is fitted.
    (!weight.is_finite() || (weight < 0.0 && method != EnsembleMethod::Stacking))
        .then(|| format!("the weight of {name} is a number of at least 0"))
}

fn numbers_by_label(ensemble: &EnsembleDefinition) -> impl Iterator<Item = &BTreeMap<String, f64>> {
    ensemble.members.iter().map(|member| &member.coefficients).chain([&ensemble.intercepts])
}

/// The parts of a flow that an ensemble refers to.
#[derive(Clone, Copy)]
pub(crate) struct EnsembleScope<'a> {
    pub schema: &'a Schema,
    pub sets: &'a [FlowSet],
    pub models: &'a BTreeMap<String, Arc<FlowModel>>,
}

impl CompiledFlow {
    pub(crate) fn ensemble_scope(&self) -> EnsembleScope<'_> {
        EnsembleScope { schema: &self.schema, sets: &self.sets, models: &self.models }
    }
}

impl<'a> EnsembleScope<'a> {
    /// Returns the position of a rule set among those of the flow.
    pub fn find_set(self, name: &str) -> Option<usize> {
        self.sets.iter().position(|set| set.is_own() && set.compiled.name().as_ref() == name)
    }

    fn find_model(self, member: &EnsembleMember) -> Option<&'a FlowModel> {
        self.models.get(member.model.as_ref()?).map(Arc::as_ref)
    }

    /// Returns the label of the risk: that of the stage, else the first positive label of a member.
    pub fn risk_label(
        self,
        ensemble: &EnsembleDefinition,
        label: Option<&'a str>,
    ) -> Option<&'a str> {
        let mut models = ensemble.members.iter().filter_map(|member| self.find_model(member));
        label.or_else(|| models.find_map(|model| model.interface.positive_label.as_deref()))
    }

    /// Returns a message for each field and label that the ensemble names in vain.
    pub(super) fn check(self, ensemble: &EnsembleDefinition) -> Vec<String> {
        let models = ensemble.members.iter().filter_map(|member| self.find_model(member));
        let known: BTreeSet<&str> =
            models.flat_map(|model| &model.interface.labels).map(Arc::as_ref).collect();
        let mut named = numbers_by_label(ensemble).flat_map(BTreeMap::keys);
        let unknown = named.find(|label| !known.contains(label.as_str()));
        let unknown =
            unknown.map(|label| format!("no model of the ensemble has the label {label:?}"));
        let mut models = ensemble.members.iter().filter_map(|member| self.find_model(member));
        let regression = models.find(|model| model.is_regression()).map(|model| {
            let name = &model.interface.name;
            format!("model {name} predicts a number, and an ensemble combines probabilities")
        });
        unknown.into_iter().chain(regression).chain(self.check_segment(ensemble)).collect()
    }

    /// Checks an ensemble of a score, which combines only the risk and its opposite.
    pub(super) fn check_risk(
        self,
        ensemble: &EnsembleDefinition,
        label: Option<&'a str>,
    ) -> Option<String> {
        let risk = self.risk_label(ensemble, label);
        numbers_by_label(ensemble)
            .any(|numbers| numbers.keys().filter(|key| Some(key.as_str()) != risk).count() > 1)
            .then(|| {
                "a score has coefficients for its risk label and for one other label".to_owned()
            })
    }

    fn check_segment(self, ensemble: &EnsembleDefinition) -> Option<String> {
        let name = ensemble.segment.as_ref()?;
        let Some((_, field)) = self.schema.slot(name).and_then(|slot| self.schema.field(slot))
        else {
            return Some(format!("the segment {name:?} is no field of the flow"));
        };
        if field.is_sensitive() {
            return Some(format!(
                "the segment {name:?} is sensitive, and the chosen model would reveal its value"
            ));
        }
        let is_possible = |value: &String| match field.field_type {
            FieldType::Symbol | FieldType::String => {
                field.symbols.as_ref().is_none_or(|symbols| symbols.contains(value))
            }
            FieldType::Int => value.parse::<i64>().is_ok_and(|number| number.to_string() == *value),
            FieldType::Bool => value.parse::<bool>().is_ok(),
            _ => false,
        };
        let mut values = ensemble.members.iter().flat_map(|member| &member.values);
        let value = values.find(|value| !is_possible(value))?;
        Some(format!(
            "the segment {name:?} is no symbol, string, int or bool that can be {value:?}"
        ))
    }
}
